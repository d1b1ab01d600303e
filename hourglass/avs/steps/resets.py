"""The step that gives each destination chain its first operator tables, and replaces those that cannot be handed over.

Each reset is a timelock operation of its own. Its table is fixed when it is scheduled, so the step finds the operation
in the timelock's logs, and other changes to the file do not restart its delay.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from hourglass.avs.deployment import OWN_VERIFIERS, TIMELOCK, AvsDeployment, AvsSite
from hourglass.avs.planning.changes import Change, Findings, Note, Target
from hourglass.avs.planning.resets import (
    GRACE_S,
    SIGNING_S,
    Cause,
    DestinationTables,
    audit_deployment,
    read_destination_tables,
)
from hourglass.avs.steps.ownership import proposers
from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.timelock import Operation, Timelock
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.stored import HandoverTerms, StoredTable
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.admin.table_audit import describe_takeover
from hourglass.workflow.identifiers import Address, OperatorSetId

RECOVERY = (
    "The guardian must run `hourglass guardian stop` at once, which stops every chain. Then follow the manual's page "
    "reference/operator-tables#after-a-false-handover."
)


@dataclass(frozen=True, slots=True)
class ScheduledReset:
    """A reset that waits in the timelock, or is ready. Only the owner can execute it."""

    operation: Operation
    operator_set: OperatorSetId
    snapshot: bytes
    terms: HandoverTerms
    canceller: Address | None
    """None if `apply` did not schedule the operation on its own, and so neither executes nor cancels it."""


async def reset_destinations(deployment: AvsDeployment) -> Findings:
    """Propose each reset that a destination chain needs, and cancel the scheduled ones that it must not get."""
    config = deployment.config
    if not (config.has_own_tables and config.chains):
        return
    scheduled = {site.chain_id: await _list_scheduled(site) for site in deployment.destinations}
    audit = await audit_deployment(deployment)
    for entry in config.operator_sets:
        key = deployment.operator_set_id(entry)
        for state in await read_destination_tables(deployment, entry, audit):
            resets = [reset for reset in scheduled[state.site.chain_id] if reset.operator_set == key]
            for finding in (*_describe_state(state, key), *_plan_reset(state, key, resets)):
                yield finding
    listed = set(map(deployment.operator_set_id, config.operator_sets))
    for key in (key for key in audit.sets if key not in listed):
        for chain_id, chain in audit.sets[key].chains.items():
            if chain.comparison.false_table or chain.takeover:
                kind = "a false" if chain.comparison.false_table else "an unsafe"
                yield Note(
                    chain_id,
                    f"This chain has {kind} table of operator set {key.number}, so `hourglass guardian resume` "
                    "refuses it. `apply` resets that set only if you add it to `operator_sets` again.",
                )
    for chain_id, resets in scheduled.items():
        for reset in resets:
            if reset.operator_set not in listed:
                yield _describe_unmanaged(chain_id, reset)


def _describe_unmanaged(chain_id: int, reset: ScheduledReset) -> Note:
    return Note(
        chain_id,
        f"`apply` does not manage the timelock operation 0x{reset.operation.id.hex()}, which would discard the tables "
        f"of operator set {reset.operator_set.number}. Execute it or cancel it with `hourglass admin`.",
    )


def _describe_state(state: DestinationTables, key: OperatorSetId) -> Iterator[Note]:
    chain_id = state.site.chain_id
    name = f"operator set {state.entry.id}"
    if table := state.comparison.false_table:
        yield Note(
            chain_id,
            f"Block {table.block} stored a false table of {name}, with which any result can be forged on this chain. "
            f"{RECOVERY}",
        )
    elif state.takeover is not None and state.takeover.is_by_forgers:
        yield Note(chain_id, f"{describe_takeover(state.takeover, key)} {RECOVERY}")
    elif not state.comparison.is_complete:
        text = f"A table of {name} is later than the stake chain's latest block, so it could not be compared."
        yield Note(chain_id, f"{text} Check that chain's endpoint, and run the command again.", "table")
    elif (
        state.cause is None
        and state.due_since
        and state.reset_from
        and (state.have_signers_left or state.now > state.due_since + GRACE_S)
    ):
        needed = ", and needs operators that have left" if state.have_signers_left else ""
        yield Note(
            chain_id,
            f"A handover of {name} has been due since {format_timestamp(state.due_since)}{needed}. If it is still "
            f"missing at {format_timestamp(state.reset_from)}, `hourglass avs apply` proposes a reset.",
            "handover",
        )


def _plan_reset(
    state: DestinationTables, key: OperatorSetId, scheduled: Sequence[ScheduledReset]
) -> Iterator[Change | Note]:
    site = state.site
    name = f"operator set {state.entry.id}"
    cause = state.cause
    # A table that could not be compared may be false, and its reset must not lose its place in the timelock.
    if cause is None and not state.comparison.is_complete:
        return
    kept = None
    for reset in sorted(scheduled, key=lambda reset: reset.operation.ready_at):
        if reset.canceller is None:
            yield _describe_unmanaged(site.chain_id, reset)
        elif kept is None and (table := _find_usable_table(state, reset)):
            kept = table
        else:
            description = (
                f"cancel the timelock operation 0x{reset.operation.id.hex()}, an outdated reset of {name}"
            )
            timelock = Target(site, TIMELOCK, site.timelock)
            change = timelock.change(description, "cancel", reset.operation.id, by=reset.canceller)
            yield replace(change, is_cancellation=True)
    # Another chain's reset may have erased the forgery, and its signers can restart the grace period with a handover.
    if cause is None and kept is not None and state.takeover is not None:
        cause = Cause.SIGNERS_LEFT
    if cause is None:
        if kept is not None:
            text = f"The scheduled reset of {name} is held back, because handovers have resumed."
            yield Note(site.chain_id, f"{text} Once they have caught up, `apply` cancels it.", "handover")
        return
    table = kept or next(reversed(state.stake.finalized), None)
    if kept is None and (obstacle := state.find_obstacle(table, state.now + state.delay_s + SIGNING_S)):
        remedy = (
            "A later table will be finalized within 20 minutes. Run `hourglass avs apply` then."
            if len(state.stake.tables) > len(state.stake.finalized)
            else "Run `hourglass avs apply` again once that has changed."
        )
        yield Note(site.chain_id, f"For {name}, the chain {cause.value}. {obstacle} {remedy}", "table")
        return
    assert table is not None, "a missing table is an obstacle"
    verifier = Target(site, OWN_VERIFIERS[state.entry.curve], site.verifier(state.entry.curve))
    description = (
        f"reset {name} to its table of {format_timestamp(table.timestamp)}, with handovers by "
        f"{state.terms.threshold / 100:g}% of the stake, because the chain {cause.value}"
    )
    yield replace(verifier.change(description, "reset", key, table.snapshot, state.terms), is_separate=True)


def _find_usable_table(state: DestinationTables, reset: ScheduledReset) -> StoredTable | None:
    """Return the scheduled table, if it is genuine and would still help the chain."""
    table = next((table for table in state.stake.finalized if table.snapshot == reset.snapshot), None)
    obstacle = state.find_obstacle(table, max(state.now, reset.operation.ready_at))
    return table if obstacle is None and reset.terms == state.terms else None


async def _list_scheduled(site: AvsSite) -> list[ScheduledReset]:
    """Return the resets in the timelock's open operations. Raises ChainError."""
    if (timelock := await Timelock.find(site.chain, site.timelock)) is None:
        return []
    since = (await site.timelock_grants(site.timelock)).since or 0
    resets = []
    for operation in await timelock.open_operations(await site.history.timelock_logs(since, site.timelock)):
        for (avs, number), snapshot, terms in filter(None, (_decode(site, c) for c in operation.calls)):
            is_own = (await timelock.operation(operation.calls[:1])).id == operation.id
            canceller = next(iter(await proposers(site)), None) if is_own else None
            key = OperatorSetId(avs, number)
            resets.append(ScheduledReset(operation, key, snapshot, HandoverTerms(*terms), canceller))
    return resets


def _decode(site: AvsSite, call: CallContract) -> tuple[Any, ...] | None:
    """Return the arguments of a call that resets one of the AVS's verifiers, or None for any other call."""
    if call.to not in map(site.verifier, OWN_VERIFIERS):
        return None
    try:
        # Both curves' verifiers have the same function.
        return load_contract(BN254_VERIFIER).decode_arguments("reset", call.data)
    except ValueError:
        return None
