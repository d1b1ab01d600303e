"""What the agent reduces for a performer of another language: as Python operators do, or not at all."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import samples
from support.cases.performer_work import word

from agent.performers.reducing import BUILTIN_REDUCERS, apply_builtin_reducer
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import INT, TEXT, TEXTS
from hourglass.workflow.identifiers import StakeWeight
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.reducers.basic import Weighed
from hourglass.workflow.streams.series import TickValue, encode_continuous_metadata


def naming(name: str) -> PhaseDefinition:
    return samples.phase(PhaseType.COORDINATION, metadata=abi.encode(["string"], [name]))


def seen(*pairs: tuple[bytes, int]) -> list[tuple[bytes, StakeWeight]]:
    return [(value, StakeWeight(weight)) for value, weight in pairs]


def reason_of(phase: PhaseDefinition, observations: list[tuple[bytes, StakeWeight]]) -> Reason:
    with pytest.raises(HandlerError) as caught:
        apply_builtin_reducer(phase, observations)
    return caught.value.reason


@given(
    st.sampled_from(sorted(name for name, (_, kind) in BUILTIN_REDUCERS.items() if kind is INT)),
    st.lists(st.tuples(st.integers(-1_000, 1_000), st.integers(1, 9)), min_size=1, max_size=6),
)
def test_rules_of_integers_give_what_python_operators_get(name: str, given_: list[tuple[int, int]]) -> None:
    rule, _ = BUILTIN_REDUCERS[name]
    expected = rule.reduce([Weighed(value, StakeWeight(weight)) for value, weight in given_])
    observations = seen(*((word(value), weight) for value, weight in given_))
    assert apply_builtin_reducer(naming(name), observations) == word(expected)


@pytest.mark.parametrize("name", ["identical", "majority"])
def test_rules_that_compare_need_no_type(name: str) -> None:
    for value in (b"", word(-5), TEXT.encode("ä"), TEXTS.encode(["a", "b"])):
        assert apply_builtin_reducer(naming(name), seen((value, 2), (value, 1))) == value


def test_votes_are_texts() -> None:
    observations = seen((b"yes", 5), (b"no", 4), (b"\xff", 8))
    assert apply_builtin_reducer(naming("weighted_vote"), observations) == b"yes"


def test_ticks_are_reduced_without_their_first_byte() -> None:
    phase = samples.phase(PhaseType.CONTINUOUS, metadata=encode_continuous_metadata(5, 3, "mean"))
    observations = seen((TickValue(True, word(1)).encode(), 1), (TickValue(False, word(3)).encode(), 1))
    assert apply_builtin_reducer(phase, observations) == word(2)


def test_an_observation_of_another_shape_is_left_out() -> None:
    observations = seen((b"short", 49), (word(4), 51))
    assert apply_builtin_reducer(naming("stake_weighted_median"), observations) == word(4)
    assert reason_of(naming("stake_weighted_median"), seen((b"short", 99))) is Reason.REDUCER_FAILED


@pytest.mark.parametrize("name", ["mode", "minimum", "maximum", "union", "merkle_root", "our_own", ""])
def test_a_rule_that_would_have_to_know_the_type_is_not_guessed(name: str) -> None:
    assert reason_of(naming(name), seen((word(1), 1))) is Reason.REDUCER_UNKNOWN


def test_metadata_of_other_making_names_no_rule() -> None:
    for phase_type in (PhaseType.COORDINATION, PhaseType.CONTINUOUS):
        phase = samples.phase(phase_type, metadata=b"their own")
        assert reason_of(phase, seen((word(1), 1))) is Reason.REDUCER_UNKNOWN


def test_disagreement_is_the_reducers_no() -> None:
    assert reason_of(naming("identical"), seen((b"a", 1), (b"b", 1))) is Reason.REDUCER_FAILED
