"""The contract `Deliveries` on the real chain, through the same endpoint as the state machine."""

import asyncio
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain import decoding
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.config import ChainConfig
from hourglass.chain.deployed_contract import FollowedContract
from hourglass.chain.endpoints.block_ranges import in_ranges
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.results import result_of
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_errors import UNEXPLAINED
from hourglass.extensions.delivery.contracts.execution_numbers import executions_until, number_among
from hourglass.extensions.delivery.contracts.port import (
    ConsumerSet,
    Delivered,
    DeliverResult,
    DeliveryArguments,
    DeliveryRefusal,
    LoggedDeliveryEvent,
    Refused,
)
from hourglass.extensions.delivery.contracts.receivers import is_receiver, judges_for_receivers
from hourglass.extensions.delivery.contracts.simulation import gas_to_deliver
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)

STARTED = "WorkflowExecutionStarted"
WEI_PER_GWEI = 10**9


@dataclass(slots=True)
class EvmDeliveries(FollowedContract[LoggedDeliveryEvent]):
    """A `port.Deliveries`."""

    contract: Contract = field(default_factory=partial(load_contract, "Deliveries"), init=False)
    only_paid: bool = False
    """Skip results whose delivery nobody pays for?"""
    judges_for_receivers: bool = True
    """Does the contract keep strangers' and old results from consumers written for CRE? Earlier ones don't."""

    def logged(self, log: decoding.Json, name: str, f: decoding.Json) -> LoggedDeliveryEvent | None:
        """A consumer that was named, or a delivery."""
        event: ConsumerSet | Delivered
        if name == "ConsumerSet":
            event = ConsumerSet(f["workflowId"], f["phaseIndex"], _consumer(f["consumer"], f["gasLimit"]))
        elif name == "Delivered":
            event = Delivered(f["executionId"], f["phaseIndex"], f["consumer"])
        else:
            return None
        return LoggedDeliveryEvent(*decoding.standing(log), event)

    # ── How things stand ──────────────────────────────────────────────────────────────────────────────

    async def consumer_of(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """The consumer that is called with the phase's results now."""
        account, gas_limit = await self.read("consumerOf", workflow_id, phase_index)
        return _consumer(account, gas_limit)

    async def is_delivered(self, workflow_id: WorkflowId, phase_index: PhaseIndex, number: int) -> bool:
        """Has the consumer processed the phase's result in the execution with this number?"""
        return bool(await self.read_one("isDelivered", workflow_id, phase_index, number))

    async def starts_for(self, creator: Address, starter: Address) -> bool:
        """Are executions started by this account treated as the creator's own?"""
        return bool(await self.read_one("startsFor", creator, starter))

    async def is_own_start(self, workflow_id: WorkflowId, initiator: Address) -> bool:
        """Does the workflow's creator answer for executions that this account starts?"""
        workflow = await self.chain.workflow(workflow_id)
        if workflow is None:
            return False
        return initiator == workflow.creator or await self.starts_for(workflow.creator, initiator)

    async def lets_strangers_act(self, consumer: Address) -> bool:
        """Can anybody have this consumer act on an execution of their own, whatever aggregators do?"""
        return not self.judges_for_receivers and await is_receiver(self.chain, consumer)

    def trusting(self, starter: Address) -> CallContract:
        """The call, from the creator's account, that makes the contract treat them so."""
        return self.call("setStarter", starter, True)

    async def executions_before(self, block: BlockNumber) -> int:
        """How many executions had started before this block."""
        return await self._count_until(BlockNumber(block - 1)) if block else 0

    async def workflow_of(self, execution_id: ExecutionId) -> WorkflowId | None:
        """The workflow of the execution."""
        view = await self.chain.execution(execution_id)
        return None if view is None else view.workflow_id

    async def number_of(self, execution_id: ExecutionId) -> int:
        """The execution's number, counted from 1. Raises ChainError(UNKNOWN_EXECUTION) for an unknown id."""
        view = await self.chain.execution(execution_id)
        if view is not None:
            which = self.chain.chain_id, self.chain.state_machine, view, await self._count_until(None)
            found = await asyncio.to_thread(number_among, *which)
            if found is not None:
                return found
        raise ChainError(Reason.UNKNOWN_EXECUTION, f"The chain has no execution 0x{execution_id.hex()}.")

    async def _count_until(self, block: BlockNumber | None) -> int:
        """How many executions had started by the end of this block, or the newest: from storage, else from events."""
        count = await executions_until(self.chain, block)
        if count is not None:
            return count
        last = (await self.chain.head()).number if block is None else block
        topic = self.chain.machine.topic(STARTED)
        read = partial(self.chain.logs_matching, self.chain.state_machine, (topic,))
        return sum([len(logs) async for _, logs in in_ranges(read, await self.chain.start_block(), last)])

    async def result_of(self, execution_id: ExecutionId, phase_index: PhaseIndex) -> bytes | None:
        """A completed phase's full result, also where the state machine stores only the hash."""
        phase = await self.chain.phase(execution_id, phase_index)
        if phase is None or not any(phase.result_hash):
            return None
        return await result_of(self.chain, execution_id, phase_index, phase)

    # ── Delivering ────────────────────────────────────────────────────────────────────────────────────

    async def prepare(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        """Simulate the delivery.

        Raises ChainError(DELIVERY_UNPAID) if nobody pays for the delivery and such deliveries are skipped.
        """
        data = self.contract.call(
            "deliver", arguments.execution_id, arguments.phase_index, arguments.number, arguments.result
        )
        found = await gas_to_deliver(self.chain, self.address, data, sender, after_pool)
        if isinstance(found, DeliveryRefusal):
            return await self._with_limit(found, arguments)
        ready = DeliverResult(self.address, data, min_gas=found)
        if not self.judges_for_receivers and (judged := await self._judged(arguments, ready)) is not ready:
            return judged
        if self.only_paid:
            await self._require_payment(arguments, ready, sender, after_pool)
        return ready

    async def _with_limit(self, refusal: DeliveryRefusal, arguments: DeliveryArguments) -> DeliveryRefusal:
        """Names the consumer's gas limit, if that may be the cause."""
        if refusal.error != UNEXPLAINED:
            return refusal
        execution = await self.chain.execution(arguments.execution_id)
        if execution is None:
            return refusal
        consumer = await self.consumer_of(execution.workflow_id, arguments.phase_index)
        limit = "" if consumer is None else f": its `gas_limit` is {consumer.gas_limit:,}"
        return replace(refusal, error=UNEXPLAINED + limit)

    async def _judged(
        self, arguments: DeliveryArguments, ready: DeliverResult
    ) -> DeliverResult | DeliveryRefusal:
        """What an earlier contract should say of a result for a consumer written for CRE."""
        execution = await self.chain.execution(arguments.execution_id)
        if execution is None:
            return DeliveryRefusal(Refused.TRY_AGAIN, "the endpoint does not know the execution yet")
        consumer = await self.consumer_of(execution.workflow_id, arguments.phase_index)
        if consumer is None or not await is_receiver(self.chain, consumer.account):
            return ready
        if await self.is_own_start(execution.workflow_id, execution.initiator):
            return replace(ready, is_judged=False)
        error = f"a stranger started the execution: {execution.initiator}"
        return DeliveryRefusal(Refused.DECLINED, error, is_judged=False)

    async def _require_payment(
        self, arguments: DeliveryArguments, call: DeliverResult, sender: Address, after_pool: bool
    ) -> None:
        """Raises ChainError(DELIVERY_UNPAID) unless the workflow's creator pays for all of its gas now."""
        phase, vault = await self.chain.phase(arguments.execution_id, arguments.phase_index), None
        workflow = None if phase is None else await self.chain.workflow(phase.workflow_id)
        if workflow is not None:
            vault = await FeeVault.find(self.chain)
        if workflow is None or vault is None:
            raise ChainError(Reason.DELIVERY_UNPAID, "The state machine has no fee vault.")
        allowance = await vault.allowance(workflow.creator, self.address)
        available = 0 if allowance is None else allowance.available
        quote, highest = await self.chain.fees(), (await vault.schedule()).max_gas_price_wei
        price = quote.base_fee_wei + quote.priority_fee_wei
        cost = price * await self.chain.estimate_gas(call, sender, after_pool)
        if price > highest or cost > available:
            detail = (
                f"It costs {ETHER.shown(cost)}. {workflow.creator} pays up to {ETHER.shown(available)} now, at no more "
                f"than {highest / WEI_PER_GWEI:g} gwei."
            )
            raise ChainError(Reason.DELIVERY_UNPAID, detail)


async def open_deliveries(
    chain: EvmChain, config: ChainConfig, only_paid: bool = False
) -> EvmDeliveries | None:
    """The contract named in the settings; None without one.

    Raises ChainError(CONTRACT_MISSING) if there is no contract at the address, or it serves another state machine.
    """
    if config.deliveries is None:
        return None
    address = await chain.contract_beside("Deliveries", config.deliveries)
    return EvmDeliveries(chain, address, only_paid, await judges_for_receivers(chain, address))


def _consumer(account: Address, gas_limit: int) -> Consumer | None:
    return None if account == ZERO_ADDRESS else Consumer(account, gas_limit)
