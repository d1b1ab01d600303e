"""The time for which an event can start executions. Agents enforce it, and aggregators and `status` apply it."""

from hourglass.chain.executions.execution_workflow import versions_back_from
from hourglass.chain.port import Chain
from hourglass.workflow.call_marks import owes_calls
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.starting_event import max_start_delay_s

MAX_VERSIONS_SINCE_EVENT = 100
"""The most versions that are read. An event that has seen more has the short life."""


async def read_event_life_s(
    chain: Chain, version: RegisteredWorkflow, topics: tuple[bytes | None, ...], event_time: int
) -> int:
    """Return the seconds after an event in which it may start this version. Raises ChainError.

    The life is long only if every version since the event owes calls. An event that was abandoned under the short life
    may have been served by hand, so no new version may revive it.
    """
    async for earlier in versions_back_from(chain, version, MAX_VERSIONS_SINCE_EVENT):
        if not owes_calls(earlier.definition):
            break
        if earlier.registered_at <= event_time or earlier.version == 1:
            return max_start_delay_s(topics, is_owed=True)
    return max_start_delay_s(topics)
