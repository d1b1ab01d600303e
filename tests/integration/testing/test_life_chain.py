"""A life's chain answers as a pruned full node does, although anvil mines only its blocks with transactions."""

import asyncio
from contextlib import closing

import pytest

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.localnet.anvil import Anvil
from hourglass.testing.life.chain.evm import ANVIL_ARGUMENTS, STATE_BLOCKS, Evm
from hourglass.testing.life.chain.ledger import Ledger
from hourglass.testing.life.chain.reads import Reads
from hourglass.testing.life.reverting import build_gate
from hourglass.testing.life.units import BLOCK_S, EPOCH, GWEI
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.processes

PROBE, COPY, OTHER = ("0x" + digit * 40 for digit in "123")
PROBE_CODE = "0x" + "".join(
    (
        "36 15 600f 57 43 6000 55 43 6000 6000 a1",  # With calldata, store and log the block's number.
        "5b 43 6000 52 42 6020 52 48 6040 52",  # Return the number, the time, the base fee,
        "6001 43 03 40 6060 52 6000 54 6080 52 60a0 6000 f3",  # the parent's hash and the stored number.
    )
).replace(" ", "")


class Chain:
    def __init__(self, anvil, evm):
        self.sender = str(anvil.accounts[0].address)
        self.ledger = Ledger(evm)
        self.reads = Reads(self.ledger)
        self.ledger.change_state("anvil_setCode", PROBE, PROBE_CODE)

    def ask(self, method, *parameters, lag=0):
        return self.reads.answer(method, parameters, self.ledger.blocks.head - lag)

    def probe(self, block, **fields):
        data = self.ask("eth_call", {"to": PROBE, **fields}, block)[2:]
        return [int(data[start : start + 64], 16) for start in range(0, len(data), 64)]

    async def begin_write(self):
        request = {"from": self.sender, "to": PROBE, "data": "0x01", "gas": hex(100_000)}
        sending = asyncio.create_task(self.ledger.send_unsigned(request))
        await asyncio.sleep(0)
        return sending

    async def write(self):
        sending = await self.begin_write()
        self.ledger.mine()
        return await sending


@pytest.fixture
async def chain():
    async with Anvil.start(extra_arguments=ANVIL_ARGUMENTS) as anvil:
        with closing(Evm(anvil.rpc_url)) as evm:
            yield Chain(anvil, evm)


async def test_each_recent_block_has_its_own_number_time_fee_parent_and_state(chain):
    chain.ledger.skip(1_000_000)
    await chain.write()
    chain.ledger.skip(3)
    chain.ledger.set_base_fee(100 * GWEI)
    tx_hash = await chain.write()
    await chain.write()
    chain.ledger.skip(2)
    stored = [0, 1, 1, 1, 1, 5, 6, 6, 6]
    for offset, written in enumerate(stored):
        number = 1_000_000 + offset
        header = chain.ask("eth_getBlockByNumber", hex(number), False)
        assert header["parentHash"] == chain.ask("eth_getBlockByNumber", hex(number - 1), False)["hash"]
        assert chain.ask("eth_getBlockByHash", header["hash"], False) == header
        assert chain.probe({"blockHash": header["hash"]}) == [
            number,
            EPOCH + BLOCK_S * number,
            100 * GWEI if offset >= 5 else GWEI // 2,
            int(header["parentHash"], 16),
            written and 1_000_000 + written,
        ]
    logs = chain.ask("eth_getLogs", {"fromBlock": "earliest", "toBlock": hex(1_000_005), "address": PROBE})
    assert [int(log["topics"][0], 16) for log in logs] == [1_000_001, 1_000_005]
    assert chain.ask("eth_getTransactionReceipt", tx_hash, lag=3)["blockHash"] == logs[1]["blockHash"]
    assert chain.ask("eth_getTransactionReceipt", tx_hash, lag=4) is None
    assert chain.ask("eth_getBlockByNumber", hex(1_000_005), False, lag=4) is None


async def test_old_state_is_pruned(chain):
    await chain.write()
    chain.ledger.skip(STATE_BLOCKS)
    assert chain.probe(hex(2))[-1] == 1
    with pytest.raises(RpcRefusedError, match="missing trie node"):
        chain.probe(hex(1))


async def test_an_orphaned_transaction_is_mined_again_in_the_next_block(chain):
    chain.ledger.skip(10)
    chain.ledger.orphans_to_come = 1
    sending = await chain.begin_write()
    assert chain.ledger.mine() is None
    orphan = chain.ask("eth_getBlockByNumber", "latest", False)
    assert (chain.probe("latest")[-1], sending.done()) == (11, False)
    assert chain.ledger.mine() == 12
    assert chain.ask("eth_getTransactionReceipt", await sending)["blockNumber"] == hex(12)
    assert chain.ask("eth_getBlockByHash", orphan["hash"], False) is None
    assert [chain.probe(hex(number))[-1] for number in (11, 12)] == [0, 12]
    assert len(chain.ask("eth_getLogs", {"fromBlock": "0x0"})) == 1


async def test_a_reverting_target_rejects_only_the_services_calls_and_keeps_its_storage(chain):
    await chain.write()
    service = Address.parse(OTHER)
    chain.ledger.change_state("anvil_setCode", COPY, PROBE_CODE)
    chain.ledger.change_state("anvil_setCode", PROBE, build_gate(Address.parse(COPY), [service], [service]))
    assert chain.probe("latest", **{"from": chain.sender})[-1] == 1
    with pytest.raises(RpcRefusedError) as refused:
        chain.probe("latest", **{"from": OTHER})
    assert refused.value.is_revert
