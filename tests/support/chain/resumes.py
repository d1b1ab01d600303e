"""Runs an insurer's workflows with one production operator. The test plays an aggregator that may withhold work."""

from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from support.chain.backends import MEMBERS, open_memory_chain
from support.chain.retries import Insurer

from agent.duty import Duty
from agent.handlers import Handlers
from agent.message_lanes import current_ticket
from agent.node_io import Connections, NodeIO
from agent.rules.checks import Identity
from agent.signer.signer import OperatorKeys, Signer
from hourglass import Call, Context, Workflow, delivered
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.slots import phase_slot
from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.executions.objections import objection_to_automatic_resume
from hourglass.chain.executions.results import dependency_results, read_open_attempt
from hourglass.chain.executions.retries import find_retried
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal
from hourglass.testing.chain_under_test import OTHER_SET, OTHER_SET_ID, THIRD_PARTY
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.chain.consumers import ForwarderTerms, MemoryConsumer
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.rules import Rules, pin_rules
from hourglass.workflow.streams.actions import decode_calls
from messages.types import Attestation, PhaseRequest
from messages.wire import decode

FORWARDER, DESK = Address(b"\xf0" * 20), Address(b"\xd5" * 20)
(MEMBER,) = MEMBERS[OTHER_SET_ID]
SELECTOR = b"work"
AGGREGATOR = THIRD_PARTY
OWED = {"deliver_to": FORWARDER, "calls_expire": "never", "timeout": "5m"}
EXPIRING = OWED | {"calls_expire": "5m"}


@contextmanager
def following(rules: Rules) -> Iterator[None]:
    pin_rules(rules)
    try:
        yield
    finally:
        pin_rules(None)


def new_workflow() -> Workflow:
    return Workflow("cover", operator_set=OTHER_SET, threshold="66.67%")


def calling(effect: str) -> Any:
    """Return a handler whose call has this effect."""

    async def handler(ctx: Context) -> Call:
        return Call(DESK, SELECTOR + effect.encode())

    return handler


def returning(value: Any) -> Any:
    """Return a handler that observes `value()`."""

    async def handler(ctx: Context) -> int:
        return value()

    return handler


class _Responses(list):
    async def publish(self, _subject: str, data: bytes, *_: object) -> None:
        self.append(decode(data))


@dataclass
class Office:
    insurer: Insurer
    deliveries: Any
    forwarder: Address = FORWARDER
    """The account that takes the place of `FORWARDER`."""
    effects: Counter[str] = field(default_factory=Counter)
    """How often a delivery has had each effect."""
    refusals: dict[str, str] = field(default_factory=dict)
    """The code of the operator's latest refusal of each phase."""
    workflows: dict[bytes, Workflow] = field(default_factory=dict)
    pending: list[tuple[ExecutionId, int, bytes]] = field(default_factory=list)
    """The results that wait for their delivery."""
    delivered_remotely: set[ExecutionId] = field(default_factory=set)
    """The executions whose results a destination chain has received."""

    def __post_init__(self) -> None:
        self.world, self.chain, self._responses = self.insurer.world, self.insurer.world.chain, _Responses()
        keys = OperatorKeys(MEMBER.operator, {OTHER_SET_ID: LocalBlsSigner(MEMBER.key, default_backend())})
        self.signer = Signer(MemoryJournal(), keys)
        self.signer.record_heartbeat(1)
        handlers = Handlers(DirectPerformer(self.workflows), 5)
        connections = Connections(
            self.chain,
            self._responses,
            self.signer,
            handlers,
            destination_chains=self,
            initiators=self.insurer.accounts,
        )
        me = Identity(
            MEMBER.operator, self.chain.chain_id, self.chain.state_machine, deliveries=self.insurer.deliveries
        )
        self.io = NodeIO(me, connections, lambda *_: None)

    async def is_delivered(
        self, _chain_id: int, _workflow: bytes, execution: ExecutionId, _index: int
    ) -> bool:
        return execution in self.delivered_remotely

    async def publish(self, workflow: Workflow) -> None:
        definition = workflow.compile()
        self.workflows[definition_hash(definition)] = workflow
        await self.insurer.register(definition)
        for index, consumer in definition.consumers.items():
            account = self.forwarder if consumer.account == FORWARDER else consumer.account
            await self.insurer.set_consumer(index, account, consumer.gas_limit)

    async def run(
        self, execution: ExecutionId, withheld: Collection[str] = (), delivers: bool = True
    ) -> dict[str, bytes]:
        """Run an execution to its end, and return its results. A withheld phase misses its deadlines."""
        results = {}
        while (view := await self.chain.execution(execution)).status is ExecutionStatus.RUNNING:
            phases = (await self.chain.workflow(view.workflow_id)).definition.phases
            views = [await self.world.view(execution, index) for index in range(len(phases))]
            started = [
                index for index, each in enumerate(views) if each.deadline and index not in view.resolved
            ]
            for index in started:
                name = phases[index].name
                if name not in withheld and (result := await self.sign(execution, index)) is not None:
                    await self.world.send(await self.world.build_result_submission(execution, index, result))
                    results[name] = result
                    self.pending.append((execution, index, result))
                    if delivers:
                        await self.deliver()
                    break
            else:
                await self._time_out(execution, sorted((views[index].deadline, index) for index in started))
        return results

    async def sign(self, execution: ExecutionId, index: int, **changes: Any) -> bytes | None:
        """Return the result that the operator signs for an open phase, or None if it signs none."""
        chain, view = self.chain, await self.chain.execution(execution)
        if (started := read_open_attempt(execution, index, await self.world.view(execution, index))) is None:
            return None
        definition = (await chain.workflow(view.workflow_id)).definition
        slot = phase_slot(chain.chain_id, chain.state_machine, started)
        pinned = started.operator_set, started.reference_timestamp, started.inputs_hash
        inputs = view.payload, await dependency_results(chain, view, definition, index), None
        response = await self.handle(PhaseRequest(slot, *pinned, *inputs, (), AGGREGATOR.address, **changes))
        if isinstance(response, Attestation):
            return response.result
        self.refusals[definition.phases[index].name] = response.reason_code
        return None

    async def handle(self, request: PhaseRequest) -> Any:
        """Return the operator's response to a request."""
        current_ticket.set(ticket := self.io.lanes.issue(0, False))
        await Duty(self.io.identity, self.io, request.slot).handle(request)
        self.io.lanes.retire(ticket)
        return self._responses.pop()

    async def deliver(self) -> None:
        """Deliver every result that its consumer accepts now, and drop the others."""
        while self.pending:
            execution, index, result = self.pending.pop(0)
            arguments = DeliveryArguments(
                execution, index, await self.deliveries.get_execution_number(execution), result
            )
            call = await self.deliveries.prepare_delivery(arguments, self.world.admin.address)
            if not isinstance(call, DeliveryRefusal):
                await self.world.send(call)
                self.effects.update(
                    each.data.removeprefix(SELECTOR).decode() for each in decode_calls(result)
                )

    async def _time_out(self, execution: ExecutionId, deadlines: list[tuple[int, int]]) -> None:
        # A phase that its fallback has replaced is unresolved too, and has no timeout left.
        for deadline, index in deadlines:
            await self.world.advance(max(1, deadline + 1 - (await self.chain.head()).timestamp))
            with suppress(RevertedError):
                await self.world.send(CheckPhaseTimeout(execution, index))
                return
        raise AssertionError("the execution can neither continue nor end")


