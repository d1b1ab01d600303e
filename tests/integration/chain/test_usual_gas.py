"""Results like others that were simulated a moment ago are sent at once, and what the chain then refuses is noticed."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import count
from typing import Any

import pytest
from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import SharedChain, evm
from support.waiting import TIMEOUT_S

from hourglass.bls.curve import count_hash_iterations
from hourglass.certificate.digests import certificate_digest, phase_message_hash
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import Receipt, SubmitPhaseResult
from hourglass.chain.transactions.estimates import MAX_USUAL_HASH_ITERATIONS
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE


class Counted:
    """An endpoint that counts what it is asked."""

    def __init__(self, rpc: Any) -> None:
        self.rpc = rpc
        self.asked: Counter[str] = Counter()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.rpc, name)

    async def request(self, method: str, *parameters: Any) -> Any:
        self.asked[method] += 1
        return await self.rpc.request(method, *parameters)


@pytest.fixture
async def world(shared_chain: SharedChain) -> AsyncIterator[ChainUnderTest]:
    async with shared_chain.world() as opened:
        yield opened


async def results(world: ChainUnderTest, number_of_results: int) -> list[SubmitPhaseResult]:
    workflow = await world.register_workflow(ONE_PHASE)
    executions = [await world.execute(workflow, bytes([number])) for number in range(number_of_results)]
    calls = [await world.build_result_submission(execution, FIRST, b"result") for execution in executions]
    return [replace(call, is_contested=False, gas_profile_key=workflow) for call in calls]


async def test_only_the_first_of_their_kind_are_simulated(world: ChainUnderTest) -> None:
    calls = await results(world, 8)
    rpc = Counted(evm(world).rpc)
    sender = TransactionSender(replace(evm(world), rpc=rpc), world.admin, timeout_s=TIMEOUT_S)

    async def simulations(some: list[SubmitPhaseResult]) -> int:
        before = rpc.asked["eth_call"]
        receipts = await asyncio.gather(*map(sender.send, some))
        assert all(receipt.succeeded for receipt in receipts)
        return rpc.asked["eth_call"] - before

    assert await simulations(calls[:2]) >= 1
    assert await simulations(calls[2:5]) == 0
    contested = [replace(call, is_contested=True) for call in calls[5:]]
    assert await simulations(contested) == 1


async def result_with_iterations(world, workflow, iterations):
    """Start an execution, and search for a result whose digest needs this many iterations of the hash to the curve."""
    execution = await world.execute(workflow, b"")
    view = await world.view(execution, FIRST)
    slot = Slot(world.chain.chain_id, world.chain.state_machine, execution, FIRST, view.attempt, 0, 0)
    for number in count():
        result = number.to_bytes(8, "big")
        message = phase_message_hash(slot, view.operator_set, view.inputs_hash, result)
        if count_hash_iterations(certificate_digest(view.reference_timestamp, message)) == iterations:
            break
    call = await world.build_result_submission(execution, FIRST, result)
    return replace(call, is_contested=False, gas_profile_key=workflow)


@pytest.mark.parametrize(("excess", "simulations"), [(0, 0), (1, 1)])
async def test_a_digest_that_is_costly_to_hash_fits_the_remembered_gas_or_is_simulated(
    world, excess, simulations
):
    workflow = await world.register_workflow(ONE_PHASE)
    rpc = Counted(evm(world).rpc)
    sender = TransactionSender(replace(evm(world), rpc=rpc), world.admin, timeout_s=TIMEOUT_S)
    cheap = [await result_with_iterations(world, workflow, 1) for _ in range(3)]
    costly = await result_with_iterations(world, workflow, MAX_USUAL_HASH_ITERATIONS + excess)
    await asyncio.gather(*map(sender.send, cheap[:2]))

    rpc.asked.clear()
    receipts = await asyncio.gather(sender.send(costly), sender.send(cheap[2]))
    assert all(receipt.succeeded for receipt in receipts)
    assert rpc.asked["eth_call"] == simulations


async def test_revert_makes_the_next_calls_simulate_again(world: ChainUnderTest) -> None:
    calls, rpc = await results(world, 7), Counted(evm(world).rpc)
    sender = TransactionSender(replace(evm(world), rpc=rpc), world.admin, timeout_s=TIMEOUT_S)
    await asyncio.gather(*map(sender.send, calls[:2]))
    other = TransactionSender(world.chain, world.admin, timeout_s=TIMEOUT_S)
    await other.send(calls[2])

    refused, taken = await asyncio.gather(*map(sender.send, calls[2:4]), return_exceptions=True)
    assert isinstance(refused, RevertedError)
    assert (refused.reason, refused.was_mined) == (Reason.ALREADY_DECIDED, True)
    assert isinstance(taken, Receipt)

    rpc.asked.clear()
    await asyncio.gather(*map(sender.send, calls[4:]))
    assert rpc.asked["eth_call"] == 1


async def test_remembered_gas_suffices_for_the_first_result_of_the_next_transaction(
    world: ChainUnderTest,
) -> None:
    """An operator that did not sign is proven in the first result of a simulation alone."""
    workflow = await world.register_workflow(ONE_PHASE)
    executions = [await world.execute(workflow, bytes([number])) for number in range(3)]
    signers = (1, 2, 3, 4)
    calls = [
        await world.build_result_submission(execution, FIRST, b"result", signers) for execution in executions
    ]
    calls = [replace(call, is_contested=False, gas_profile_key=workflow) for call in calls]
    simulated = await evm(world).build_batch(calls, world.admin.address)
    remembered = await evm(world).build_batch(calls[::-1], world.admin.address)
    assert simulated is not None
    assert remembered is not None
    assert set(remembered.gas_limits) == {max(simulated.gas_limits)}
