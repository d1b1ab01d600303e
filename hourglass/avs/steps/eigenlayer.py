"""Steps that set up the AVS in EigenLayer: metadata, operator sets, admission and table generation."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.deployment import (
    KEYS,
    MANAGER,
    REGISTRAR,
    TABLE_REGISTRY,
    TIMELOCK,
    AvsDeployment,
    AvsSite,
)
from hourglass.avs.networks import OBSOLETE_CALCULATORS
from hourglass.avs.planning.changes import Change, Findings, Note, Target
from hourglass.avs.planning.probes import probe_calculator, probe_strategy
from hourglass.avs.steps.ownership import proposers
from hourglass.avs.values import CURVE_TYPES, format_shares
from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES, Address, format_addresses

# `createOperatorSets` is overloaded, and an ABI finds functions by name. EigenLayer has deprecated the form without
# a slasher, which is the only one before its release 1.9.
CREATE_SETS = declare_functions("createOperatorSets(address,(uint32,address[])[])")
CREATE_SETS_WITH_SLASHERS = declare_functions("createOperatorSets(address,(uint32,address[],address)[])")


def _manager(deployment: AvsDeployment) -> Target:
    return Target(deployment.stake, MANAGER, deployment.stake.eigenlayer("allocation_manager"))


async def publish_metadata(deployment: AvsDeployment) -> Findings:
    """Publish the metadata URI. EigenLayer requires this call, even with an empty URI, before the first set."""
    config = deployment.config
    avs = deployment.avs
    if not config.operator_sets:
        return
    manager = _manager(deployment)
    uri = config.metadata_uri
    topic = bytes(avs).rjust(WORD_BYTES, b"\0")
    since = manager.site.record.first_block
    published = await manager.site.events(
        MANAGER, manager.address, "AVSMetadataURIUpdated", topic, since=since
    )
    has_sets = any([await manager.read("isOperatorSet", (avs, entry.id)) for entry in config.operator_sets])
    # Without a URI in the file, an adopted AVS keeps the one that it has.
    if published[-1]["metadataURI"] != uri if published else uri or not has_sets:
        yield manager.change(f"publish the metadata URI {uri!r}", "updateAVSMetadataURI", avs, uri)


async def create_operator_sets(deployment: AvsDeployment) -> Findings:
    """Create each operator set, and set its strategies and its curve."""
    avs = deployment.avs
    site = deployment.stake
    for entry in deployment.config.operator_sets:
        manager = _manager(deployment)
        key = (avs, entry.id)
        name = f"operator set {entry.id}"
        wanted = [Address.parse(strategy) for strategy in entry.strategies]
        exists = await manager.read("isOperatorSet", key)
        current = await manager.read("getStrategiesInOperatorSet", key) if exists else ()
        for strategy in wanted:
            if flaw := await probe_strategy(site, strategy):
                detail = f"{flaw.text} Correct the `strategies` of {name}."
                if strategy not in current:
                    raise invalid_config_error(detail)
                yield Note(site.chain_id, detail)
        if not exists:
            yield await _create_set(deployment, entry, wanted)
        else:
            await _check_recipient(manager, key, entry)
            if added := [strategy for strategy in wanted if strategy not in current]:
                description = f"add the strategies {format_addresses(added)} to {name}"
                yield manager.change(description, "addStrategiesToOperatorSet", *key, added)
            if removed := [strategy for strategy in current if strategy not in wanted]:
                description = f"remove the strategies {format_addresses(removed)} from {name}"
                yield manager.change(description, "removeStrategiesFromOperatorSet", *key, removed)
                yield Note(
                    site.chain_id,
                    f"Stake in {format_addresses(removed)} cannot be slashed once {name} drops it, although the "
                    "tables that count it stay valid until they expire. Let operators deallocate it first, and wait "
                    "for those tables to expire.",
                )
        if exists and not deployment.config.slashing and await _needs_new_slasher(manager, key):
            yield manager.change(
                f"make the timelock the slasher of {name}", "updateSlasher", key, site.timelock
            )
        keys = Target(site, KEYS, site.eigenlayer("key_registrar"))
        curve = CURVE_TYPES[entry.curve]
        if not (current_curve := await keys.read("getOperatorSetCurveType", key)):
            yield keys.change(f"use {entry.curve} keys in {name}", "configureOperatorSet", key, curve)
        elif current_curve != curve:
            detail = f"Operator set {entry.id} does not use {entry.curve} keys, and a curve cannot change: add a set."
            raise invalid_config_error(detail)


async def _create_set(
    deployment: AvsDeployment, entry: OperatorSetConfig, strategies: list[Address]
) -> Change:
    manager = _manager(deployment)
    site = deployment.stake
    avs = deployment.avs
    description = f"create operator set {entry.id} with the strategies {format_addresses(strategies)}"
    slashing = deployment.config.slashing
    if slashing is None and await _read_slasher(manager, (avs, entry.id)) is None:
        data = CREATE_SETS.encode_call("createOperatorSets", avs, [(entry.id, strategies)])
    else:
        slasher = site.addresses["slasher"] if slashing else site.timelock
        sets = [(entry.id, strategies, slasher)]
        description += f" and the slasher {slasher}"
        if entry.recipient:
            description += f", whose slashed stake always goes to {entry.recipient}"
            return manager.change(
                description, "createRedistributingOperatorSets", avs, sets, [entry.recipient]
            )
        data = CREATE_SETS_WITH_SLASHERS.encode_call("createOperatorSets", avs, sets)
    return Change(site.chain_id, description, CallContract(manager.address, data), site.timelock)


async def _check_recipient(manager: Target, key: tuple[Address, int], entry: OperatorSetConfig) -> None:
    if entry.recipient and await manager.read("getRedistributionRecipient", key) != Address.parse(
        entry.recipient
    ):
        detail = f"Operator set {entry.id} does not pay {entry.recipient}, and a recipient cannot change: add a set."
        raise invalid_config_error(detail)


async def _needs_new_slasher(manager: Target, key: tuple[Address, int]) -> bool:
    """Return True if the slasher is EigenLayer's default: the AVS's address, which may be a hot key."""
    site = manager.site
    (avs, _) = key
    if avs == site.timelock:
        return False
    return await _read_slasher(manager, key) == avs and not any(await manager.read("getPendingSlasher", key))


async def _read_slasher(manager: Target, key: tuple[Address, int]) -> Address | None:
    """Return a set's slasher, or None before EigenLayer's release 1.9, which introduced slashers."""
    slasher: Address | None = await manager.site.chain.view_or_none(
        manager.abi, manager.address, "getSlasher", key
    )
    return slasher


async def admit_operators(deployment: AvsDeployment) -> Findings:
    """Update the registrar's allowlist, eject operators that were removed from it, and connect the registrar."""
    config = deployment.config
    site = deployment.stake
    if not config.operator_sets:
        return
    if "registrar" not in site.addresses:
        yield Note(site.chain_id, "The AVS keeps its own registrar, so `operators` has no effect.")
        return
    registrar = Target(site, REGISTRAR, site.addresses["registrar"])
    is_open = await registrar.read("isOpen", default=True)
    if is_open != config.open_registration:
        description = (
            "open registration to all" if config.open_registration else "require admission to register"
        )
        yield registrar.change(description, "setOpen", config.open_registration)
    wanted = [Address.parse(operator) for operator in config.operators]
    if added := [operator for operator in wanted if not await registrar.read("isAdmitted", operator)]:
        yield registrar.change(f"admit the operators {format_addresses(added)}", "setAdmitted", added, True)
    roster = await _read_roster(deployment, registrar, wanted)
    if removed := roster.removed:
        yield registrar.change(
            f"stop admitting the operators {format_addresses(removed)}", "setAdmitted", removed, False
        )
    manager = _manager(deployment)
    is_connected = await manager.read("getAVSRegistrar", deployment.avs) == registrar.address
    if not is_connected:
        yield manager.change(
            f"use the registrar {registrar.address}", "setAVSRegistrar", deployment.avs, registrar.address
        )
    if not config.open_registration:
        for finding in _eject_unlisted(deployment, roster, admits_anyone=is_open or not is_connected):
            yield finding
    for cancellation in await _cancel_ejections(deployment, _find_outdated_ejections(roster)):
        yield cancellation


