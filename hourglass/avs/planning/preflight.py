"""Refuses an AVS file that cannot be applied, before any gas is spent."""

from dataclasses import replace

from hourglass.avs.config import CORE_NAMES, DestinationChain
from hourglass.avs.deployment import MACHINE, OWN_VERIFIERS, TABLE_REGISTRY, TIMELOCK, AvsDeployment, AvsSite
from hourglass.avs.planning.set_sizes import read_set_size
from hourglass.avs.steps.ownership import proposers
from hourglass.chain.contracts.create2 import FACTORY
from hourglass.chain.contracts.own_verifiers import is_genuine_verifier
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.encoding.codec import load_contract
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

GUARD_LINK = ("deliveries", "GuardedDeliveries", "guard", "guard")
SOURCE_LINKS = [
    GUARD_LINK,
    *(
        (role, "Deliveries", "machine", "state_machine")
        for role in ("deliveries", "schedules", "reports", "fee_vault")
    ),
    ("reports", "Reports", "deliveries", "deliveries"),
]
"""A contract's role, the ABI and the view function that reveal a link, and the role of the linked contract."""


async def check_applicable(deployment: AvsDeployment) -> None:
    """Raise ConfigError(INVALID_CONFIG) if the chains contradict the file or its record. May raise ChainError."""
    for site in deployment.sites.values():
        await _check_contracts(site, _needed_from_eigenlayer(deployment, site))
    await _check_state_machine(deployment)
    await _check_links(deployment)
    if deployment.config.has_own_tables:
        await _check_own_verifiers(deployment)
        for site in deployment.destinations:
            await _check_verifier_copies(deployment, site)
        await _check_set_sizes(deployment)
    elif deployment.config.operator_sets:
        await _check_table_transport(deployment)
    for entry in deployment.config.chains:
        await _check_destination(deployment, entry)


def _needed_from_eigenlayer(deployment: AvsDeployment, site: AvsSite) -> dict[str, str | None]:
    config = deployment.config
    addresses = site.config.eigenlayer_addresses
    if config.has_own_tables:
        return {name: getattr(addresses, name) for name in CORE_NAMES if site is deployment.stake}
    names = ["bn254_verifier", "ecdsa_verifier"]
    if site is deployment.source and config.fees:
        names.append("key_registrar")
    calculators = {}
    if site is deployment.stake and config.operator_sets:
        names += CORE_NAMES
        calculators = {
            f"table calculator of set {s.id}": config.table_calculator(s) for s in config.operator_sets
        }
    return {name: getattr(addresses, name) for name in names} | calculators


async def _check_contracts(site: AvsSite, eigenlayer: dict[str, str | None]) -> None:
    where = f"Chain {site.chain_id}"
    for name, address in eigenlayer.items():
        if address and not await site.chain.has_code(Address.parse(address)):
            raise invalid_config_error(
                f"{where} has no contract at EigenLayer's {name}, {address}: correct the address."
            )
    for role in sorted(site.addresses.keys() - site.creations.keys()):
        if not await site.chain.has_code(site.addresses[role]):
            raise invalid_config_error(
                f"{where} has no contract at the {role}, {site.addresses[role]}. Correct `contracts`, or, if the "
                "chain was reset, delete the .lock file."
            )
    if site.creations and not await site.chain.has_code(FACTORY):
        raise invalid_config_error(
            f"{where} has no contract factory at {FACTORY}. "
            "github.com/Arachnid/deterministic-deployment-proxy explains how to deploy it."
        )
    if "timelock" not in site.creations and await Timelock.find(site.chain, site.timelock) is None:
        raise invalid_config_error(
            f"{where}: {site.timelock} is not a TimelockController. Correct `contracts.timelock`."
        )
    if not await proposers(site):
        raise invalid_config_error(
            f"{where}: {site.owner} may not propose to the timelock {site.timelock}. Set `owner` to a current "
            "proposer, run `apply`, and change the owner afterwards."
        )


