"""A journal forgets what is old, so that it does not grow for ever; and nothing is signed anew for that."""

import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import samples

from agent.journal.interchange import decode_journal, encode_journal, journal_contents, merge
from agent.journal.port import RETAINED_TICKS
from agent.journal.pruning import DAY_S, PRUNE_BATCH_SIZE, RETENTION_S
from agent.journal.sqlite import Journal
from agent.signer.signer import Signer
from hourglass.certificate.slots import Slot
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.identifiers import Attempt, ChainTime, Digest, PhaseIndex, Tick
from hourglass.workflow.validation import MAX_TIMEOUT_S

NOW = ChainTime(samples.STARTED_AT)
SIGNED = samples.attestation(0, b"result")
OBSERVED = samples.observation_message(0, 7)


@pytest.fixture
def journal(tmp_path: Path) -> Iterator[Journal]:
    with Journal.open(tmp_path / "journal") as opened:
        yield opened


def slot_of(number: int) -> Slot:
    return samples.SLOT._replace(phase_index=PhaseIndex(0), attempt=Attempt(1), tick=Tick(number))


def sign(journal: Journal | MemoryJournal, number: int) -> None:
    journal.record_attestation(Digest(bytes(32)), replace(SIGNED, slot=slot_of(number)))
    journal.record_observation(replace(OBSERVED, slot=slot_of(number).observation_slot))


def days_pass(journal: Journal, since: int, days: int) -> None:
    for day in range(1, days + 1):
        journal.record_heartbeat_time(ChainTime(since + day * DAY_S), ChainTime(0))


def test_entries_older_than_a_month_are_pruned_and_their_slots_rejected(journal: Journal) -> None:
    journal.record_heartbeat_time(NOW, ChainTime(0))
    for number in range(5):
        sign(journal, number)
    days_pass(journal, NOW, 30)
    assert journal.size() == (5, 5)
    sign(journal, 5)
    days_pass(journal, NOW + 30 * DAY_S, 2)
    assert journal.size() == (1, 1)
    signer = Signer(journal, samples.operator_keys(0))
    with pytest.raises(SignerError) as refused:
        signer.attest(samples.unsigned(b"another", slot=slot_of(0), began=NOW))
    assert refused.value.reason is Reason.BELOW_WATERMARK


def test_speculative_signature_is_not_signed_again_when_the_attempt_starts(
    journal: Journal, tmp_path: Path
) -> None:
    """A false endpoint may have shown the attempt, or another's agent have asked, long before."""
    for number in range(2):
        sign(journal, number)
    journal.record_heartbeat_time(NOW, ChainTime(0))
    journal.record_heartbeat_time(ChainTime(NOW + RETENTION_S), ChainTime(0))
    assert journal.size() == (1, 1)
    file = b"".join(encode_journal(journal_contents(SIGNED.operator, journal, *journal.iter_contents())))
    with Journal.open(tmp_path / "moved") as moved:
        merge(decode_journal(file), moved)
        for journal_under_test in (journal, moved):
            began = ChainTime(NOW + 2 * RETENTION_S)
            with pytest.raises(SignerError) as refused:
                Signer(journal_under_test, samples.operator_keys(0)).attest(
                    samples.unsigned(b"another", slot=slot_of(0), began=began)
                )
            assert refused.value.reason is Reason.BELOW_WATERMARK


def test_a_days_signatures_go_little_by_little(journal: Journal) -> None:
    """So that none that is asked for meanwhile waits for them all."""
    entries = [journal.record_attestation(Digest(bytes(32)), replace(SIGNED, slot=slot_of(0)))]
    many = [
        replace(entries[0], attestation=replace(SIGNED, slot=slot_of(number)))
        for number in range(2 * PRUNE_BATCH_SIZE)
    ]
    journal.record_all(many, (), NOW, ChainTime(0))
    journal.record_heartbeat_time(NOW, ChainTime(0))
    left = []
    for _ in range(3):
        journal.record_heartbeat_time(ChainTime(NOW + RETENTION_S), ChainTime(0))
        left.append(journal.size()[0])
    assert left == [PRUNE_BATCH_SIZE, 1, 1]


STEP = st.tuples(
    st.integers(0, 40 * 24),  # hours that pass
    st.booleans(),  # is the time noted?
    st.none() | st.integers(0, MAX_TIMEOUT_S),  # how long ago an attempt began in which it signs now
)


@given(st.lists(STEP, max_size=25))
def test_whatever_is_forgotten_began_before_the_watermark_and_nothing_that_is_open_did(
    steps: list[tuple[int, bool, int | None]],
) -> None:
    now, signed = int(NOW), dict[int, int]()
    with tempfile.TemporaryDirectory() as folder, Journal.open(Path(folder) / "journal") as journal:
        for number, (hours, is_noted, ago) in enumerate(steps):
            now += hours * 3_600
            if is_noted:
                journal.record_heartbeat_time(ChainTime(now), ChainTime(0))
            if ago is not None:
                sign(journal, number)
                signed[number] = now - ago
            assert journal.watermark <= now - MAX_TIMEOUT_S
            for index, began in signed.items():
                is_known = journal.attestation(slot_of(index)) is not None
                assert is_known or began < journal.watermark


# ── Streams ───────────────────────────────────────────────────────────────────────────────────────────


def test_of_a_stream_the_latest_ticks_stay_and_nothing_is_signed_before_them(
    journal: Journal, tmp_path: Path
) -> None:
    """Also after a restart, and by whoever takes the journal over."""
    last = RETAINED_TICKS + 50
    for tick in range(1, last + 1):
        sign(journal, tick)
    assert journal.size() == (RETAINED_TICKS, RETAINED_TICKS)
    file = b"".join(encode_journal(journal_contents(SIGNED.operator, journal, *journal.iter_contents())))
    with Journal.open(tmp_path / "moved") as moved:
        merge(decode_journal(file), moved)
        for journal_under_test in (journal, moved):
            signer = Signer(journal_under_test, samples.operator_keys(0))
            for forgotten in (1, 50):
                with pytest.raises(SignerError) as refused:
                    signer.attest(samples.unsigned(b"another", slot=slot_of(forgotten)))
                assert refused.value.reason is Reason.BELOW_WATERMARK
                with pytest.raises(SignerError):
                    signer.observe(samples.unsigned_observation(b"x", slot_of(forgotten).observation_slot))
            with pytest.raises(SignerError) as refused:
                signer.attest(samples.unsigned(b"another", slot=slot_of(51)))
            assert refused.value.reason is Reason.WOULD_EQUIVOCATE


def test_the_journal_in_memory_forgets_the_same() -> None:
    journal = MemoryJournal()
    for tick in range(1, RETAINED_TICKS + 3):
        sign(journal, tick)
    assert [journal.is_pruned(slot_of(tick)) for tick in (1, 2, 3)] == [True, True, False]
    assert not journal.may_contain(slot_of(1))
