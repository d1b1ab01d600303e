"""Reads from the chain which operators need the bus: those of the latest tables, and those of running phases.

A phase keeps the table with which it started. An operator that has left therefore needs the bus for at most the
longest phase timeout after the first table without it. Anyone who starts an execution before that table can cause this
delay, and `--revoke` overrides it.
"""

from collections.abc import Collection, Mapping, Sequence

from hourglass.avs.membership.open_attempts import OpenAttempt, find_open_attempts
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.acceptance import TableId
from hourglass.chain.tables.operator_sets import operator_set_state, require_table
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import TerminalProgress
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

MAX_LISTED_EXECUTIONS = 20
OperatorSets = tuple[OperatorSetId, ...]


async def read_operators(
    chain: EvmChain, sets: OperatorSets, revoked: Collection[Address], is_new_bus: bool
) -> dict[Address, OperatorSets]:
    """Map each operator to the sets that count its stake, and report who has left. Raises ChainError or ConfigError.

    The result includes `revoked` operators. They only determine which stalled executions are reported.
    """
    latest = await _read_latest_members(chain, sets, is_new_bus)
    current = {table.operator_set: members for table, members in latest.items()}
    # Most attempts have the latest table. They add no operator, and reading each would take a request.
    skipped = [table for table, members in latest.items() if members.isdisjoint(revoked)]
    try:
        attempts = await find_open_attempts(chain, sets, TerminalProgress(), skipped)
    except ChainError as error:
        detail = (
            "The bus is unchanged, because the operators of running executions could not be read: "
            f"{error.detail.removesuffix('.')}. Retry, or name each --operator."
        )
        raise ChainError(error.reason, detail) from error
    _report_departures(attempts, current, revoked)
    counted = {operator_set: set(current.get(operator_set, ())) for operator_set in sets}
    for attempt in attempts:
        counted[attempt.table.operator_set] |= attempt.table.members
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
            detail = (
                f"{operator_set} has no table, so its operators would lose access to the bus: wait for its first "
                "table, omit the set, or name each --operator."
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
            print_note(
                f"! {operator_set} has no operator in its table yet. Run this command again once it has."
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
    stalled, dependent = [], []
    for attempt in attempts:  # By deadline, so the last deadline remains.
        operator_set = attempt.table.operator_set
        departed = attempt.table.members.difference(current.get(operator_set, ()), revoked)
        needed_until |= {(operator, operator_set.number): attempt.deadline for operator in departed}
        if not attempt.has_quorum_without(revoked):
            stalled.append(attempt)
        elif not attempt.has_quorum_without(departed.union(revoked)):
            dependent.append(attempt)
    for (operator, number), deadline in sorted(needed_until.items()):
        print_note(
            f"! {operator} has left operator set {number}, but keeps its access: running executions count its stake "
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


def _list_executions(heading: str, attempts: Sequence[OpenAttempt]) -> None:
    deadlines = {attempt.execution: attempt.deadline for attempt in attempts}
    if not deadlines:
        return
    print_note(f"! {heading}")
    # The executions that would be stalled for longest matter most.
    for execution in sorted(deadlines, key=deadlines.__getitem__, reverse=True)[:MAX_LISTED_EXECUTIONS]:
        print_note(f"  0x{execution.hex()}, until {format_timestamp(deadlines[execution])}")
    if len(deadlines) > MAX_LISTED_EXECUTIONS:
        print_note(f"  and {len(deadlines) - MAX_LISTED_EXECUTIONS:,} more")
