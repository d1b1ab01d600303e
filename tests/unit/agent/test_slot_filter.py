"""The journal skips the disk for new ticks, and never for a tick that it holds."""

from dataclasses import replace
from pathlib import Path
from random import Random

import pytest
from support import samples

from agent.journal import slot_filter
from agent.journal.port import JournalEntry
from agent.journal.slot_filter import SlotFilter
from agent.journal.sqlite import Journal
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime, Digest, Tick

DIGEST = Digest(bytes(32))
SIGNED, OBSERVED = samples.attestation(0, b"result"), samples.observation_message(0, 7)


@pytest.mark.parametrize("write", ["attest", "observe", "import attestation", "import observation"])
def test_a_stored_tick_is_found_also_after_a_restart(tmp_path: Path, write: str) -> None:
    def held_ticks(journal: Journal) -> list[int]:
        slots = [SIGNED.slot._replace(tick=Tick(tick)).observation_slot for tick in range(12)]
        assert not journal.may_contain(slots[10])
        return [slot.tick for slot in slots if journal.attestations(slot) or journal.observation(slot)]

    with Journal.open(tmp_path / "journal") as journal:
        for tick in (9, 3):
            slot = SIGNED.slot._replace(tick=Tick(tick))
            signed, observed = replace(SIGNED, slot=slot), replace(OBSERVED, slot=slot.observation_slot)
            match write:
                case "attest":
                    journal.record_attestation(DIGEST, signed)
                case "observe":
                    journal.record_observation(observed)
                case "import attestation":
                    journal.record_all([JournalEntry(DIGEST, signed)], [], ChainTime(0), ChainTime(0))
                case _:
                    journal.record_all([], [observed], ChainTime(0), ChainTime(0))
        assert held_ticks(journal) == [3, 9]
    with Journal.open(tmp_path / "journal") as journal:
        assert held_ticks(journal) == [3, 9]


def test_phases_that_share_a_bucket_hide_no_tick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slot_filter, "TICK_BUCKETS", 4)
    random, known = Random(0), SlotFilter()
    slots = [
        SIGNED.slot._replace(execution_id=random.randbytes(32), tick=random.randrange(1_000))
        for _ in range(100)
    ]
    known.add((slot.execution_id, slot.phase_index, slot.tick) for slot in slots)
    assert all(map(known.may_contain, slots))


def test_a_corrupt_tick_makes_the_journal_unavailable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.journal.sqlite.SLOTS", "SELECT x'00', 0, NULL")
    with pytest.raises(SignerError) as refused, Journal.open(tmp_path / "journal"):
        pass
    assert refused.value.reason is Reason.JOURNAL_UNAVAILABLE
