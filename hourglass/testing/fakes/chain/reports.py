"""An in-memory fake of the `Reports` client. It reports block 1 as the registration block of every consumer."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, cast

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import NO_TRANSACTION, Block
from hourglass.extensions.delivery.contracts.port import ConsumerSet, DeliveryArguments
from hourglass.extensions.delivery.contracts.reports_port import ConsumerRegistration, LoggedRemoteConsumerSet
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.report_rules import CONSUMER_REGISTERED_AT, REPORTS
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, ChainId, PhaseIndex, WorkflowId

REGISTRATION_BLOCK = BlockNumber(1)


@dataclass(slots=True)
class MemoryReports:
    """Fake `Reports` client that reads through one `MemoryChain` endpoint."""

    chain: MemoryChain

    @property
    def address(self) -> Address:
        """The fixed address of the fake `Reports` contract."""
        return REPORTS

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedRemoteConsumerSet, ...]:
        """Return the consumer registration events in an inclusive block range."""
        if not first <= REGISTRATION_BLOCK <= last:
            return ()
        block = await self.chain.block(REGISTRATION_BLOCK)
        assert block is not None
        return tuple(
            LoggedRemoteConsumerSet(
                REGISTRATION_BLOCK,
                block.hash,
                index,
                NO_TRANSACTION,
                chain_id,
                ConsumerSet(workflow, phase, consumer),
            )
            for index, ((workflow, phase, chain_id), consumer) in enumerate(
                self.chain.ledger.remote_consumers.items()
            )
        )

    async def events_in_block(self, block: Block) -> tuple[LoggedRemoteConsumerSet, ...]:
        """Return the consumer registration events of one block."""
        return await self.events(block.number, block.number)

    async def get_consumer(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> Consumer | None:
        """Return a phase's consumer on the given destination chain, or None."""
        return self.chain.ledger.remote_consumers.get((workflow_id, phase_index, chain_id))

    async def consumer_registration(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> ConsumerRegistration:
        """Return the consumer's address and registration time."""
        consumer = await self.get_consumer(workflow_id, phase_index, chain_id)
        return ConsumerRegistration(
            ZERO_ADDRESS if consumer is None else consumer.account, CONSUMER_REGISTERED_AT
        )

    async def report_of(self, chain_id: ChainId, arguments: DeliveryArguments) -> Sequence[Any]:
        """Return the cross-chain report for a destination chain. Raises RevertedError if no report is available."""
        result_arguments = arguments.execution_id, arguments.phase_index, arguments.number, arguments.result
        contract = load_contract("Reports")
        calldata = contract.encode_call("reportOf", chain_id, *result_arguments)
        (report,) = contract.decode_result("reportOf", await self.chain.call_latest(REPORTS, calldata))
        return cast("Sequence[Any]", report)
