"""Measures the work of turning signatures into a certificate, in operator sets of several sizes."""

import asyncio
import gc
import secrets
import statistics
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, TypeVar, cast

from aggregator.attempt.events import AttestationReceived, Certify, ChainTimeAdvanced, Effects, SessionOpened
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.session_driver import SessionDependencies, SessionDriver
from hourglass.bls.curve import G1_GENERATOR, Backend, G1Point, hash_to_g1
from hourglass.bls.reference import ReferenceBackend
from hourglass.bls.signatures import (
    ENTROPY_BYTES,
    Entry,
    SecretKey,
    default_backend,
    find_invalid,
    load_wasm,
    sign,
    verify,
)
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.certification import certify_or_find_bad_signers
from hourglass.certificate.digests import inputs_hash, phase_message_hash, task_message_hash
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.certificate.slots import ObservationSlot, Slot, task_slot
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.encoding.calldata import encode_calldata
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tasks.as_phase import as_phase_started, build_task_phase_definition
from hourglass.chain.tasks.values import TaskCreated, TaskHash
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.signals import GC_THRESHOLDS
from hourglass.devtools.bench.figures import p99
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DeploymentScript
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
    Digest,
    ExecutionId,
    InputsHash,
    MessageHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    StakeWeight,
    Tick,
)
from hourglass.workflow.phases import PhaseType
from messages.subjects import check_subject, subject_of
from messages.types import Attestation
from messages.wire import decode, encode

REPETITIONS = 5
ONE_BY_ONE_SAMPLE = 64
"""The maximum number of signatures to verify one by one. For larger operator sets, the total time is extrapolated from
this sample.
"""
REFERENCE_SAMPLE = 2
BAD_SIGNERS = 10

Case = TypeVar("Case")


@dataclass(frozen=True, slots=True)
class OperatorSetFixture:
    """An operator table and its operators' secret keys, in table order."""

    table: OperatorTable
    secret_keys: tuple[SecretKey, ...]

    def sign(self, digest: Digest, backend: Backend) -> dict[Address, bytes]:
        """Return every operator's serialized signature, in table order."""
        return {
            operator.address: sign(secret, digest, backend).to_bytes()
            for operator, secret in zip(self.table.operators, self.secret_keys, strict=True)
        }

    def attest(
        self, slot: Slot, inputs: InputsHash, result: bytes, message: MessageHash
    ) -> list[Attestation]:
        """Return every operator's attestation of a result, whose message hash is `message`."""
        operator_set = self.table.operator_set
        timestamp = self.table.reference_timestamp
        return [
            Attestation(slot, operator_set, operator, inputs, timestamp, result, signature)
            for operator, signature in self.sign(self.table.digest(message), default_backend()).items()
        ]


@dataclass(frozen=True, slots=True)
class SignedDigest:
    """A digest and every operator's signature over it, serialized as the aggregator receives them."""

    table: OperatorTable
    message_hash: MessageHash
    digest: Digest
    signatures: dict[Address, bytes]


def measure(sizes: Sequence[int]) -> list[dict[str, Any]]:
    """Return a row for each size: the CPU milliseconds of verifying one aggregate signature, and each signature.

    Each figure is the lowest CPU time of several repetitions. The times depend on the machine, so compare their ratios.
    Each repetition signs a new digest, so that caches cannot distort the result. The operators' keys stay the same, as
    they do in production.
    """
    backend = default_backend()
    fallback = None
    if backend.name == "mcl":
        with suppress(ImportError):
            fallback = load_wasm()
    return [_measure_row(backend, fallback, size) for size in sizes]


def generate_operators(backend: Backend, size: int) -> OperatorSetFixture:
    """Generate keys and an operator table. This setup is not timed."""
    secret_keys = tuple(SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES)) for _ in range(size))
    operators = tuple(
        Operator(Address(index.to_bytes(ADDRESS_BYTES, "big")), key.g1, key.g2, (StakeWeight(100),))
        for index, key in enumerate(secret.public_key(backend) for secret in secret_keys)
    )
    avs = Address(secrets.token_bytes(ADDRESS_BYTES))
    table = OperatorTable(OperatorSetId(avs, 1), ReferenceTimestamp(1), 0, operators, backend)
    # Keys are aggregated and validated once when the table is loaded, not for each certificate.
    _ = table.aggregate_g2
    return OperatorSetFixture(table, secret_keys)


