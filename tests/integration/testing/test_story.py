"""What a project's story can do on a local chain."""

import pytest

from hourglass.testing.anvil import Anvil
from hourglass.testing.story import LocalChain
from hourglass.workflow.chain_reads import ContractError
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
