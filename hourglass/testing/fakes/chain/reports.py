"""The twin of `Reports`. Its consumers are named in the ledger's second block, and stay."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, cast

from hourglass.chain.codec import load_contract
from hourglass.chain.port import NO_TRANSACTION, Block
from hourglass.extensions.delivery.contracts.port import ConsumerSet, DeliveryArguments
from hourglass.extensions.delivery.contracts.reports_port import LoggedNaming, NamedConsumer
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.report_rules import NAMED_AT, REPORTS
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, ChainId, PhaseIndex, WorkflowId

NAMED_IN = BlockNumber(1)


@dataclass(slots=True)
class MemoryReports:
    """A `reports.port.Reports`, through one endpoint."""

    chain: MemoryChain

    @property
    def address(self) -> Address:
        """The twin's fixed address."""
        return REPORTS

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedNaming, ...]:
        """Consumers that were named in these blocks."""
        if not first <= NAMED_IN <= last:
            return ()
        block = await self.chain.block(NAMED_IN)
        assert block is not None
        return tuple(
            LoggedNaming(
                NAMED_IN, block.hash, index, NO_TRANSACTION, chain_id, ConsumerSet(workflow, phase, consumer)
            )
            for index, ((workflow, phase, chain_id), consumer) in enumerate(
                self.chain.ledger.remote_consumers.items()
            )
        )

    async def events_of(self, block: Block) -> tuple[LoggedNaming, ...]:
        """The same in exactly this block."""
        return await self.events(block.number, block.number)

    async def consumer_of(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> Consumer | None:
        """The consumer on that chain."""
        return self.chain.ledger.remote_consumers.get((workflow_id, phase_index, chain_id))

    async def named(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> NamedConsumer:
        """The consumer's account, and the time at which it was named."""
        consumer = await self.consumer_of(workflow_id, phase_index, chain_id)
        return NamedConsumer(ZERO_ADDRESS if consumer is None else consumer.account, NAMED_AT)

    async def report_of(self, chain_id: ChainId, arguments: DeliveryArguments) -> Sequence[Any]:
        """What that chain is to be told now. Raises RevertedError if it is told nothing."""
        which = arguments.execution_id, arguments.phase_index, arguments.number, arguments.result
        contract = load_contract("Reports")
        question = contract.call("reportOf", chain_id, *which)
        (told,) = contract.answer("reportOf", await self.chain.call_latest(REPORTS, question))
        return cast("Sequence[Any]", told)