def sign_all(members: OperatorSetFixture, backend: Backend) -> SignedDigest:
    """Sign a new random digest with every operator's key. This setup is not timed."""
    message_hash = MessageHash(secrets.token_bytes(32))
    digest = members.table.digest(message_hash)
    signatures = members.sign(digest, backend)
    # signing may have cached the digest's curve point; a real aggregator starts cold
    hash_to_g1.cache_clear()
    return SignedDigest(members.table, message_hash, digest, signatures)


def certify_optimistically(signed: SignedDigest, backend: Backend) -> Certificate:
    """Build a certificate as an aggregator does: parse each signature, aggregate, and run one pairing check."""
    points = {operator: G1Point.from_bytes(data) for operator, data in signed.signatures.items()}
    certificate = certify(signed.table, signed.message_hash, points, backend)
    if not verify(certificate.apk, signed.digest, certificate.signature, backend):
        raise ValueError("the certificate of valid signatures does not verify")
    return certificate


def _measure_row(backend: Backend, fallback: Backend | None, size: int) -> dict[str, Any]:
    members = generate_operators(backend, size)
    ours = _min_cpu_time_ms(
        [sign_all(members, backend) for _ in range(REPETITIONS)], lambda s: certify_optimistically(s, backend)
    )
    single = _time_individual_verification_ms(sign_all(members, backend), backend, ONE_BY_ONE_SAMPLE) * size
    reference = (
        _time_individual_verification_ms(sign_all(members, backend), ReferenceBackend(), REFERENCE_SAMPLE)
        * size
    )
    blame = _time_invalid_signature_search_ms(members, backend) if size > BAD_SIGNERS else None
    return {
        "operators": size,
        "certified (ms)": round(ours, 2),
        f"one by one, {backend.name} (ms)": round(single, 1),
        "times cheaper": round(single / ours, 1),
        **({} if fallback is None else _measure_fallback(members, backend, fallback)),
        "one by one, py_ecc (ms)": round(reference),
        "times cheaper than py_ecc": round(reference / ours),
        f"{BAD_SIGNERS} bad named (ms)": "" if blame is None else round(blame, 1),
    }


def _measure_fallback(members: OperatorSetFixture, signer: Backend, fallback: Backend) -> dict[str, float]:
    """Time the WebAssembly backend in the same run as the native backend, so that their ratio is meaningful."""
    cases = [sign_all(members, signer) for _ in range(REPETITIONS)]
    certified = _min_cpu_time_ms(cases, lambda signed: certify_optimistically(signed, fallback))
    single = _time_individual_verification_ms(cases[0], fallback, ONE_BY_ONE_SAMPLE)
    return {
        f"certified, {fallback.name} (ms)": round(certified, 2),
        f"one by one, {fallback.name} (ms)": round(single * len(members.secret_keys), 1),
    }


def _time_individual_verification_ms(signed: SignedDigest, backend: Backend, sample_size: int) -> float:
    sample = list(signed.signatures.items())[:sample_size]

    def check(entry: tuple[Address, bytes]) -> None:
        operator, data = entry
        key = signed.table.operator(operator).pubkey_g2
        if not verify(key, signed.digest, G1Point.from_bytes(data), backend):
            raise ValueError("a valid signature does not verify")

    return _min_cpu_time_ms(sample, check)