@dataclass(frozen=True, slots=True)
class _Roster:
    """The operators that the AVS file lists, beside those that the chain knows."""

    wanted: Sequence[Address]
    """The file's `operators`."""
    members: Mapping[int, Sequence[Address]]
    """The members of each operator set, by the set's ID."""
    seen: Collection[Address]
    """The operators that appear in the registrar's admission events."""
    unlisted: Sequence[Address]
    """The members and seen operators that the file does not list, sorted."""
    removed: Sequence[Address]
    """The unlisted operators that the registrar still admits."""


async def _read_roster(deployment: AvsDeployment, registrar: Target, wanted: Sequence[Address]) -> _Roster:
    manager = _manager(deployment)
    members = {
        entry.id: await manager.read("getMembers", (deployment.avs, entry.id))
        for entry in deployment.config.operator_sets
    }
    since = await deployment.first_block()
    admissions = await deployment.stake.events(REGISTRAR, registrar.address, "OperatorAdmitted", since=since)
    seen = {fields["operator"] for fields in admissions}
    unlisted = sorted(seen.union(*members.values()) - set(wanted))
    removed = [operator for operator in unlisted if await registrar.read("isAdmitted", operator)]
    return _Roster(wanted, members, seen, unlisted, removed)


def _eject_unlisted(
    deployment: AvsDeployment, roster: _Roster, *, admits_anyone: bool
) -> Iterator[Change | Note]:
    """Yield the ejections of the members that the file no longer lists, and a note for each that it never listed.

    `admits_anyone` is True if, before this plan's changes, the allowlist does not keep an operator from joining again.
    """
    for operator in roster.unlisted:
        numbers = [number for number, members in roster.members.items() if operator in members]
        if not numbers:
            continue
        if operator not in roster.seen and operator not in roster.removed:
            yield Note(
                deployment.stake.chain_id,
                f"{operator} joined before admission was required, and remains a member. Add it to `operators` "
                "and apply the file. To eject it, then remove it and apply the file again.",
            )
            continue
        is_admitted = admits_anyone or operator in roster.removed
        # An operator voids an ejection by leaving that set first, so nothing else may share its operation.
        for number in numbers:
            ejection = _build_ejection(deployment, operator, number)
            yield replace(ejection, is_separate=True, follows_shared=is_admitted)


