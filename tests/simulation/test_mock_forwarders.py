"""An author's test sees the calls that a forwarder makes, through the mock consumer at its address."""

from typing import Any

import pytest
from support.waiting import eventually, on_virtual_time

from hourglass import Call, Context, ContractError, Workflow, contract
from hourglass.testing.network import memory_network
from hourglass.workflow.identifiers import Address

FORWARDER = Address(b"\x06" * 20)


def build_caller(is_watch: bool) -> tuple[Workflow, Any, Call]:
    workflow, call = Workflow("caller", operator_set=1, threshold="66.67%"), Call(b"\x07" * 20, b"work")
    options = {"deliver_to": FORWARDER}
    decorator = (
        workflow.watch(every="1m", **options) if is_watch else workflow.immediate(timeout=60, **options)
    )

    @decorator
    async def act(ctx: Context) -> Call | None:
        return call

    return workflow, act, call


async def test_the_mock_of_a_forwarder_receives_the_call_that_a_phase_returns() -> None:
    (workflow, act, call), results = build_caller(is_watch=False), []
    async with memory_network(workflow, consumers={FORWARDER: results.append}) as network:
        await network.delivered(await network.execute(), act)
    assert [result.value for result in results] == [call]


async def test_the_mock_of_a_forwarder_receives_each_action_of_a_watch_once() -> None:
    (workflow, act, call), results = build_caller(is_watch=True), []
    async with memory_network(workflow, consumers={FORWARDER: results.append}) as network:
        execution = await network.execute()
        await network.delivered(execution, act)
        network.ledger.advance(60)
        second = await network.streamed(execution, act, tick=2)
        await eventually(lambda: len(network.ledger.latest_block.state.processed_results[FORWARDER]) == 2)
    assert [result.value.calls for result in results] == [(call,), (call,)]
    assert results[1].value == second


async def test_a_watch_whose_mock_raises_does_not_act_and_the_error_is_kept() -> None:
    (workflow, _, _), error = build_caller(is_watch=True), PermissionError("not the keeper")

    def reject(_action: object) -> None:
        raise error

    async with memory_network(workflow, consumers={FORWARDER: reject}) as network:
        await network.execute()
        await eventually(lambda: network.consumer_errors)
    assert (network.consumer_errors, network.ledger.latest_block.state.processed_results) == ([error], {})


@pytest.mark.parametrize(
    ("calls_expire", "reverts"), [("never", False), ("5m", False), (None, False), ("never", True)]
)
@on_virtual_time
async def test_a_list_waits_while_a_mock_token_fails(calls_expire: str | None, reverts: bool) -> None:
    token = contract(b"\x7a" * 20, "function transfer(address to, uint256 amount) returns (bool)")
    calls, rejected, results = [token.transfer(FORWARDER, amount) for amount in (1, 2)], [], []
    workflow, options = Workflow("payer", operator_set=1, threshold="66.67%"), {"deliver_to": FORWARDER}

    def transfer(_to: str, amount: int) -> bool:
        if amount == 1 or len(rejected) == 2:
            return True
        rejected.append(list(results))
        if reverts:
            raise ContractError(data=b"poor")
        return False

    @(
        workflow.immediate(timeout=60, calls_expire=calls_expire, **options)
        if calls_expire
        else workflow.watch(every="1m", **options)
    )
    async def pay(ctx: Context) -> list[Call]:
        return calls

    mocks: Any = {"chain": {token: {"transfer": transfer}}, "consumers": {FORWARDER: results.append}}
    async with memory_network(workflow, weights=(1,), **mocks) as network:
        await network.execute()
        await eventually(lambda: results, timeout_s=280)
    assert (rejected, len(results)) == ([[], []], 1)
