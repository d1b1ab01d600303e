"""The signer and its journal: one digest per slot for ever, whatever happens in between."""

import os
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule
from support import samples
from support.folders import TESTS
from support.nodes.counting_key import CountingKey
from support.waiting import eventually_blocking

from agent.journal.port import JournalEntry
from agent.journal.sqlite import Journal
from agent.signer.signer import OperatorKeys, Signer
from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import LocalBlsSigner
from hourglass.chain.transactions.account import Account
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Digest, InputsHash, PhaseIndex, Round, Tick

SIGNING_CHILD = """
import sys
from pathlib import Path
from typing import Any
from support import samples
from agent.journal.sqlite import Journal
from agent.signer.signer import Signer
from dataclasses import dataclass, replace
from hourglass.workflow.identifiers import PhaseIndex
with Journal.open(Path(sys.argv[1])) as journal:
    signer = Signer(journal, samples.operator_keys(0))
    for number in range(int(sys.argv[2]), 10_000_000):
        slot = samples.SLOT._replace(phase_index=PhaseIndex(number))
        signed = signer.attest(samples.unsigned(b"%d" % number, slot=slot))
        print(number, signed.signature.hex(), flush=True)
"""


def test_a_key_is_asked_once_for_a_slot_and_never_for_a_second_digest(tmp_path: Path) -> None:
    key = CountingKey(LocalBlsSigner(samples.KEYS[0], samples.BACKEND))
    account = Account(samples.OPERATORS[0], samples.SECRETS[0])
    for _ in range(2):  # again after a restart
        with Journal.open(tmp_path / "journal") as journal:
            signer = Signer(journal, OperatorKeys(account, {samples.SET: key}))
            assert attest(signer, b"result") == attest(signer, b"result")
            with pytest.raises(SignerError) as refused:
                attest(signer, b"another")
            assert refused.value.reason is Reason.WOULD_EQUIVOCATE
            assert key.sign_count == 1


@dataclass(slots=True)
class SlowKey(CountingKey):
    """A key that answers its first question after the second has come, or a moment later."""

    hurried: threading.Event = field(default_factory=threading.Event)

    def sign(self, digest: bytes) -> G1Point:
        signature = CountingKey.sign(self, digest)
        if self.sign_count > 1:
            self.hurried.set()
        # Real time: the slow key is the fault, and this wait normally expires.
        self.hurried.wait(0.2)
        return signature


def test_of_two_agents_that_ask_at_once_for_different_results_one_reaches_the_key(tmp_path: Path) -> None:
    key = SlowKey(LocalBlsSigner(samples.KEYS[0], samples.BACKEND))
    account = Account(samples.OPERATORS[0], samples.SECRETS[0])
    refused = list[Reason]()

    def ask(result: bytes) -> None:
        try:
            attest(signer, result)
        except SignerError as error:
            refused.append(error.reason)

    with Journal.open(tmp_path / "journal") as journal, ThreadPoolExecutor(2) as agents:
        signer = Signer(journal, OperatorKeys(account, {samples.SET: key}))
        list(agents.map(ask, (b"result", b"another")))
    assert key.sign_count == 1
    assert refused == [Reason.WOULD_EQUIVOCATE]


def signer_on(journal: Journal) -> Signer:
    return Signer(journal, samples.operator_keys(0))


def attest(signer: Signer, result: bytes, index: int = 0, round: int = 0) -> bytes:
    slot = samples.SLOT._replace(phase_index=PhaseIndex(index), round=Round(round))
    return signer.attest(samples.unsigned(result, slot=slot)).signature


def reason_of(path: Path) -> str:
    with pytest.raises(SignerError) as caught, Journal.open(path):
        pass
    assert caught.value.reason is Reason.JOURNAL_UNAVAILABLE
    return caught.value.detail


def test_attestations_that_wait_together_take_one_commit_and_one_digest_a_slot(tmp_path: Path) -> None:
    numbers = [0, 1, 2, 3, 0]  # the first slot twice, with another result
    wanted = [
        JournalEntry(
            Digest(bytes([place]) * 32),
            samples.attestation(0, b"%d" % place, samples.SLOT._replace(phase_index=PhaseIndex(number))),
        )
        for place, number in enumerate(numbers)
    ]
    with Journal.open(tmp_path / "journal") as journal, ThreadPoolExecutor(len(wanted)) as threads:
        before = journal._generation
        with journal._access_lock:
            recording = [
                threads.submit(journal.record_attestation, recorded_entry.digest, recorded_entry.attestation)
                for recorded_entry in wanted
            ]
            eventually_blocking(lambda: len(journal._queued) >= len(wanted))
        recorded = [task.result() for task in recording]
        assert journal._generation == before + 1
    assert recorded[0] == recorded[4]
    assert recorded[0] in (wanted[0], wanted[4])
    assert recorded[1:4] == wanted[1:4]
    with Journal.open(tmp_path / "journal") as journal:
        assert [
            journal.attestation(recorded_entry.attestation.slot) for recorded_entry in recorded
        ] == recorded


