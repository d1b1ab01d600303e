"""A view condition respects confirmations, and every operator's handler reads the block in which it became true."""

from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import pytest
from support import samples

from agent.conditions.condition import evaluate_condition
from agent.conditions.event_search import SearchCache
from agent.handlers import Invocation
from agent.rules.checks import Rejection
from hourglass import (
    Address,
    Condition,
    Context,
    Workflow,
    all_of,
    any_of,
    at_block,
    call_returns_true,
    not_,
    result_equals,
)
from hourglass.errors import ChainError, DefinitionError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.trigger_conditions import DynamicCondition
from hourglass.workflow.conditions.trigger_encoding import (
    decode,
    decode_filtered_condition,
    encode,
    encode_filtered_condition,
)
from hourglass.workflow.phases import PhaseType

MARKET = Address(b"\x3a" * 20)
RULED, OPEN = call_returns_true(MARKET, "ruled(uint256)", 7), call_returns_true(MARKET, "open()(bool)")
START = 10


@dataclass
class Market:
    """A chain on which `ruled` reverts and `open` is true until block `ruled_at`. A timestamp is its block's number."""

    latest: int
    ruled_at: int
    oldest_state: int = 0
    calls: list[int] = field(default_factory=list)

    def clock(self) -> float:
        return self.latest

    async def block(self, number: int) -> Any:
        return SimpleNamespace(number=number, timestamp=number)

    async def head(self) -> Any:
        return await self.block(self.latest)

    async def call_at_block(self, to: Address, data: bytes, block: Any) -> bytes:
        self.calls.append(block.number)
        if block.number < self.oldest_state:
            raise ChainError(Reason.ENDPOINT_REFUSED, "missing trie node")
        is_ruled, asks_ruled = block.number >= self.ruled_at, len(data) > 4
        if asks_ruled and not is_ruled:
            raise RevertedError(Reason.CALL_REFUSED, "unknown", "no ruling")
        return (is_ruled == asks_ruled).to_bytes(32, "big")


async def read_block(condition: Condition, chain: Any, confirmations: int = 0) -> int | None:
    """Return the block at which the handler reads, or None if the condition does not hold."""

    async def from_code(_: Invocation) -> Condition:
        return decode_filtered_condition(*encode_filtered_condition(condition), [0])

    async def no_watch(_: Invocation) -> None: ...

    phase = samples.phase(PhaseType.CONDITIONAL, trigger_condition=encode(DynamicCondition()))
    view = samples.view(started_block=START, started_at=START, block=chain.latest, as_of=chain.latest)
    snapshot: Any = SimpleNamespace(view=view, phase=phase)
    code = Invocation(samples.request(dependency_results=((0, bytes(32)),)), snapshot, samples.OPERATORS[0])
    handlers: Any = SimpleNamespace(compute_condition=from_code, watch=no_watch)
    identity: Any = SimpleNamespace(confirmations=confirmations, deliveries=None)
    outcome = await evaluate_condition(code, chain, handlers, identity, SearchCache())
    if isinstance(outcome, Rejection):
        assert outcome.reason is Reason.CONDITION_UNMET
        return None
    assert outcome.held_since is not None
    return outcome.held_since.block


@pytest.mark.parametrize(
    ("condition", "block"),
    [
        (RULED, 50),
        (not_(OPEN), 50),
        (not_(any_of(OPEN, result_equals(0, 1))), 50),
        (any_of(result_equals(0, 1), RULED), 50),
        (any_of(at_block(52), RULED), 50),
        (any_of(at_block(40), RULED), 40),
        (all_of(at_block(60), RULED, result_equals(0, 0)), 60),
    ],
)
async def test_operators_read_the_same_block_whenever_they_poll(condition: Condition, block: int) -> None:
    for latest in range(START + 5, 90):
        expected = block if latest >= block + 5 else None
        assert await read_block(condition, Market(latest, 50), confirmations=5) == expected


async def test_a_call_that_was_already_true_counts_from_the_start() -> None:
    assert await read_block(RULED, Market(500, 3)) == START


async def test_waiting_costs_one_call_and_a_recent_change_needs_only_recent_state() -> None:
    waiting, changed = Market(1_000_000, 2_000_000), Market(1_000_000, 999_990)
    assert (await read_block(RULED, waiting), waiting.calls) == (None, [1_000_000])
    assert await read_block(RULED, changed) == 999_990
    assert min(changed.calls) > 999_970
    assert len(changed.calls) < 10


async def test_a_pruned_change_does_not_block_the_phase_but_a_failing_endpoint_decides_nothing() -> None:
    assert await read_block(all_of(RULED, at_block(990)), Market(1_000, 50, oldest_state=872)) == 990
    with pytest.raises(ChainError):
        await read_block(RULED, Market(1_000, 50, oldest_state=990))


def test_a_definition_stores_only_the_placeholder() -> None:
    async def payout(ctx: Context) -> int:
        return 1

    workflow, terms = Workflow("w"), {"operator_set": 1, "threshold": "67%", "timeout": 60}
    with pytest.raises(DefinitionError, match="only operators can check `call_returns_true`"):
        workflow.conditional(**terms, when=RULED, triggered_by="source")(payout)
    workflow.conditional(**terms, when=not_(OPEN))(payout)
    assert workflow.compile().phases[0].trigger_condition == encode(DynamicCondition())
    with pytest.raises(DefinitionError, match="255 is not a type of condition"):
        decode(encode_filtered_condition(RULED)[0], [])


@pytest.mark.parametrize(
    "call", [("ruled(uint256)",), ("ruled(uint256)", "7"), ("count()(uint256)",), ("ruled",)]
)
def test_an_invalid_call_is_rejected(call: tuple[Any, ...]) -> None:
    with pytest.raises(DefinitionError):
        call_returns_true(MARKET, *call)
