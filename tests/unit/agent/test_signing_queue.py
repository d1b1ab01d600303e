"""What an agent signs at once shares one commit of its journal; a key in another process holds up nobody else."""

import asyncio
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from support import samples
from support.nodes.counting_key import CountingKey
from support.waiting import TIMEOUT_S

from agent.journal.sqlite import Journal
from agent.signer.queue import BATCH_WINDOW_S, SigningQueue
from agent.signer.signer import OperatorKeys, Signer
from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import LocalBlsSigner
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import PhaseIndex
from messages.types import Attestation

PHASES = 8


@pytest.fixture
def journal(tmp_path: Path) -> Iterator[Journal]:
    with Journal.open(tmp_path / "journal") as opened:
        yield opened


async def attest(queue: SigningQueue, signer: Signer, index: int, result: bytes = b"result") -> Attestation:
    slot = samples.SLOT._replace(phase_index=PhaseIndex(index))
    return await queue.submit(signer, signer.attest, samples.unsigned(result, slot=slot))


async def attest_all(signer: Signer) -> list[Attestation | BaseException]:
    queue = SigningQueue()
    return await asyncio.gather(
        *(attest(queue, signer, index) for index in range(PHASES)), return_exceptions=True
    )


async def test_concurrent_signatures_share_one_commit(journal: Journal) -> None:
    signer = Signer(journal, samples.operator_keys(0))
    before = journal._generation
    made = await attest_all(signer)
    assert journal._generation == before + 1
    assert [journal.attestations(attestation.slot.observation_slot) for attestation in made] == [
        (attestation,) for attestation in made
    ]


def test_it_waits_a_moment_for_phases_that_are_at_work_and_for_nothing_else(journal: Journal) -> None:
    signer, queue = Signer(journal, samples.operator_keys(0)), SigningQueue()

    async def attest_later(index: int) -> float:
        with queue.expect_signing_call():
            await asyncio.sleep(index * BATCH_WINDOW_S / PHASES / 2)
        began = asyncio.get_running_loop().time()
        await attest(queue, signer, index)
        return asyncio.get_running_loop().time() - began

    async def waited() -> list[float]:
        return await asyncio.gather(*(attest_later(index) for index in range(PHASES)))

    before = journal._generation
    first, *_, last = run_simulated(waited, seed=1)
    assert journal._generation == before + 1
    assert last < first < BATCH_WINDOW_S, "the last one of them is waited for, and no longer"


async def test_a_rejection_takes_no_other_signature_along(journal: Journal) -> None:
    signer, queue = Signer(journal, samples.operator_keys(0)), SigningQueue()
    await attest(queue, signer, 0)
    second, other = await asyncio.gather(
        attest(queue, signer, 0, b"another"), attest(queue, signer, 1), return_exceptions=True
    )
    assert isinstance(second, SignerError)
    assert second.reason is Reason.WOULD_EQUIVOCATE
    assert isinstance(other, Attestation)


async def test_nothing_is_released_of_a_commit_that_fails(journal: Journal) -> None:
    signer = Signer(journal, samples.operator_keys(0))
    # The third write finds no room.
    journal._connection.executescript(
        "CREATE TEMP TRIGGER full BEFORE INSERT ON main.attestations WHEN NEW.phase_index = 2"
        " BEGIN SELECT RAISE(ABORT, 'disk is full'); END"
    )
    refused = await attest_all(signer)
    assert {(outcome.reason, "disk is full" in outcome.detail) for outcome in refused} == {
        (Reason.JOURNAL_UNAVAILABLE, True)
    }
    assert journal.size() == (0, 0)
    journal._connection.execute("DROP TRIGGER full")
    assert all(isinstance(outcome, Attestation) for outcome in await attest_all(signer))


@dataclass(slots=True)
class HangingKey(CountingKey):
    """One that answers when it is let go."""

    let_go: threading.Event = field(default_factory=threading.Event)

    def sign(self, digest: bytes) -> G1Point:
        self.let_go.wait(TIMEOUT_S)
        return CountingKey.sign(self, digest)


async def test_a_key_in_another_process_holds_up_only_its_own_question(journal: Journal) -> None:
    key = HangingKey(LocalBlsSigner(samples.KEYS[0], samples.BACKEND))
    signer = Signer(journal, OperatorKeys(samples.operator_keys(0).identity, {samples.SET: key}))
    queue = SigningQueue()
    signing = asyncio.create_task(attest(queue, signer, 0))
    assert await queue.submit(signer, signer.read_signed_history, samples.OBSERVATION_SLOT) == (None, ())
    assert not signing.done()
    key.let_go.set()
    assert (await signing).slot.phase_index == 0
