"""A node that is told to stop closes its journal, whoever is still reading or writing in it."""

import threading
from itertools import count
from pathlib import Path

import pytest
from support import samples

from agent.journal.sqlite import Journal
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Digest, Round

USERS = 5


def use(journal: Journal, writes: bool, busy: threading.Barrier, refused: list[Reason]) -> None:
    """Until the journal refuses."""
    for number in count():
        slot = samples.OBSERVATION_SLOT.in_round(Round(number))
        try:
            if writes:
                journal.record_attestation(Digest(bytes(32)), samples.attestation(0, b"result", slot))
            else:
                journal.observation(samples.OBSERVATION_SLOT)
        except SignerError as error:
            refused.append(error.reason)
            return
        if number == 0:
            busy.wait()


@pytest.mark.parametrize("attempt", range(20))
def test_a_journal_is_closed_between_two_uses_and_rejects_later_ones(tmp_path: Path, attempt: int) -> None:
    busy, refused = threading.Barrier(USERS + 1), list[Reason]()
    with Journal.open(tmp_path / "journal") as journal:
        threads = [
            threading.Thread(target=use, args=(journal, number == 0, busy, refused))
            for number in range(USERS)
        ]
        for thread in threads:
            thread.start()
        busy.wait()
    for thread in threads:
        thread.join()
    assert refused == [Reason.JOURNAL_UNAVAILABLE] * USERS
    with Journal.open(tmp_path / "journal"):
        pass
