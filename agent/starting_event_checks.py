"""Refuses events that do not count for the schedule that started the execution.

Anybody may start an execution for an event, and the schedule can't know whether the event is older than itself.
The first schedules also take a result twice: as it is logged, and with the topics that name its origin.
"""

from collections import OrderedDict
from dataclasses import dataclass, field

from agent.checks import Objection
from hourglass.chain.codec import load_contract
from hourglass.chain.port import Block, Chain, ExecutionView
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from hourglass.workflow.starting_event import StartingEvent, is_result

MAX_JUDGED = 1_024
"""Executions whose answer is kept. Beyond it, the oldest are judged again."""
MAX_RESUMED = 8
"""How often a schedule may have been resumed since it started an execution."""


@dataclass(slots=True)
class StartingEvents:
    """Judges each execution once, by its schedule as it was at the start: the owner may pause and resume it later."""

    chain: Chain
    confirmations: int
    _judged: OrderedDict[ExecutionId, Objection | None] = field(default_factory=OrderedDict)

    async def check(
        self, execution_id: ExecutionId, event: StartingEvent, at: BlockNumber, seen: BlockNumber
    ) -> Objection | None:
        """None if the event counts. `at`: its block. `seen`: the newest block. Raises ChainError."""
        if execution_id in self._judged:
            return self._judged[execution_id]
        execution, block = await self.chain.execution(execution_id), await self.chain.block(seen)
        if execution is None or block is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"It does not have block {seen} yet.")
        schedule = execution.initiator
        if is_result(event.topics) and await _awaits_logs(self.chain, schedule, block):
            detail = f"Schedule {schedule} awaits the result as it is logged, without its workflow and phase."
            return self._keep(execution_id, Objection(Reason.EVENT_UNSEEN, detail))
        since = await _since(self.chain, execution, at, block)
        if since is None:
            return self._keep(execution_id, None)
        detail = f"It stands in block {at}; schedule {schedule} counts events from block {since} on."
        objection = Objection(Reason.EVENT_UNSEEN, detail)
        # A reorg may still put the schedule before the event.
        return self._keep(execution_id, objection) if seen >= since + self.confirmations else objection

    def _keep(self, execution_id: ExecutionId, objection: Objection | None) -> Objection | None:
        self._judged[execution_id] = objection
        if len(self._judged) > MAX_JUDGED:
            self._judged.popitem(last=False)
        return objection


async def _since(
    chain: Chain, execution: ExecutionView, event: BlockNumber, seen: Block
) -> BlockNumber | None:
    """The first block whose events counted when the schedule started the execution, if the event is older.

    None also if the initiator is not a schedule, or if the endpoint has discarded the state from before a resumption.
    """
    since = await chain.schedule_since(execution.initiator, seen)
    for _ in range(MAX_RESUMED):
        if since is None or since <= event:
            return None
        began, before = await chain.block(since), await chain.block(BlockNumber(since - 1))
        if began is None or before is None:
            return None
        if execution.started_at >= began.timestamp:
            return since
        try:
            since = await chain.schedule_since(execution.initiator, before)
        except ChainError as error:
            if error.reason is not Reason.ENDPOINT_REFUSED:
                raise
            return None
    return None


async def _awaits_logs(chain: Chain, initiator: Address, seen: Block) -> bool:
    """Is it a schedule for events as they are logged, rather than for another workflow's results?"""
    contract = load_contract("EventSchedule")
    if await chain.schedule_since(initiator, seen) is None:
        return False
    try:
        ((*_, topics),) = contract.answer(
            "terms", await chain.call_at(initiator, contract.call("terms"), seen)
        )
    except (RevertedError, ValueError):
        return False
    return not is_result(tuple(topics))
