"""The author's bill, from the chain's receipts and the price list. It uses none of the contracts' own accounting."""

from dataclasses import dataclass
from typing import Any

from e2e.lives.world import MINUTE, World

from hourglass.common.keccak import keccak

GWEI = 10**9
PHASE_FEE_WEI, TICK_FEE_WEI, MARGIN_GAS = 20_000 * GWEI, 400 * GWEI + MINUTE * 2 * GWEI, 200_000
"""The default fees, for a tick each minute, and the gas for each result that docs/concepts/fees.md names."""
LEAST_REIMBURSED = 0.85
"""Senders get less than their gas, so that nobody gains from a needless transaction."""
ACTED = "0x" + keccak(b"Acted()").hex()
RESULT_PAID = "0x" + keccak(b"ResultPaid(bytes32,uint32,bytes32,uint256,uint256,uint256)").hex()

Receipt = dict[str, Any]


def cost_of(receipts: list[Receipt]) -> int:
    return sum(int(each["gasUsed"], 16) * int(each["effectiveGasPrice"], 16) for each in receipts)


def count_logs(receipt: Receipt, topic: str) -> int:
    return sum(log["topics"][:1] == [topic] for log in receipt["logs"])


@dataclass
class Bill:
    """What has left the author's wallet since a block."""

    world: World
    first_block: int

    @classmethod
    async def open(cls, world: World) -> Bill:
        return cls(world, int(await world.chain.request("eth_blockNumber"), 16))

    async def read_receipts(self) -> list[Receipt]:
        request = self.world.chain.request
        blocks = range(self.first_block + 1, int(await request("eth_blockNumber"), 16) + 1)
        return [each for block in blocks for each in await request("eth_getBlockReceipts", hex(block))]

    async def check(self, held_wei: int, most_overhead: int) -> None:
        """Compare what the author has lost with the nodes' gas and the fees.

        `held_wei` is still in the contracts. `most_overhead` bounds the nodes' transactions that reached no target.
        """
        request, author = self.world.chain.request, str(self.world.network.deployment.admin.address)
        before, after = [
            int(await request("eth_getBalance", author, block), 16)
            for block in (hex(self.first_block), "latest")
        ]
        receipts = await self.read_receipts()
        own_gas = cost_of([each for each in receipts if each["from"] == author.lower()])
        paid = before - after - own_gas - held_wei

        users = {str(account.address).lower() for account in self.world.chain.accounts}
        # A transaction without logs moves an aggregator's ether to its new account.
        sent = [each for each in receipts if each["from"] not in users and each["logs"]]
        overhead = [each for each in sent if not count_logs(each, ACTED)]
        await self.world.latest_ticks()
        gas, fees, ticks = cost_of(sent), await self._result_fees(sent), len(self.world.ticks) * TICK_FEE_WEI
        print(f"\nPaid {paid:,} wei for gas of {gas:,}, fees of {fees:,} and ticks of {ticks:,}.")  # noqa: T201
        print(f"{len(overhead)} of {len(sent)} transactions reached no target.")  # noqa: T201
        assert [each for each in receipts if each["status"] != "0x1"] == []
        assert len(overhead) <= most_overhead
        # Ticks that are worth less than a recount stay unpaid.
        assert LEAST_REIMBURSED * gas + fees <= paid <= gas + fees + ticks

    async def _result_fees(self, receipts: list[Receipt]) -> int:
        fees = 0
        for receipt in receipts:
            if results := count_logs(receipt, RESULT_PAID):
                block = await self.world.chain.request("eth_getBlockByNumber", receipt["blockNumber"], False)
                fees += results * (PHASE_FEE_WEI + MARGIN_GAS * int(block["baseFeePerGas"], 16))
        return fees
