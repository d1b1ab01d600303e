"""A journal that may have forgotten something vouches for nothing that began before; a healthy one loses nothing."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from support import samples

from agent.journal.port import SlotJournal
from agent.journal.reader import inspect_journal
from agent.journal.sqlite import Journal
from agent.signer.signer import Signer
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.identifiers import ChainTime, PhaseIndex
from hourglass.workflow.streams.series import TickSchedule

TRUSTED_S = 60
NOW = ChainTime(samples.STARTED_AT + 1_000)


@pytest.fixture(params=["file", "memory"])
def journal(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[SlotJournal]:
    if request.param == "memory":
        yield MemoryJournal()
        return
    with Journal.open(tmp_path / "journal") as opened:
        yield opened


def attest(journal: SlotJournal, began: int, index: int = 0, result: bytes = b"result") -> bytes:
    slot = samples.SLOT._replace(phase_index=PhaseIndex(index))
    signer = Signer(journal, samples.operator_keys(0))
    return signer.attest(samples.unsigned(result, slot=slot, began=ChainTime(began))).signature


def refused(journal: SlotJournal, began: int, index: int = 0) -> bool:
    try:
        attest(journal, began, index)
    except SignerError as error:
        assert error.reason is Reason.BELOW_WATERMARK
        return True
    return False


def vouch(journal: SlotJournal, now: int) -> bool:
    return Signer(journal, samples.operator_keys(0)).check_freshness(ChainTime(now), TRUSTED_S)


def test_a_new_journal_vouches_from_its_first_start_on(journal: SlotJournal) -> None:
    assert vouch(journal, NOW)
    assert refused(journal, NOW), "in that very second another process may have signed, too"
    assert not refused(journal, NOW + 1)


def test_a_journal_that_may_have_forgotten_ticks_signs_none_that_a_clock_ahead_may_have_opened(
    journal: SlotJournal,
) -> None:
    vouch(journal, NOW)
    schedule = TickSchedule(NOW - 500, 1, 0, NOW + 1_000)
    first = next(
        tick for tick in range(1, 1_000) if not refused(journal, schedule.earliest_signing_time(tick), tick)
    )
    assert schedule.due_time(first) == NOW + 62
    begins_later = TickSchedule(NOW + 1, 1, 0, NOW + 1_000)
    assert not refused(journal, begins_later.earliest_signing_time(1), 1_000)


def test_a_restart_within_what_is_trusted_changes_nothing(journal: SlotJournal) -> None:
    vouch(journal, NOW)
    Signer(journal, samples.operator_keys(0)).record_heartbeat(ChainTime(NOW + 500))
    assert not vouch(journal, NOW + 500 + TRUSTED_S)
    assert not refused(journal, NOW + 1)


def test_stale_journal_raises_the_watermark(journal: SlotJournal) -> None:
    vouch(journal, NOW)
    assert vouch(journal, NOW + TRUSTED_S + 1)
    assert refused(journal, NOW + TRUSTED_S + 1)
    assert not refused(journal, NOW + TRUSTED_S + 2)


def test_a_journal_without_its_mark_may_be_a_copy_however_young(tmp_path: Path) -> None:
    """Whoever is told that an older copy was put in its place may take away the file that says so."""
    with Journal.open(tmp_path / "journal") as opened:
        vouch(opened, NOW)
    (tmp_path / "journal.mark").unlink()
    with Journal.open(tmp_path / "journal"):
        pass  # looked at, which makes a new mark
    with Journal.open(tmp_path / "journal") as opened:
        assert vouch(opened, NOW + 1)
    with Journal.open(tmp_path / "journal") as opened:
        assert not vouch(opened, NOW + 2)


def test_journaled_slot_is_served_regardless_of_the_watermark(journal: SlotJournal) -> None:
    vouch(journal, NOW)
    signed = attest(journal, NOW + 1)
    vouch(journal, NOW + 10_000)
    assert attest(journal, NOW + 1) == signed
    with pytest.raises(SignerError) as caught:
        attest(journal, NOW + 1, result=b"another")
    assert caught.value.reason is Reason.WOULD_EQUIVOCATE


def test_time_that_goes_back_lowers_nothing(journal: SlotJournal) -> None:
    vouch(journal, NOW)
    vouch(journal, NOW - 500)
    Signer(journal, samples.operator_keys(0)).record_heartbeat(ChainTime(0))
    assert journal.watermark == NOW + 1
    assert journal.last_heartbeat == NOW


def test_the_file_remembers_its_watermark_and_reads_what_an_older_release_wrote(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "journal") as opened:
        vouch(opened, NOW)
        attest(opened, NOW + 1)
    with Journal.open(tmp_path / "journal") as opened:
        assert (opened.watermark, opened.last_heartbeat) == (NOW + 1, NOW)
        opened._connection.executescript("DROP TABLE times; PRAGMA user_version = 1;")
    with Journal.open(tmp_path / "journal") as opened:
        assert (opened.watermark, opened.last_heartbeat) == (0, None)
        assert opened.attestation(samples.SLOT) is not None


def test_a_journal_without_what_undoes_its_last_write_may_have_lost_something(tmp_path: Path) -> None:
    """Cut short, a write leaves pages of before and of after: signatures that were released are in neither."""
    folder, whole, torn = tmp_path / "lived", tmp_path / "whole", tmp_path / "torn"
    folder.mkdir()
    with Journal.open(folder / "journal") as journal:
        vouch(journal, NOW)
        shutil.copytree(folder, whole)
        shutil.copytree(folder, torn, ignore=shutil.ignore_patterns("*-journal"))
    for left, may_have_lost in ((folder, False), (whole, False), (torn, True)):
        seen = inspect_journal(left / "journal")
        assert seen is not None
        assert (seen.alive is None) is may_have_lost
        with Journal.open(left / "journal") as journal:
            assert vouch(journal, NOW + 1) is may_have_lost


def test_repeated_crashes_before_any_write_lose_nothing(tmp_path: Path) -> None:
    """As an agent may while the chain is away, for which it waits before it notes the time."""
    (tmp_path / "0").mkdir()
    with Journal.open(tmp_path / "0" / "journal") as journal:
        vouch(journal, NOW)
    for life in range(3):
        with Journal.open(tmp_path / str(life) / "journal") as journal:
            assert journal.last_heartbeat == NOW
            shutil.copytree(tmp_path / str(life), tmp_path / str(life + 1))
