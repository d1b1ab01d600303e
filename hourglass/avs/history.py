"""Searches logs for state that contracts cannot list, such as role holders and admitted operators."""

from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.port import ChainLog
from hourglass.chain.roles import ROLES
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, BlockNumber

REORG_MARGIN_BLOCKS = 64
Topics = tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Grants:
    """The roles that a timelock has ever granted."""

    pairs: tuple[tuple[bytes, Address], ...]
    """The (role, account) pairs, oldest first. They include revoked roles."""
    since: int | None
    """A block at or before the timelock's creation. None if the endpoint's logs are incomplete."""


@dataclass(slots=True)
class History:
    """One chain's logs. Old blocks are searched only once, because `apply` plans again after each turn."""

    chain: EvmChain
    _settled: dict[tuple[int, Address, Topics], tuple[int, list[ChainLog]]] = field(default_factory=dict)
    """Each search's first unsettled block, and the logs before that block."""

    async def logs_since(self, first: int, emitter: Address, topics: Topics) -> list[ChainLog]:
        """Return a contract's matching logs from a block on. Raises ChainError."""
        head, search = (await self.chain.head()).number, (first, emitter, topics)
        start, logs = self._settled.get(search, (first, []))
        if start < (recent := head - REORG_MARGIN_BLOCKS):
            start, logs = recent, logs + await self._read(start, recent - 1, emitter, topics)
            self._settled[search] = start, logs
        return logs + await self._read(start, head, emitter, topics)

    async def timelock_grants(self, timelock: Address, likely_first: int | None) -> Grants:
        """Search from `likely_first`, and the whole chain if the timelock is older. Raises ChainError."""
        topics = (load_contract("TimelockController").event_topic("RoleGranted"),)
        for first in dict.fromkeys((likely_first or 0, 0)):
            logs = await self.logs_since(first, timelock, topics)
            pairs = tuple(
                dict.fromkeys((log.topics[1], Address(log.topics[2][-ADDRESS_BYTES:])) for log in logs)
            )
            # The constructor makes the timelock its own admin. A search that finds this event has missed no other.
            if (ROLES["admin"], timelock) in pairs:
                return Grants(pairs, first)
        return Grants(pairs, None)

    async def _read(self, first: int, last: int, emitter: Address, topics: Topics) -> list[ChainLog]:
        read = partial(self.chain.logs_matching, emitter, topics)
        ranges = read_in_ranges(read, BlockNumber(first), BlockNumber(last), size=sparse_search_range_size())
        return [log async for _, logs in ranges for log in logs]