def _time_invalid_signature_search_ms(members: OperatorSetFixture, backend: Backend) -> float:
    def corrupt(signed: SignedDigest) -> tuple[Digest, list[Entry], tuple[int, ...]]:
        bad = tuple(sorted(secrets.SystemRandom().sample(range(len(signed.signatures)), BAD_SIGNERS)))
        entries = []
        for index, (operator, data) in enumerate(signed.signatures.items()):
            point = G1Point.from_bytes(data)
            spoiled = backend.g1_sum([point, G1_GENERATOR]) if index in bad else point
            entries.append((signed.table.operator(operator).pubkey_g2, spoiled))
        return signed.digest, entries, bad

    def search(case: tuple[Digest, list[Entry], tuple[int, ...]]) -> None:
        digest, entries, bad = case
        if find_invalid(backend, digest, entries, secrets.token_bytes) != bad:
            raise ValueError("find_invalid did not identify the corrupted signatures")

    return _min_cpu_time_ms([corrupt(sign_all(members, backend)) for _ in range(REPETITIONS)], search)


def _min_cpu_time_ms(cases: Sequence[Case], run: Callable[[Case], object]) -> float:
    """Run each case once and return the lowest CPU time, in milliseconds."""
    best = float("inf")
    for case in cases:
        begun = time.process_time()
        run(case)
        best = min(best, time.process_time() - begun)
    return best * 1000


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
    """Return a row for each size: the time from `PhaseStarted` until the transaction with the certificate is ready.

    All attestations are signed and encoded in advance, and then passed directly to a real aggregator session. The
    figures therefore show only the aggregator's own work, without the network, handlers or signing.
    """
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


COMPARED = (
    "Time from the first attestation to a certificate signed by all operators (median of {runs} interleaved runs). "
    "Stock Hourglass makes two contract calls and one pairing check per attestation; this aggregator makes one "
    "pairing check in total. Both methods run in this process against a local chain. Not measured: stock "
    "Hourglass's own code, its second signature on each response, the message bus and the submission."
)
SLA_S = 120
MAILBOX = "TaskMailbox"
VERIFIER = "OperatorTable"


@dataclass(frozen=True, slots=True)
class Contracts:
    """The contracts that the upstream aggregator calls for each attestation."""

    anvil: Anvil
    addresses: dict[str, Address]

    async def call(self, contract: str, function: str, *arguments: object) -> Any:
        """Make an `eth_call` and return the decoded value."""
        abi = load_contract(contract)
        data = abi.encode_call(function, *arguments)
        call = {"to": str(self.addresses[contract]), "data": "0x" + data.hex()}
        encoded: str = await self.anvil.rpc.request("eth_call", call, "latest")
        (value,) = abi.decode_result(function, bytes.fromhex(encoded[2:]))
        return value


@dataclass(frozen=True, slots=True)
class AttestedTask:
    """A task and every operator's attestation for it, in arrival order."""

    table: OperatorTable
    terms: AttemptContext
    attestations: tuple[Attestation, ...]


async def measure_peers(sizes: Sequence[int], runs: int) -> list[dict[str, Any]]:
    """Return a row for each size: the time that this aggregator and upstream's need to build a certificate.

    The upstream aggregator handles one attestation at a time. It makes two contract calls for each, and then verifies
    the signature. The benchmark runs both algorithms with the same curve and RPC code, so their ratio is meaningful. On
    a busy machine, use the CPU times, because other processes distort short wall-clock times.
    """
    async with deploy_contracts() as contracts:
        return [await _compare_with_upstream(size, runs, contracts) for size in sizes]


@asynccontextmanager
async def deploy_contracts() -> AsyncIterator[Contracts]:
    """Start a local chain and deploy a TaskMailbox and its certificate verifier."""
    async with Anvil.start() as anvil:
        script = await DeploymentScript.for_account(anvil, anvil.accounts[0])
        verifier = script.deploy(VERIFIER, str(script.admin.address))
        mailbox = script.deploy(MAILBOX, str(verifier), str(verifier))
        await script.run()
        yield Contracts(anvil, {VERIFIER: verifier, MAILBOX: mailbox})


