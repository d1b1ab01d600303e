"""Chooses the slasher and the judge that fit an AVS file.

A configured slasher has no admin, so its terms and roles are permanent. Other terms therefore get the next slasher,
which EigenLayer connects only after a delay in which operators can leave.
"""

from dataclasses import replace

from hourglass.avs.config import SLASHABLE_S, OperatorSetConfig, SlashingConfig
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.slashing.slasher import JUDGE, SALTS, SLASHER, WAD, Powers, Slasher, Terms
from hourglass.errors import ConfigError
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId
from hourglass.workflow.reducers.basic import ALL_BPS


def build_terms(slashing: SlashingConfig, entry: OperatorSetConfig) -> Terms:
    """Return the terms that the file gives an operator set."""
    strategies = tuple(sorted(map(Address.parse, entry.strategies)))
    wads = (slashing.penalty * WAD // ALL_BPS,) * len(strategies)
    return Terms(strategies, wads, slashing.veto_window_s, SLASHABLE_S, slashing.veto_window_s)


async def place_slashing(deployment: AvsDeployment, slashing: SlashingConfig) -> None:
    """Give the stake chain a slasher, and a judge if the state machine is there. Raises ChainError or ConfigError."""
    site = deployment.stake
    site.addresses.pop("judge", None)
    await _place_slasher(deployment, slashing)
    if site is deployment.source and "judge" not in site.addresses:
        await _place_judge(deployment)
    for role in ("slasher", "judge"):
        given = getattr(site.config.contracts, role)
        if given and Address.parse(given) != site.addresses.get(role):
            raise invalid_config_error(
                f"The {role} {given} was not deployed by `hourglass avs apply` for these `slashing` settings. Remove "
                "it from `contracts` to replace it."
            )


async def _place_slasher(deployment: AvsDeployment, slashing: SlashingConfig) -> None:
    site = deployment.stake
    # A recorded slasher may be of an earlier build, whose address this release would not choose.
    if "slasher" in site.addresses and await _adopt_slasher(deployment, slashing):
        return
    for salt in SALTS:
        _place_again(site, "slasher", SLASHER, salt, site.eigenlayer("allocation_manager"), site.timelock)
        if not await site.chain.has_code(site.addresses["slasher"]) or await _adopt_slasher(
            deployment, slashing
        ):
            return
    raise _no_address_left("slasher")


async def _adopt_slasher(deployment: AvsDeployment, slashing: SlashingConfig) -> bool:
    """Return True if the placed slasher is still unconfigured or matches the file, and then place its judge too."""
    site = deployment.stake
    slasher = Slasher(deployment.slashing_scope, site.addresses["slasher"])
    powers = await slasher.powers()
    if powers is None and "slasher" in site.creations:
        detail = f"The endpoint's logs do not show the creation of the slasher {slasher.address}."
        raise invalid_config_error(f"{detail} Use an endpoint that serves all logs.")
    if powers is None or powers.admins:
        return powers == Powers((site.timelock,), (), (), ())
    arbiters = (Address.parse(slashing.arbiter),) if slashing.arbiter else ()
    if (powers.arbiters, powers.vetoers) != (arbiters, (Address.parse(slashing.vetoer),)):
        return False
    for entry in deployment.config.operator_sets:
        if await slasher.terms(OperatorSetId(deployment.avs, entry.id)) != build_terms(slashing, entry):
            return False
    for judge in powers.judges:
        if await _knows_every_curve(deployment, judge):
            site.addresses["judge"] = judge
            return True
    return site is not deployment.source


async def _place_judge(deployment: AvsDeployment) -> None:
    site, machine = deployment.source, deployment.source.addresses["state_machine"]
    for salt in SALTS:
        _place_again(
            site, "judge", JUDGE, salt, machine, site.eigenlayer("key_registrar"), site.addresses["slasher"]
        )
        judge = site.addresses["judge"]
        if not await site.chain.has_code(judge):
            verifier = await site.read("WorkflowStateMachine", machine, "ecdsaVerifier", default=ZERO_ADDRESS)
            # A judge copies the ECDSA verifier when it is created, and only the timelock can set that verifier.
            is_deferred = _has_ecdsa_set(deployment) and verifier == ZERO_ADDRESS
            site.creations["judge"] = replace(site.creations["judge"], is_deferred=is_deferred)
            return
        if await _knows_every_curve(deployment, judge):
            return
    raise _no_address_left("judge")


def _place_again(site: AvsSite, role: str, contract: str, salt: bytes, *arguments: Address) -> None:
    site.addresses.pop(role, None)
    site.place(role, contract, *arguments, salt=salt)


async def _knows_every_curve(deployment: AvsDeployment, judge: Address) -> bool:
    return not _has_ecdsa_set(deployment) or any(await deployment.source.read(JUDGE, judge, "ecdsaVerifier"))


def _has_ecdsa_set(deployment: AvsDeployment) -> bool:
    return any(entry.curve == "ecdsa" for entry in deployment.config.operator_sets)


def _no_address_left(role: str) -> ConfigError:
    detail = f"All {len(SALTS)} addresses for a {role} hold contracts that do not fit the file."
    return invalid_config_error(f"{detail} Apply it once without `slashing`, or use earlier settings.")