def _find_outdated_ejections(roster: _Roster) -> dict[tuple[Address, int], str]:
    """Return why an ejection must not be executed any more, by operator and set."""
    reasons = {}
    for operator in roster.unlisted:
        for number, members in roster.members.items():
            if operator not in members:
                reasons[operator, number] = f"{operator} has left operator set {number}"
    for operator in roster.wanted:
        for number in roster.members:
            reasons[operator, number] = f"`operators` lists {operator} again"
    return reasons


def _build_ejection(deployment: AvsDeployment, operator: Address, number: int) -> Change:
    description = f"eject {operator} from operator set {number}"
    request = operator, deployment.avs, [number]
    return _manager(deployment).change(description, "deregisterFromOperatorSets", request)


async def _cancel_ejections(
    deployment: AvsDeployment, outdated: Mapping[tuple[Address, int], str]
) -> list[Change]:
    """Cancel scheduled ejections that would stay pending for good. `outdated` has the reasons, by operator and set."""
    site = deployment.stake
    if not outdated or (timelock := await Timelock.find(site.chain, site.timelock)) is None:
        return []
    changes = []
    for (operator, number), reason in outdated.items():
        operation = await timelock.operation([_build_ejection(deployment, operator, number).call])
        if operation.ready_at and (cancellers := await proposers(site)):
            description = f"cancel the timelock operation 0x{operation.id.hex()}, because {reason}"
            target = Target(site, TIMELOCK, site.timelock)
            change = target.change(description, "cancel", operation.id, by=cancellers[0])
            changes.append(replace(change, is_cancellation=True))
    return changes


