"""The options, conditions and results of streams that end at an alarm."""

from dataclasses import dataclass
from typing import Any

import pytest

from hourglass import (
    Consumer,
    Context,
    Found,
    Phase,
    Uint256,
    Workflow,
    all_of,
    common_items,
    delivered,
    found,
    identical,
    maximum,
    mode,
    moved_by,
    reducer,
    trimmed_mean,
    value_above,
)
from hourglass.errors import DefinitionError
from hourglass.records.result_text import decode_for_display
from hourglass.testing.handlers import context_for
from hourglass.workflow.conditions.trigger_description import describe_condition
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.review.definition_warnings import find_definition_warnings
from hourglass.workflow.schedules.terms import Overlap
from hourglass.workflow.streams.series import decode_continuous_metadata

QUORUM: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%"}
POOL = "0x" + "11" * 20


@dataclass(frozen=True)
class Position:
    debt: int


def returning(kind: Any) -> Any:
    async def due(ctx: Context) -> Any: ...

    due.__annotations__["return"] = kind
    return due


def stream(workflow: Workflow, kind: Any = bool, **options: Any) -> Phase[Any]:
    return workflow.continuous(**QUORUM | {"interval": "12s", "until": True} | options)(returning(kind))


def action(workflow: Workflow, when: Any, name: str = "act", **options: Any) -> Phase[Any]:
    return workflow.conditional(**QUORUM, when=when, name=name, **options)(returning(bool))


def rules(workflow: Workflow) -> list[str]:
    return [finding.rule for finding in find_definition_warnings(workflow, workflow.compile())]


def test_the_defaults_equal_the_options_spelled_out_and_cause_no_warning() -> None:
    short, long = Workflow("keeper"), Workflow("keeper")
    action(short, found(stream(short)))
    due = stream(long, timeout="1d", keep="latest", max_backoff="1h")
    action(long, found(due), after=[due], timeout="5m", skip_if_unmet=True)
    assert short.compile() == long.compile()
    assert short.compile().hash_only_phases == {0}
    assert short.every("12s").overlap is Overlap.WAIT
    assert rules(short) == []


@pytest.mark.parametrize(
    ("kind", "empty", "alarm", "name"),
    [
        (bool, False, True, "majority"),
        (int, 0, -1, "stake_weighted_median"),
        (Uint256, 0, 1, "stake_weighted_median"),
        (str, "", "low", "majority"),
        (bytes, b"", b"\0\1", "majority"),
        (list[int], [], [0], "common_items(1/2)"),
        (list[Position], [], [Position(0)], "common_items(1/2)"),
    ],
)
def test_the_contract_tells_an_alarm_from_an_idle_result(
    kind: Any, empty: Any, alarm: Any, name: str
) -> None:
    due = stream(Workflow("keeper"), kind)
    assert decode_continuous_metadata(due.metadata).reducer == name
    for result, holds in ((Found(empty, count=2**32 - 1), False), (Found(alarm, 1_790_000_000, 5), True)):
        encoded = due.result_type.encode(result)
        assert due.result_type.decode(encoded) == result
        assert evaluate_from_results(found(due), [(due.index, encoded)]) is bool(result) is holds
        assert decode_for_display(encoded).text.startswith("alarm: ") is holds


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        (list[int], {"reduce": common_items("1/3")}),
        (list[int], {"reduce": common_items("2/3")}),
        (int, {"reduce": trimmed_mean}),
        (int, {"reduce": maximum}),
        (bool, {"reduce": mode}),
        (bool, {"reduce": identical}),
        (bool, {"reduce": reducer("mine/1")(lambda seen: True)}),
        (bool, {"threshold": "66.66%"}),
        (bool, {"threshold": "none"}),
    ],
)
def test_an_alarm_that_a_minority_could_forge_or_suppress_is_rejected(kind: Any, options: Any) -> None:
    with pytest.raises(DefinitionError, match="must withstand a third of the stake"):
        stream(Workflow("keeper"), kind, **options)


