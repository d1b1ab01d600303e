"""An event schedule of an insurer whose executions a test completes or fails, and an operator that checks them."""

from dataclasses import dataclass, field
from typing import Any

from support.chain.backends import ChainUnderTest
from support.chain.event_schedules import event_schedules

from agent.reading.causes import CauseChecks
from agent.rules.checks import Rejection
from agent.verification.pipeline import ExecutionOrigin, VerifiedEvent
from hourglass import Call
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.slots import ContractKind
from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.authorization import Accounts, Authorization
from hourglass.chain.executions.retries import as_retry_of
from hourglass.chain.transactions.account import Account
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call, encode_start
from hourglass.extensions.schedules.contracts.port import Occurrence, SpendingLimits
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import TIMEOUT_S, build_phase_definition
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId
from hourglass.workflow.starting_event import StartingEvent, encode_full_event_payload
from hourglass.workflow.streams.actions import encode_calls

OPENED, CONSUMER = b"\x4d" * 32, Address(b"\xc0" * 20)
EMITTER = Address(b"\xee" * 20)
"""The contract that emits the in-memory chain's logs."""
RAIN, PAY, AUDIT = range(3)
RAINFALL, PAYOUT = (80).to_bytes(32), encode_calls(Call(CONSUMER, b"\x01" * 36))
LIMITS = SpendingLimits(10**18, 100 * 10**9)
UNLISTED = Account(address_of(b"\x22" * 32), b"\x22" * 32)


def cover(*names: str) -> WorkflowDefinition:
    """Return the insurer's workflow, in which each phase follows the one before."""
    first, *later = names or ("rain", "pay", "audit")
    phases = (build_phase_definition(name, index) for index, name in enumerate(later))
    return WorkflowDefinition("cover", (build_phase_definition(first), *phases))


@dataclass
class Insurer:
    world: ChainUnderTest
    schedules: Any
    deliveries: Address
    accounts: Accounts
    schedule: Address = field(init=False)
    version: WorkflowId = field(init=False)

    async def register(self, definition: WorkflowDefinition, *delivering: int) -> None:
        self.version = await self.world.register_workflow(definition)
        for phase in delivering:
            await self.set_consumer(phase, CONSUMER)

    async def set_consumer(self, phase: int, consumer: Address, gas_limit: int = 100_000) -> None:
        arguments = self.version, phase, str(consumer), gas_limit
        data = load_contract("Deliveries").encode_call("setConsumer", *arguments)
        await self.world.send(CallContract(self.deliveries, data))

    async def create_schedule(self) -> Address:
        awaited, me = ChainEvent(EMITTER, (OPENED,)), self.world.admin.address
        call = build_create_for_events_call(self.schedules.address, me, "cover", awaited, LIMITS, 10**18)
        known = {each.address for each in await event_schedules(self.schedules)}
        await self.world.send(call)
        (self.schedule,) = {each.address for each in await event_schedules(self.schedules)} - known
        return self.schedule

    async def emit(self, data: bytes = b"claim") -> StartingEvent:
        chain, emitter = self.world.chain, await self.world.log((OPENED,), data)
        head = (await chain.head()).number
        (log,) = await chain.logs_matching(emitter, (OPENED,), head, head)
        return StartingEvent(emitter, log.tx_hash, 0, log.topics, data)

    async def call(self, function: str, *arguments: Any, by: Account | None = None) -> ExecutionId:
        """Call the schedule, and return the execution that the call has started, if any."""
        return await self._send(load_contract("EventSchedule").encode_call(function, *arguments), by)

    async def start(self, event: StartingEvent, by: Account | None = None) -> ExecutionId:
        return await self._send(encode_start(Occurrence(self.schedule, 0, event)), by)

    async def retry(
        self, failed: ExecutionId, event: StartingEvent, by: Account | None = None
    ) -> ExecutionId:
        """Send a retry without the command's checks."""
        return await self.start(as_retry_of(failed, event), by)

    async def complete(self, execution: ExecutionId, *results: bytes) -> None:
        for phase, result in enumerate(results):
            await self.world.send(await self.world.build_result_submission(execution, phase, result))

    async def fail(self, execution: ExecutionId, *results: bytes) -> ExecutionId:
        """Complete the first phases with these results, and time out the next."""
        await self.complete(execution, *results)
        await self.world.advance(TIMEOUT_S + 1)
        await self.world.send(CheckPhaseTimeout(execution, len(results)))
        return execution

    async def check(self, execution: ExecutionId) -> VerifiedEvent | Rejection:
        chain, head = self.world.chain, await self.world.chain.head()
        checks = CauseChecks(chain, Authorization(chain, self.accounts), confirmations=0)
        return await checks.check(
            ExecutionOrigin(ContractKind.PHASE, execution, (head.number, head.timestamp))
        )

    async def kept(self, retry: ExecutionId) -> dict[str, bytes]:
        """Return what operators sign for each kept phase of a retry that they accept."""
        found = await self.check(retry)
        assert isinstance(found, VerifiedEvent), found
        return {name: result.signed for name, result in found.plan.kept.items()}

    async def verdict(self, execution: ExecutionId, event: StartingEvent) -> Reason | None:
        """Return why an operator rejects the execution, or None if its handlers get this event."""
        chain, found = self.world.chain, await self.check(execution)
        if isinstance(found, Rejection):
            return found.reason
        assert (found.payload or (await chain.execution(execution)).payload) == encode_full_event_payload(
            event
        )
        return None

    async def _send(self, data: bytes, by: Account | None) -> ExecutionId:
        events = (
            each.event for each in (await self.world.send(CallContract(self.schedule, data), by)).events
        )
        started = (each.execution_id for each in events if isinstance(each, WorkflowExecutionStarted))
        return next(started, ExecutionId(b""))