async def request_tables(deployment: AvsDeployment) -> Findings:
    """Ask EigenLayer to generate each set's operator table and to transport it to every supported chain."""
    if deployment.config.has_own_tables:
        return  # An earlier request stays, because TaskMailbox tasks and a former state machine may still use it.
    site = deployment.stake
    for entry in deployment.config.operator_sets:
        registry = Target(site, TABLE_REGISTRY, site.eigenlayer("cross_chain_registry"))
        key = (deployment.avs, entry.id)
        name = f"operator set {entry.id}"
        calculator = Address.parse(str(deployment.config.table_calculator(entry)))
        terms = site.timelock, entry.max_staleness_s
        is_reserved = await registry.read("hasActiveGenerationReservation", key)
        current = await registry.read("getOperatorTableCalculator", key) if is_reserved else None
        # An adopted set keeps its calculator unless the file names one, because another would change every weight.
        if current and not entry.table_calculator and str(current) not in OBSOLETE_CALCULATORS:
            calculator = current
        if flaw := await probe_calculator(deployment, entry, calculator):
            detail = f"{flaw.text} Name a working `table_calculator`."
            if flaw.is_certain and calculator != current:
                raise invalid_config_error(detail)
            # `avs check` settles a doubt about a calculator in use, by rebuilding its table.
            if flaw.is_certain or calculator != current:
                yield Note(site.chain_id, detail if flaw.is_certain else flaw.text)
        if not is_reserved:
            description = f"request operator tables for {name} from the calculator {calculator}"
            yield registry.change(description, "createGenerationReservation", key, calculator, terms)
            continue
        if calculator != current:
            description = f"use the table calculator {calculator} for {name}"
            yield registry.change(description, "setOperatorTableCalculator", key, calculator)
        if tuple(await registry.read("getOperatorSetConfig", key)) != terms:
            description = (
                f"give {name} to the timelock, with a staleness limit of {entry.max_staleness_s:,} s"
            )
            yield registry.change(description, "setOperatorSetConfig", key, terms)


async def await_tables(deployment: AvsDeployment) -> Findings:
    """Report each operator set whose table has not reached a chain that needs it, or holds too little stake."""
    config = deployment.config
    needed = [(deployment.source, entry) for entry in config.operator_sets]
    # With its own tables, the step that resets destination chains reports their waits.
    chains = () if config.has_own_tables else config.chains
    needed += [
        (deployment.sites[chain.chain_id], config.operator_set(chain.operator_set)) for chain in chains
    ]
    for site, entry in needed:
        stake = await _stake_in_table(site, deployment.avs, entry)
        if stake is None or stake < entry.min_stake:
            members = len(await _manager(deployment).read("getMembers", (deployment.avs, entry.id)))
            state = (
                "has no table yet"
                if stake is None
                else f"has {format_shares(stake)} in its table, and needs {format_shares(entry.min_stake)}"
            )
            update = (
                "A running aggregator adds their stake within minutes, and so does `hourglass avs apply`."
                if config.has_own_tables
                else "EigenLayer's next table update will include their stake."
            )
            remedy = f"{members} operators have joined. {update}"
            yield Note(site.chain_id, f"Operator set {entry.id} {state}. {remedy}", waits_for="table")


async def _stake_in_table(site: AvsSite, avs: Address, entry: OperatorSetConfig) -> int | None:
    verifier = site.verifier(entry.curve)
    key = (avs, entry.id)
    if not (timestamp := await site.read("OperatorTable", verifier, "latestReferenceTimestamp", key)):
        return None
    # The ECDSA verifier reverts for a table without operators.
    totals = await site.chain.view_or_none(
        load_contract("OperatorTable"), verifier, "getTotalStakeWeights", key, timestamp
    )
    return int(totals[0]) if totals else 0
