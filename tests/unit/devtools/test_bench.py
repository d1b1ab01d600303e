"""The measurements of `hourglass bench`."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from aiohttp import ClientResponseError, web
from aiohttp.test_utils import RawTestServer
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.devtools.bench.stream import (
    Sample,
    count_missed_ticks,
    count_ticks_between,
    describe_missed_ticks,
    fetch_samples,
    measure_proof_latencies,
)
from hourglass.testing.virtual_time import run_simulated


def test_a_measurement_is_found_by_its_command() -> None:
    answer = CliRunner().invoke(
        app, ["bench", "start", "--blocks", "20000", "-o", "json"], catch_exceptions=False
    )
    assert answer.exit_code == 0
    assert len(json.loads(answer.stdout)) > 1


@pytest.mark.parametrize(
    ("latest", "missed"),
    [
        ({"tick": 5, "count": 5, "time": 48}, 0),
        ({"tick": 4, "count": 4, "time": 36}, 0),
        ({"tick": 5, "count": 3, "time": 48}, 2),
        ({"tick": 2, "count": 2, "time": 12}, 2),
        (None, 4),
    ],
)
def test_a_monitors_gaps_and_stalls_count_as_missed_ticks(latest: dict[str, int] | None, missed: int) -> None:
    assert count_missed_ticks(latest, due=5, now=59.0, interval_s=12) == missed


def test_ticks_are_due_until_each_monitor_is_read():
    early = Sample({"tick": 2, "count": 1, "time": 12}, read_at=20.0)
    late = Sample({"tick": 20, "count": 2, "time": 228}, read_at=230.0)
    assert describe_missed_ticks([early, late], started_at=[0, 0], interval_s=12) == "19 of 22"


@pytest.mark.parametrize(
    ("before", "after", "certified_and_due"),
    [
        pytest.param({"count": 5, "time": 100}, {"count": 64, "time": 159}, (59, 59), id="healthy"),
        pytest.param({"count": 5, "time": 100}, {"count": 15, "time": 110}, (10, 59), id="stalled"),
        pytest.param({"count": 3, "time": 98}, {"count": 65, "time": 160}, (62, 62), id="caught up"),
        pytest.param(None, None, (0, 60), id="no value"),
    ],
)
def test_a_streams_ticks_are_due_by_the_clock(before, after, certified_and_due):
    assert count_ticks_between([Sample(before, 100.5)], [Sample(after, 160.5)]) == certified_and_due


def test_the_latency_measurement_ends_on_time_if_the_stream_stalls():
    async def proofs():
        for tick in range(3):
            yield SimpleNamespace(signed=SimpleNamespace(time=tick))
        await asyncio.Event().wait()

    async def measure():
        latencies = await measure_proof_latencies(proofs(), 60)
        return len(latencies), asyncio.get_running_loop().time()

    assert run_simulated(measure, 0) == (2, pytest.approx(60))


async def test_an_aggregators_error_is_not_counted_as_a_stream_without_values():
    statuses = iter([200, 404, 503])

    async def respond(request):
        return web.json_response({"count": 7}, status=next(statuses))

    async with RawTestServer(respond) as server:
        url = f"http://{server.host}:{server.port}"
        assert [sample.certified for sample in await fetch_samples(url, bytes(32), 2)] == [7, 0]
        with pytest.raises(ClientResponseError, match="503"):
            await fetch_samples(url, bytes(32), 1)