@pytest.mark.parametrize(
    ("kind", "options", "named"),
    [
        (Position, {}, "no empty value"),
        (dict[str, int], {}, "no empty value"),
        (bool, {"on_failure": "continue"}, "`on_failure`"),
        (bool, {"deliver_to": POOL}, "`deliver_to`"),
        (int, {"deliver_when": moved_by("1%", or_older_than="1h")}, "`deliver_when`"),
        (bool, {"updates": 5}, "`updates`"),
        (bool, {"until": "nonempty"}, "`until=True`"),
        (bool, {"interval": "1d"}, "end after its first check"),
        (bool, {"interval": "2h", "timeout": "1h"}, "end after its first check"),
        (bool, {"interval": "1h", "timeout": "1h1m"}, "end after its first check"),
        (bool, {"max_backoff": "8d"}, "`max_backoff`"),
        (int, {"until": False, "timeout": "1m", "max_backoff": "1m"}, "`max_backoff`"),
        (int, {"until": False}, "`timeout`"),
    ],
)
def test_an_option_that_does_not_suit_until_is_named(kind: Any, options: Any, named: str) -> None:
    with pytest.raises(DefinitionError, match=named):
        stream(Workflow("keeper"), kind, **options)


def test_an_alarm_of_a_phase_without_until_is_rejected() -> None:
    workflow = Workflow("keeper")
    workflow.immediate(**QUORUM, timeout="1m")(returning(list[int]))
    action(workflow, found(0))
    with pytest.raises(DefinitionError, match="has no `until=True`"):
        workflow.compile()


def test_a_schedule_must_neither_overlap_nor_leave_gaps_nor_pay_for_skips() -> None:
    workflow = Workflow("keeper")
    workflow.every("1h")
    stream(workflow)
    assert rules(workflow) == ["paid_skips", "blind_gap"]
    workflow.every("12s", overlap="start")
    with pytest.raises(DefinitionError, match="several executions would act on one alarm"):
        workflow.compile()


@pytest.mark.parametrize("until", [True, False])
def test_a_second_stream_that_keeps_the_execution_running_after_an_alarm_is_pointed_out(until: bool) -> None:
    workflow = Workflow("keeper")
    action(workflow, found(stream(workflow)))
    stream(workflow, int, name="other", until=until, keep="latest", timeout="1d")
    assert rules(workflow) == ["several_streams"]


def test_an_action_on_another_chain_needs_a_phase_that_waits_for_the_delivery() -> None:
    workflow = Workflow("keeper")
    due = stream(workflow)
    act = action(workflow, found(due), deliver_to=Consumer(POOL, chain_id=8453))
    assert rules(workflow) == ["acts_twice"]
    action(workflow, all_of(found(due), delivered(act, chain=8453)), "confirm", after=[act], timeout="1h")
    assert rules(workflow) == []


@pytest.mark.parametrize(
    ("kind", "empty", "full"), [(list[int], [], [0]), (str, "", "a"), (int, 0, -1), (bool, False, True)]
)
def test_found_holds_for_an_ordinary_result_that_is_not_empty(kind: Any, empty: Any, full: Any) -> None:
    workflow = Workflow("keeper")
    scan = workflow.immediate(**QUORUM, timeout="1m", on_failure="continue")(returning(kind))
    act = action(workflow, found(scan))
    assert act.skip_if_unmet
    assert rules(workflow) == []
    for result, holds in ((None, False), (empty, False), (full, True)):
        context = context_for(act, results={scan: result})
        condition = act.when(context) if act.when else decode(act.trigger_condition, (scan.index,))
        assert evaluate_from_results(condition, context.results.items()) is holds


def test_a_list_as_a_condition_is_pointed_to_found() -> None:
    workflow = Workflow("keeper")
    scan = workflow.immediate(**QUORUM, timeout="1m")(returning(list[int]))
    with pytest.raises(DefinitionError, match=r"when=found\(due\)"):
        action(workflow, scan, after=[scan], timeout="1m")


def test_conditions_on_alarms_and_counts_are_described_in_their_own_terms() -> None:
    assert describe_condition(found(0)) == "Phase 0 has found an alarm"
    assert describe_condition(value_above(0)) == "The value is above 0"
