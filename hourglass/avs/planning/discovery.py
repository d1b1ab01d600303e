"""Finds the contracts of an AVS, whether or not they exist yet.

An address comes from the first of: the AVS file's `contracts`, the record, the state machine, and the CREATE2 address
of this release's contract. Every owner and initializer is a constructor argument. Whoever deploys a contract first
therefore creates exactly the contract that `apply` would have created.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from typing import Any

from hourglass.avs.config import (
    SLASHABLE_S,
    AvsChain,
    AvsConfig,
    DestinationChain,
    FeesConfig,
    OperatorSetConfig,
    SlashingConfig,
)
from hourglass.avs.deployment import (
    MACHINE,
    MACHINE_ROLES,
    MANAGER,
    OWN_VERIFIERS,
    REGISTRAR,
    TIMELOCK,
    AvsDeployment,
    AvsSite,
    ContractCreation,
)
from hourglass.avs.log_cache import LogCache
from hourglass.avs.record import Record
from hourglass.avs.slashing.slasher import JUDGE, SALTS, SLASHER, WAD, Powers, Slasher, SlasherTerms
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import Build, build_in_release, builds_of
from hourglass.chain.contracts.create2 import SALT, compute_create2_address
from hourglass.chain.contracts.own_verifiers import VerifierOrigin
from hourglass.chain.contracts.upgrades import PARTS
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.gas_deposits import EARLIER_GAS_DEPOSITS
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, OperatorSetId
from hourglass.workflow.reducers.basic import ALL_BPS

PROXY = "ERC1967Proxy"
EARLIER_MACHINES = ("e86bcb3c", "dbc3f360")
"""The releases whose state machines `avs apply` has deployed, latest first: the versions 0.9.0 and 0.6.0."""
MODULES = "vault_starts", "vault_recounts", "vault_payouts"
"""The roles of an `AtCostVault`'s modules, in the order of its `modules()`."""


@asynccontextmanager
async def open_deployment(
    config: AvsConfig, record: Record, cache: LogCache | None = None
) -> AsyncIterator[AvsDeployment]:
    """Connect to every chain in the file, and find the AVS's contracts. Raises ChainError or ConfigError."""
    machine = load_contract(MACHINE)
    chains = {}
    async with AsyncExitStack() as stack:
        for entry in config.all_chains:
            rpc = await open_endpoints(entry, stack, monotonic=True)
            chain_id = ChainId(entry.chain_id)
            await ContractCalls(rpc, chain_id, ZERO_ADDRESS, machine).check_chain_id()
            chains[entry.chain_id] = EvmChain(rpc, chain_id, ZERO_ADDRESS, machine)
        yield await find_deployment(config, record, chains, cache=cache)


async def find_deployment(
    config: AvsConfig,
    record: Record,
    chains: Mapping[int, EvmChain],
    salt: bytes = SALT,
    cache: LogCache | None = None,
) -> AvsDeployment:
    """Find the AVS's contracts on open connections. Another `salt` gives a separate copy of every contract.

    Raises ChainError, or ConfigError if the file contradicts the record or the state machine.
    """
    sites = {entry.chain_id: _site(config, entry, record, chains, salt) for entry in config.all_chains}
    for site in sites.values():
        site.history.cache = cache
        # The delay starts at zero, so that the owner's first batch can configure the AVS and then set the delay.
        owners = [str(site.owner)]
        named = keccak(salt + config.name.encode())
        site.place("timelock", TIMELOCK, 0, owners, owners, str(ZERO_ADDRESS), salt=named)
    source = sites[config.chain.chain_id]
    stake = sites[config.core_chain.chain_id]
    avs = await _find_avs(config, record, source) or stake.timelock
    omitted = {chain_id: entry for chain_id, entry in record.chains.items() if chain_id not in sites}
    deployment = AvsDeployment(config, avs, sites, is_recorded=record.avs is not None, omitted=omitted)
    await _place_on_source(deployment)
    if config.operator_sets:
        await _place_registrar(deployment)
    if config.slashing:
        await place_slashing(deployment, config.slashing)
    for destination in config.chains:
        await _place_on_destination(deployment, destination)
    return deployment


def _site(
    config: AvsConfig, entry: AvsChain, record: Record, chains: Mapping[int, EvmChain], salt: bytes
) -> AvsSite:
    recorded = record.of_chain(entry.chain_id)
    # To move an AVS to its own tables, the owner deletes the state machine from the record.
    is_moving = config.has_own_tables and not (
        recorded.contracts.state_machine or recorded.contracts.bn254_verifier or entry.contracts.state_machine
    )
    known = recorded.contracts.model_dump(
        exclude_none=True, exclude=set(MACHINE_ROLES) if is_moving else None
    )
    known |= entry.contracts.model_dump(exclude_none=True)
    owner = Address.parse(entry.owner or config.owner)
    guardian = Address.parse(entry.guardian or config.guardian)
    addresses = {role: Address.parse(address) for role, address in known.items()}
    return AvsSite(entry, chains[entry.chain_id], recorded, owner, guardian, salt, addresses)


