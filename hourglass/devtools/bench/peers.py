"""Compares the time that this aggregator and the upstream Hourglass aggregator need to build a certificate.

The upstream aggregator handles one attestation at a time. It makes two contract calls for each, and then verifies the
signature. The benchmark runs both algorithms with the same curve and RPC code, so their ratio is meaningful. On a busy
machine, use the CPU times, because other processes distort short wall-clock times.
"""

import secrets
import statistics
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from aggregator.attempt.events import AttestationReceived, Certify, Effects, SessionOpened
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from hourglass.bls.curve import G1Point, hash_to_g1
from hourglass.bls.signatures import (
    default_backend,
    verify,
)
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.certification import certify_or_find_bad_signers
from hourglass.certificate.digests import task_message_hash
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.slots import task_slot
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tasks.as_phase import as_phase_started, build_task_phase_definition
from hourglass.chain.tasks.open_tasks import TaskCreated
from hourglass.chain.tasks.values import TaskHash
from hourglass.devtools.bench.certify import OperatorSetFixture, generate_operators
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DeploymentScript
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BasisPoints,
    ChainId,
    ChainTime,
    Digest,
    Round,
)
from messages.types import Attestation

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
    """Return a row for each size: the time that this aggregator and upstream's need to build a certificate."""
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
