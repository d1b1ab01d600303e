"""The TTLs of a stream's messages keep it within its share of the bus."""

from dataclasses import replace

import pytest
from support import samples

from hourglass.workflow.identifiers import Round, Tick
from messages.retention import MIN_TTL_S, SAMPLE_PERIOD_S, SHARE_BYTES, TickRetention
from messages.subjects import MAX_RESPONSES
from messages.wire import Message

PROPOSAL = samples.proposal(samples.AGGREGATORS[0], {0: 7})
OBSERVATION = samples.observation_message(0, 7)


def proposal(tick: int) -> Message:
    return replace(PROPOSAL, slot=samples.OBSERVATION_SLOT.at_tick(Tick(tick)).in_round(Round(0)))


def observation(tick: int) -> Message:
    return replace(OBSERVATION, slot=samples.OBSERVATION_SLOT.at_tick(Tick(tick)))


def usual_ttl_s(message: Message, size: int, interval_s: int, peers: int) -> int | None:
    retention = TickRetention()
    assert retention.ttl_s(message, size, interval_s, peers) is None, "the first message is a sample"
    return retention.ttl_s(message, size, interval_s, peers)


@pytest.mark.parametrize("size", [2_000, 35_000, 90_000])
def test_proposals_stay_within_the_streams_bus_share(size: int) -> None:
    assert SHARE_BYTES * 0.8 < size * (usual_ttl_s(proposal(2), size, 1, 2) or 0) <= SHARE_BYTES


def test_small_responses_stay_within_the_share_of_the_number_of_responses() -> None:
    assert 700 < 5 * (usual_ttl_s(observation(2), 300, 1, 5) or 0) <= MAX_RESPONSES // 128


@pytest.mark.parametrize("streams", [32, 50, 500])
def test_the_responses_of_many_streams_take_at_most_half_of_the_bus(streams: int) -> None:
    retention, interval_s, operators = TickRetention(), 12, 5
    *_, ttl_s = (retention.ttl_s(observation(tick), 300, interval_s, operators, streams) for tick in (1, 2))
    stored = 2 * operators * streams * (ttl_s or 0) / interval_s
    assert 0.45 * MAX_RESPONSES < stored <= 0.5 * MAX_RESPONSES


def test_the_certificates_of_all_aggregators_count() -> None:
    certificate = samples.tick_certificate(2, 7)
    assert SHARE_BYTES * 0.5 < 4 * 600 * (usual_ttl_s(certificate, 600, 1, 4) or 0) <= SHARE_BYTES


def test_the_largest_ticks_outlive_their_interval() -> None:
    assert usual_ttl_s(proposal(2), 2**20, 1, 2) == usual_ttl_s(observation(2), 10_000, 1, 100) == MIN_TTL_S
    assert usual_ttl_s(observation(2), 1_000, 3_600, 1_000) == 4 * 3_600


def test_a_slow_stream_and_a_final_result_are_kept_as_usual() -> None:
    assert usual_ttl_s(proposal(2), 2_000, 60, 2) is None
    assert usual_ttl_s(proposal(0), 90_000, 1, 2) is None


def test_one_message_of_each_type_is_kept_per_period() -> None:
    retention, ticks = TickRetention(), (2, 3, SAMPLE_PERIOD_S + 1, 4, SAMPLE_PERIOD_S + 2)
    for build in (proposal, observation):
        kept = [tick for tick in ticks if retention.ttl_s(build(tick), 90_000, 1, 5) is None]
        assert kept == [2, SAMPLE_PERIOD_S + 1]
