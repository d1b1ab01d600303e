"""Converts gas that anvil has measured into gas under the rules of the Amsterdam fork."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from hourglass.chain.transactions.storage_costs import STANDARD_PRICES, StoragePrices

SLOT_BYTES = 64
"""The size by which EIP-8037 prices a new slot. Each byte costs as much as a byte of code."""
ACCOUNT_BYTES = 120
"""The size by which EIP-8037 prices a new account."""
REWRITE_SURCHARGE = 7_100
"""The rise in the gas for changing a slot that is in use, from 5,000 to 12,100 (EIP-8038)."""
CREATION_DISCOUNT = 20_000
"""The fall in the execution gas for creating a contract, from 32,000 to 12,000 (EIP-8038)."""
BASE_GAS = 12_000
"""The base cost of a transaction (EIP-2780)."""
FLOOR_GAS_PER_BYTE = 64
"""A transaction costs at least its base plus this much for each byte of calldata (EIP-7976)."""


@dataclass(frozen=True, slots=True)
class ForkWrites:
    """The writes of a transaction whose price the fork changes."""

    new_slots: int
    rewritten_slots: int
    new_accounts: int
    code_bytes: int

    @classmethod
    def from_trace(cls, trace: Mapping[str, Any], sender: str) -> ForkWrites:
        """Count the writes in the result of `prestateTracer` in diff mode.

        The `sender` never counts as a new account, because a real transaction's sender has ether.
        """
        new_slots = rewritten_slots = new_accounts = code_bytes = 0
        for address, after in trace["post"].items():
            before = trace["pre"].get(address, {})
            for slot, value in after.get("storage", {}).items():
                if int(before.get("storage", {}).get(slot, "0x0"), 16):
                    rewritten_slots += 1
                elif int(value, 16):
                    new_slots += 1
            new_accounts += address.lower() != sender.lower() and _is_empty(before) and not _is_empty(after)
            code_bytes += max(0, _code_size(after) - _code_size(before))
        return cls(new_slots, rewritten_slots, new_accounts, code_bytes)

    def storage_gas(self, prices: StoragePrices) -> int:
        """Return the gas that is metered separately, and so does not count against the limit of EIP-7825."""
        size = self.new_slots * SLOT_BYTES + self.new_accounts * ACCOUNT_BYTES + self.code_bytes
        return size * prices.code_byte

    def reprice(self, standard_gas: int, calldata_bytes: int, prices: StoragePrices) -> int:
        """Return the gas, at the fork's `prices`, of a transaction that used `standard_gas` before the fork."""
        gas = (
            prices.adjust_gas(standard_gas, self.new_slots)
            + self.rewritten_slots * REWRITE_SURCHARGE
            + self.new_accounts * (ACCOUNT_BYTES * prices.code_byte - CREATION_DISCOUNT)
            + self.code_bytes * (prices.code_byte - STANDARD_PRICES.code_byte)
        )
        return max(gas, BASE_GAS + calldata_bytes * FLOOR_GAS_PER_BYTE)


def _code_size(account: Mapping[str, Any]) -> int:
    return len(account.get("code", "0x")) // 2 - 1


def _is_empty(account: Mapping[str, Any]) -> bool:
    return not (account.get("nonce") or int(account.get("balance", "0x0"), 16) or _code_size(account))
