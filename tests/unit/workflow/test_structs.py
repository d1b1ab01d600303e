"""Frozen dataclasses as results and payloads, and the reducers that combine their fields."""

from dataclasses import InitVar, dataclass, field, make_dataclass, replace
from fractions import Fraction
from itertools import permutations
from typing import Annotated, Any

import eth_abi
import pytest

from hourglass import (
    Address,
    Bytes32,
    Context,
    Reducer,
    Uint8,
    Uint16,
    Weighed,
    Workflow,
    by_element,
    by_field,
    by_majority,
    common_items,
    decode_struct,
    encode_struct,
    majority,
    mean,
    median,
    mode,
    stake_weighted_median,
    union,
)
from hourglass.errors import DefinitionError
from hourglass.workflow.encoding.value_codecs import INT, INTS, value_type_of
from hourglass.workflow.identifiers import StakeWeight
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.review.definition_warnings import reducer_type_error
from hourglass.workflow.streams.series import decode_observations


@dataclass(frozen=True)
class Answer:
    outcome: Uint8
    confidence: Uint16
    sources: list[str]

    def __post_init__(self) -> None:
        assert self.confidence <= 10_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    answers: tuple[Answer, ...]
    author: Address
    digest: Bytes32
    change: Annotated[int, "int24"]
    grid: list[list[bool]]


@dataclass(frozen=True)
class Tree:
    children: list[Tree]


ALICE = Address(b"\xa1" * 20)
REPORT = Report(answers=(Answer(1, 9, ["é"]),), author=ALICE, digest=bytes(32), change=-5, grid=[[True], []])
ANSWER = by_majority("outcome", confidence=stake_weighted_median, sources=common_items("1/3"))
FIELDS = by_field(outcome=majority, confidence=stake_weighted_median, sources=common_items())


def weighed(*pairs: tuple[Any, int]) -> list[Weighed[Any]]:
    return [Weighed(value, StakeWeight(weight)) for value, weight in pairs]


def phase_returning(kind: Any, reduce: Reducer[Any] = majority) -> Any:
    async def handler(ctx: Context) -> Any: ...

    handler.__annotations__["return"] = kind
    return Workflow("w").coordination(operator_set=1, threshold="67%", timeout="1m", reduce=reduce)(handler)


def frozen(*fields: Any) -> type:
    return make_dataclass("Value", fields, frozen=True)


def test_the_encoding_equals_that_of_eth_abi_and_decodes_to_the_same_value() -> None:
    expected = eth_abi.encode(
        ["((uint8,uint16,string[])[],address,bytes32,int24,bool[][])"],
        [([(1, 9, ["é"])], str(ALICE), bytes(32), -5, [[True], []])],
    )
    assert encode_struct(REPORT) == expected == encode_struct(replace(REPORT, author=str(ALICE)))  # type: ignore[arg-type]
    assert decode_struct(Report, expected) == REPORT


def test_malformed_and_rejected_observations_are_dropped() -> None:
    good = encode_struct(Answer(1, 9, ["a"]))
    bad = [b"", good[:-1], good + bytes(32), good[:-1] + b"\1", b"\xff" * len(good)]
    invalid = (256, 9, [b"a"]), (1, 10_001, []), (1, 9, [b"\xff"]), (1, 9, [b""] * 1_025)
    bad += [eth_abi.encode(["(uint256,uint16,bytes[])"], [values]) for values in invalid]
    raw = [(data, StakeWeight(1)) for data in (*bad, good)]
    decoded = decode_observations(raw, PhaseType.COORDINATION, value_type_of(Answer, "it"))
    assert decoded == weighed((Answer(1, 9, ["a"]), 1))


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (Answer(256, 0, []), "Answer.outcome is out of range"),
        (Answer(True, 0, []), "Answer.outcome is out of range or malformed"),
        (Answer(1, 0.5, []), "Answer.confidence is float, but is declared as uint16"),  # type: ignore[arg-type]
        (Answer(1, 0, "abc"), r"Answer.sources is str, but is declared as string\[\]"),  # type: ignore[arg-type]
        (replace(REPORT, answers=(Answer(1, 0, ["\ud800"]),)), r"Report.answers\[0\].sources\[0\]"),
    ],
)
def test_a_wrong_value_names_its_field(value: Any, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        encode_struct(value)


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        (frozen(("price", float)), "field Value.price is a float"),
        (frozen(("price", int | None)), "field Value.price has the type int . None"),
        (frozen(("prices", dict[str, int])), "has no ABI encoding"),
        (frozen(("prices", list)), "has no ABI encoding"),
        (frozen(("price", Annotated[int, "uint7"])), "uint7 is not a Solidity type"),
        (frozen(("price", Annotated[str, "uint8"])), "write uint8 as"),
        (frozen(("price", int, field(init=False))), "exactly its fields"),
        (frozen(("price", int), ("scale", InitVar[int])), "exactly its fields"),
        (frozen(("inner", frozen(("price", int)))), "two different dataclasses"),
        (frozen(), "has no fields"),
        (make_dataclass("Value", [("price", int)]), "must be frozen"),
        (Tree, "contains itself"),
    ],
)
def test_an_unsupported_type_fails_at_the_decorator(kind: type, message: str) -> None:
    with pytest.raises(DefinitionError, match=message):
        phase_returning(kind)