async def _check_state_machine(deployment: AvsDeployment) -> None:
    site = deployment.source
    machine = site.addresses["state_machine"]
    if await site.chain.has_code(machine):
        verifier = await site.read(MACHINE, machine, "verifier")
        expected = site.verifier("bn254")
        if verifier != expected:
            remedy = await _explain_other_verifier(deployment, verifier)
            raise invalid_config_error(
                f"The state machine {machine} uses the verifier {verifier}, but the file has {expected}.{remedy}"
            )
    elif "timelock" in site.creations and await site.read(TIMELOCK, site.timelock, "getMinDelay"):
        raise invalid_config_error(
            f"The timelock {site.timelock} has already launched an AVS with this name and owner, but with another "
            "state machine. Restore the .lock file, or list the deployed contracts under `contracts`."
        )


async def _explain_other_verifier(deployment: AvsDeployment, verifier: Address) -> str:
    """Return the remedy, after a space, if the state machine has the other kind of tables than the file."""
    is_own = await deployment.source.chain.is_own_verifier(verifier)
    if is_own == deployment.config.has_own_tables:
        return " Name it in `contracts.bn254_verifier`, or restore the .lock file." if is_own else ""
    current = "own" if is_own else "eigenlayer"
    return (
        f" A state machine cannot change its tables. Set `tables: {current}` to keep it. To replace it, see the "
        "manual's page upgrade#move-an-avs-to-its-own-tables."
    )


async def _check_own_verifiers(deployment: AvsDeployment) -> None:
    """Refuse a named or recorded verifier that `apply` did not deploy, and a state machine with another for ECDSA."""
    site = deployment.source
    core = {name: site.eigenlayer(name) for name in ("allocation_manager", "key_registrar")}
    for curve, contract in OWN_VERIFIERS.items():
        verifier = site.verifier(curve)
        if f"{curve}_verifier" in site.creations:
            continue
        if not await is_genuine_verifier(site.chain, contract, verifier, avs=deployment.avs, **core):
            raise invalid_config_error(
                f"The {curve}_verifier {verifier} is not a {contract} that `hourglass avs apply` deployed for this "
                "AVS. Remove it from `contracts` and from the .lock file."
            )
    machine = site.addresses["state_machine"]
    connected = await site.read(MACHINE, machine, "ecdsaVerifier", default=ZERO_ADDRESS)
    if connected not in (ZERO_ADDRESS, site.verifier("ecdsa")):
        raise invalid_config_error(
            f"The state machine {machine} uses the ECDSA verifier {connected}, but the file has "
            f"{site.verifier('ecdsa')}. Name it in `contracts.ecdsa_verifier`, or restore the .lock file."
        )


async def _check_verifier_copies(deployment: AvsDeployment, site: AvsSite) -> None:
    """Refuse a destination chain whose timelock would not own the verifiers, and so could install no table."""
    source = deployment.source
    for curve, contract in OWN_VERIFIERS.items():
        verifier = source.verifier(curve)
        named = getattr(site.config.contracts, f"{curve}_verifier")
        if named and Address.parse(named) != verifier:
            raise invalid_config_error(
                f"Chain {site.chain_id} names {named} as its {curve}_verifier, but that verifier must be at {verifier} "
                "on every chain. Remove it from `contracts`."
            )
        owner = await source.read(contract, verifier, "owner", default=source.timelock)
        if owner != site.timelock:
            raise invalid_config_error(
                f"With `tables: own`, all chains need one owner, because a verifier has the same address and the same "
                f"timelock everywhere. That timelock is {owner}, but the owner {site.owner} has the timelock "
                f"{site.timelock} on chain {site.chain_id}. Give that chain the `owner` with which the AVS is or was "
                "launched, and no other `contracts.timelock`. You can change the owner once the chain is set up."
            )


