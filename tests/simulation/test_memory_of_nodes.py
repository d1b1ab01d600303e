"""Memory does not grow with the number of past executions, or of a stream's ticks."""

import gc
from functools import cache
from math import inf
from pathlib import Path
from types import CodeType

import pytest

from hourglass.bls.signatures import default_backend
from hourglass.common.bounded_cache import BoundedCache
from hourglass.devtools.bench.memory import EXCLUDED_TYPES, Nodes, measure
from hourglass.devtools.bench.stream_memory import measure_stream

MEMORY_FILE_SYSTEM = Path("/dev/shm")
TICKS_TO_FILL_CACHES = 4_200
MAX_CLEARED_SIZE = 8_192
SMALLER = {1_024: 64}
"""The limit that replaces each limit of a `BoundedCache` with an entry per tick."""


@pytest.fixture(autouse=True)
def _journal_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a disk, the journal's thousands of syncs take most of the time."""
    if MEMORY_FILE_SYSTEM.is_dir():
        monkeypatch.setattr("tempfile.tempdir", str(MEMORY_FILE_SYSTEM))


@pytest.fixture
def small_caches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the caches that take thousands of ticks to fill from growing. A larger or missing limit still shows."""
    create, measure_usage = BoundedCache.__init__, Nodes.memory_usage_mib
    gc.collect()  # Garbage must not be frozen.
    gc.unfreeze()  # `get_objects` omits frozen objects.
    functions = [each for each in gc.get_objects() if type(each) is type(cache(int))]
    gc.freeze()

    def measure_without_cached_results(nodes: Nodes) -> dict[str, float]:
        for function in functions:
            if (function.cache_info().maxsize or inf) <= MAX_CLEARED_SIZE:
                function.cache_clear()
        return measure_usage(nodes)

    monkeypatch.setattr(BoundedCache, "__init__", lambda self, limit: create(self, SMALLER.get(limit, limit)))
    monkeypatch.setattr("aggregator.attempt.timings.MAX_RESPONSES_PER_SESSION", 128)
    # A tick that happens to be in progress makes further code reachable, which is as large as the allowed growth.
    monkeypatch.setattr("hourglass.devtools.bench.memory.EXCLUDED_TYPES", (*EXCLUDED_TYPES, CodeType))
    monkeypatch.setattr(Nodes, "memory_usage_mib", measure_without_cached_results)


def test_a_node_that_has_followed_twice_as_many_executions_takes_no_more_memory() -> None:
    # The aggregator remembers the latest 10,000.
    before, after = measure([12_000, 24_000], worked=100)
    for node in ("aggregator (MiB)", "agent (MiB)"):
        assert after[node] < before[node] + 2, (before, after)


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("ticks", "added"), [(276, 420), pytest.param(10_000, 10_000, marks=pytest.mark.soak)]
)
def test_nodes_take_no_more_memory_after_more_ticks(
    ticks: int, added: int, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    if ticks < TICKS_TO_FILL_CACHES:
        request.getfixturevalue("small_caches")
    # Every signature is valid here.
    monkeypatch.setattr(type(default_backend()), "pairing_is_one", lambda _backend, _pairs: True)
    before, after = measure_stream([ticks, ticks + added])
    assert after.values > ticks + added - 100
    limit_mib = min(0.5, added / 8_400)
    assert after.agent_mib < before.agent_mib + limit_mib
    assert after.aggregator_mib < before.aggregator_mib + limit_mib
