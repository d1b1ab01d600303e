"""Reads the `GasDeposits` contract on any chain, and builds the calls of its sponsors."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_reserves import GasReserve, describe_low_reserve, plausible_cap_wei
from hourglass.chain.port import Block, Chain
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.streams.feed_updates import KEY_PREFIX_BYTES

CONTRACT = "GasDeposits"
GAS_DEPOSITS = Address.parse("0x490A5Ab6d7b28D0cd6494B3289686691F4b2Cb25")
"""The contract's CREATE2 address, which is the same on every chain."""
DEPOSITS_FEATURE = "gas_deposits_5"
"""The entry in an aggregator's `features` that says that it knows this address, which is that of the fifth build."""
GAS_DEPOSITS_0_9 = Address.parse("0xE3dd3915B68BbCDe43e7B6da975bf410cFf49e86")
"""The address of release 0.9.0's build."""
DEPOSITS_0_9_FEATURE = "shared_gas_deposits"
GAS_DEPOSITS_0_8 = Address.parse("0xB37abaae7C1A471A014AB4D0d384e92553149b4d")
"""The address of release 0.8.0's build, which holds a copy of the aggregators and has no reserves for actions."""
GAS_DEPOSITS_0_7 = Address.parse("0xB9F4E9Db1642Ae6ceB24557DAE98c7B2ED069d36")
"""The address of release 0.7.0's build, which has no reserves."""
GAS_DEPOSITS_0_6 = Address.parse("0x3800c32eCd36B919f8c6e5a3367be9eDAAA7dA3c")
"""The address of release 0.6.0's build, which has no relayers' shares and also reimburses padded calls."""
EARLIER_GAS_DEPOSITS = GAS_DEPOSITS_0_9, GAS_DEPOSITS_0_8, GAS_DEPOSITS_0_7, GAS_DEPOSITS_0_6
MAX_RELAYERS = 16
WHOLE_BALANCE = 2**256 - 1
"""The amount with which `withdraw` pays out the whole balance."""


@dataclass(frozen=True, slots=True)
class GasAccount:
    """A sponsor's deposit and terms. Amounts are in wei."""

    balance: int = 0
    available: int = 0
    """The amount left for ordinary calls today: the unreserved balance, capped by the rest of the daily limit."""
    per_day: int = 0
    max_gas_price: int = 0
    relayers: tuple[Address, ...] = ()
    """The only accounts that are paid now, with the aggregators. If the tuple is empty, any account is paid."""

    @property
    def has_terms(self) -> bool:
        """True if the sponsor has set terms. Unlike a balance, they cannot come from a third party."""
        return bool(self.per_day or self.max_gas_price)


@dataclass(frozen=True, slots=True)
class Relayers:
    """The accounts that a sponsor's terms pay. Without either field, they pay any account."""

    listed: tuple[Address, ...] = ()
    machine: Address | None = None
    """The state machine whose aggregators are paid too, whoever they are at the time."""


@dataclass(frozen=True, slots=True)
class GasTarget:
    """A sponsor's settings for one feed or `RemoteDeliveries` contract."""

    max_gas: int = 0
    """The most gas that one call may use, or 0 if the sponsor does not pay for this contract."""
    interval_s: int = 0
    paid_at: int = 0


@dataclass(frozen=True, slots=True)
class FeedShare:
    """The part of a sponsor's deposit that one of several listed relayers may use for a feed's updates."""

    available: int
    """The wei that the relayer can still be paid today. It may spend half of the day's budget."""
    has_second_call: bool
    """True if another relayer opened the feed's current interval, and its second call is still free."""