def test_a_folder_that_is_not_there_is_named_and_not_made(tmp_path: Path) -> None:
    assert reason_of(tmp_path / "state" / "journal.sqlite").endswith(
        f"the folder {tmp_path / 'state'} does not exist."
    )
    assert not (tmp_path / "state").exists()


def test_repeated_request_returns_same_signature_and_conflicting_request_is_rejected(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "j") as journal:
        signer = signer_on(journal)
        first = attest(signer, b"a")
        assert first == samples.attestation(0, b"a").signature
        assert attest(signer, b"a") == first
        with pytest.raises(SignerError) as caught:
            attest(signer, b"b")
        assert caught.value.reason is Reason.WOULD_EQUIVOCATE
        assert attest(signer, b"b", round=1), "another round is another slot"


def test_a_tick_has_one_value_in_all_rounds_unless_its_inputs_change(tmp_path: Path) -> None:
    """Contracts may take a tick's certificate by itself: two with different values would contradict each other."""

    def sign(value: bytes, round: int, **changes: Any) -> bytes:
        slot = samples.OBSERVATION_SLOT.at_tick(Tick(3)).in_round(Round(round))
        return signer_on(journal).attest(samples.unsigned(value, slot=slot, **changes)).signature

    with Journal.open(tmp_path / "j") as journal:
        assert sign(b"a", 1)
        assert sign(b"a", 2)
        for round in (0, 3):
            with pytest.raises(SignerError) as caught:
                sign(b"b", round)
            assert caught.value.reason is Reason.TICK_SIGNED
        assert sign(b"b", 3, inputs_hash=InputsHash(bytes(32))), "a reorg has started the attempt anew"


def test_it_remembers_after_a_restart(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "j") as journal:
        first = attest(signer_on(journal), b"a")
    with Journal.open(tmp_path / "j") as journal:
        signer = signer_on(journal)
        assert attest(signer, b"a") == first
        with pytest.raises(SignerError):
            attest(signer, b"b")


def test_an_observation_asked_for_again_is_the_first_one_whatever_is_seen_now(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "j") as journal:
        signer = signer_on(journal)
        first = signer.observe(samples.unsigned_observation(b"\x01"))
        assert signer.observe(samples.unsigned_observation(b"\x02")) == first
    with Journal.open(tmp_path / "j") as journal:
        observation, attestations = signer_on(journal).read_signed_history(samples.OBSERVATION_SLOT)
        assert observation == first
        assert attestations == ()


def test_recall_gives_every_round_in_order(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "j") as journal:
        signer = signer_on(journal)
        for round in (2, 0, 1):
            attest(signer, b"%d" % round, round=round)
        _, attestations = signer.read_signed_history(samples.OBSERVATION_SLOT)
        assert [attestation.slot.round for attestation in attestations] == [0, 1, 2]
        assert attestations[2] == samples.attestation(0, b"2", samples.OBSERVATION_SLOT.in_round(Round(2)))


def test_two_agents_cannot_share_a_journal(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "j"):
        assert "locked" in reason_of(tmp_path / "j")


def test_an_older_copy_put_back_is_noticed(tmp_path: Path) -> None:
    path = tmp_path / "j"
    with Journal.open(path) as journal:
        attest(signer_on(journal), b"a")
    shutil.copy(path, tmp_path / "backup")
    with Journal.open(path) as journal:
        attest(signer_on(journal), b"b", index=1)
    shutil.copy(tmp_path / "backup", path)
    assert "an older copy" in reason_of(path)
    path.unlink()
    assert "an older copy" in reason_of(path), "an empty journal is the oldest copy of all"


def test_a_mark_that_a_crash_left_behind_is_raised_before_anything_is_said_again(tmp_path: Path) -> None:
    path, mark = tmp_path / "j", tmp_path / "j.mark"
    with Journal.open(path) as journal:
        attest(signer_on(journal), b"a")
    backup, behind = path.read_bytes(), mark.read_bytes()
    with Journal.open(path) as journal:
        attest(signer_on(journal), b"b", index=1)
    mark.write_bytes(behind)
    with Journal.open(path) as journal:
        attest(signer_on(journal), b"b", index=1)
    path.write_bytes(backup)
    assert "an older copy" in reason_of(path)


def test_a_damaged_journal_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "j"
    with Journal.open(path) as journal:
        attest(signer_on(journal), b"a")
    data = bytearray(path.read_bytes())
    data[100:4_000] = os.urandom(3_900)
    path.write_bytes(data)
    reason_of(path)
    path.write_bytes(b"not a database at all, but long enough to be looked at" * 100)
    reason_of(path)


