"""Keeps an execution that an outage has delayed from making calls that its forwarder would reject for good.

Such calls could neither act nor be made again. Without them the execution fails, and its event is resumed with the
latest version.
"""

from agent.rules.checks import Rejection
from hourglass.chain.executions.authorization import Accounts
from hourglass.chain.executions.kept_authority import is_trusted_now, read_policy
from hourglass.chain.port import Chain, ExecutionView
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import owes_calls, returns_calls
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ZERO_ADDRESS, PhaseIndex

UNCHECKED_S = 3_600
"""The age up to which an execution costs no reads. A policy's overlap exists for such executions."""


async def check_retirement(
    chain: Chain, accounts: Accounts, version: RegisteredWorkflow, execution: ExecutionView
) -> Rejection | None:
    """Return the rejection of an event's further calls if their version is retired and replaced. Raises ChainError."""
    definition = version.definition
    if (
        execution.as_of < execution.started_at + UNCHECKED_S
        or execution.initiator == version.creator
        or not owes_calls(definition)
    ):
        return None
    latest = await chain.latest_workflow(version.creator, definition.name)
    if latest is None or latest.definition_hash == version.definition_hash:
        return None
    remaining = [
        (version.workflow_id, PhaseIndex(index))
        for index, phase in enumerate(definition.phases)
        if returns_calls(phase) and index not in execution.resolved
    ]
    head = await chain.head()
    consumers = await accounts.read_named_consumers(remaining)
    for consumer in sorted({named.account for named in consumers.values()} - {ZERO_ADDRESS}):
        policy = await read_policy(chain, consumer, head)
        if policy is not None and not await is_trusted_now(chain, policy, version.definition_hash, head):
            detail = (
                f"Policy {policy} does not trust version {version.version}, so its calls could not act. The event "
                f"continues with version {latest.version} once this execution has failed."
            )
            return Rejection(Reason.VERSION_NOT_TRUSTED, detail)
    return None
