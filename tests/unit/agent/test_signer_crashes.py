"""Requests, crashes at any step of writing, restarts, old copies put back, lost disks and moves to other machines,
in any order: never do two digests for one slot leave the signer."""

import os
import shutil
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any
from unittest.mock import patch

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule
from support import samples

from agent.journal import high_water_mark
from agent.journal.interchange import decode_journal, encode_journal, journal_contents, merge
from agent.journal.sqlite import Journal
from agent.signer.signer import OperatorKeys, Signer
from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import LocalBlsSigner, PublicKey
from hourglass.chain.transactions.account import Account
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime, PhaseIndex, Round

TRUSTED_S = 60
STEPS = 12
"""More than a signature has."""
RESULTS = st.sampled_from([b"a", b"b", b"c"])
DEATHS = st.none() | st.integers(0, STEPS)


@dataclass(slots=True)
class Machine:
    """A disk that is copied at one step, as it is then: what a process that dies there leaves behind."""

    folder: Path
    dies_at: int | None = None
    left: Path | None = None
    step: int = 0
    names: Any = None

    def reach(self, *_: object) -> None:
        """The next step of whatever writes or signs."""
        if self.step == self.dies_at and self.left is None:
            self.left = self.folder.with_name(f"disk-{next(self.names)}")
            shutil.copytree(self.folder, self.left)
        self.step += 1


@dataclass(slots=True)
class WatchedKey:
    """A key whose use is a step, too, before and after."""

    kept: LocalBlsSigner
    machine: Machine

    @property
    def public_key(self) -> PublicKey:
        return self.kept.public_key

    def sign(self, digest: bytes) -> G1Point:
        self.machine.reach()
        signature = self.kept.sign(digest)
        self.machine.reach()
        return signature