@dataclass(frozen=True, slots=True)
class GasDeposits:
    """Reads the contract at one block. A chain without the contract has no deposits. Reads may raise ChainError."""

    chain: Chain
    block: Block
    address: Address = GAS_DEPOSITS

    @classmethod
    async def of_sponsor(cls, chain: Chain, sponsor: Address) -> GasDeposits:
        """Return the contract that a sponsor uses, at the head: the latest build that has its terms."""
        head = await chain.head()
        for address in (GAS_DEPOSITS, *EARLIER_GAS_DEPOSITS):
            if (await cls(chain, head, address).account(sponsor)).has_terms:
                return cls(chain, head, address)
        return cls(chain, head)

    @property
    def is_current(self) -> bool:
        """True for this release's build."""
        return self.address == GAS_DEPOSITS

    @property
    def is_shareable(self) -> bool:
        """True if the build has parts, reserves for actions and `Relayers.machine`, which came with release 0.9.0."""
        return self.address in (GAS_DEPOSITS, GAS_DEPOSITS_0_9)

    @property
    def has_reserves(self) -> bool:
        """True if the build has reserves for feeds."""
        return self.is_shareable or self.address == GAS_DEPOSITS_0_8

    async def account(self, sponsor: Address) -> GasAccount:
        """Return a sponsor's deposit and terms."""
        row = await self._read("accountOf", sponsor)
        return GasAccount(row[0], row[1], row[2], row[3], tuple(row[4])) if row else GasAccount()

    async def relayers(self, sponsor: Address) -> Relayers:
        """Return the relayers as the sponsor has set them. New terms must start from these."""
        if self.is_shareable and (fields := await self._read("relayersOf", sponsor)):
            return Relayers(tuple(fields[0]), None if fields[1] == ZERO_ADDRESS else fields[1])
        return Relayers((await self.account(sponsor)).relayers)

    async def part_of(self, sponsor: Address, keys: Sequence[bytes]) -> tuple[int, ...]:
        """Return the part of the daily limit that has these keys, and the sum of the sponsor's parts."""
        return (self.is_shareable and await self._read("partOf", sponsor, keys)) or (0, 0)

    async def target(self, sponsor: Address, target: Address) -> GasTarget:
        """Return a sponsor's settings for a contract."""
        return GasTarget(*(await self._read("targetOf", sponsor, target))[:3])

    async def feed_share(self, sponsor: Address, feed: Address, relayer: Address) -> FeedShare | None:
        """Return a listed relayer's share of a sponsor's deposit, or None for 0.6.0's build, which has none."""
        fields = (
            () if self.address == GAS_DEPOSITS_0_6 else await self._read("shareOf", sponsor, feed, relayer)
        )
        return FeedShare(*fields) if fields else None

    async def reserve(self, sponsor: Address, feed: Address) -> GasReserve:
        """Return a feed's reserve, which is empty before 0.8.0's build."""
        if not self.has_reserves or not (fields := await self._read("reserveOf", sponsor, feed)):
            return GasReserve()
        size, left, all_reserves, keys, is_set = fields
        prefixes = (keys[start : start + KEY_PREFIX_BYTES] for start in range(0, len(keys), KEY_PREFIX_BYTES))
        return GasReserve(size, left, all_reserves, frozenset(prefixes), is_set)

    async def is_chosen(self, sponsor: Address, target: Address, reserve: GasReserve) -> bool:
        """Return True if the sponsor has chosen the reserve's size, so that no publication raises it."""
        address, checksum = reserve.mark(target)
        return (await self.target(sponsor, address)).interval_s == checksum

    async def explain_low_reserve(self, sponsor: Address, feed: Address, keys: frozenset[bytes]) -> str:
        """Return why a covered feed's reserve could not pay for a halt of these keys in a gas spike, or ""."""
        if not (await self.target(sponsor, feed)).max_gas or not await can_have_reserve(self.chain, feed):
            return ""
        chain_id = self.chain.chain_id
        reserve = await self.reserve(sponsor, feed)
        cap_wei = plausible_cap_wei(chain_id, (await self.account(sponsor)).max_gas_price)
        problem = describe_low_reserve(f"{feed} on chain {chain_id}", reserve, keys, cap_wei)
        remedy = f"Deposit more, and publish again or run `hourglass gas cover {feed} --reserve ETHER"
        remedy = remedy if self.has_reserves else "Run `hourglass gas move"
        return problem and f"{problem} {remedy} --chain {chain_id}`."

    async def targets(self, sponsor: Address) -> dict[Address, GasTarget]:
        """Return the contracts that a sponsor pays for."""
        (listed,) = await self._read("targetsOf", sponsor) or ((),)
        by_address = {address: await self.target(sponsor, address) for address in listed}
        return {address: target for address, target in by_address.items() if target.max_gas}

    async def _read(self, function: str, *arguments: object) -> tuple[Any, ...]:
        call = build_call(self.address, function, *arguments)
        raw = await self.chain.call_at_block(call.to, call.data, self.block)
        return load_contract(CONTRACT).decode_result(function, raw) if raw else ()


async def can_have_reserve(chain: Chain, target: Address) -> bool:
    """Return True for a guarded feed of positive prices. Around zero, every move would count as large."""
    return await read_view(chain, target, "allowNonPositive") is False


async def read_view(chain: Chain, target: Address, view: str, abi: str = "GuardedStreamFeed") -> Any:
    """Return the result of a view at the head, or None if the contract has no such view. Raises ChainError."""
    contract = load_contract(abi)
    try:
        raw = await chain.call_at_block(target, contract.encode_call(view), await chain.head())
        return contract.decode_result(view, raw)[0]
    except RevertedError, ValueError:
        return None


def build_call(address: Address, function: str, *arguments: object, value_wei: int = 0) -> CallContract:
    """Encode a call to one of the contract's functions."""
    return CallContract(address, load_contract(CONTRACT).encode_call(function, *arguments), value_wei)
