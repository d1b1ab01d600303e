"""`ctx.chain.simulate` and `ctx.chain.omit_failing` on mocks, and the agent's checks of their requests."""

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from agent.reading.chain_reads import ChainReads
from agent.reading.read_limits import MAX_CALLS
from hourglass import Call, ChainReadError, Consumer, Context, ContractError, Workflow, contract
from hourglass.common.keccak import keccak
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.runtime.remote_reads import serve_chain_read
from hourglass.testing.handlers import context_for
from hourglass.testing.stub_chain import StubChain
from hourglass.workflow.definition import MAX_CONSUMER_GAS
from hourglass.workflow.handler.simulation import split_off_failing
from hourglass.workflow.limits import MAX_RESULT_BYTES
from hourglass.workflow.review.code_review.returned_calls import find_returned_calls
from hourglass.workflow.review.code_review.review import review_code
from hourglass.workflow.rules import Rules, pin_rules

FORWARDER, REMOTE_FORWARDER, BASE = "0x" + "f0" * 20, "0x" + "f1" * 20, 8453
ABI = "function harvest(uint256 pool) returns (uint256 amount, bool more); error Paused();"
VAULT, ON_BASE = contract("0x" + "70" * 20, ABI), contract("0x" + "70" * 20, ABI, chain_id=BASE)
PAUSED = keccak(b"Paused()")[:4]


def harvest_even_pools(pool: int) -> tuple[int, bool]:
    if pool % 2:
        raise ContractError(data=PAUSED)
    return 10 * pool, False


MOCKS = {VAULT: {"harvest": harvest_even_pools}}


def new_workflow() -> Workflow:
    return Workflow("keeper", operator_set=1, threshold="66.67%", chains=[BASE])


def new_phase(kind: Any = list[Call], is_watch: bool = False, **options: Any) -> Any:
    async def work(ctx: Context) -> Any:
        return await ctx.chain.omit_failing(map(VAULT.harvest, ctx.payload))

    work.__annotations__["return"] = kind
    if is_watch:
        return new_workflow().watch(every="1m", **options)(work)
    return new_workflow().immediate(timeout="1m", **options)(work)


@pytest.mark.parametrize("is_watch", [True, False])
@pytest.mark.parametrize(("due", "returned"), [([0, 1, 2], [0, 2]), ([2], [2]), ([3, 1], [3]), ([], [])])
async def test_failing_calls_are_omitted_unless_all_fail(
    is_watch: bool, due: list[int], returned: list[int]
) -> None:
    phase = new_phase(is_watch=is_watch, deliver_to=FORWARDER)
    assert await phase.handler(context_for(phase, bytes(due), chain=MOCKS)) == [*map(VAULT.harvest, returned)]


async def test_a_simulation_returns_the_value_or_raises_the_contracts_error() -> None:
    chain = context_for(new_phase(Call | None, deliver_to=FORWARDER), chain=MOCKS).chain
    assert (await chain.simulate(VAULT.harvest(4))).amount == 40
    with pytest.raises(ContractError, match=r"harvest\(pool=1\) on 0x70.* with Paused\(\)") as error:
        await chain.simulate(VAULT.harvest(1))
    assert error.value.data == PAUSED
    with pytest.raises(ContractError, match="has no code"):
        await chain.simulate(Call(FORWARDER, b"work"))


TOKEN = contract("0x" + "7a" * 20, "function transfer(address to, uint256 amount) returns (bool)")
TRANSFERS = [TOKEN.transfer(FORWARDER, amount) for amount in range(4)]


@pytest.fixture
def rules(request: pytest.FixtureRequest) -> Iterator[Rules]:
    pin_rules(request.param)
    yield request.param
    pin_rules(None)


@pytest.mark.parametrize("rules", Rules, indirect=True)
async def test_a_transfer_that_returns_false_fails_only_in_code_with_rules(rules: Rules) -> None:
    mocks = {TOKEN: {"transfer": lambda _, amount: amount % 2 == 0}, **MOCKS}
    chain = context_for(new_phase(deliver_to=FORWARDER), chain=mocks).chain
    assert await chain.simulate(VAULT.harvest(0)) == (0, False)
    if rules < Rules.CHECKED:
        assert (await chain.omit_failing(TRANSFERS), await chain.simulate(TRANSFERS[1])) == (TRANSFERS, False)
        return
    assert await chain.omit_failing(TRANSFERS) == TRANSFERS[::2]
    with pytest.raises(ContractError, match="returned false"):
        await chain.simulate(TRANSFERS[1])


@pytest.mark.parametrize("rules", [Rules.CHECKED], indirect=True)
async def test_transfers_that_return_false_take_no_gas_from_later_calls(rules: Rules) -> None:
    requests = []

    async def simulate_with_gas_for_three(calls: list[Call]) -> list[tuple[bool, bytes]]:
        requests.append(calls)
        return [(False, bytes(32)) if at < 3 else (True, b"") for at in range(len(calls))]

    items = [[call] for call in (*TRANSFERS[:3], VAULT.harvest(0))]
    kept, stuck = await split_off_failing(items, simulate_with_gas_for_three)
    assert (kept, list(stuck), len(requests)) == ([VAULT.harvest(0)], [0, 1, 2], 2)


