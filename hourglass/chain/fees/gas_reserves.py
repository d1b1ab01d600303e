"""The rules of the reserves in `GasDeposits`, which pay for a feed's urgent updates or a forwarder's actions."""

from dataclasses import dataclass

from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.common.amounts import WEI_PER_ETHER, WEI_PER_GWEI, format_gwei, format_units
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

COST_MARGIN_PERCENT = 25
"""The margin that a deposit needs on top of a call's estimated cost, for a rising base fee and L1 data fees."""
LARGE_MOVE_DIVISOR = 10
"""`UrgentUpdates.LARGE_MOVE_DIVISOR`: a move is large if it exceeds a tenth of the lower price."""
SPIKE_BASE_FEE_WEI = 500 * WEI_PER_GWEI
SPIKE_FACTOR = 25
"""A spike's base fee as a multiple of a deposit's gas price cap. A low cap marks a cheap chain, such as a rollup."""
ROLLUPS = frozenset({10, 8_453, 84_532, 11_155_420})
"""OP Mainnet, Base and their test networks, where gas costs far less than the default cap."""
HALT_GAS = 375_000
"""An allowance for one urgent update with EigenLayer's verifier and BLS keys."""
HALT_BALANCE_WEI = 3 * WEI_PER_ETHER // 10
"""The balance with which a relayer can advance that gas in a spike, at its transaction's gas limit and maximum fee."""
KEY_GAS = 70_000
"""An allowance for each further key, with its part of the further transactions that many keys need."""
DEFAULT_RESERVE_WEI = 2 * WEI_PER_ETHER
"""Pays for ten urgent updates in a spike. A gradual fall by half takes seven."""
DEFAULT_RESERVE_PER_KEY_WEI = WEI_PER_ETHER // 2
"""Lets each key's part of a reserve's last half pay for a halt of that key alone in a spike. A relayer can waste the
first half.
"""
ACTION_KEYS = frozenset({b"calls"})
"""The keys of a forwarder's reserve, which pays whatever the limit, the share or the unreserved balance cannot."""
ACTION_RESERVE_WEI = WEI_PER_ETHER // 4
"""Pays for one action of 400,000 gas at the default gas price cap."""


@dataclass(frozen=True, slots=True)
class GasReserve:
    """The part of a deposit that only one feed or forwarder may spend. Amounts are in wei."""

    size: int = 0
    left: int = 0
    """The amount that the reserve can still pay today."""
    all_reserves: int = 0
    """The total size of the sponsor's reserves, which ordinary calls cannot spend."""
    keys: frozenset[bytes] = frozenset()
    """The hash prefixes of the keys that the reserve pays for, as in `UpdateRule.keys`."""
    is_set: bool = False
    """True if the sponsor has set the size, which may be zero."""

    def allowance(self, large_moves: int) -> int:
        """Return the most that the contract pays for an urgent update with this many large moves."""
        half = self.size // 2
        return min(self.left, max(0, self.left - half) + half * large_moves // max(1, len(self.keys)))

    def grown_size(self, unreserved_wei: int, key_count: int) -> int | None:
        """Return the size that a new reserve would get, if a low balance has left this one far smaller."""
        size = default_reserve_wei((unreserved_wei + self.size) // 2, key_count)
        return size if 0 < self.size < min(size, max(size // 2, halt_cost_wei(key_count, 0))) else None

    def mark(self, target: Address) -> tuple[Address, int]:
        """Return the uncovered target and the interval that record a chosen size, for which no build has a field."""
        return Address(keccak(b"chosen reserve" + target)[-ADDRESS_BYTES:]), 1 + self.size % (2**32 - 1)

    def is_low(self, keys: frozenset[bytes], max_gas_price: int) -> bool:
        """Return True if the reserve could not halt one or all of these keys in a spike, unless none is wanted."""
        if self.is_set and not self.size:
            return False
        return (
            not keys <= self.keys
            or self.left < halt_cost_wei(len(keys), max_gas_price)
            or self.allowance(1) < halt_cost_wei(1, max_gas_price)
        )


def is_large_move(new: int, served: int) -> bool:
    """Return True if the whole reserve may pay for this change of a served price."""
    return served > 0 and abs(new - served) * LARGE_MOVE_DIVISOR > min(new, served)


def plausible_cap_wei(chain_id: int, max_gas_price: int) -> int:
    """Return the gas price cap from which warnings and alerts derive a spike on this chain."""
    return min(max_gas_price, WEI_PER_GWEI) if chain_id in ROLLUPS else max_gas_price


def spike_base_fee_wei(max_gas_price: int) -> int:
    """Return the base fee by which warnings and alerts judge a deposit with this gas price cap."""
    return min(SPIKE_BASE_FEE_WEI, SPIKE_FACTOR * max_gas_price) or SPIKE_BASE_FEE_WEI


def halt_cost_wei(key_count: int, max_gas_price: int) -> int:
    """Return what a reserve must hold for aggregators to halt all of a feed's keys in a spike."""
    gas = HALT_GAS + KEY_GAS * max(0, key_count - 1)
    base_fee = spike_base_fee_wei(max_gas_price)
    return gas * (base_fee + refunded_tip(base_fee)) * (100 + COST_MARGIN_PERCENT) // 100


def default_reserve_wei(spare_wei: int, key_count: int) -> int:
    """Return the initial size of a reserve that may take at most `spare_wei` of the deposit."""
    return max(0, min(spare_wei, DEFAULT_RESERVE_WEI + DEFAULT_RESERVE_PER_KEY_WEI * max(0, key_count - 1)))


def describe_low_reserve(
    subject: str, reserve: GasReserve, keys: frozenset[bytes], max_gas_price: int
) -> str:
    """Return a warning if the reserve for `subject` could not pay for a halt in a gas spike, or ""."""
    if not reserve.is_low(keys, max_gas_price):
        return ""
    holds = _format_ether(reserve.left)
    needed_wei = halt_cost_wei(len(keys), max_gas_price)
    if reserve.left >= needed_wei and keys <= reserve.keys:
        holds = f"{_format_ether(reserve.allowance(1))} for any one key"
        needed_wei = halt_cost_wei(1, max_gas_price)
    return (
        f"The reserve for {subject} holds {holds}, but a halt at "
        f"{format_gwei(spike_base_fee_wei(max_gas_price))} needs "
        f"{_format_ether(needed_wei)}. After a crash, the feed may keep serving "
        "the old price."
    )


def _format_ether(wei: int) -> str:
    # `tokens.py` imports the chain client, which reads receipts with this module's help.
    return f"{format_units(wei, 18)} ETH"