async def _find_avs(config: AvsConfig, record: Record, source: AvsSite) -> Address | None:
    machine = source.addresses.get("state_machine")
    served = machine and await source.read(MACHINE, machine, "avs")
    claims = {
        "`address`": config.address,
        "the record": record.avs,
        "the state machine": served and str(served),
    }
    named = {where: address for where, address in claims.items() if address}
    if len(set(named.values())) > 1:
        listing = ", ".join(f"{address} in {where}" for where, address in named.items())
        raise invalid_config_error(f"The AVS has different addresses: {listing}.")
    return next(map(Address.parse, named.values()), None)


async def _place_on_source(deployment: AvsDeployment) -> None:
    config = deployment.config
    site = deployment.source
    _place_verifiers(deployment)
    if "state_machine" not in site.addresses:
        await _place_state_machine(site, deployment.avs)
    machine = site.addresses["state_machine"]
    guard = site.place("guard", "Guard", str(site.timelock), str(site.guardian))
    deliveries = site.place("deliveries", "GuardedDeliveries", str(machine), guard)
    site.place("schedules", "Schedules", str(machine))
    site.place("releases", "Releases")
    _place_gas_deposits(site)
    if config.chains:
        site.place("reports", "Reports", str(machine), deliveries)
    if config.fees:
        await place_fee_vault(site, config.fees)


def _place_verifiers(deployment: AvsDeployment) -> None:
    """Place both curves' verifiers, so that operators can check the second before any set moves to its curve."""
    site = deployment.source
    for curve, contract in OWN_VERIFIERS.items():
        if deployment.config.has_own_tables:
            site.place(f"{curve}_verifier", contract, _build_origin(deployment, site.timelock), salt=SALT)
        else:
            site.addresses.pop(f"{curve}_verifier", None)


def _build_origin(deployment: AvsDeployment, owner: Address) -> VerifierOrigin:
    site = deployment.source
    core = site.eigenlayer("allocation_manager"), site.eigenlayer("key_registrar")
    return VerifierOrigin(deployment.avs, owner, site.chain_id, *core)


async def _copy_verifiers(deployment: AvsDeployment, site: AvsSite) -> None:
    """Place the stake chain's verifiers at the same addresses, which takes the same build and the same owner."""
    source = deployment.source
    for curve, contract in OWN_VERIFIERS.items():
        role = f"{curve}_verifier"
        if not deployment.config.has_own_tables:
            site.addresses.pop(role, None)
            continue
        address = source.verifier(curve)
        site.addresses[role] = address
        owner = await source.read(contract, address, "owner", default=source.timelock)
        for build in builds_of(contract):
            code = build.contract.encode_creation_code(_build_origin(deployment, owner))
            if compute_create2_address(code, SALT) == address:
                site.creations[role] = ContractCreation(contract, code, SALT, address)


async def _place_state_machine(site: AvsSite, avs: Address) -> None:
    """Place the state machine of this release, unless the owner has set up that of an earlier one."""
    timelock = str(site.timelock)
    verifier = str(site.verifier("bn254"))
    # The aggregators are set later, so that editing them does not change the address.
    initialize = load_contract(MACHINE).encode_call("initialize", timelock, verifier, str(avs), [timelock])

    def address_of(contract: Contract, *arguments: Any) -> str:
        return str(compute_create2_address(contract.encode_creation_code(*arguments), site.salt))

    for release in EARLIER_MACHINES:
        parts = [address_of(build_in_release(name, release).contract) for name in PARTS]
        released = address_of(Build(MACHINE, release).contract, *parts)
        earlier = Address.parse(address_of(load_contract(PROXY), released, initialize))
        # Anyone can deploy an earlier build, but only the owner can set its aggregators.
        aggregators = await site.read(MACHINE, earlier, "aggregators", default=[site.timelock])
        if list(aggregators) != [site.timelock]:
            site.addresses["state_machine"] = earlier
            return
    registry = site.place("registry", "WorkflowRegistry")
    conditions = site.place("trigger_conditions", "TriggerConditions")
    site.place(
        "state_machine", PROXY, site.place("implementation", MACHINE, registry, conditions), initialize
    )


async def _place_registrar(deployment: AvsDeployment) -> None:
    site = deployment.stake
    avs = deployment.avs
    manager = site.eigenlayer("allocation_manager")
    current = await site.read(MANAGER, manager, "getAVSRegistrar", avs, default=avs)
    # EigenLayer returns the AVS itself if no registrar is set.
    if current == avs:
        site.place("registrar", REGISTRAR, str(manager), str(avs))
    elif await site.chain.view_or_none(load_contract(REGISTRAR), current, "isOpen") is not None:
        site.addresses.setdefault("registrar", current)


async def _place_on_destination(deployment: AvsDeployment, entry: DestinationChain) -> None:
    site = deployment.sites[entry.chain_id]
    operator_set = deployment.config.operator_set(entry.operator_set)
    await _copy_verifiers(deployment, site)
    guard = site.place("guard", "Guard", str(site.timelock), str(site.guardian))
    site.place(
        "deliveries",
        "GuardedRemoteDeliveries",
        deployment.source.chain_id,
        str(deployment.source.addresses["reports"]),
        str(site.verifier(operator_set.curve)),
        operator_set.curve == "ecdsa",
        (str(deployment.avs), operator_set.id),
        entry.threshold,
        (operator_set.min_stake, entry.max_table_age_s),
        guard,
    )
    _place_gas_deposits(site)


