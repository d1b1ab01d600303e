"""Which event a condition waited for: every operator names the same, whenever it looks and however it lags."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any, cast

import pytest
from eth_hash.auto import keccak
from support import samples

from agent.conditions.condition import ConditionMet, evaluate_condition
from agent.conditions.event_search import SearchCache
from agent.handlers import Handlers, Invocation
from agent.rules.checks import ChainSnapshot, Identity, Rejection
from hourglass.chain.port import ChainLog
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.workflow.authoring.triggers import all_of, any_of, at_time, chain_event
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER
from hourglass.workflow.identifiers import Address, BlockNumber
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.release import RELEASE_MARKER

ME = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE)
TOKEN, BANK = Address(b"\x70" * 20), Address(b"\xba" * 20)
MOVED, OPENED = chain_event(TOKEN, "Moved(uint256)"), chain_event(BANK, "Opened()")
MOVED_TOPIC, OPENED_TOPIC = keccak(b"Moved(uint256)"), keccak(b"Opened()")
BLOCK_S = 100


class NoWatch:
    async def watch(self, *_: object) -> None:
        return None


def new_ledger() -> Ledger:
    """A chain on which a phase has started in the newest block."""
    ledger = Ledger(StateMachineSettings(samples.CHAIN_ID, samples.MACHINE, Address(b"\xaa" * 20), TOKEN), ())
    ledger.advance(BLOCK_S)
    return ledger


def moved(ledger: Ledger, value: int) -> int:
    """An event in a new block; when."""
    ledger.emit_log(TOKEN, [MOVED_TOPIC], value.to_bytes(32, "big"))
    return ledger.head.timestamp


async def looks(
    condition: Condition,
    ledger: Ledger,
    lag: int = 0,
    confirmations: int = 0,
    searched: SearchCache | None = None,
    metadata: bytes = b"",
) -> Any:
    """What an operator awaits by its endpoint's newest block: the event's value, None without one, or "no" if the
    condition does not hold."""
    chain = MemoryChain(ledger, lag=lag)
    head = await chain.head()
    view = samples.view(
        PhaseType.CONDITIONAL, started_block=BlockNumber(1), block=head.number, as_of=head.timestamp
    )
    phase = samples.phase(PhaseType.CONDITIONAL, trigger_condition=encode(condition), metadata=metadata)
    judged = await evaluate_condition(
        Invocation(samples.request(), ChainSnapshot(view, samples.TABLE, phase), ME.operator),
        cast("Any", chain),
        Handlers(cast("Any", NoWatch()), 10.0),
        replace(ME, confirmations=confirmations),
        searched or SearchCache(),
    )
    if isinstance(judged, Rejection):
        return "no"
    assert isinstance(judged, ConditionMet)
    return None if judged.awaited is None else int.from_bytes(judged.awaited.data, "big")


def histories() -> Iterator[tuple[str, Condition, Any]]:
    """A condition, and what is awaited once 7 has moved after 200 s, an account was opened after 300 s, 8 has moved
    after 400 s."""
    start = new_ledger().head.timestamp
    yield "the first of several", MOVED, 7
    yield "the first of either", any_of(OPENED, MOVED), 7
    yield "the first of both", all_of(OPENED, MOVED), 7
    yield "an event before the time", any_of(at_time(start + 250), MOVED), 7
    yield "an event after the time", any_of(at_time(start + 150), MOVED), None
    yield "an event in the block that brings the time", any_of(at_time(start + 200), MOVED), 7
    yield "an event that has to wait for the time", all_of(at_time(start + 350), MOVED), 7


@pytest.mark.parametrize(
    ("condition", "awaited"), [pytest.param(*case, id=name) for name, *case in histories()]
)
@pytest.mark.parametrize("confirmations", [0, 2])
async def test_operators_select_the_same_event_whenever_they_poll(
    condition: Condition, awaited: int | None, confirmations: int
) -> None:
    ledger, seen = new_ledger(), []
    ledger.advance(BLOCK_S)
    steps = [
        lambda: ledger.emit_log(TOKEN, [MOVED_TOPIC], (7).to_bytes(32, "big")),
        lambda: ledger.emit_log(BANK, [OPENED_TOPIC]),
        lambda: ledger.emit_log(TOKEN, [MOVED_TOPIC], (8).to_bytes(32, "big")),
        *[lambda: None] * 3,
    ]
    searched = SearchCache()
    for step in steps:
        ledger.advance(BLOCK_S - 2)
        step()
        lags = [lag for lag in (0, 1, 3) if ledger.head.number > lag]
        seen += [await looks(condition, ledger, lag, confirmations, searched) for lag in lags]
    assert set(seen) == {"no", awaited}
    assert seen[-3:] == [awaited] * 3, "and all of them in the end"


async def test_a_condition_outlives_the_state_that_it_was_made_of() -> None:
    searched, which = SearchCache(), (samples.OBSERVATION_SLOT, BlockNumber(1))

    async def gives(condition: Condition) -> Condition:
        return condition

    async def fails(reason: Reason) -> Condition:
        raise HandlerError(reason)

    gone = partial(fails, Reason.STATE_UNAVAILABLE)
    with pytest.raises(HandlerError):
        await searched.load_condition(*which, gone)
    assert await searched.load_condition(*which, partial(gives, MOVED)) == MOVED
    assert await searched.load_condition(*which, gone) == MOVED
    assert await searched.load_condition(*which, partial(gives, OPENED)) == OPENED, (
        "its author has changed it"
    )
    with pytest.raises(HandlerError):
        await searched.load_condition(*which, partial(fails, Reason.HANDLER_FAILED))


async def test_events_of_one_block_have_the_order_of_the_block() -> None:
    ledger = new_ledger()
    moved(ledger, 5)
    block = ledger.latest_block
    (log,) = block.logs
    opened = ChainLog(log.block, BANK, (OPENED_TOPIC,), (6).to_bytes(32, "big"), log.tx_hash, log_index=0)
    ledger._blocks[-1] = replace(block, logs=(opened, replace(log, log_index=1)))
    assert await looks(any_of(MOVED, OPENED), ledger) == 6


async def test_a_reorg_brings_another_event_and_confirmations_wait_for_it() -> None:
    ledger = new_ledger()
    moved(ledger, 5)
    assert await looks(MOVED, ledger) == 5
    assert await looks(MOVED, ledger, confirmations=3) == "no"
    ledger.reorg(1)
    moved(ledger, 6)
    for _ in range(3):
        ledger.mine()
    assert await looks(MOVED, ledger) == 6
    assert await looks(MOVED, ledger, confirmations=3) == 6


@pytest.mark.parametrize("release", [b"", RELEASE_MARKER + bytes(32)], ids=["local", "released"])
@pytest.mark.parametrize(("marker", "awaited"), [(b"", 7), (EARLIER_EVENTS_MARKER, 8)])
async def test_a_marked_wait_searches_from_the_start_of_its_execution(release, marker, awaited) -> None:
    ledger = new_ledger()
    moved(ledger, 7)
    moved(ledger, 8)

    class KnownStart(SearchCache):
        async def find_execution_start(self, *_):
            return ledger.head.number

    assert await looks(MOVED, ledger, searched=KnownStart(), metadata=marker + release) == awaited
