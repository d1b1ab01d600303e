"""Measures how long an aggregator takes from a `PhaseStarted` event until the transaction with the certificate is
ready.

All attestations are signed and encoded in advance, and then passed directly to a real aggregator session. The figures
therefore show only the aggregator's own work, without the network, handlers or signing.
"""

import asyncio
import gc
import secrets
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from aggregator.attempt.events import AttestationReceived, ChainTimeAdvanced, SessionOpened
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.session_driver import SessionDependencies, SessionDriver
from hourglass.bls.curve import hash_to_g1
from hourglass.bls.signatures import (
    default_backend,
)
from hourglass.certificate.digests import inputs_hash, phase_message_hash
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.encoding.calldata import encode_calldata
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.signals import GC_THRESHOLDS
from hourglass.devtools.bench.certify import OperatorSetFixture, generate_operators
from hourglass.devtools.bench.figures import p99
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    Attempt,
    BasisPoints,
    ChainId,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Round,
    Tick,
)
from hourglass.workflow.phases import PhaseType
from messages.subjects import check_subject, subject_of
from messages.types import Attestation
from messages.wire import decode, encode

NOW = ChainTime(1_700_000_100)
TIMEOUT_S = 600
PAYLOAD = b"payload"


@dataclass(slots=True)
class _MockSessionIO:
    """A mock of an aggregator session's I/O. Its bus replies immediately, and its transaction sender only encodes the
    calldata.
    """

    answers: Sequence[tuple[str, bytes]]
    on_message: Callable[[str, bytes], None]
    machine: Any = field(default_factory=lambda: load_contract("WorkflowStateMachine"))
    ready: asyncio.Event = field(default_factory=asyncio.Event)

    async def publish(self, _subject: str, _data: bytes, _traceparent: str | None = None) -> None:
        """Respond to the aggregator's first request with all of the prepared attestations."""
        answers = self.answers
        self.answers = ()
        for subject, data in answers:
            self.on_message(subject, data)

    async def send(self, call: Call) -> Receipt:
        """Encode the calldata, signal that it is ready, and block until cancelled."""
        encode_calldata(self.machine, call)
        self.ready.set()
        return await asyncio.Future()


async def measure_answers(sizes: Sequence[int], runs: int) -> list[dict[str, Any]]:
    """Return a row for each size: the time from `PhaseStarted` until the transaction with the certificate is ready."""
    gc.set_threshold(*GC_THRESHOLDS)  # the same GC thresholds as production nodes
    rows = []
    for size in sizes:
        members = generate_operators(default_backend(), size)
        taken = [await _time_one_phase(members) for _ in range(runs + 1)][1:]
        wall = [wall_ms for wall_ms, _ in taken]
        cpu = [cpu_ms for _, cpu_ms in taken]
        rows.append(
            {
                "operators": size,
                "median (ms)": round(statistics.median(wall), 1),
                "p99 (ms)": round(p99(wall), 1),
                "CPU, median (ms)": round(statistics.median(cpu), 1),
                "CPU, p99 (ms)": round(p99(cpu), 1),
            }
        )
    return rows


async def _time_one_phase(members: OperatorSetFixture) -> tuple[float, float]:
    """Run one phase. Return the wall-clock time and the CPU time, in milliseconds."""
    terms = _build_attempt_context(members)
    slot = terms.slot.in_round(Round(0))
    message_hash = phase_message_hash(slot, members.table.operator_set, terms.inputs_hash, PAYLOAD)
    attestations = members.attest(slot, terms.inputs_hash, PAYLOAD, message_hash)
    answers = [(str(subject_of(attestation)), encode(attestation)) for attestation in attestations]
    # signing may have cached the digest's curve point; a real aggregator starts cold
    hash_to_g1.cache_clear()

    def hear(subject: str, data: bytes) -> None:
        message = decode(data)
        check_subject(message, subject)
        driver.put(AttestationReceived(cast(Attestation, message)))

    edges = _MockSessionIO(answers, hear)
    account = Account(terms.me, bytes(WORD_BYTES))
    driver = SessionDriver(
        PhaseSession(terms),
        SessionDependencies(cast(Any, edges), edges.send, account, default_backend()),
        StepTimes(),
    )
    began = time.perf_counter()
    used = time.process_time()
    driver.put(SessionOpened())
    driver.put(ChainTimeAdvanced(NOW))
    running = asyncio.create_task(driver.run())
    await edges.ready.wait()
    taken = 1_000 * (time.perf_counter() - began), 1_000 * (time.process_time() - used)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    return taken


def _build_attempt_context(members: OperatorSetFixture) -> AttemptContext:
    table = members.table
    me = address_of(secrets.token_bytes(WORD_BYTES))
    execution = ExecutionId(secrets.token_bytes(WORD_BYTES))
    machine = Address(secrets.token_bytes(ADDRESS_BYTES))
    slot = ObservationSlot(ChainId(31_337), machine, execution, PhaseIndex(0), Attempt(1), Tick(0))
    inputs = inputs_hash(PAYLOAD, ())
    ends = ChainTime(NOW + TIMEOUT_S)
    operator_set = table.operator_set
    timestamp = table.reference_timestamp
    started = PhaseStarted(execution, PhaseIndex(0), Attempt(1), operator_set, timestamp, ends, inputs)
    phase = PhaseDefinition(
        "answer", PhaseType.IMMEDIATE, TIMEOUT_S, (), b"", operator_set.number, b"", 0, BasisPoints(6_667)
    )
    return AttemptContext(me, slot, started, NOW, phase, PAYLOAD, (), None, table, (me,))