@asynccontextmanager
async def open_memory_office(workflow: Workflow) -> AsyncIterator[Office]:
    """Yield an office on the in-memory chain, with a forwarder and a schedule for this workflow."""
    async with open_memory_chain() as world:
        chain, deliveries = world.chain, MemoryDeliveries(world.chain)
        chain.ledger.code[FORWARDER] = MemoryConsumer(forwarder=ForwarderTerms(has_separate_needs=True))
        office = Office(
            Insurer(world, MemorySchedules(chain), deliveries.address, MemoryInitiators(chain)), deliveries
        )
        await office.publish(workflow)
        await office.insurer.create_schedule()
        yield office


def claims(terms=OWED, limit=50, names=("rain", "pay"), timeout="1m") -> Workflow:
    """Pay or reject, and then close. Only the first observation shows a flood."""
    flow, rainfall = new_workflow(), iter([80, *[10] * 20])
    rain = flow.immediate(name=names[0], timeout=timeout)(returning(lambda: next(rainfall)))
    pay = flow.when(rain > limit, name=names[1], **terms)(calling("pay"))
    reject = flow.otherwise(pay, name="reject", **terms)(calling("reject"))
    flow.immediate(name="close", after=[pay, reject], **terms)(calling("close"))
    return flow


def two_steps(first=OWED, second=OWED) -> Workflow:
    flow = new_workflow()
    pay = flow.immediate(name="pay", **first)(calling("pay"))
    flow.when(delivered(pay), name="close", **second)(calling("close"))
    return flow


async def break_off(office: Office, workflow: Workflow, *withheld: str, delivers: bool = True):
    """Run a new event without some phases, by default `close`. Return the execution and the event."""
    await office.publish(workflow)
    await office.world.advance(1)
    event = await office.insurer.emit()
    await office.run(execution := await office.insurer.start(event), withheld or ("close",), delivers)
    return execution, event


async def dismiss(office: Office, event, is_dismissed: bool = True) -> None:
    starter = dismissal_address("cover", event.transaction_hash, event.index)
    data = load_contract("Deliveries").encode_call("setStarter", str(starter), is_dismissed)
    await office.world.send(CallContract(office.insurer.deliveries, data))


async def predict(office: Office, last):
    view = await office.chain.execution(last)
    executions = [*reversed(await find_retried(office.chain, view.payload)), view]
    return await objection_to_automatic_resume(office.chain, executions, office.insurer.accounts)
