"""A workflow that is executed after another one's result, and what its handlers read."""

import pytest
from eth_abi.abi import encode

from hourglass import Context, Workflow
from hourglass.errors import DefinitionError
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.starting_event import AwaitedResult, StartingEvent, encode_event_payload

MACHINE, CREATOR = Address(b"\x01" * 20), Address(b"\x02" * 20)


async def price(ctx: Context) -> int:
    return 5


def workflow(name: str) -> Workflow:
    made = Workflow(name)
    made.immediate(operator_set=1, timeout=60, threshold="66.67%")(price)
    return made


def started_by(creator: Address, name: str, phase: str, result: int) -> Context:
    """What a handler of `desk` is given, whose own phase has the other one's name, number and type."""
    desk = workflow("desk")
    event = AwaitedResult(name, phase).event(creator, MACHINE)
    data = encode(
        ["uint32", "uint32", "bytes", "uint256", "uint256", "address"],
        [1, 0, encode(["int256"], [result]), 10, 10, "0x" + "07" * 20],
    )
    payload = encode_event_payload(StartingEvent(event.emitter, b"\x03" * 32, 0, event.topics, data))
    results = {PhaseIndex(0): encode(["int256"], [1])}
    return Context(
        "desk",
        ExecutionId(bytes(32)),
        PhaseIndex(1),
        Attempt(1),
        Tick(0),
        payload,
        results,
        None,
        CREATOR,
        ChainTime(0),
        phases=tuple(desk.phases),
    )


def test_a_handler_reads_the_result_that_started_it_beside_its_own_phases() -> None:
    context = started_by(CREATOR, "oracle", "price", 4_998)
    (theirs,), (own,) = workflow("oracle").phases, workflow("desk").phases
    assert context.result(theirs) == 4_998
    assert context.event.result(int) == 4_998
    assert context.result(own) == 1


def test_another_workflows_phase_is_not_taken_for_it() -> None:
    context = started_by(CREATOR, "oracle", "price", 4_998)
    with pytest.raises(KeyError, match="belongs to another workflow"):
        context.result(workflow("other").phases[0])


def test_a_phase_is_named_by_itself_or_by_its_names() -> None:
    desk, oracle = workflow("desk"), workflow("oracle")
    assert desk.after(oracle, oracle.phases[0]) == AwaitedResult("oracle", "price")
    desk.after("theirs", "agree", creator=str(CREATOR), state_machine=MACHINE)
    assert desk.awaited_results[1] == AwaitedResult("theirs", "agree", CREATOR, MACHINE)
    assert desk.with_operator_sets({1: 2}).awaited_results == desk.awaited_results


def test_trigger_that_could_never_start_is_rejected() -> None:
    desk = workflow("desk")
    with pytest.raises(DefinitionError, match="start another one forever"):
        desk.after(desk, "price")
    with pytest.raises(DefinitionError, match="no phase 'update'"):
        desk.after(workflow("oracle"), "update")


def test_a_rule_keeps_its_policy_and_payload() -> None:
    desk = workflow("desk")
    rule = desk.after("theirs", "agree", policy=str(MACHINE), payload=b"ETH")
    assert (rule.policy, rule.payload) == (MACHINE, b"ETH")
    for invalid in ({"policy": "Policy"}, {"payload": "ETH"}):
        with pytest.raises(DefinitionError, match=next(iter(invalid))):
            desk.after("theirs", "agree", **invalid)
