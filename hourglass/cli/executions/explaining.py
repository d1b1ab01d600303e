"""Builds the output of `hourglass why` for executions, TaskMailbox tasks and schedules."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.executions.past_consumers import find_forwarders
from hourglass.chain.executions.retries import find_retried
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.common.arguments import parse_address_argument, resolve_execution_id
from hourglass.cli.common.context import Context
from hourglass.cli.common.delivery_states import DeliveryState
from hourglass.cli.common.open_records import find_task_attempt, open_records
from hourglass.cli.executions.phase_lines import tell_story
from hourglass.cli.executions.story import NameReader, Story
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.extensions.schedules.contracts.status_reader import diagnose_schedule
from hourglass.operations.arguments import resolve_phase
from hourglass.operations.progress import Progress
from hourglass.operations.schedules.retrying import find_executions
from hourglass.reasons import Fault, Reason
from hourglass.records.explanation import (
    REPLACE_ADVICE,
    Departures,
    Explanation,
    explain_attempt,
    explain_execution,
    find_departures,
    missing_operators,
)
from hourglass.records.failed_attempts import PhaseFailure, explain_other_failures
from hourglass.records.node_logs import log_files
from hourglass.records.verdict import Verdict
from hourglass.records.verdict_text import VerdictText
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.actions import holds_calls

ADDRESS_PATTERN = re.compile(r"0x[0-9a-fA-F]{40}")
"""Matches an Ethereum address. `hourglass why` treats such an argument as a schedule's address."""
EMPTY_EXECUTION_FIELDS = {"execution": None, "phase": None, "attempt": None, "ticks": (), "proofs": ()}
REWORDED = {
    "Read the traceback in `hourglass why EXECUTION`": "Read the traceback",
    "Compare the observations with `hourglass why`": "Compare the observations",
    "Run `hourglass why EXECUTION`, and contact the operators that it names": "Contact the missing operators",
    "Run `hourglass why EXECUTION` to see the operators' reasons": "Resolve the operators' reasons",
    " `hourglass why EXECUTION` names them.": "",
    "`hourglass why EXECUTION` shows what has acted, and": "The manual shows",
    "the items that `hourglass why EXECUTION` names": "the dropped items",
    "`hourglass why EXECUTION` and the agent's log show it": "The agent's log also shows it",
}
"""Each phrase in the advice of a `Reason` that names the command, and its replacement."""
PENDING_ADVICE = (
    "The undelivered result can still act, even after a cancel, so a new execution could act twice."
)
REVERT_ADVICE = (
    "If the target will accept the call later, wait. If the error states a need for gas, run `hourglass workflow "
    f"deliver --gas-limit`. Otherwise the handler's arguments may be wrong. {PENDING_ADVICE}"
)


async def explain(
    context: Context, text: str, phase: str | None, attempt: int | None, log_options: Sequence[Path]
) -> dict[str, Any]:
    """Explain the execution, TaskMailbox task or schedule that `text` identifies. Raises ConfigError or ChainError."""
    if ADDRESS_PATTERN.fullmatch(text):
        return await _explain_schedule(context, text)
    network = context.network
    files = log_files(context.network_file_path, log_options)
    execution_id = await resolve_execution_id(text, network.chain)
    async with open_records(network, files, execution_id) as (chain, log, sources):
        task = await find_task_attempt(chain, network, execution_id)
        if task is not None:
            return explanation_to_json(await explain_attempt(sources, task), network.names)
        await log.read_execution(execution_id)
        index = None
        if phase is not None:
            workflow = await log.workflow_of(log.execution(execution_id))
            index = resolve_phase(workflow.definition, phase)
        story = await Story.read(chain, log, NameReader(network), execution_id)
        explanation = await explain_execution(
            log, sources, execution_id, index, attempt, story.delivered_at, story.names
        )
        failures = (
            await explain_other_failures(log, sources, execution_id, explanation, index, story.delivered_at)
            if attempt is None
            else []
        )
        rows = await story.rows(await sources.fetch_snapshots(execution_id), network.names)
        states = story.deliveries or {}
        departures = await _read_departures(chain, explanation.verdict)
        lost = find_lost_phase(story.execution.status, explanation.cause, failures)
        recovery = await advise_recovery(chain, story, (lost or explanation).cause)
    row = explanation_to_json(_add_delivery_state(explanation, states, index), network.names)
    row["story"] = tell_story(rows)
    if failures:
        row["failures"] = list(map(failure_to_json, failures))
    failed = (state for at in states if index in (None, at) for state in states[at] if state.has_failed)
    if (state := next(failed, None)) and (
        row["advice"].startswith("Nothing to do") or row["cause"] in (None, "forgotten")
    ):
        # A phase that waits for the failed delivery, or is skipped, must not hide it.
        row["advice"] = without_self_reference(state.failure_reason.advice)
        if row["cause"] != Reason.CONDITION_UNMET.code:
            row["cause"] = state.failure_reason.code
    elif state is None and lost is not None:
        lost_row = explanation_to_json(lost, {})
        row["cause"] = lost_row["cause"]
        row["advice"] = lost_row["advice"]
    if departures is not None:
        row["sentence"] += f" {departures.describe(network.names)}"
        row["departed"] = [str(operator) for operator in departures.operators]
        if departures.blocks_quorum:
            row["advice"] = REPLACE_ADVICE
    return row | recovery


