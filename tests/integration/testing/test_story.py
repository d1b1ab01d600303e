"""What a project's story can do on a local chain."""

from dataclasses import dataclass
from typing import Any

import pytest
from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import evm
from support.waiting import on_virtual_time

from hourglass.localnet.anvil import Anvil
from hourglass.testing.story import LocalChain, calldata
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.handler.chain_reads import ContractError
from hourglass.workflow.identifiers import Address

FRIEND, STRICT = Address(b"\x0f" * 20), Address(b"\x0e" * 20)
REFUSES = "0x60006000fd"


@pytest.mark.processes
async def test_ether_is_sent_with_a_call_and_alone() -> None:
    async with Anvil.start() as anvil:
        chain = LocalChain.from_anvil(anvil, print)
        await chain.send(FRIEND, wei=5)
        await chain.send(FRIEND, "deposit()", sender=1, wei=2)
        assert int(await anvil.rpc.request("eth_getBalance", str(FRIEND), "latest"), 16) == 7
        await anvil.rpc.request("anvil_setCode", str(STRICT), REFUSES)
        with pytest.raises(ContractError):
            await chain.send(STRICT, wei=1)


CHEAP_IN_ESTIMATE = "0x3a15600e574343554360014301555b00"
"""Writes two new storage slots, except at the gas price of 0 with which gas is estimated."""
REVERTS_WHEN_MINED = "0x3a15601857634e487b7160e01b5f52601160045260245ffd5b00"
"""Reverts with Panic(0x11), except in an estimate."""
STORES_CALLER = "0x36600414600b57335f55005b5f545f5260205ff3"
"""Returns slot 0 for a call without arguments, and otherwise stores its caller there."""


async def story_chain(world: ChainUnderTest, code: str) -> LocalChain:
    rpc = evm(world).rpc
    await rpc.request("anvil_setCode", str(STRICT), code)
    return LocalChain(rpc, (world.admin.address,), print)


async def test_a_call_that_needs_more_gas_than_its_estimate_succeeds(world: ChainUnderTest) -> None:
    chain = await story_chain(world, CHEAP_IN_ESTIMATE)
    await chain.send(STRICT, "accrue()")
    block = await chain.rpc.request("eth_blockNumber")
    assert int(await chain.rpc.request("eth_getStorageAt", str(STRICT), block, "latest"), 16) == int(
        block, 16
    )


async def test_a_transaction_that_reverts_only_when_mined_has_a_decoded_reason(world: ChainUnderTest) -> None:
    chain = await story_chain(world, REVERTS_WHEN_MINED)
    with pytest.raises(ContractError, match=r"reverted: accrue\(\): Panic\(0x11\)"):
        await chain.send(STRICT, "accrue()")


async def test_an_account_without_ether_is_impersonated_and_calls_are_accepted(world: ChainUnderTest) -> None:
    chain = await story_chain(world, STORES_CALLER)
    await chain.send(Call(STRICT, calldata("claim(uint256)", 1)), sender=FRIEND)
    read = Call(STRICT, calldata("caller()"), function=parse_function_signature("caller()(uint256)"))
    assert await chain.call(read) == await chain.until(read) == int.from_bytes(FRIEND)


async def test_inconsistent_call_is_rejected(world: ChainUnderTest) -> None:
    chain, raw = await story_chain(world, STORES_CALLER), Call(STRICT, calldata("caller()"))
    with pytest.raises(ValueError, match="always true"):
        await chain.until(raw)
    with pytest.raises(ValueError, match="already has its function"):
        await chain.send(raw, "other()")
    with pytest.raises(ValueError, match="is for chain 8453"):
        await chain.send(Call(STRICT, b"", chain_id=8453))
    with pytest.raises(ValueError, match="names no function"):
        await chain.call(STRICT)


@dataclass
class Responses:
    """An endpoint that returns these results in order."""

    results: list[bytes]
    url: str = ""

    async def request(self, method: str, *parameters: Any) -> str:
        return f"0x{self.results.pop(0).hex()}"


@pytest.mark.parametrize(
    ("types", "waiting", "done"),
    [
        ("bool,bytes", (False, b"data"), (True, b"")),
        ("(bool,uint256)", (False, 1), (True, 0)),
        ("uint80,int256", (0, 0), (0, -1)),
        ("uint256,bool", (0, False), (5, False)),
        ("address", Address(bytes(20)), FRIEND),
        ("bytes32", bytes(32), b"\x01" * 32),
        ("uint256[2]", [0, 0], [0, 1]),
        ("uint256[]", [], [0]),
        ("string", "", "0"),
    ],
)
@on_virtual_time
async def test_until_waits_while_the_result_is_false_or_zero(types: str, waiting: Any, done: Any) -> None:
    function = parse_function_signature(f"read()({types})")
    rpc = Responses([function.encode_return_data(value) for value in (waiting, done)])
    returned = await LocalChain(rpc, (), print).until(STRICT, function)
    assert function.encode_return_data(returned) == function.encode_return_data(done)