class Operating(RuleBasedStateMachine):
    """One operator's signer, whatever happens to its process and its disk."""

    def __init__(self) -> None:
        super().__init__()
        self.root = tempfile.TemporaryDirectory()
        self.names = count()
        self.now = ChainTime(samples.STARTED_AT)
        self.began: dict[int, ChainTime] = {}
        self.released: dict[tuple[int, int], tuple[bytes, bytes]] = {}
        self.copies: list[tuple[ChainTime, Path]] = []
        self.machine = Machine(self._fresh(), names=self.names)
        self._pwrite, self._fdatasync = os.pwrite, high_water_mark.sync_data
        self._journals_os = patch.multiple(high_water_mark, os=self, sync_data=self.fdatasync)
        self._journals_os.start()
        self._start()

    def __getattr__(self, name: str) -> Any:
        """All else that the journal needs of the operating system."""
        return getattr(os, name)

    def pwrite(self, *arguments: Any) -> int:
        self.machine.reach()
        return self._pwrite(*arguments)

    def fdatasync(self, file: int) -> None:
        self.machine.reach()
        self._fdatasync(file)
        self.machine.reach()

    # ── What happens ──────────────────────────────────────────────────────────────────────────────────

    @rule(index=st.integers(0, 3), round=st.integers(0, 1), result=RESULTS, dies_at=DEATHS)
    def attest(self, index: int, round: int, result: bytes, dies_at: int | None) -> None:
        """Asked to sign, perhaps for the last time in this life."""
        began = self.began.setdefault(index, self.now)
        slot = samples.SLOT._replace(phase_index=PhaseIndex(index), round=Round(round))
        self.machine.dies_at, self.machine.step = dies_at, 0
        before = self.released.get((index, round))
        try:
            made = self.signer.attest(samples.unsigned(result, slot=slot, began=began))
        except SignerError as error:
            assert error.reason in (Reason.WOULD_EQUIVOCATE, Reason.BELOW_WATERMARK)
            made = None
        if self._died() or made is None:
            return
        assert before is None or before == (result, made.signature)
        self.released[index, round] = (result, made.signature)

    @rule(indexes=st.sets(st.integers(0, 3), min_size=2), result=RESULTS, dies_at=DEATHS)
    def attest_with_one_commit(self, indexes: set[int], result: bytes, dies_at: int | None) -> None:
        """Nothing is released before its end."""
        for index in indexes:
            self.began.setdefault(index, self.now)
        self.machine.dies_at, self.machine.step = dies_at, 0
        made = dict[int, bytes]()
        with self.signer.transaction():
            for index in indexes:
                slot, began = samples.SLOT._replace(phase_index=PhaseIndex(index)), self.began[index]
                with suppress(SignerError):
                    made[index] = self.signer.attest(
                        samples.unsigned(result, slot=slot, began=began)
                    ).signature
        if self._died():
            return
        for index, signature in made.items():
            assert self.released.setdefault((index, 0), (result, signature)) == (result, signature)

    @rule(index=st.integers(0, 3), result=RESULTS)
    def sign_and_see_it_released(self, index: int, result: bytes) -> None:
        """The same with nothing in between, so that there is something to contradict."""
        self.attest(index, 0, result, None)

    @rule(dies_at=DEATHS)
    def note_the_time(self, dies_at: int | None) -> None:
        self.now = ChainTime(self.now + 10)
        self.machine.dies_at, self.machine.step = dies_at, 0
        self.signer.record_heartbeat(self.now)
        self._died()

    @rule()
    def restart(self) -> None:
        self._stop()
        self._start()

    @rule()
    def take_a_copy(self) -> None:
        self._stop()
        copy = self._fresh(exist=False)
        shutil.copytree(self.machine.folder, copy)
        self.copies.append((self.now, copy))
        self._start()

    @rule(number=st.integers(0, 9))
    def put_an_old_copy_back(self, number: int) -> None:
        """Both files of it, which no file can tell; younger ones than the trusted time are the documented gap."""
        if self.copies:
            taken, copy = self.copies[number % len(self.copies)]
            self._stop()
            self.now = ChainTime(max(self.now, taken + TRUSTED_S + 1))
            self.machine = Machine(self._fresh(exist=False), names=self.names)
            shutil.copytree(copy, self.machine.folder)
            self._start()

    @rule()
    def lose_the_disk(self) -> None:
        self._stop()
        self.now = ChainTime(self.now + 1)
        self.machine = Machine(self._fresh(), names=self.names)
        self._start()

    @rule(into=st.integers(0, 9))
    def move_to_another_machine(self, into: int) -> None:
        """By the interchange file, into an empty journal or one that this operator used before."""
        page = journal_contents(self.signer.operator, self.journal, *self.journal.iter_contents())
        data = b"".join(encode_journal(page))
        self._stop()
        target = Machine(self._fresh(), names=self.names)
        if self.copies and into % 2:
            target = Machine(self._fresh(exist=False), names=self.names)
            shutil.copytree(self.copies[into % len(self.copies)][1], target.folder)
        self.machine = target
        with Journal.open(target.folder / "journal") as journal:
            merge(decode_journal(data), journal)
        self._start()

    @invariant()
    def whatever_was_released_is_never_contradicted(self) -> None:
        """Not even when asked outright, in any slot; and what is known is said again."""
        self.machine.dies_at = None
        for (index, round), (result, signature) in self.released.items():
            slot = samples.SLOT._replace(phase_index=PhaseIndex(index), round=Round(round))
            entry = self.journal.attestation(slot)
            assert entry is None or entry.attestation.signature == signature
            assert entry is None or entry.attestation.result == result
            if entry is None:
                assert self.began[index] < self.journal.watermark, "else another digest would be signed"

    def teardown(self) -> None:
        self._stop()
        self._journals_os.stop()
        self.root.cleanup()

    # ── How ───────────────────────────────────────────────────────────────────────────────────────────

    def _fresh(self, exist: bool = True) -> Path:
        folder = Path(self.root.name) / f"disk-{next(self.names)}"
        if exist:
            folder.mkdir()
        return folder

    def _start(self) -> None:
        self.machine.dies_at = None
        self.context = Journal.open(self.machine.folder / "journal")
        self.journal = self.context.__enter__()
        self.journal._connection.set_trace_callback(self.machine.reach)
        key = WatchedKey(LocalBlsSigner(samples.KEYS[0], samples.BACKEND), self.machine)
        account = Account(samples.OPERATORS[0], samples.SECRETS[0])
        self.signer = Signer(self.journal, OperatorKeys(account, {samples.SET: key}))
        self.signer.check_freshness(self.now, TRUSTED_S)

    def _stop(self) -> None:
        self.machine.dies_at = None
        self.context.__exit__(None, None, None)

    def _died(self) -> bool:
        """Then life goes on with what was on the disk at that step."""
        left = self.machine.left
        if left is None:
            return False
        self._stop()
        self.machine = Machine(left, names=self.names)
        self._start()
        return True


TestOperating = Operating.TestCase
TestOperating.settings = settings(max_examples=25, stateful_step_count=15)
