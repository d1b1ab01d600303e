"""Resolves the members of a secured bus from command-line options and on-chain operator sets."""

import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

from hourglass.avs.membership.handover_duties import Destinations, HandoverDuty
from hourglass.avs.membership.open_attempts import OpenAttempt, find_open_attempts
from hourglass.bus.buckets import MIB
from hourglass.bus.node_keys import check_public_key
from hourglass.bus.secured_bus import BusMember
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.acceptance import TableId
from hourglass.chain.tables.operator_sets import operator_set_state, require_table
from hourglass.cli.bus.saved_options import ALL_AGGREGATORS, FIRST_AGGREGATOR, NO_AGGREGATOR, BusOptions
from hourglass.cli.common.arguments import parse_address_argument, parse_operator_set
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.common.sending import TerminalProgress
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.network_config import NetworkConfig
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error, value_errors
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.node_permissions import (
    StreamRights,
    agent_users,
    aggregator_access,
    author_access,
    author_name,
    bucket_admin_access,
    bucket_admin_name,
    observer_access,
)
from messages.subjects import agent_consumer_name, aggregator_consumer_name

OBSERVER_NAME_PATTERN = re.compile(r"[A-Za-z0-9_-]+")
MAX_LISTED_EXECUTIONS = 20
OperatorSets = tuple[OperatorSetId, ...]


async def find_members(
    options: BusOptions,
    connect: Callable[[], Awaitable[EvmChain]],
    *,
    operators: Sequence[str] = (),
    named_aggregators: Sequence[str] = (),
    public_keys: Sequence[str] = (),
    is_new_bus: bool = False,
    load_network: Callable[[], NetworkConfig] | None = None,
) -> tuple[BusMember, ...]:
    """Return all members of the bus. Raises ChainError or ConfigError.

    Members that the command line does not give are read from the chain. `connect` returns the chain connection, and is
    called only if such a read is needed. A set without a table is accepted only if `is_new_bus`, which means that the
    bus has no operator that could be locked out. `load_network` returns the settings with the destination chains.
    """
    default_avs = ""
    if not (operators and named_aggregators and all("/" in text for text in options.operator_sets)):
        chain = await connect()
        (default_avs,) = map(str, await chain.view(chain.machine, chain.state_machine, "avs"))
    sets = tuple(parse_operator_set(text, default_avs) for text in options.operator_sets)
    revoked = frozenset(map(parse_address_argument, options.revoked))
    sets_by_operator = {parse_address_argument(text): sets for text in operators} or await read_operators(
        await connect(), sets, revoked, is_new_bus, load_network() if load_network else None
    )
    # Only a note, because a saved operator leaves the tables sooner or later.
    for absent in sorted(revoked - sets_by_operator.keys()):
        print_warning(f"--revoke {absent} is not one of the bus's operators, and has no effect.")
    aggregators = (
        tuple(map(parse_address_argument, named_aggregators)) or await (await connect()).aggregators()
    )
    if not aggregators:
        raise invalid_config_error(
            "The state machine lists no aggregator, and only aggregators create the NATS streams: pass "
            "--aggregator."
        )
    plans = {
        name: access
        for operator, operator_sets in sets_by_operator.items()
        if operator not in revoked
        for name, access in agent_users(operator, operator_sets).items()
    }
    plans |= {
        aggregator_consumer_name(aggregator): aggregator_access(aggregator, sets, rights)
        for aggregator, rights in _assign_stream_rights(aggregators, options.stream_admins).items()
    }
    creators = {name: parse_address_argument(text) for name, text in options.observer_creators.items()}
    plans |= {
        f"observer-{_validate_observer_name(name)}": observer_access(creators.get(name))
        for name in options.observers
    }
    bucket_bytes = options.bucket_mib * MIB
    for creator in map(parse_address_argument, options.authors):
        plans[author_name(creator)] = author_access(creator, bucket_bytes)
        plans[bucket_admin_name(creator)] = bucket_admin_access(creator, bucket_bytes)
    keys = dict(map(_parse_public_key, public_keys))
    for operator in revoked:
        if any(name.startswith(agent_consumer_name(operator)) for name in keys):
            raise invalid_config_error(
                f"--public-key: {operator} is revoked. To admit it again, pass --revoke with only the operators that "
                'stay revoked, or --revoke "".'
            )
    if unknown_nodes := sorted(keys.keys() - plans.keys()):
        raise unknown_name_error(
            f"--public-key {unknown_nodes[0]}: unknown node; expected one of {', '.join(sorted(plans))}. "
            "The key of an operator that has just joined is accepted once an operator table lists the operator: run "
            "this command again after the next table update. With `tables: own`, `hourglass avs apply` or a running "
            "aggregator sends that update."
        )
    return tuple(BusMember(name, plan, keys.get(name)) for name, plan in plans.items())


