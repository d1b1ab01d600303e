"""Memory does not grow with the number of past executions, or of a stream's ticks."""

from pathlib import Path

import pytest

from hourglass.bls.signatures import default_backend
from hourglass.devtools.bench import stream_memory
from hourglass.devtools.bench.memory import measure

MEMORY_FILE_SYSTEM = Path("/dev/shm")


@pytest.fixture(autouse=True)
def _journal_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a disk, the journal's thousands of syncs take most of the time."""
    if MEMORY_FILE_SYSTEM.is_dir():
        monkeypatch.setattr("tempfile.tempdir", str(MEMORY_FILE_SYSTEM))


def test_a_node_that_has_followed_twice_as_many_executions_takes_no_more_memory() -> None:
    # The aggregator remembers the latest 10,000.
    before, after = measure([12_000, 24_000], worked=100)
    for node in ("aggregator (MiB)", "agent (MiB)"):
        assert after[node] < before[node] + 2, (before, after)


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("ticks", "added"), [(4_200, 1_400), pytest.param(10_000, 10_000, marks=pytest.mark.soak)]
)
def test_nodes_take_no_more_memory_after_more_ticks(
    ticks: int, added: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The nodes' caches are full after about 4,000 ticks."""
    # Every signature is valid here, and the pairings would take a quarter of the time.
    monkeypatch.setattr(type(default_backend()), "pairing_is_one", lambda _backend, _pairs: True)
    before, after = stream_memory.measure([ticks, ticks + added])
    assert after.values > ticks + added - 100
    limit_mib = min(0.5, added / 8_400)
    assert after.agent_mib < before.agent_mib + limit_mib
    assert after.aggregator_mib < before.aggregator_mib + limit_mib