def test_other_annotations_keep_their_codecs_and_a_class_loaded_twice_is_one_type() -> None:
    assert phase_returning(Annotated[int, "cents"]).value_type is INT
    assert phase_returning(list[Annotated[int, "cents"]]).value_type is INTS
    assert phase_returning(list[Bytes32]).value_type.abi == "bytes32[]"
    first, second, renamed = (frozen((name, int)) for name in ("a", "a", "b"))
    assert value_type_of(first, "") == value_type_of(second, "") != value_type_of(renamed, "")
    assert value_type_of(first, "").encode(second(1)) == INT.encode(1)


@pytest.mark.parametrize(
    ("kind", "reduce", "message"),
    [
        (Answer, by_field(outcome=majority, confidence=median), "no reducer for Answer.sources"),
        (Answer, by_majority("result", confidence=median), "names `result`"),
        (Answer, by_majority("outcome", confidence=common_items(), sources=union), "lists, not uint16"),
        (int, FIELDS, "reduces dataclasses, not int256"),
        (list[int], by_element(FIELDS), "reduces dataclasses, not int256"),
    ],
)
def test_a_reducer_that_does_not_fit_fails_at_the_decorator(
    kind: Any, reduce: Reducer[Any], message: str
) -> None:
    with pytest.raises(DefinitionError, match=message):
        phase_returning(kind, reduce)


def test_validation_tries_each_part_on_its_field() -> None:
    assert reducer_type_error(phase_returning(Answer, ANSWER)) is None
    assert reducer_type_error(phase_returning(list[Report], union)) is None
    assert reducer_type_error(phase_returning(Answer, by_majority("outcome", confidence=mean, sources=mean)))


def test_by_majority_ignores_the_losers_but_by_field_mixes_them_in() -> None:
    observations = weighed(
        (Answer(1, 9_000, ["a", "b"]), 35), (Answer(1, 8_000, ["a", "c"]), 25), (Answer(2, 100, ["d"]), 40)
    )
    for order in permutations(observations):
        assert ANSWER.reduce(order) == Answer(1, 9_000, ["a", "b"])
        assert FIELDS.reduce(order) == Answer(1, 8_000, ["a", "b", "d"])
        assert mode.reduce(order) == Answer(2, 100, ["d"])
    with pytest.raises(ValueError, match="more than half"):
        ANSWER.reduce(weighed((Answer(1, 0, []), 1), (Answer(2, 0, []), 1)))


@pytest.mark.parametrize(("byzantine", "confidence"), [(250, 9_000), (251, 0)])
def test_the_tolerance_of_by_majority_is_tight(byzantine: int, confidence: int) -> None:
    assert ANSWER.tolerance is not None
    assert ANSWER.tolerance.share == Fraction(1, 4)
    hostile = Answer(1, 0, ["spam"] * 1_000)
    observations = weighed(
        (hostile, byzantine), (Answer(1, 9_000, []), 501 - byzantine), (Answer(2, 9_000, []), 499)
    )
    assert ANSWER.reduce(observations) == Answer(1, confidence, [])


@pytest.mark.parametrize("hostile", [[], [0], [10**70, -(10**70)], [0] * 1_024])
@pytest.mark.parametrize("length", [None, 2])
def test_one_hostile_list_neither_breaks_nor_moves_by_element(hostile: list[int], length: int | None) -> None:
    for order in permutations(weighed(([1, 20], 3), ([1, 20], 3), (hostile, 2), ([9, 9], 0))):
        assert by_element(stake_weighted_median, length=length).reduce(order) == [1, 20]


def test_the_name_and_the_tolerance_follow_the_parts() -> None:
    assert ANSWER.name == "by_majority(outcome,confidence=stake_weighted_median,sources=common_items(1/3))"
    assert by_field(a=median, b=mode).name == by_field(b=mode, a=median).name
    custom: Reducer[Any] = Reducer("median,b=mode", median.reduce)
    many = {f"field_{number}": stake_weighted_median for number in range(60)}
    reducers = [by_field(a=median, b=mode), by_field(a=custom), by_field(**many), by_field(**many, last=mode)]
    assert len({reducer.name for reducer in reducers}) == len(reducers)
    assert max(len(reducer.name) for reducer in reducers) < 100
    assert [reducer.tolerance and reducer.tolerance.share for reducer in reducers] == [
        0,
        None,
        Fraction(1, 2),
        0,
    ]


@pytest.mark.parametrize("share", ["0/3", "3/3", "1/0", "100%", "third", 0.3])
def test_a_share_is_between_zero_and_one(share: Any) -> None:
    with pytest.raises(DefinitionError, match="between 0 and 1"):
        common_items(share)
