"""Dropping observations never leaves the result to a minority of a proposal's stake."""

from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support import samples

import hourglass
from agent.performers import python_worker
from agent.performers.reducing import BUILTIN_REDUCERS, apply_builtin_reducer
from agent.ticks.stream_values import as_tick_observations, decode_stream_observations
from hourglass import (
    Context,
    Reducer,
    Weighed,
    Workflow,
    by_element,
    by_field,
    by_majority,
    stake_weighted_median,
)
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.testing.handlers import context_for
from hourglass.workflow.encoding.value_codecs import BYTES, INT, value_type_of
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.observation_limits import encode_coordination

TERMS: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%", "timeout": "1h"}
TRIPLE = by_element(stake_weighted_median, length=3)
MALFORMED = b"\xff"


@dataclass(frozen=True)
class Basket:
    kind: int
    prices: list[int]


@dataclass(frozen=True)
class Scaled:
    cents: int

    def __post_init__(self) -> None:
        object.__setattr__(self, "cents", self.cents * 100)


CASES: list[tuple[Reducer[Any], Any, Any]] = [
    *((rule, int, 7) for rule, kind in BUILTIN_REDUCERS.values() if kind is INT or kind is BYTES),
    *((rule, int, 7) for rule in (hourglass.mode, hourglass.minimum, hourglass.maximum)),
    *((rule, list[int], [1]) for rule in (hourglass.union, hourglass.intersection, hourglass.concatenation)),
    *((rule, str, "yes") for rule in (hourglass.weighted_vote, hourglass.weighted_vote_with(quorum_bps=1))),
    (hourglass.merkle_root, bytes, b"leaf"),
    (hourglass.vote_counts(choices=2), list[int], [1]),
    (hourglass.common_items(), list[int], [1]),
    (TRIPLE, list[int], [1, 2, 3]),
    (by_element(stake_weighted_median), list[int], [1]),
    (by_field(kind=hourglass.majority, prices=TRIPLE), Basket, Basket(1, [1, 2, 3])),
    (by_majority("kind", prices=TRIPLE), Basket, Basket(1, [1, 2, 3])),
]
STAKES = st.lists(st.integers(1, 4) | st.integers(1, 10**24), min_size=1, max_size=4)


def reduce_in_worker(rule: Reducer[Any], kind: Any, observations: list[tuple[bytes, int]]) -> bytes:
    """Reduce the observations of a CONTINUOUS phase, where even a value of type bytes can be malformed."""
    phase = SimpleNamespace(
        reducer=rule,
        phase_type=PhaseType.CONTINUOUS,
        value_type=value_type_of(kind, "it"),
        _gate=None,
        _is_placeholder=lambda _: False,
    )
    workflow: Any = SimpleNamespace(phases=[phase])
    return python_worker.reduce(workflow, {"phase": 0, "observations": observations})


def test_the_cases_cover_every_exported_reducer() -> None:
    exported = [getattr(hourglass, name) for name in hourglass.__all__]
    assert {rule.name for rule in exported if isinstance(rule, Reducer)} <= {case[0].name for case in CASES}


@pytest.mark.parametrize(("rule", "kind", "value"), CASES, ids=[case[0].name for case in CASES])
@settings(max_examples=20)
@given(kept=STAKES, dropped=STAKES)
def test_no_reducer_lets_a_minority_decide_after_the_rest_was_dropped(
    rule: Reducer[Any], kind: Any, value: Any, kept: list[int], dropped: list[int]
) -> None:
    valid = [(b"\0" + value_type_of(kind, "it").encode(value), stake) for stake in kept]
    proposal = valid + [(MALFORMED, stake) for stake in dropped]
    if sum(kept) > sum(dropped):
        assert reduce_in_worker(rule, kind, proposal) == reduce_in_worker(rule, kind, valid)
    else:
        with pytest.raises(HandlerError, match="not more than half"):
            reduce_in_worker(rule, kind, proposal)


@settings(max_examples=100)
@given(st.tuples(st.integers(1, 12), *[st.integers(0, 4)] * 4))
def test_stake_dropped_at_every_level_is_counted_together(stakes: tuple[Any, ...]) -> None:
    """Stake is lost to a stream header, a malformed value, a lost vote and a wrong length."""
    baskets = Basket(1, [6, 6, 6]), Basket(2, [1, 2, 3]), Basket(1, [1, 2])
    values = [*map(hourglass.encode_struct, baskets), MALFORMED]
    raw = [*(StreamValue(1, 0, value).encode() for value in values), b""]  # type: ignore[arg-type]
    ticks: Any = as_tick_observations(
        decode_stream_observations([*zip(raw, stakes, strict=True)]), sum(stakes)
    )
    rule = by_majority("kind", prices=TRIPLE)
    if 2 * stakes[0] > sum(stakes):
        assert reduce_in_worker(rule, Basket, ticks) == values[0]
    elif 2 * stakes[1] <= sum(stakes):
        with pytest.raises(HandlerError):
            reduce_in_worker(rule, Basket, ticks)


def test_the_reducers_of_grpc_performers_need_a_majority_too() -> None:
    phase = samples.phase(
        PhaseType.COORDINATION, metadata=encode_coordination("stake_weighted_median", False)
    )
    observations: Any = [(MALFORMED, 5), (INT.encode(666), 5)]
    with pytest.raises(HandlerError, match="hold 5 of 10 stake"):
        apply_builtin_reducer(phase, observations)


def test_one_wei_does_not_decide_by_element_when_the_other_lists_are_short() -> None:
    observations: Any = [Weighed([100, 200], 10**6), Weighed([666] * 3, 1)]  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="with 3 items hold 1 of 1000001 stake"):
        TRIPLE.reduce(observations)


@pytest.mark.parametrize(
    ("rule", "value", "message"),
    [
        (by_majority("kind", prices=TRIPLE), Basket(1, [1, 2]), "`prices` has 2 items"),
        (by_field(cents=stake_weighted_median), Scaled(50), "does not decode as Scaled"),
    ],
)
async def test_an_operator_signs_no_observation_that_would_be_dropped(
    rule: Reducer[Any], value: Any, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def observe(ctx: Context) -> Any:
        return value

    observe.__annotations__["return"] = type(value)
    workflow = Workflow("sample")
    workflow.coordination(**TERMS, reduce=rule)(observe)
    context = replace(context_for(workflow.phases[0]), run_checked=None)
    monkeypatch.setattr(python_worker, "_build_context", lambda *_: context)
    with pytest.raises(HandlerError, match=message) as refusal:
        await python_worker.perform(workflow, {"phase": 0})
    assert refusal.value.reason is Reason.HANDLER_WRONG_TYPE