def attest_new_task(members: OperatorSetFixture, contracts: Contracts) -> AttestedTask:
    """Create a task and sign an attestation for every operator. This setup is not timed."""
    table = members.table
    task = TaskHash(secrets.token_bytes(WORD_BYTES))
    result = secrets.token_bytes(WORD_BYTES)
    mailbox = contracts.addresses[MAILBOX]
    me = contracts.anvil.accounts[0].address
    timestamp = table.reference_timestamp
    deadline = ChainTime(SLA_S)
    started = as_phase_started(TaskCreated(me, task, table.operator_set, timestamp, me, 0, deadline, b""))
    slot = task_slot(ChainId(contracts.anvil.chain_id), mailbox, task)
    phase = build_task_phase_definition(table.operator_set, SLA_S, BasisPoints(FULL_BASIS_POINTS))
    message_hash = task_message_hash(task, result)
    answers = tuple(members.attest(slot.in_round(Round(0)), started.inputs_hash, result, message_hash))
    opening = AttemptContext(me, slot, started, ChainTime(0), phase, b"", (), None, table, (me,))
    return AttestedTask(table, opening, answers)


async def certify_like_upstream(attested_task: AttestedTask, contracts: Contracts) -> Certificate:
    """Build a certificate as upstream Hourglass does: fetch the digest and verify each signature on arrival."""
    table = attested_task.table
    backend = default_backend()
    signatures: dict[Address, G1Point] = {}
    for attestation in attested_task.attestations:
        message_hash = await contracts.call(
            MAILBOX, "getMessageHash", attestation.slot.execution_id, attestation.result
        )
        digest = await contracts.call(
            VERIFIER, "calculateCertificateDigest", attestation.reference_timestamp, message_hash
        )
        key = table.operator(attestation.operator).pubkey_g2
        signature = G1Point.from_bytes(attestation.signature)
        if not verify(key, Digest(digest), signature, backend):
            raise ValueError("a valid signature does not verify")
        signatures[attestation.operator] = signature
    return certify(table, message_hash, signatures, backend)


def certify_with_session(attested_task: AttestedTask) -> Certificate:
    """Build a certificate with this project's aggregator session, which collects the attestations and verifies them
    together.
    """
    session = PhaseSession(attested_task.terms)
    effects: Effects = session.receive(SessionOpened(), 0.0)
    for attestation in attested_task.attestations:
        effects = session.receive(AttestationReceived(attestation), 0.0)
    (certify_effect,) = (effect for effect in effects if isinstance(effect, Certify))
    certificate = certify_or_find_bad_signers(
        attested_task.table,
        certify_effect.message_hash,
        certify_effect.signatures,
        default_backend(),
        secrets.token_bytes,
    )
    if not isinstance(certificate, Certificate):
        raise TypeError("the certificate of valid signatures does not verify")
    return certificate


async def _compare_with_upstream(size: int, runs: int, contracts: Contracts) -> dict[str, Any]:
    members = generate_operators(default_backend(), size)
    stock: list[tuple[float, float]] = []
    ours: list[tuple[float, float]] = []
    for run in range(runs):
        attested_task = attest_new_task(members, contracts)
        for is_stock in (True, False) if run % 2 else (False, True):
            hash_to_g1.cache_clear()  # a real aggregator has not cached the digest's curve point
            began = time.perf_counter()
            used = time.process_time()
            if is_stock:
                await certify_like_upstream(attested_task, contracts)
            else:
                certify_with_session(attested_task)
            taken = time.perf_counter() - began, time.process_time() - used
            (stock if is_stock else ours).append(taken)
    (stock_s, stock_cpu_s), (our_s, our_cpu_s) = (
        [statistics.median(column) for column in zip(*taken, strict=True)] for taken in (stock, ours)
    )
    return {
        "operators": size,
        "stock's way (ms)": round(1_000 * stock_s, 1),
        "ours (ms)": round(1_000 * our_s, 1),
        "times faster": round(stock_s / our_s, 1),
        "stock's way, CPU (ms)": round(1_000 * stock_cpu_s, 1),
        "ours, CPU (ms)": round(1_000 * our_cpu_s, 1),
        "times less CPU": round(stock_cpu_s / our_cpu_s, 1),
    }
