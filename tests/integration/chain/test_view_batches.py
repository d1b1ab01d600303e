"""Many views share one request, and no contract can affect another's result."""

from support.chain.shared_chain import SharedChain

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

WORD = b"\xef" + bytes(range(31))
CONTRACTS = {
    "returns its argument": ("0x6004355f5260205ff3", WORD),
    "has no code": ("0x", None),
    "reverts with a word": ("0x60205ffd", None),
    "returns 31 bytes": ("0x601f5ff3", None),
    "returns 64 KiB": ("0x61ffff5ff3", bytes(32)),
    "writes to storage": ("0x60015f5560205ff3", None),
    "uses all gas": ("0xfe", None),
}


async def test_each_view_of_a_full_batch_has_its_own_result(shared_chain: SharedChain) -> None:
    async with shared_chain.as_deployed() as (anvil, _):
        cases = []
        for number, (code, expected) in enumerate(CONTRACTS.values(), 1):
            address = Address(bytes([number]) * 20)
            await anvil.request("anvil_setCode", str(address), code)
            cases.append(((address, b"view" + WORD), expected))
        cases += [cases[-1]] * (MAX_VIEWS - len(cases) - 1) + [cases[0]]
        chain = ContractCalls(anvil.rpc, anvil.chain_id, ZERO_ADDRESS, load_contract("WorkflowStateMachine"))
        assert await chain.call_views([call for call, _ in cases]) == [expected for _, expected in cases]