def test_a_journal_that_is_rejected_is_not_left_open(tmp_path: Path) -> None:
    path = tmp_path / "j"
    path.write_bytes(b"not a database at all, but long enough to be looked at" * 100)
    # While the error is kept, so is whatever the frames of its traceback still hold.
    with pytest.raises(SignerError) as refused, Journal.open(path):
        pass
    assert "not a database" in str(refused.value)
    assert not is_open(path)


def test_a_journal_of_a_later_release_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "j"
    with Journal.open(path):
        pass
    connection = sqlite3.connect(path)
    connection.execute("PRAGMA user_version = 99")
    connection.close()
    assert "schema 99" in reason_of(path)


def test_nobody_else_may_read_it(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "j"):
        assert (tmp_path / "j").stat().st_mode & 0o077 == 0


def test_the_signer_shows_no_secret(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "j") as journal:
        shown = repr(signer_on(journal))
    assert samples.SECRETS[0].hex() not in shown
    assert str(samples.KEYS[0].scalar) not in shown


def is_open(path: Path) -> bool:
    for descriptor in map(int, os.listdir("/dev/fd")):
        # The listing's own descriptor is closed by now.
        with suppress(OSError):
            if os.path.samestat(os.fstat(descriptor), path.stat()):
                return True
    return False


class Signing(RuleBasedStateMachine):
    """Any sequence of requests, repeats and restarts, against the rule: one digest per slot."""

    def __init__(self) -> None:
        super().__init__()
        import tempfile

        self.folder = tempfile.TemporaryDirectory()
        self.path = Path(self.folder.name) / "journal"
        self.released: dict[tuple[int, int], tuple[bytes, bytes]] = {}
        self.context = Journal.open(self.path)
        self.signer = signer_on(self.context.__enter__())

    @rule(index=st.integers(0, 2), round=st.integers(0, 1), result=st.sampled_from([b"a", b"b", b"c"]))
    def attest(self, index: int, round: int, result: bytes) -> None:
        before = self.released.get((index, round))
        try:
            signature = attest(self.signer, result, index, round)
        except SignerError:
            assert before is not None
            assert before[0] != result
            return
        assert before is None or before == (result, signature)
        self.released[index, round] = (result, signature)

    @rule()
    def restart(self) -> None:
        self.context.__exit__(None, None, None)
        self.context = Journal.open(self.path)
        self.signer = signer_on(self.context.__enter__())

    @invariant()
    def everything_released_is_remembered(self) -> None:
        for (index, round), (result, signature) in self.released.items():
            assert attest(self.signer, result, index, round) == signature

    def teardown(self) -> None:
        self.context.__exit__(None, None, None)
        self.folder.cleanup()


TestSigning = Signing.TestCase
TestSigning.settings = settings(max_examples=15, stateful_step_count=12)


def no_room(*_: object) -> None:
    raise OSError("no space left on device")


def test_a_mark_that_could_not_be_raised_is_before_the_signature_is_said(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, mark = tmp_path / "j", tmp_path / "j.mark"
    with Journal.open(path) as journal:
        signer, before = signer_on(journal), mark.read_text()
        with monkeypatch.context() as disk:
            disk.setattr("agent.journal.sqlite.write_high_water_mark", no_room)
            for _ in range(2):
                with pytest.raises(SignerError, match="no space"):
                    attest(signer, b"result")
        assert mark.read_text() == before
        attest(signer, b"result")
        assert int(mark.read_text()) > int(before or "0")


@pytest.mark.processes
def test_after_kill_9_every_signature_that_left_the_process_is_in_the_journal(tmp_path: Path) -> None:
    path, chance, number = tmp_path / "j", random.Random(5), 0
    released: dict[int, str] = {}
    for _ in range(3):
        child = subprocess.Popen(
            [sys.executable, "-c", SIGNING_CHILD, str(path), str(number)],
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "PYTHONPATH": str(TESTS)},
        )
        assert child.stdout is not None
        first = child.stdout.readline()
        # Real time: the kill must come at a random point of a write.
        time.sleep(chance.uniform(0.0, 0.1))
        child.send_signal(signal.SIGKILL)
        lines = [first, *child.stdout.read().splitlines()]
        child.stdout.close()
        child.wait()
        for line in lines:
            parts = line.split()
            if len(parts) == 2 and len(parts[1]) == 128:
                released[int(parts[0])] = parts[1]
        number = max(released) + 2
    assert len(released) >= 3
    with Journal.open(path) as journal:
        signer = signer_on(journal)
        for index, signature in released.items():
            assert attest(signer, b"%d" % index, index=index).hex() == signature
            with pytest.raises(SignerError):
                attest(signer, b"another", index=index)