def find_lost_phase(
    status: ExecutionStatus, cause: Reason | None, failures: Sequence[PhaseFailure]
) -> Explanation | None:
    """Return the first failure that cost a completed execution a result, if the main `cause` is no failure."""
    if status is not ExecutionStatus.COMPLETED or _has_failed(status, cause):
        return None
    return next((failure.explanation for failure in failures if failure.is_given_up), None)


def failure_to_json(failure: PhaseFailure) -> dict[str, Any]:
    """Convert a failure beside the main explanation to JSON."""
    row = explanation_to_json(failure.explanation, {})
    return {
        "phase": failure.phase,
        "attempt": failure.attempt,
        "sentence": row["sentence"],
        "cause": row["cause"],
        "tracebacks": row.get("tracebacks", []),
    }


async def _read_departures(chain: EvmChain, verdict: Verdict | None) -> Departures | None:
    """Return the missing operators that have left the set. Returns None if the latest table is unknown."""
    if verdict is None or not missing_operators(verdict):
        return None
    try:
        latest = (await operator_set_state(chain, verdict.attempt.table.operator_set)).table
    except ChainError:
        return None  # The explanation is true without this addition.
    return None if latest is None else find_departures(verdict, latest.members)


async def _explain_schedule(context: Context, address: str) -> dict[str, Any]:
    """Explain a schedule's state. Raises ConfigError(UNKNOWN_NAME) if there is no such schedule."""
    schedules = await open_schedules(await context.chain(), context.network.chain)
    if schedules is None:
        raise unknown_name_error(
            f"{address} may be a schedule's address, but `chain.schedules` is not set in the network file."
        )
    deliveries = await open_deliveries(schedules.chain, context.network.chain)
    state = (await diagnose_schedule(schedules, parse_address_argument(address), deliveries)).standing
    cause = None if state.cause is None else state.cause.code
    row = {"sentence": state.sentence, "cause": cause, "advice": state.advice, "schedule": address}
    return row | EMPTY_EXECUTION_FIELDS


def _add_delivery_state(
    explanation: Explanation,
    states: Mapping[int, tuple[DeliveryState, ...]],
    requested_phase: PhaseIndex | None,
) -> Explanation:
    """Extend the explanation with a sentence about a result whose delivery has failed or is still pending.

    If `requested_phase` is None, the deliveries of all phases are considered.
    """
    explained = (
        None
        if requested_phase is None or explanation.verdict is None
        else explanation.verdict.attempt.slot.phase_index
    )
    relevant = [
        (phase, state)
        for phase, phase_states in states.items()
        for state in phase_states
        if explained in (None, phase)
    ]
    for phase, state in relevant:
        if state.has_failed:
            sentence = f"{explanation.sentence} {state.describe(phase)}"
            return replace(explanation, sentence=sentence, cause=explanation.cause or state.failure_reason)
    for phase, state in relevant:
        if state.blocks_left:
            # Waiting for finality is not a failure, so no cause is set.
            return replace(explanation, sentence=f"{explanation.sentence} {state.describe(phase)}")
    return explanation


