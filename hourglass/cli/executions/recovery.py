"""Advises in `hourglass why` how to get a failed execution's work done exactly once."""

from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.executions.retries import find_retried
from hourglass.cli.executions.story import Story
from hourglass.operations.progress import Progress
from hourglass.operations.schedules.retrying import find_executions
from hourglass.reasons import Fault, Reason
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.starting_event import decode_event_payload

PENDING_ADVICE = (
    "The undelivered result can still act, even after a cancel, so a new execution could act twice."
)
REVERT_ADVICE = (
    "If the target will accept the call later, wait. If the error states a need for gas, run `hourglass workflow "
    f"deliver --gas-limit`. Otherwise the handler's arguments may be wrong. {PENDING_ADVICE}"
)


async def advise_recovery(chain: EvmChain, story: Story, cause: Reason | None) -> dict[str, Any]:
    """Return the fields that add to an explanation's advice, or replace it. Raises ChainError."""
    execution, label = story.execution, f"0x{story.execution.execution_id.hex()}"
    states = [state for own in (story.deliveries or {}).values() for state in own]
    is_event = decode_event_payload(execution.payload) is not None
    pending = [state for state in states if state.is_pending]
    if is_event and (stuck := next((each for each in pending if each.error.startswith("the call ")), None)):
        if any(state.is_delivered for state in states):
            return {"advice": f"{REVERT_ADVICE} Another result has acted, so do the remaining work by hand."}
        name = (await story.log.workflow_of(execution)).definition.name
        retried = await find_retried(chain, execution.payload)
        payload = retried[-1].payload if retried else execution.payload
        steps = (
            "Publish the fix, and wait until the calls of other executions are delivered.",
            f"As the policy's owner, call `ignoreEarlier()` on {stuck.consumer}. That drops ALL waiting calls.",
            f"Check that no call was delivered in the meantime: hourglass why {label}",
            "As the policy's owner: hourglass policy allow-starter POLICY CREATOR",
            f"As the creator, and only once: hourglass workflow execute {name} --input 0x{payload.hex()}",
            "Once the new call is delivered, repeat step 4 with --remove.",
        )
        return {"advice": f"{REVERT_ADVICE} To replace a call that can never succeed:", "steps": steps}
    if pending and cause is Reason.EXECUTION_CANCELLED:
        return {"advice": PENDING_ADVICE}
    if not is_event or states or not _has_failed(execution.status, cause):
        return {}
    latest = (await find_executions(chain, execution.execution_id, Progress()))[-1]
    if latest.execution_id == execution.execution_id:
        return {"retry": f"hourglass workflow retry {label}"}
    outcome = f"The event has run again, and that execution's status is {latest.status.name}."
    return {"advice": f"{outcome} See `hourglass why 0x{latest.execution_id.hex()}`."}


def _has_failed(status: ExecutionStatus, cause: Reason | None) -> bool:
    """Return True if an execution has failed, has lost a phase, or is failing by its author's fault."""
    if status is ExecutionStatus.RUNNING:
        return cause is not None and cause.fault is Fault.AUTHOR
    harmless = None, Reason.CONDITION_UNMET, Reason.CONDITION_RULED_OUT
    return status is not ExecutionStatus.COMPLETED or cause not in harmless