async def test_the_calls_chain_selects_the_forwarder_and_its_gas(monkeypatch: pytest.MonkeyPatch) -> None:
    requests, simulate = [], StubChain.simulate

    async def record(self: StubChain, request: Any) -> Any:
        requests.append((str(request.forwarder).lower(), request.gas))
        return await simulate(self, request)

    monkeypatch.setattr(StubChain, "simulate", record)
    remote = Consumer(REMOTE_FORWARDER, 2_000_000, chain_id=BASE)
    mocks: Any = {"chain": MOCKS, "chains": {BASE: {VAULT: {"harvest": (7, True)}}}}
    both = context_for(new_phase(deliver_to=[FORWARDER, remote]), **mocks).chain
    watch = context_for(new_phase(is_watch=True, deliver_to=remote), **mocks).chain
    found = [await both.simulate(VAULT.harvest(2)), await both.simulate(ON_BASE.harvest(1))]
    assert [*found, await watch.simulate(ON_BASE.harvest(1))] == [(20, False), (7, True), (7, True)]
    assert requests == [(FORWARDER, 332_187), (REMOTE_FORWARDER, 1_808_750), (REMOTE_FORWARDER, 2_000_000)]
    for chain in (watch, await both.on(BASE)):
        with pytest.raises(ValueError, match="its forwarder's `chain_id`"):
            await chain.simulate(VAULT.harvest(2))


@pytest.mark.parametrize("phase", [new_phase(), new_phase(int, deliver_to=FORWARDER)])
async def test_a_phase_without_a_forwarder_cannot_simulate(phase: Any) -> None:
    with pytest.raises(ValueError, match="must return calls and have `deliver_to`"):
        await phase.handler(context_for(phase, b"\0", chain=MOCKS))


@pytest.mark.parametrize(
    ("calls", "reason"),
    [
        ([VAULT.harvest], Reason.HANDLER_WRONG_TYPE),
        ([None], Reason.HANDLER_WRONG_TYPE),
        ([VAULT.harvest(0), ON_BASE.harvest(0)], Reason.HANDLER_WRONG_TYPE),
        ([Call(VAULT, b"work")] * 1_025, Reason.RESULT_TOO_LARGE),
    ],
)
async def test_what_no_forwarder_could_take_is_an_error_and_no_omission(calls: Any, reason: Reason) -> None:
    with pytest.raises(HandlerError) as error:
        await context_for(new_phase(deliver_to=FORWARDER), chain=MOCKS).chain.omit_failing(calls)
    assert error.value.reason is reason


async def test_simulated_calls_count_as_calls_and_a_caught_limit_still_fails_the_watch() -> None:
    @new_workflow().watch(every="1m", deliver_to=FORWARDER)
    async def greedy(ctx: Context) -> list[Call]:
        try:
            for _ in range(MAX_CALLS // 500 + 1):
                await ctx.chain.omit_failing([Call(VAULT, b"work")] * 500)
        except ChainReadError:
            pass
        return []

    with pytest.raises(ChainReadError) as error:
        await greedy.handler(context_for(greedy, chain=MOCKS))
    assert error.value.reason is Reason.TOO_MANY_READS


@pytest.mark.parametrize(
    "arguments",
    [
        [bytes(20), MAX_CONSUMER_GAS + 1, [bytes(24)]],
        [bytes(20), -1, [bytes(24)]],
        [bytes(20), 1, [bytes(19)]],
        [bytes(20), 1, ["text"]],
        [bytes(20), 1, [bytes(MAX_RESULT_BYTES + 1)]],
        [None, 1, [bytes(24)]],
    ],
)
async def test_the_agent_rejects_a_malformed_or_oversized_simulation(arguments: list[Any]) -> None:
    source = context_for(new_phase(), chain=MOCKS).chain.source
    assert (await serve_chain_read(source, ["simulate", *arguments]))["reason"] == "handler_failed"


def test_validation_follows_calls_through_omit_failing_and_checks_a_simulations_result() -> None:
    def read(file: str) -> str:
        return Path(file).read_text("utf-8")

    @(correct := new_workflow()).watch(every="1m", deliver_to=FORWARDER)
    async def harvest(ctx: Context) -> list[Call]:
        await ctx.chain.simulate(ON_BASE.harvest(0))
        return (await ctx.chain.omit_failing(VAULT.harvest(pool) for pool in range(3)))[:2]

    @(mistaken := new_workflow()).watch(every="1m", deliver_to=FORWARDER)
    async def slips(ctx: Context) -> list[Call]:
        if await ctx.chain.simulate(VAULT.harvest(0)):
            return ctx.chain.omit_failing([VAULT.harvest(0)])
        return []

    (returned,) = find_returned_calls(harvest.handler, read)
    assert (returned.chain_id, returned.functions[0].signature) == (None, "harvest(uint256)")
    assert review_code(correct, read) == ()
    assert {finding.rule.name for finding in review_code(mistaken, read)} == {"truth_value", "not_awaited"}


async def test_an_empty_simulation_sends_no_request_that_a_limit_would_miss():
    reads = ChainReads(SimpleNamespace(on_read=None, chain=None), 0)
    assert await reads.simulate(SimpleNamespace(calls=())) == []
