"""Explains how a batch depends on state that can change before the Safe's owners sign it."""

from collections.abc import Iterable

from hourglass.chain.contracts.phase_guard import PHASE_GUARD
from hourglass.chain.contracts.safe import SafeCall

_CAVEATS = {
    ("registerWorkflow", "registerWorkflowWithOptions"): (
        "The workflow's ID contains its version number. If the Safe registers another version of this workflow "
        "first, the later calls configure that version instead: discard this batch and run the command again."
    ),
    (
        "executeWorkflow",
    ): "The batch executes today's version of the workflow, even if a newer one exists by then.",
    ("create", "createForEvents", "createForEventsFrom"): (
        "A schedule's address and first run were computed from today's state. Execute this batch before the Safe "
        "creates another schedule, and check the result with `hourglass schedule list`."
    ),
    ("executeWorkflow", "startNow", "startOnly"): (
        "An execution's ID depends on the number of earlier executions, so the real ID may differ from the simulated "
        "one. `hourglass status` lists it."
    ),
    ("propose",): "The trust policy's delay starts when the Safe executes this batch.",
    ("revoke",): (
        "The batch reverts if the policy has dropped or retired the definition by then. Run the command again then, "
        "because the veto is also missing."
    ),
    ("deploy",): (
        "Anyone can deploy the same contract first. The batch then reverts: run the command again for the rest."
    ),
    (
        "setAggregators",
    ): "The batch replaces the whole list of aggregators, including changes made until then.",
    (PHASE_GUARD,): (
        "The batch reverts if an execution that it restarts has stopped waiting by then, so that no action is cut off "
        "or repeated. Run the command again in that case."
    ),
    ("trigger", "cancel", "cancelExecution", "deliver", "settle"): (
        "The batch reverts if the execution has moved on by then, or if a deadline has passed."
    ),
    (
        "upgradeToAndCall",
    ): "The storage was found compatible today. Run the command again just before executing.",
    ("scheduleBatch",): "The timelock's delay starts when the Safe executes this batch.",
}
_PAYMENT = (
    "The Safe must hold the ether that the batch sends. The batch reverts if a fee rises above that amount."
)


def caveats_of(calls: Iterable[SafeCall]) -> list[str]:
    """Return the caveats that apply to these calls."""
    calls = list(calls)
    functions = {call.function for call in calls}
    found = [text for names, text in _CAVEATS.items() if functions.intersection(names)]
    return found + ([_PAYMENT] if any(call.value_wei for call in calls) else [])
