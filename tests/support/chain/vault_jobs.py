"""Two aggregators that run only the jobs for an `AtCostVault`, on any chain. The test plays the operators."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any, cast
from unittest.mock import patch

from support.chain.backends import ChainUnderTest
from support.waiting import eventually

from aggregator.attempt.events import (
    AttestationReceived,
    CertificateVerified,
    ChainTimeAdvanced,
    Decision,
    RefusalReceived,
    SessionOpened,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.extensions.fees.extension import VaultJobs
from aggregator.extensions.fees.record_store import MemoryStore, RecordStore
from aggregator.extensions.fees.records import FeeRecords
from aggregator.leader_rotation import LeaderRotation
from aggregator.session_driver import SessionDependencies
from aggregator.timing import TimingConfig
from aggregator.work.ticking_streams import TickingStreams
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.calls import Call, CallContract, CancelExecution, ExecuteWorkflow, Receipt
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.pools import DAY_S, HOUR_S
from hourglass.chain.fees.recounts import Recounts, StreamId
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.vault_reader import VaultReader
from hourglass.chain.port import Chain
from hourglass.chain.transactions.account import Account
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, KEYS, OPERATORS, THIRD_PARTY, build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, Round, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import Latest, StreamValue, encode_stream_result
from hourglass.workflow.streams.series import encode_continuous_metadata
from messages.types import Attestation, Refusal

ETHER, INTERVAL_S, WEEK_S = 10**18, 600, 7 * DAY_S
ACCOUNTS = THIRD_PARTY, Account(address_of(b"\x22" * 32), b"\x22" * 32)
TERMS = Terms(
    ETHER // 10, ETHER // 50, 0, 500 * 10**9, 1_000, HOUR_S, ZERO_ADDRESS, ETHER // 10, Address(b"\x7e" * 20)
)
METADATA = encode_continuous_metadata(INTERVAL_S, 0, "stake_weighted_median", keeps_latest=True)
WATCH = build_phase_definition("watch", kind=PhaseType.CONTINUOUS, metadata=METADATA, timeout_s=3 * HOUR_S)
STREAM = WorkflowDefinition("stream", (WATCH,))
TASK = WorkflowDefinition("task", (build_phase_definition("act"),))
ALL_OPERATORS = range(len(OPERATORS))
QUORUM = (2, 3, 4)
"""The operators in every certificate. Operators 0 and 1 are late or absent."""


@dataclass(eq=False)
class Node:
    """An aggregator. Its store and its list of transactions outlive a restart."""

    scene: Scene
    account: Account
    chain: Chain
    store: RecordStore = field(default_factory=MemoryStore)
    sent: list[str] = field(default_factory=list)
    tasks: list[asyncio.Task[None]] = field(default_factory=list)
    sessions: dict[bytes, PhaseSession] = field(default_factory=dict)
    dispatched: int = 0

    async def start(self) -> None:
        records, allowlist = FeeRecords(self.store), tuple(account.address for account in ACCOUNTS)
        records.load()
        self.sessions.clear()
        self.jobs = VaultJobs.build(
            chain=self.chain,
            turns=LeaderRotation(self.account.address, self.scene.timing, allowlist),
            dependencies=SessionDependencies(cast(Any, None), self.send, self.account, default_backend()),
            send=self.send,
            ticking=TickingStreams(),
            find_session=lambda result: self.sessions.get(result.execution_id),
            records=records,
            stopping=asyncio.Event(),
        )
        self.dispatched = (await self.scene.world.chain.head()).number
        self.tasks = [asyncio.create_task(job.run(self.scene.group)) for job in self.jobs.all]
        await self.scene.settle()

    async def stop(self) -> None:
        tasks, self.tasks = self.tasks, []
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def send(self, call: Call) -> Receipt:
        receipt = await self.scene.world.send(call, self.account)
        self.sent.append(type(call).__name__)
        await self.scene.dispatch()
        return receipt

    async def dispatch(self) -> None:
        chain = self.scene.world.chain
        head = await chain.head()
        first, self.dispatched = BlockNumber(self.dispatched + 1), head.number
        events = await chain.events(first, head.number) if first <= head.number else ()
        for job in self.jobs.all:
            for event in events:
                job.add(event)
            job.on_block(HeadAdvanced(head, head.timestamp, 0.0))


@dataclass(eq=False)
class Scene:
    """A chain whose admin is the creator and the payer."""

    world: ChainUnderTest
    vault: VaultReader
    group: asyncio.TaskGroup
    wait_for_jobs: Callable[[Scene], Awaitable[object]]
    timing: TimingConfig
    nodes: list[Node] = field(default_factory=list)

    @property
    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.tasks]

    @property
    def sent(self) -> list[str]:
        """The sorted names of all calls of both nodes."""
        return sorted(name for node in self.nodes for name in node.sent)

    async def install(self, terms: Terms = TERMS) -> None:
        await self.world.send(self.vault.build_call("setTerms", terms.as_struct()))
        await self.set_vault(self.vault.address)
        budget = self.vault.build_call("setBudget", 20 * ETHER)
        await self.world.send(CallContract(budget.to, budget.data, 20 * ETHER))

    async def set_vault(self, address: Address) -> None:
        chain: Any = self.world.chain
        await self.world.send(
            CallContract(chain.state_machine, chain.machine.encode_call("setFeeVault", address))
        )

    async def dispatch(self) -> None:
        for node in self.running:
            await node.dispatch()

    async def settle(self) -> None:
        await self.dispatch()
        await self.wait_for_jobs(self)

    async def advance(self, seconds: int) -> None:
        await self.world.advance(seconds)
        await self.settle()

    async def start(self, definition: WorkflowDefinition) -> AttemptContext:
        chain = self.world.chain
        known = await chain.latest_workflow(self.world.admin.address, definition.name)
        workflow = known.workflow_id if known else await self.world.register_workflow(definition)
        receipt = await self.world.send(ExecuteWorkflow(workflow, b""))
        await self.dispatch()
        return await self.context_of(receipt, definition)

    async def context_of(self, receipt: Receipt, definition: WorkflowDefinition) -> AttemptContext:
        chain = self.world.chain
        started = next(logged.event for logged in receipt.events if isinstance(logged.event, PhaseStarted))
        view = await self.world.view(started.execution_id, FIRST)
        slot = ObservationSlot(
            chain.chain_id, chain.state_machine, started.execution_id, FIRST, view.attempt, Tick(0)
        )
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        phase, me = definition.phases[0], ACCOUNTS[0].address
        return AttemptContext(
            me, slot, started, view.started_at, phase, b"", (), None, table, view.aggregators
        )

    async def tick(
        self,
        terms: AttemptContext,
        counts: dict[int, int],
        absent: Collection[int] = (),
        seen_by: Iterable[Node] | None = None,
    ) -> None:
        """Certify ticks with the given counts, and advance the chain to the last one."""
        now = (await self.world.chain.head()).timestamp
        await self.world.advance(max(due_time(terms, max(counts)) - now, 1))
        await self.dispatch()
        for tick, count in counts.items():
            value = StreamValue(due_time(terms, tick), count, bytes(32)).encode()
            decision, messages = decide(terms, tick, value)
            for node in self.running if seen_by is None else seen_by:
                recorder = node.jobs.recounts.recorder
                recorder.add_decision(terms, decision)
                for index in set(ALL_OPERATORS).difference(absent):
                    recorder.add_attestation(terms, messages[index])
        await self.settle()

    async def complete(self, terms: AttemptContext, last_tick: int, count: int) -> None:
        """Submit a stream's result."""
        due = (await self.world.chain.head()).timestamp - terms.started_at
        result = Latest(due // INTERVAL_S + 1, count, due_time(terms, last_tick), bytes(32))
        await self.submit(terms, encode_stream_result(result))

    async def submit(self, terms: AttemptContext, result: bytes) -> None:
        call = await self.world.build_result_submission(terms.slot.execution_id, FIRST, result, QUORUM)
        await self.world.send(call, ACCOUNTS[0])
        await self.settle()

    async def cancel(self, terms: AttemptContext) -> None:
        await self.world.send(CancelExecution(terms.slot.execution_id))
        await self.settle()

    async def run_task(
        self,
        leader: Node,
        absent: Collection[int] = (),
        overtaken: Collection[int] = (),
        forged: Collection[int] = (),
        returning: Collection[int] = (),
        started: AttemptContext | None = None,
    ) -> None:
        """Run a phase whose responses only the leader sees. Those outside the quorum come after the certificate."""
        terms = started or await self.start(TASK)
        decision, messages = decide(terms, 0, b"done")
        session = leader.sessions[terms.slot.execution_id] = PhaseSession(terms)
        opening = [SessionOpened(), ChainTimeAdvanced(terms.started_at)]
        session.receive_all([*opening, *(AttestationReceived(messages[index]) for index in QUORUM)], 0.0)
        session.receive(
            CertificateVerified(decision.slot, decision.digest, decision.certificate, decision.signers), 1.0
        )
        for index in set(ALL_OPERATORS).difference(QUORUM, absent):
            if index in overtaken or index in returning:
                reason = Reason.PHASE_NOT_OPEN if index in overtaken else Reason.BELOW_WATERMARK
                refusal = Refusal(terms.slot, terms.operator_set, OPERATORS[index], reason.code, "")
                session.receive(RefusalReceived(refusal), 2.0)
            else:
                signature = messages[QUORUM[0] if index in forged else index].signature
                session.receive(AttestationReceived(replace(messages[index], signature=signature)), 2.0)
        await self.submit(terms, b"done")

    async def charged_ticks(self, terms: AttemptContext) -> int:
        return (await Recounts(self.vault).charge(stream_of(terms))).ticks

    async def locked(self, terms: AttemptContext) -> int:
        return await Recounts(self.vault).locked(terms.slot.execution_id)

    async def events(self, name: str) -> list[dict[str, Any]]:
        head = await self.world.chain.head()
        return [event.fields for event in await self.vault.events(name, BlockNumber(0), head.number)]

    async def paid(self) -> list[int]:
        """Return what each operator has been paid."""
        shares = await self.events("SharePaid")
        return [
            sum(share["amount"] for share in shares if share["account"] == address) for address in OPERATORS
        ]


def stream_of(terms: AttemptContext) -> StreamId:
    return StreamId(terms.slot.execution_id, terms.slot.phase_index, terms.slot.attempt)


def due_time(terms: AttemptContext, tick: int) -> Any:
    return terms.started_at + (tick - 1) * INTERVAL_S


def decide(terms: AttemptContext, tick: int, value: bytes) -> tuple[Decision, list[Attestation]]:
    """Return the quorum's certificate of a value, and every operator's attestation."""
    slot, table = terms.slot.at_tick(Tick(tick)).in_round(Round(0)), cast(Any, terms.table)
    signed = phase_message_hash(slot, terms.operator_set, terms.inputs_hash, value)
    signatures = [sign(key, table.digest(signed), default_backend()) for key in KEYS]
    quorum = {OPERATORS[index]: signatures[index] for index in QUORUM}
    certificate = certify(table, signed, quorum, default_backend())
    pinned = terms.inputs_hash, table.reference_timestamp
    return Decision(slot, table.digest(signed), value, certificate, tuple(quorum)), [
        Attestation(slot, terms.operator_set, operator, *pinned, value, signature.to_bytes())
        for operator, signature in zip(OPERATORS, signatures, strict=True)
    ]


async def skip_delays_until_idle(scene: Scene) -> None:
    """Make every due visit at once, for a test on the real clock."""

    def is_idle() -> bool:
        is_busy = any(node.jobs.recounts.recorder._waiting for node in scene.running)
        for job in (cast(Any, job) for node in scene.running for job in node.jobs.all):
            for item in job.pending_items():
                if item.progress.is_in_flight or not job.earliest_start_time(item):
                    is_busy = True
                    item.progress.clear_backoff()
                    job.wakeup.set()
        return not is_busy

    await eventually(is_idle, "idle jobs")


@asynccontextmanager
async def open_scene(
    world: ChainUnderTest,
    vault: Address,
    wait_for_jobs: Callable[[Scene], Awaitable[object]],
    endpoint: Chain | None = None,
    timing: TimingConfig | None = None,
) -> AsyncIterator[Scene]:
    """Yield a scene whose nodes have not started. They read through `endpoint`."""
    async with asyncio.TaskGroup() as group:
        scene = Scene(world, VaultReader(world.chain, vault), group, wait_for_jobs, timing or TimingConfig())
        scene.nodes = [Node(scene, account, endpoint or world.chain) for account in ACCOUNTS]
        try:
            with patch("aggregator.work.base.log") as log:
                yield scene
        finally:
            for node in scene.nodes:
                await node.stop()
    assert not log.exception.called
