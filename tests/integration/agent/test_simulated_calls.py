"""Simulations on a real EVM: the sender, the shared gas, dependent calls, and endpoints that cannot simulate."""

from dataclasses import replace

import pytest
from integration.agent.test_batched_reads import (
    HALTING,
    ORIGIN,
    SLOAD,
    SSTORE,
    Provider,
    burns,
    counts,
    deployed,
    reader,
    returns,
)
from support.chain.shared_chain import SharedChain

from agent.reading import chain_reads
from hourglass import Call, ChainReader, ChainReadError, Consumer, ContractError
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.evm_code import op, push, when
from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.reasons import Reason
from hourglass.workflow.definition import MAX_CONSUMER_GAS
from hourglass.workflow.identifiers import Address

REVERT = op("revert", 0, 0)
FORWARDER = Address(b"\xc0" * 20)
"""The first contract of `deployed`, which like a real forwarder rejects unknown calldata."""
ALLOWANCE = when(op("calldataload", 4), push(1), push(0), SSTORE, op("stop")) + (
    when(op("iszero", push(0) + SLOAD), REVERT) + push(0) + push(0) + SSTORE
)
"""With an argument, a call grants an allowance. Without, it spends one."""


def call(to: Address, argument: int = 0) -> Call:
    return Call(to, b"work" + argument.to_bytes(32))


async def simulator(chain: EvmChain, rpc: RpcConnection | None = None, gas: int = 500_000) -> ChainReader:
    return replace(await reader(chain, rpc or chain.rpc), _forwarders=(Consumer(FORWARDER, gas),))


async def test_a_call_has_the_forwarders_address_code_and_gas(shared_chain: SharedChain) -> None:
    codes = (
        returns(op("caller")),
        returns(op("iszero", op("extcodesize", op("caller")))),
        returns(op("iszero", ORIGIN)),
        returns(op("call", op("gas"), op("caller"), 0, 0, 64, 0, 0)),
        returns(op("gas")),
        counts(SLOAD, SSTORE),
    )
    async with deployed(shared_chain, REVERT, *codes, op("return", 0, 5_000)) as (chain, (_, *targets, long)):
        simulating = await simulator(chain)
        for _ in range(2):  # no simulation sees another's writes
            found = [int.from_bytes(bytes(await simulating.simulate(call(each)))) for each in targets]
            assert found == [int.from_bytes(FORWARDER), 0, 0, 0, 500_000 - 2, 1]
        assert bytes(await simulating.read(call(targets[0]))) == bytes(32)
        assert len(await simulating.simulate(call(long))) == 5_000


async def test_every_way_to_fail_is_omitted_alike_under_every_sufficient_gas_cap(
    shared_chain: SharedChain,
) -> None:
    failing = *HALTING.values(), REVERT, op("revert", 0, 200_000), b""
    async with deployed(shared_chain, REVERT, op("return", 0, 200_000), *failing) as (chain, addresses):
        good, *bad = map(call, addresses[1:])
        precompile = call(Address((4).to_bytes(20)))
        for gas, cap in ((500_000, 50_000_000), (500_000, 1_500_000), (MAX_CONSUMER_GAS, 2**24)):
            simulating = await simulator(chain, Provider(chain.rpc, cap), gas)
            assert await simulating.omit_failing([good, *bad, precompile, good]) == [good, good]
            assert len(simulating._omitted) == len(bad) + 1
        with pytest.raises(ContractError) as error:
            await simulating.simulate(bad[-2])
        assert error.value.data == bytes(256)
        with pytest.raises(ContractError, match="has no code"):
            await simulating.simulate(bad[-1])


async def test_calls_see_earlier_effects_and_a_group_is_omitted_with_its_effects(
    shared_chain: SharedChain,
) -> None:
    async with deployed(shared_chain, REVERT, ALLOWANCE, REVERT, op("stop")) as (chain, addresses):
        _, spend, stuck, other = map(call, addresses)
        approve, omit_failing = call(spend.to, 1), (await simulator(chain)).omit_failing
        assert await omit_failing([approve, stuck, spend]) == [approve, spend]
        assert await omit_failing([spend, approve, spend, spend]) == [approve, spend]
        assert await omit_failing([[approve, stuck], spend, other]) == [other]
        assert await omit_failing([approve, [spend, stuck], spend]) == [approve, spend]
        assert await omit_failing([[approve, stuck], spend]) == [approve, stuck]


async def test_a_list_is_cut_to_its_gas_in_two_requests(shared_chain: SharedChain) -> None:
    async with deployed(shared_chain, REVERT, burns(110_000), op("stop")) as (chain, (_, costly, cheap)):
        calls, provider = [call(costly, number) for number in range(200)], Provider(chain.rpc)
        simulating = await simulator(chain, provider)
        assert await simulating.omit_failing([*calls, call(cheap)]) == [*calls[:4], call(cheap)]
        assert provider.request_counts["eth_call"] == 2
        assert await simulating.omit_failing(calls[:4]) == calls[:4]
        assert provider.request_counts["eth_call"] == 3


@pytest.mark.parametrize("forwarder", [REVERT, b""], ids=["deployed", "not deployed"])
async def test_an_endpoint_that_cannot_simulate_omits_nothing(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch, forwarder: bytes
) -> None:
    monkeypatch.setattr(chain_reads, "RETRY_TIMEOUT_S", 0)
    async with deployed(shared_chain, forwarder, op("stop"), burns(400_000)) as (chain, (_, *targets)):
        for provider, reason in (
            (Provider(chain.rpc, overrides="rejects"), Reason.ENDPOINT_REFUSED),
            (Provider(chain.rpc, overrides="ignores"), Reason.ENDPOINT_REFUSED),
            (Provider(chain.rpc, overrides="fails"), Reason.CHAIN_UNREACHABLE),
            (Provider(chain.rpc, 300_000), Reason.ENDPOINT_REFUSED),
            (Provider(chain.rpc, 300_000, "rejects"), Reason.ENDPOINT_REFUSED),
        ):
            simulating = await simulator(chain, provider)
            with pytest.raises(ChainReadError) as error:
                await simulating.omit_failing(map(call, targets))
            assert (error.value.reason, simulating.failures) == (reason, [error.value])
            assert ("state overrides" in error.value.detail) == (reason is Reason.ENDPOINT_REFUSED)