def explanation_to_json(explanation: Explanation, names: dict[str, str]) -> dict[str, Any]:
    """Convert an explanation to JSON. Weights are decimal strings, because they can exceed the precision of JSON
    numbers.
    """
    verdict = explanation.verdict
    cause = explanation.cause
    row: dict[str, Any] = {
        "sentence": explanation.sentence,
        "cause": None if cause is None else cause.code,
        "advice": "" if cause is None else without_self_reference(explanation.advice or cause.advice),
    }
    if verdict is None:
        return row | EMPTY_EXECUTION_FIELDS
    attempt = verdict.attempt
    return row | {
        "cause": verdict.code or row["cause"],
        "advice": without_self_reference(verdict.advice) or row["advice"],
        "execution": "0x" + attempt.slot.execution_id.hex(),
        "phase": attempt.slot.phase_index,
        "attempt": attempt.slot.attempt,
        "status": attempt.status.name,
        "threshold_bps": attempt.threshold,
        "stake_signed": str(verdict.stake_signed),
        "stake_total": str(verdict.stake_total),
        "ticks": [
            {
                "tick": tick_verdict.attempt.slot.tick,
                "status": tick_verdict.attempt.status.name,
                "cause": tick_verdict.code or None,
            }
            for tick_verdict in verdict.ticks
        ],
        **({} if verdict.stream is None else {"stream": verdict.stream}),
        **({"tracebacks": list(verdict.tracebacks)} if verdict.tracebacks else {}),
        "proofs": VerdictText(verdict, names).detail_rows(),
    }


def without_self_reference(advice: str) -> str:
    """Return the advice without its references to `hourglass why`."""
    for phrase, replacement in REWORDED.items():
        advice = advice.replace(phrase, replacement)
    return advice


async def advise_recovery(chain: EvmChain, story: Story, cause: Reason | None) -> dict[str, Any]:
    """Return the fields that add to an explanation's advice, or replace it. Raises ChainError."""
    execution = story.execution
    label = f"0x{story.execution.execution_id.hex()}"
    states = [state for own in (story.deliveries or {}).values() for state in own]
    is_event = decode_event_payload(execution.payload) is not None
    pending = [state for state in states if state.is_pending]
    if is_event and (
        stuck := next((delivery for delivery in pending if delivery.error.startswith("the call ")), None)
    ):
        if len(pending) > 1 or any(state.is_delivered for state in states):
            return {
                "advice": f"{REVERT_ADVICE} Another result has acted or can act, so do the remaining work by hand."
            }
        name = (await story.log.workflow_of(execution)).definition.name
        retried = await find_retried(chain, execution.payload)
        payload = retried[-1].payload if retried else execution.payload
        execute = f"hourglass workflow execute {name} --input 0x{payload.hex()}"
        steps = (
            (
                "Publish the fix, and wait until all other executions have ended and delivered. If this one is "
                f"still running: hourglass workflow cancel {label}"
            ),
            f"As the policy's owner, drop ALL started executions' calls: call `ignoreEarlier()` on {stuck.consumer}.",
            f"Check that it has no other call, and that none was delivered: hourglass why {label}",
            f"Dismiss the event, and stop unless nothing has acted: hourglass workflow cancel --dismiss {label}",
            "As the policy's owner: hourglass policy allow-starter POLICY CREATOR",
            f"As the creator, only once. Workflows that follow this one run again too: {execute}",
            "Once the new call is delivered, repeat step 5 with --remove.",
        )
        return {"advice": f"{REVERT_ADVICE} To replace a call that can never succeed:", "steps": steps}
    if pending and cause is Reason.EXECUTION_CANCELLED:
        return {"advice": PENDING_ADVICE}
    if (
        not is_event
        or not _has_failed(execution.status, cause)
        or not await _delivers_only_calls(chain, story)
    ):
        return {}
    latest = (await find_executions(chain, execution.execution_id, Progress()))[-1]
    if latest.execution_id == execution.execution_id:
        return {"retry": f"hourglass workflow retry {label}"}
    outcome = f"The event has run again, and that execution's status is {latest.status.name}."
    return {"advice": f"{outcome} See `hourglass why 0x{latest.execution_id.hex()}`."}


async def _delivers_only_calls(chain: EvmChain, story: Story) -> bool:
    """Return True if every result for a consumer is calls for a forwarder, which a retry keeps. Raises ChainError."""
    delivering = {index: states for index, states in (story.deliveries or {}).items() if states}
    results = (story.execution.phase(PhaseIndex(index)).completed for index in delivering)
    if any(completed and completed.result and not holds_calls(completed.result) for completed in results):
        return False
    local = {state.consumer for states in delivering.values() for state in states if state.chain_id is None}
    return await find_forwarders(chain, sorted(local)) == local


def _has_failed(status: ExecutionStatus, cause: Reason | None) -> bool:
    """Return True if an execution has failed, has lost a phase, or is failing by its author's fault."""
    if status is ExecutionStatus.RUNNING:
        return cause is not None and cause.fault is Fault.AUTHOR
    harmless = None, Reason.CONDITION_UNMET, Reason.CONDITION_RULED_OUT
    return status is not ExecutionStatus.COMPLETED or cause not in harmless