def _assign_stream_rights(
    aggregators: tuple[Address, ...], named_admins: tuple[str, ...]
) -> dict[Address, StreamRights]:
    """Return each aggregator's rights. Whoever creates a stream chooses its settings, so few aggregators may."""
    if named_admins in ((ALL_AGGREGATORS,), (NO_AGGREGATOR,)):
        is_admin = named_admins == (ALL_AGGREGATORS,)
        if len(aggregators) > 1:
            risk = "reconfigure the streams" if is_admin else "create a lost stream with harmful settings"
            print_warning(
                f"Any aggregator can {risk}, and so stop the bus. Pass --stream-admin with the aggregators that "
                f"you run, or `{FIRST_AGGREGATOR}`, and restart the servers."
            )
        return dict.fromkeys(aggregators, StreamRights.ADMINISTER if is_admin else StreamRights.CREATE)
    admins = set() if named_admins == (FIRST_AGGREGATOR,) else set(map(parse_address_argument, named_admins))
    # Only a note, because an error would keep the administrator from removing that aggregator's key.
    for absent in sorted(map(str, admins.difference(aggregators))):
        print_warning(f"--stream-admin {absent} is not one of the bus's aggregators, and has no effect.")
    rights = {
        address: StreamRights.ADMINISTER if address in admins else StreamRights.NONE
        for address in aggregators
    }
    if admins.isdisjoint(aggregators):
        rights[aggregators[0]] = StreamRights.CREATE
        if len(rights) > 1:
            print_warning(
                f"Only the first aggregator, {aggregators[0]}, may create the streams, so it must run whenever the "
                "bus has lost one. If you do not run it, or run several, name yours with --stream-admin."
            )
    return rights


def _parse_public_key(text: str) -> tuple[str, str]:
    name, _, key = text.partition("=")
    if "-" not in name:
        # Node names always contain a hyphen and NKEY seeds never do. This value may be a secret seed, so do not echo
        # it.
        raise invalid_config_error("--public-key: expected NODE=KEY, a node and its public NKEY.")
    with value_errors(f"--public-key {name}"):
        return name, check_public_key(key)


def _validate_observer_name(name: str) -> str:
    if not OBSERVER_NAME_PATTERN.fullmatch(name):
        raise unknown_name_error(f"--observer {name!r}: use only letters, digits, - and _.")
    return name


async def read_operators(
    chain: EvmChain,
    sets: OperatorSets,
    revoked: Collection[Address],
    is_new_bus: bool,
    network: NetworkConfig | None,
) -> dict[Address, OperatorSets]:
    """Map each operator to the sets that count its stake, and report who has left. Raises ChainError or ConfigError.

    A phase keeps the table with which it started. An operator that has left therefore needs the bus for at most the
    longest phase timeout after the first table without it. Anyone who starts an execution before that table can cause
    this delay, and `--revoke` overrides it. The same holds until every destination chain has a table without it.

    The result includes `revoked` operators. They only determine which stalled executions are reported.
    """
    latest = await _read_latest_members(chain, sets, is_new_bus)
    current = {table.operator_set: members for table, members in latest.items()}
    # Most attempts have the latest table. They add no operator, and reading each would take a request.
    skipped = [table for table, members in latest.items() if members.isdisjoint(revoked)]
    try:
        attempts = await find_open_attempts(chain, sets, TerminalProgress(), skipped)
        destinations = Destinations(chain, network.chain, network.chains, lists_all=True) if network else None
        duties = await destinations.find_duties(sets) if destinations else []
    except ChainError as error:
        detail = (
            "The bus is unchanged, because the operators of running executions or handovers could not be read: "
            f"{error.detail.removesuffix('.')}. Retry, or name each --operator."
        )
        raise ChainError(error.reason, detail) from error
    _report_departures(attempts, current, revoked)
    _report_handovers(duties, current, revoked)
    counted = {operator_set: set(current.get(operator_set, ())) for operator_set in sets}
    for table in [attempt.table for attempt in attempts] + [duty.table for duty in duties]:
        counted[table.operator_set] |= table.members
    return {
        operator: tuple(operator_set for operator_set in sets if operator in counted[operator_set])
        for operator in sorted(set().union(*counted.values()))
    }