def _place_gas_deposits(site: AvsSite) -> None:
    """Place this release's build instead of a recorded earlier one. Nodes serve all builds, so nothing stops."""
    if (
        site.config.contracts.gas_deposits is None
        and site.addresses.get("gas_deposits") in EARLIER_GAS_DEPOSITS
    ):
        del site.addresses["gas_deposits"]
    site.place("gas_deposits", "GasDeposits", salt=SALT)


async def place_fee_vault(site: AvsSite, fees: FeesConfig) -> None:
    """Add the vault and its parts to the site. Raises ChainError, or ConfigError if the file contradicts itself."""
    machine = str(site.addresses["state_machine"])
    keys = str(site.eigenlayer("key_registrar"))
    vault = await _find_vault(site, fees)
    site.addresses.pop("fee_vault", None)
    if vault is not None:
        site.addresses["fee_vault"] = vault
        if modules := await site.chain.view_or_none(load_contract("AtCostVault"), vault, "modules"):
            site.addresses.update(zip(MODULES, modules, strict=True))
        elif meter := await site.chain.view_or_none(load_contract("StreamFeeVault"), vault, "meter"):
            site.addresses["stream_meter"] = meter
    elif fees.at_cost:
        _place_at_cost_vault(site)
    else:
        meter = site.place("stream_meter", "StreamMeter", machine, keys)
        site.place("fee_vault", "StreamFeeVault", machine, keys, meter)


def current_vault_address(site: AvsSite) -> Address:
    """Return the address of this release's `AtCostVault`. Naming it in `contracts.fee_vault` deploys it."""
    known = {"state_machine": site.addresses["state_machine"]}
    return Address.parse(_place_at_cost_vault(replace(site, addresses=known, creations={})))


def _place_at_cost_vault(site: AvsSite) -> str:
    machine = str(site.addresses["state_machine"])
    keys = str(site.eigenlayer("key_registrar"))
    starts = site.place("vault_starts", "VaultStarts", machine)
    recounts = site.place("vault_recounts", "VaultRecounts", machine)
    payouts = site.place("vault_payouts", "VaultPayouts", machine, keys)
    return site.place("fee_vault", "AtCostVault", machine, starts, recounts, payouts)


def list_modules(site: AvsSite) -> dict[str, str]:
    """Return the addresses of the vault's modules by role. An earlier vault has none."""
    return {role: str(site.addresses[role]) for role in MODULES if role in site.addresses}


async def _find_vault(site: AvsSite, fees: FeesConfig) -> Address | None:
    """Return the named, the recorded or the connected vault, whichever is the first of the right kind."""
    connected = await site.read(MACHINE, site.addresses["state_machine"], "feeVault", default=ZERO_ADDRESS)
    if "at_cost" not in fees.model_fields_set and await AtCostVault.at(site.chain, connected):
        raise invalid_config_error(
            f"The AVS uses the at-cost vault {connected}, but `fees` lacks `at_cost`. Set `at_cost: true` to keep the "
            "vault, or `at_cost: false` to replace it with the earlier kind."
        )
    for vault in (site.addresses.get("fee_vault", ZERO_ADDRESS), connected):
        if vault == ZERO_ADDRESS:
            continue
        # The preflight check explains an address without code.
        if not await site.chain.has_code(vault):
            is_wanted = (
                fees.at_cost and site.config.contracts.fee_vault and vault == current_vault_address(site)
            )
            return None if is_wanted else vault
        if (await AtCostVault.at(site.chain, vault) is not None) == fees.at_cost:
            return vault
        if site.config.contracts.fee_vault:
            raise invalid_config_error(
                f"`contracts.fee_vault`, {vault}, is {'not ' if fees.at_cost else ''}an at-cost vault, which "
                "contradicts `fees.at_cost`. Remove the address to replace the vault, or change `at_cost`."
            )
    return None


def build_terms(slashing: SlashingConfig, entry: OperatorSetConfig) -> SlasherTerms:
    """Return the terms that the file gives an operator set."""
    strategies = tuple(sorted(map(Address.parse, entry.strategies)))
    wads = (slashing.penalty * WAD // ALL_BPS,) * len(strategies)
    return SlasherTerms(strategies, wads, slashing.veto_window_s, SLASHABLE_S, slashing.veto_window_s)


async def place_slashing(deployment: AvsDeployment, slashing: SlashingConfig) -> None:
    """Give the stake chain a slasher, and a judge if the state machine is there. Raises ChainError or ConfigError.

    A configured slasher has no admin, so its terms and roles are permanent. Other terms therefore get the next slasher,
    which EigenLayer connects only after a delay in which operators can leave.
    """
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
    site = deployment.source
    machine = deployment.source.addresses["state_machine"]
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