async def _check_set_sizes(deployment: AvsDeployment) -> None:
    """Refuse a set that one refresh cannot hold.

    Once the state machine exists, only the listed operators count, so that a file which ejects members can be applied.
    """
    config = deployment.config
    site = deployment.stake
    is_launched = await site.chain.has_code(site.addresses["state_machine"])
    for entry in config.operator_sets:
        size = await read_set_size(deployment, deployment.operator_set_id(entry))
        if is_launched and "registrar" in site.addresses:
            size = replace(size, members=frozenset())
        if not (size := size.after(config, entry)).fits:
            remedy = "List fewer `operators` or fewer `strategies`"
            if len(size.members) > len(config.operators):
                remedy += ", or first eject the members that `operators` does not list"
            raise invalid_config_error(
                f"Operator set {entry.id} can have {len(size.members)} members, but one refresh of its table can hold "
                f"only {size.limit} with {size.strategies} strategies, because it must fit one transaction. {remedy}."
            )


async def _check_links(deployment: AvsDeployment) -> None:
    """Refuse contracts that belong to another state machine, deliveries contract or guard."""
    for site, links in [
        (deployment.source, SOURCE_LINKS),
        *((site, [GUARD_LINK]) for site in deployment.destinations),
    ]:
        for role, contract, function, linked_role in links:
            if role not in site.addresses:
                continue
            linked = await site.chain.view_or_none(load_contract(contract), site.addresses[role], function)
            if linked not in (None, site.addresses[linked_role]):
                raise invalid_config_error(
                    f"On chain {site.chain_id}, the {role} {site.addresses[role]} has {linked} as its {linked_role}, "
                    f"not {site.addresses[linked_role]}. Correct `contracts`, or remove the {role} from there and "
                    "from the .lock file to deploy a new one."
                )


async def _check_table_transport(deployment: AvsDeployment) -> None:
    site = deployment.stake
    registry = deployment.stake.eigenlayer("cross_chain_registry")
    supported = await site.read(TABLE_REGISTRY, registry, "getSupportedChains")
    for chain in (deployment.source, *deployment.destinations):
        if chain.chain_id not in supported:
            listing = ", ".join(map(str, supported)) or "none"
            raise invalid_config_error(
                f"EigenLayer sends no operator tables to chain {chain.chain_id}. Its chains: {listing}."
            )
    interval_s = await site.read(TABLE_REGISTRY, registry, "getTableUpdateCadence")
    for entry in deployment.config.operator_sets:
        if 0 < entry.max_staleness_s < interval_s:
            raise invalid_config_error(
                f"Operator set {entry.id} has a max_staleness_s of {entry.max_staleness_s:,}, but EigenLayer updates "
                f"tables only every {interval_s:,} s. Use at least that value."
            )


async def _check_destination(deployment: AvsDeployment, entry: DestinationChain) -> None:
    site = deployment.sites[entry.chain_id]
    address = site.addresses["deliveries"]
    fixed = {
        "operator_set": ("operatorSetId", entry.operator_set),
        "threshold": ("threshold", entry.threshold),
        "min_stake": ("minStake", deployment.config.operator_set(entry.operator_set).min_stake),
        "max_table_age_s": ("maxTableAge", entry.max_table_age_s),
        "reports": ("reports", deployment.source.addresses["reports"]),
    }
    if deployment.config.has_own_tables:
        fixed["verifier"] = (
            "verifier",
            site.verifier(deployment.config.operator_set(entry.operator_set).curve),
        )
    for setting, (function, wanted) in fixed.items():
        actual = await site.chain.view_or_none(load_contract("GuardedRemoteDeliveries"), address, function)
        if actual not in (None, wanted):
            raise invalid_config_error(
                f"On chain {site.chain_id}, the deliveries contract {address} has {actual} as its {setting}, not "
                f"{wanted}, and cannot change. Use its value in the file. Or remove its address from the .lock file "
                "and `contracts` to deploy another one, which needs new consumers."
            )