async def _read_latest_members(
    chain: EvmChain, sets: OperatorSets, is_new_bus: bool
) -> dict[TableId, frozenset[Address]]:
    members = {}
    for operator_set in sets:
        state = await operator_set_state(chain, operator_set, with_members=False)
        if state.reference_timestamp is None and not is_new_bus:
            first = (
                "create its first table with `hourglass avs apply`"
                if state.is_own
                else "wait for its first table"
            )
            detail = (
                f"{operator_set} has no table, so its operators would lose access to the bus: {first}, omit the set, "
                "or name each --operator."
            )
            raise ConfigError(Reason.TABLE_UNAVAILABLE, detail)
        try:
            table = await require_table(chain, state)
        except ChainError as cause:
            detail = (
                f"The bus is unchanged, because the operators in {operator_set} are unknown. {cause.detail}"
            )
            error = ConfigError(cause.reason, detail)
            error.advice = f"{cause.advice} Or name each --operator."
            raise error from cause
        if table is None or not any(state.total_weights):
            # A new AVS needs its bus, and the bus's certificate, before it invites operators.
            refresh = " `hourglass avs apply` adds the operators that have joined." if state.is_own else ""
            print_warning(
                f"{operator_set} has no operator in its table yet. Run this command again once it has.{refresh}"
            )
            continue
        members[TableId(operator_set, table.reference_timestamp)] = table.members
    return members


def _report_departures(
    attempts: Sequence[OpenAttempt],
    current: Mapping[OperatorSetId, frozenset[Address]],
    revoked: Collection[Address],
) -> None:
    """Print until when each former member keeps its access, and which executions depend on such operators."""
    needed_until: dict[tuple[Address, int], int] = {}
    stalled = []
    dependent = []
    for attempt in attempts:  # By deadline, so the last deadline remains.
        operator_set = attempt.table.operator_set
        departed = attempt.table.members.difference(current.get(operator_set, ()), revoked)
        needed_until |= {(operator, operator_set.number): attempt.deadline for operator in departed}
        if not attempt.has_quorum_without(revoked):
            stalled.append(attempt)
        elif not attempt.has_quorum_without(departed.union(revoked)):
            dependent.append(attempt)
    for (operator, number), deadline in sorted(needed_until.items()):
        print_warning(
            f"{operator} has left operator set {number}, but keeps its access: running executions count its stake "
            f"until {format_timestamp(deadline)} at most. Run this command again once they have ended. To disconnect "
            f"the operator now, pass --revoke {operator}."
        )
    _list_executions(
        "These executions stall if the operators that have left stop their agents. Their creators can replace them:",
        dependent,
    )
    _list_executions(
        "These executions have no quorum without the revoked operators. Their creators must replace them, once the "
        "latest table has a quorum without those operators:",
        stalled,
    )


def _report_handovers(
    duties: Sequence[HandoverDuty],
    current: Mapping[OperatorSetId, frozenset[Address]],
    revoked: Collection[Address],
) -> None:
    """Print which former members keep their access for a handover, and which handovers the revoked ones can block."""
    reported = set[tuple[Address, OperatorSetId]]()
    for duty in duties:  # The latest table comes first.
        table = duty.table
        operator_set = table.operator_set
        for operator in sorted(table.members.difference(current.get(operator_set, ()), revoked)):
            if (operator, operator_set) not in reported:
                reported.add((operator, operator_set))
                print_warning(
                    f"{operator} has left operator set {operator_set.number}, but keeps its access: a destination "
                    f"chain may need its signature for a handover until {format_timestamp(duty.expires_at)} at most. "
                    f"{' '.join(duty.chains)} To disconnect the operator now, pass --revoke {operator}."
                )
    for duty in duties:
        table = duty.table
        others = table.weight_of(table.members.difference(revoked))
        if not quorum_reached(others, table.total_weights, duty.threshold):
            print_warning(
                f"Without the revoked operators, the table of operator set {table.operator_set.number} of "
                f"{format_timestamp(table.reference_timestamp)} cannot sign a handover, which needs "
                f"{duty.threshold / 100:g}% of the stake. {' '.join(duty.chains)} The "
                "owner must reset each chain that has no later table, with `hourglass avs apply`."
            )


def _list_executions(heading: str, attempts: Sequence[OpenAttempt]) -> None:
    deadlines = {attempt.execution: attempt.deadline for attempt in attempts}
    if not deadlines:
        return
    print_warning(heading)
    # The executions that would be stalled for longest matter most.
    for execution in sorted(deadlines, key=deadlines.__getitem__, reverse=True)[:MAX_LISTED_EXECUTIONS]:
        print_note(f"  0x{execution.hex()}, until {format_timestamp(deadlines[execution])}")
    if len(deadlines) > MAX_LISTED_EXECUTIONS:
        print_note(f"  and {len(deadlines) - MAX_LISTED_EXECUTIONS:,} more")
