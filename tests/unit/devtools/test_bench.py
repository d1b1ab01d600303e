"""The measurements of `hourglass bench`."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.devtools.bench import large_sets, overload
from hourglass.devtools.bench.monitors import count_missed_ticks
from hourglass.devtools.bench.stream import count_ticks, measure_proof_latencies
from hourglass.errors import ConfigError
from hourglass.testing.virtual_time import run_simulated


def test_a_measurement_is_found_by_its_command() -> None:
    answer = CliRunner().invoke(
        app, ["bench", "start", "--blocks", "20000", "-o", "json"], catch_exceptions=False
    )
    assert answer.exit_code == 0
    assert len(json.loads(answer.stdout)) > 1


def certified(*due_times: int, delay_s: float = 0.5) -> dict[int, float]:
    return {due: due + delay_s for due in due_times}


@pytest.mark.parametrize(
    ("due_times", "missed"),
    [((0, 12, 24, 36, 48), 0), ((0, 12, 24, 36), 0), ((0, 24, 48), 2), ((0, 12), 2), ((), 4)],
)
def test_a_monitors_gaps_and_stalls_count_as_missed_ticks(due_times: tuple[int, ...], missed: int) -> None:
    assert count_missed_ticks([certified(*due_times)], [0], now=59.0, interval_s=12) == (missed, 5)


def test_ticks_are_due_from_each_monitors_own_start():
    assert count_missed_ticks([certified(12), certified(216, 228)], [0, 216], 230.0, 12) == (18, 22)


@pytest.mark.parametrize(
    ("due_times", "count"),
    [
        pytest.param(range(90, 161), 60, id="healthy"),
        pytest.param(range(90, 110), 10, id="stalled"),
        pytest.param((), 0, id="no value"),
    ],
)
def test_a_streams_ticks_count_if_their_window_closed_in_the_period(due_times, count):
    assert count_ticks(certified(*due_times), 100.5, 160.5) == count


def test_the_latency_measurement_ends_on_time_if_the_stream_stalls():
    async def proofs():
        for tick in range(3):
            yield SimpleNamespace(signed=SimpleNamespace(time=tick))
        await asyncio.Event().wait()

    async def measure():
        latencies = await measure_proof_latencies(proofs(), 60)
        return len(latencies), asyncio.get_running_loop().time()

    assert run_simulated(measure, 0) == (2, pytest.approx(60))


def test_an_overload_is_summarized_from_the_values_certified_in_the_period():
    streams = [certified(*range(90, 120)), certified(101, 110), certified(50)]
    keeper = certified(90, 96) | certified(102, delay_s=7) | certified(108)
    assert overload.summarize(streams, keeper, capacity=2, end=112.2, seconds=12) == {
        "streams": 3,
        "values a second": 1.2,
        "share of capacity (%)": 58,
        "streams with values": 2,
        "longest wait (s)": 12,
        "keeper's ticks": "1 of 2",
    }


def test_nodes_that_certify_nothing_get_a_row_of_zeros_and_no_recovery():
    cells = overload.summarize([{}, {}], {}, capacity=2, end=112.2, seconds=12)
    assert list(cells.values()) == [2, 0, 0, 0, 12, "0 of 2"]
    assert overload.find_recovery_s([{}, {}], ended=100) is None


@pytest.mark.parametrize(
    ("second", "recovery_s"),
    [
        pytest.param(certified(*range(95, 110)), 0, id="fresh throughout"),
        pytest.param(certified(101, 102, 104, 105, 106), 4, id="a gap"),
        pytest.param(certified(*range(100, 107), delay_s=3) | certified(107, 108, 109), 7, id="a backlog"),
        pytest.param(certified(97, 98, 99, 100), None, id="stalled"),
    ],
)
def test_recovery_needs_consecutive_fresh_ticks_of_every_stream(second, recovery_s):
    assert overload.find_recovery_s([certified(*range(95, 110)), second], ended=100) == recovery_s


def find_capacity(monkeypatch, served):
    """Search a mock network in which `served(number)` of `number` streams get every value."""

    async def grow_to(number, mine):
        return [certified(*range(200)) if index < served(number) else {} for index in range(number)]

    monkeypatch.setattr(overload, "time", SimpleNamespace(time=lambda: asyncio.get_running_loop().time()))
    return run_simulated(lambda: overload.find_capacity(SimpleNamespace(grow_to=grow_to)), 0)


@pytest.mark.parametrize(
    ("served", "capacity"),
    [
        pytest.param(lambda number: min(number, 33), 33, id="nodes that shed"),
        pytest.param(lambda number: number if number <= 33 else 0, 30, id="nodes that collapse"),
    ],
)
def test_the_capacity_is_the_best_rate_of_the_search(monkeypatch, served, capacity):
    assert find_capacity(monkeypatch, served) == capacity


def test_a_search_without_any_value_is_an_error(monkeypatch):
    with pytest.raises(ConfigError, match="--capacity"):
        find_capacity(monkeypatch, lambda _: 0)


@pytest.mark.soak
@pytest.mark.network
@pytest.mark.timeout(300)
def test_real_nodes_below_their_capacity_serve_both_creators():
    (row,) = asyncio.run(overload.measure([2], capacity=2, seconds=12, block_s=12, operators=2))
    assert row["streams"] == row["streams with values"] == 4
    assert row["keeper's ticks"] == "2 of 2"
    assert row["fresh after (s)"] < overload.RECOVERY_TIMEOUT_S


@pytest.mark.parametrize(("kind", "least_kb", "most_kb"), [("keeper", 10, 20), ("median", 30, 40)])
def test_a_ticks_messages_are_counted_for_each_present_subscriber(monkeypatch, kind, least_kb, most_kb):
    monkeypatch.setattr(large_sets, "STREAMS", 1)
    monkeypatch.setattr(large_sets, "WORKFLOWS", {kind: large_sets.WORKFLOWS[kind]})
    result = CliRunner().invoke(
        app, ["bench", "stream", "--set-sizes", "10", "--seconds", "12", "-o", "json"]
    )
    present, absent = json.loads(result.stdout)
    # Each agent receives a request, a proposal and a certificate, and sends an observation and an attestation.
    assert [(row["absent"], row["bus messages"]) for row in (present, absent)] == [(0, 50), (1, 45)]
    # Only the keeper's proposal is short.
    assert least_kb < absent["bus (kB)"] < present["bus (kB)"] < most_kb
    assert min(present["agent CPU (ms)"], present["aggregator CPU (ms)"]) > 0


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--capacity 5", "--capacity"),
        ("--load 1,x", "--load"),
        ("--load 0", "--load"),
        ("--load 1 --block-time 0", "--block-time"),
        ("--load 1 --set-sizes 5", "--set-sizes"),
        ("--set-sizes 1", "--set-sizes"),
        ("--operators 2", "--operators"),
    ],
)
def test_invalid_options_are_rejected_before_a_network_starts(options, named):
    result = CliRunner().invoke(app, ["bench", "stream", *options.split()])
    assert result.exit_code == 2
    assert named in result.stderr
