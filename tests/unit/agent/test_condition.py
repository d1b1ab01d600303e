"""Whether a condition holds, as one operator sees it."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from eth_hash.auto import keccak
from support import samples

from agent.conditions.condition import ConditionMet, evaluate_condition
from agent.conditions.event_search import SearchCache
from agent.conditions.remote_deliveries import WatchedChains
from agent.handlers import Handlers, Invocation
from agent.performers.port import PerformerCall
from agent.rules.checks import ChainSnapshot, Identity, Rejection
from hourglass import contract_approval
from hourglass.certificate.digests import approval_digest
from hourglass.certificate.ecdsa import sign_digest
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block, Chain, ChainLog, PhaseView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.authoring.triggers import (
    any_of,
    approved_by,
    at_block,
    at_time,
    chain_event,
    data_hash,
    delivered,
    found,
    not_,
    price_above,
    result_above,
)
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import FailurePolicy, PhaseOptions, WorkflowDefinition
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, ChainTime, PhaseIndex
from hourglass.workflow.limits import MAX_STORED_RESULT_BYTES
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.alarms import Found, encode_found
from hourglass.workflow.streams.latest import Latest, encode_stream_result
from messages.types import PhaseRequest

ME = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE)
EMITTER, DELIVERIES = Address(b"\xee" * 20), Address(b"\xde" * 20)
FIRST = PhaseIndex(3)


def word(value: int) -> bytes:
    return value.to_bytes(32, "big", signed=True)


@dataclass
class Watching:
    """A performer whose only use is to watch."""

    seen: list[bytes] | None

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        return self.seen


@dataclass
class Logs:
    """A chain of which only its logs and phases are asked, and for which logs it was."""

    found: Sequence[ChainLog] = ()
    phases: Mapping[PhaseIndex, PhaseView] = field(default_factory=dict)
    options: PhaseOptions = field(default_factory=PhaseOptions)
    """Of every phase."""
    asked: list[Any] = field(default_factory=list)
    now: float = 0.0

    def clock(self) -> float:
        return self.now

    async def phase(self, _: object, index: PhaseIndex) -> PhaseView | None:
        return self.phases.get(index)

    async def workflow(self, _: object) -> Any:
        phases = [samples.phase(options=self.options)] * 8
        return SimpleNamespace(definition=WorkflowDefinition("any", tuple(phases)))

    async def block(self, number: BlockNumber) -> Block:
        return Block(number, bytes(32), bytes(32), ChainTime(number))

    async def logs_matching(self, *asked: Any) -> tuple[ChainLog, ...]:
        self.asked.append(asked)
        return tuple(self.found)


async def verdict(
    condition: Condition,
    result: bytes | None = None,
    seen: list[bytes] | None = None,
    logs: Logs | None = None,
    searched: SearchCache | None = None,
    confirmations: int = 0,
    deliveries: Address | None = DELIVERIES,
    **view: Any,
) -> Reason | None:
    """None if it holds."""
    said = await objection(condition, result, seen, logs, searched, confirmations, deliveries, **view)
    return None if said is None else said.reason


async def objection(
    condition: Condition,
    result: bytes | None = None,
    seen: list[bytes] | None = None,
    logs: Logs | None = None,
    searched: SearchCache | None = None,
    confirmations: int = 0,
    deliveries: Address | None = DELIVERIES,
    **view: Any,
) -> Rejection | None:
    phase = samples.phase(PhaseType.CONDITIONAL, trigger_condition=encode(condition), dependencies=(FIRST,))
    evidence = ChainSnapshot(samples.view(PhaseType.CONDITIONAL, **view), samples.TABLE, phase)
    request: PhaseRequest = samples.request(dependency_results=((FIRST, result),))
    handlers = Handlers(cast("Any", Watching(seen)), 10.0)
    chain = cast("Chain", logs or Logs())
    me = replace(ME, confirmations=confirmations, deliveries=deliveries)
    judged = await evaluate_condition(
        Invocation(request, evidence, me.operator), chain, handlers, me, searched or SearchCache()
    )
    return None if isinstance(judged, ConditionMet) else judged


async def test_the_result_of_an_ordinary_stream_is_not_an_alarm() -> None:
    """Agents of earlier releases sign this result for a stream whose `until` they do not know."""
    assert await verdict(found(FIRST), result=encode_found(Found(word(1), 1_790_000_000))) is None
    assert (
        await verdict(found(FIRST), result=encode_stream_result(Latest(7_195, 0))) is Reason.CONDITION_UNMET
    )


async def test_unmet_condition_reports_the_compared_values() -> None:
    """At the very edge its author wonders."""
    said = await objection(price_above(100), seen=[word(100)])
    assert said is not None
    assert said.detail == "The phase waits until the value is above 100. The observed value is 100."


async def test_without_a_watch_the_first_dependencys_result_is_the_value() -> None:
    assert await verdict(price_above(5_000), result=word(5_001)) is None
    assert await verdict(price_above(5_000), result=word(5_000)) is Reason.CONDITION_UNMET
    assert await verdict(price_above(5_000), result=None) is Reason.CONDITION_UNMET
    assert await verdict(price_above(5_000), result=b"no number") is Reason.CONDITION_UNMET


async def test_observed_value_takes_precedence_over_a_dependency_result() -> None:
    assert await verdict(price_above(5_000), result=word(9_999), seen=[word(1)]) is Reason.CONDITION_UNMET
    assert await verdict(data_hash(keccak(b"secret")), seen=[b"secret"]) is None


async def test_time_and_block_are_the_chains() -> None:
    assert await verdict(at_time(200), as_of=ChainTime(200)) is None
    assert await verdict(at_time(200), as_of=ChainTime(199)) is Reason.CONDITION_UNMET
    assert await verdict(at_block(12), block=BlockNumber(12)) is None
    assert await verdict(at_block(13), block=BlockNumber(12)) is Reason.CONDITION_UNMET
    assert await verdict(not_(at_block(13)), block=BlockNumber(12)) is None


async def test_a_result_that_the_contract_does_not_store_is_compared_by_nobody() -> None:
    assert await verdict(result_above(FIRST, 1), result=word(2)) is None
    long = bytes(MAX_STORED_RESULT_BYTES + 1)
    assert await verdict(not_(result_above(FIRST, 1)), result=long) is None


async def test_an_unmet_condition_is_not_reported_from_an_endpoint_that_has_stopped_syncing() -> None:
    async def judge(age_s: int, due: int = 200, lags: bool = True) -> Reason | None:
        chain: Any = Logs(now=199 + age_s)
        chain.head = AsyncMock()
        chain.check_lag = AsyncMock(
            side_effect=ChainError(Reason.ENDPOINT_LAGS, "Old head.") if lags else None
        )
        return await verdict(at_time(due), logs=chain, as_of=ChainTime(199))

    assert await judge(180) is Reason.CONDITION_UNMET
    assert await judge(181, lags=False) is Reason.CONDITION_UNMET
    assert await judge(181, due=199) is None
    with pytest.raises(ChainError, match="stopped syncing") as raised:
        await judge(181)
    assert raised.value.reason is Reason.CHAIN_UNREACHABLE


async def test_approvals_are_those_of_this_attempt() -> None:
    signer = samples.OPERATORS[1]
    good = sign_digest(samples.SECRETS[1], approval_digest(samples.OBSERVATION_SLOT))
    other = samples.OBSERVATION_SLOT._replace(attempt=cast("Any", 2))
    stale = sign_digest(samples.SECRETS[1], approval_digest(other))
    assert await verdict(approved_by(signer), seen=[good]) is None
    assert await verdict(approved_by(signer), seen=[stale]) is Reason.CONDITION_UNMET
    assert await verdict(approved_by(signer), seen=[]) is Reason.CONDITION_UNMET


async def test_a_hardware_wallets_approval_counts() -> None:
    signature = sign_digest(samples.SECRETS[1], approval_digest(samples.OBSERVATION_SLOT))
    from_wallet = signature[:-1] + bytes([signature[-1] - 27])
    assert await verdict(approved_by(samples.OPERATORS[1]), seen=[from_wallet]) is None


async def test_contract_approvals_are_checked_at_the_latest_confirmed_block() -> None:
    class Accounts(Logs):
        """Each account has approved since the block whose number is its first byte."""

        async def is_contract_approval_valid(
            self, digest: bytes, account: Address, _: bytes, block: Block
        ) -> bool:
            return digest == approval_digest(samples.OBSERVATION_SLOT) and block.number >= account[0]

    early, late = Address(bytes([15]) * 20), Address(bytes([18]) * 20)
    seen = [contract_approval(late), contract_approval(early, b"signature")]
    judged = partial(verdict, logs=Accounts(), confirmations=3, started_block=10)
    assert await judged(approved_by(early, late), seen=seen, block=20) is Reason.CONDITION_UNMET
    assert await judged(approved_by(early, late), seen=seen, block=21) is None
    assert await judged(any_of(price_above(1), approved_by(late)), seen=seen[:1], block=21) is None


async def test_approval_is_not_read_as_a_price_in_an_any_of_condition() -> None:
    signer = samples.OPERATORS[1]
    good = sign_digest(samples.SECRETS[1], approval_digest(samples.OBSERVATION_SLOT))
    either = any_of(price_above(5_000), approved_by(signer))
    assert await verdict(either, seen=[good]) is None
    assert await verdict(either, seen=[word(5_001)]) is None
    assert await verdict(either, seen=[word(5_000)]) is Reason.CONDITION_UNMET


async def test_an_event_is_looked_for_in_the_blocks_since_the_attempt_started() -> None:
    condition = chain_event(EMITTER, "Moved(uint256)")
    topic = keccak(b"Moved(uint256)")
    logs = Logs([ChainLog(BlockNumber(11), EMITTER, (topic,), b"data")])
    assert await verdict(condition, logs=logs, started_block=BlockNumber(10), block=BlockNumber(12)) is None
    assert logs.asked == [(EMITTER, (topic,), 10, 12)]
    assert await verdict(condition, logs=Logs()) is Reason.CONDITION_UNMET


async def test_an_event_that_a_reorg_may_take_back_opens_no_gate_where_confirmations_are_wanted() -> None:
    logs, started = Logs(), BlockNumber(10)
    condition = chain_event(EMITTER, "Moved(uint256)")
    assert await verdict(condition, logs=logs, confirmations=3, started_block=started, block=BlockNumber(20))
    assert [(first, last) for _, _, first, last in logs.asked] == [(10, 17)]


@pytest.mark.parametrize(("block_s", "depth"), [(12, 64), (0.2, 640)])
async def test_an_event_that_takes_weeks_is_not_looked_for_from_the_first_block_on_each_time(
    block_s: float, depth: int
) -> None:
    condition, searched, logs = chain_event(EMITTER, "Moved(uint256)"), SearchCache(), Logs()

    async def look(block: int, started: int = 1_000) -> list[tuple[int, int]]:
        logs.asked.clear()
        view: dict[str, Any] = {"started_block": BlockNumber(started), "block": BlockNumber(block)}
        view["as_of"] = samples.view().started_at + round((block - started) * block_s)
        assert await verdict(condition, logs=logs, searched=searched, **view) is Reason.CONDITION_UNMET
        return [(first, last) for _, _, first, last in logs.asked]

    assert len(await look(51_000)) == 6
    assert await look(51_001) == [(51_000 - depth, 51_001)], "and those again that a reorg may replace"
    assert await look(51_010, started=51_005) == [(51_005, 51_010)], "a reorg started the attempt anew"


PENDING, GIVEN = samples.view(status=PhaseStatus.PENDING), samples.view(status=PhaseStatus.COMPLETED)


@pytest.mark.parametrize("number", [0, 3])
async def test_a_delivery_is_looked_for_since_its_phase_began(number: int) -> None:
    index, began = PhaseIndex(number), BlockNumber(4)
    arrived = ChainLog(BlockNumber(7), DELIVERIES, (b"",), b"")
    logs = Logs([arrived], {index: replace(GIVEN, started_block=began)})
    view = {"started_block": BlockNumber(10), "block": BlockNumber(12)}
    assert await verdict(delivered(index), logs=logs, **view) is None
    topics = load_contract("Deliveries").event_topic("Delivered"), samples.SLOT.execution_id, word(number)
    assert logs.asked == [(DELIVERIES, topics, 4, 12)]
    assert await verdict(not_(delivered(index)), logs=logs, **view) is Reason.CONDITION_UNMET
    logs.found = ()
    assert await verdict(delivered(index), logs=logs, **view) is Reason.CONDITION_UNMET
    assert await verdict(any_of(delivered(index), at_block(12)), logs=logs, **view) is None


async def test_a_delivery_that_takes_weeks_is_looked_for_in_new_blocks_alone() -> None:
    logs, searched = Logs((), {FIRST: replace(GIVEN, started_block=BlockNumber(1_000))}), SearchCache()
    for block, first in ((6_000, 1_000), (6_001, 5_936)):
        logs.asked.clear()
        view: dict[str, Any] = {"started_block": BlockNumber(1_100), "block": BlockNumber(block)}
        view["as_of"] = samples.view().started_at + 12 * (block - 1_100)
        assert await verdict(delivered(FIRST), logs=logs, searched=searched, **view) is Reason.CONDITION_UNMET
        assert [(first, last) for _, _, first, last in logs.asked] == [(first, block)]


async def test_a_fallbacks_delivery_counts_as_that_of_the_phase_that_it_stands_in_for() -> None:
    failed = samples.view(status=PhaseStatus.TIMED_OUT)
    logs = Logs([ChainLog(BlockNumber(7), DELIVERIES, (b"",), b"")], {PhaseIndex(0): failed, FIRST: GIVEN})
    assert await verdict(delivered(0), logs=logs) is Reason.CONDITION_UNMET
    logs.options = PhaseOptions(on_failure=FailurePolicy.FALLBACK, fallback_phase=FIRST)
    assert await verdict(delivered(0), logs=logs) is None
    assert logs.asked[0][1][2] == word(FIRST)


async def test_nothing_is_delivered_of_a_phase_without_a_result_or_that_is_not_there() -> None:
    logs = Logs([ChainLog(BlockNumber(7), DELIVERIES, (b"",), b"")], {FIRST: PENDING})
    for index in (FIRST, PhaseIndex(60)):
        assert await verdict(delivered(index), logs=logs) is Reason.CONDITION_UNMET


async def test_unknown_deliveries_contract_is_reported() -> None:
    assert await verdict(delivered(FIRST), deliveries=None) is Reason.DELIVERIES_UNKNOWN
    assert "`chain.deliveries`" in Reason.DELIVERIES_UNKNOWN.advice


@dataclass
class Elsewhere:
    """The contract on another chain, and of which results it was asked."""

    delivered: bool
    asked: list[Any] = field(default_factory=list)

    async def read_config(self) -> None: ...

    async def is_delivered(self, *asked: Any) -> bool:
        self.asked.append(asked)
        return self.delivered


async def test_a_delivery_on_another_chain_is_looked_for_there() -> None:
    condition, logs = delivered(FIRST, chain=8_453), Logs((), {FIRST: GIVEN})
    home = cast("Any", SimpleNamespace(get_execution_number=AsyncMock(return_value=7)))
    for arrived, meant in ((False, Reason.CONDITION_UNMET), (True, None)):
        there = Elsewhere(arrived)
        searched = SearchCache(WatchedChains(home, {ChainId(8_453): cast("Any", there)}))
        assert await verdict(condition, logs=logs, searched=searched) is meant
        assert there.asked == [(samples.view().workflow_id, FIRST, 7)]
    assert logs.asked == [], "nothing on this chain tells it"

    with pytest.raises(ChainError, match="Chain 10 is not listed in the agent's `chains`"):
        await objection(delivered(FIRST, chain=10), logs=logs, searched=searched)


@pytest.mark.parametrize("junk", [b"", b"\x01", bytes(64)])
async def test_a_definition_whose_condition_cannot_be_read_is_the_authors_fault(junk: bytes) -> None:
    phase = samples.phase(PhaseType.CONDITIONAL, trigger_condition=junk)
    evidence = ChainSnapshot(samples.view(PhaseType.CONDITIONAL), samples.TABLE, phase)
    objection = await evaluate_condition(
        Invocation(samples.request(), evidence, ME.operator),
        cast("Chain", Logs()),
        Handlers(cast("Any", Watching(None)), 10.0),
        ME,
        SearchCache(),
    )
    assert isinstance(objection, Rejection)
    assert objection.reason is Reason.INVALID_DEFINITION
