"""Searches logs for state that contracts cannot list, such as role holders."""

from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from hourglass.avs.log_cache import LogCache, Search, Topics
from hourglass.chain.block_time import SETTLED_SPAN, estimate_span_start_block, require_block
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.roles import current_holders, granted_pairs
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import (
    MAX_RANGE,
    search_in_ranges,
)
from hourglass.chain.port import Block, ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import Address, BlockNumber

REORG_MARGIN_BLOCKS = 64
ROLE_GRANTED = keccak(b"RoleGranted(bytes32,address,address)")


@dataclass(frozen=True, slots=True)
class Grants:
    """The roles that a timelock has ever granted."""

    pairs: tuple[tuple[bytes, Address], ...]
    """The (role, account) pairs, oldest first. They include revoked roles."""
    since: int | None
    """A block at or before the timelock's creation. None if the endpoint's logs are incomplete."""
    admin_role: bytes | None = None
    """The role that grants the other roles. None if the timelock is not deployed."""


class _Horizon(NamedTuple):
    """The state of the chain at the start of a search."""

    head: Block
    settled: int
    """The number of the latest block that is not expected to be reorged out."""
    storage_root: bytes | None
    """A timelock's storage root, read before `head`. None for other contracts, and without a cache."""
    cache: LogCache | None
    """The cache, if the chain is long enough to need it."""


@dataclass(slots=True)
class LogHistory:
    """One chain's logs. Old blocks are searched only once: in one run, or with a cache in all runs."""

    chain: EvmChain
    cache: LogCache | None = None
    _searches: dict[tuple[Address | None, Topics], Search] = field(default_factory=dict)

    async def logs_since(self, first: int, emitter: Address | None, topics: Topics) -> list[ChainLog]:
        """Return the matching logs of a contract, or of all contracts, from a block on. Raises ChainError."""
        return await self._search(first, emitter, topics, None)

    async def role_holders(self, state_machine: Address) -> list[tuple[bytes, Address]]:
        """Return the state machine's current (role, account) pairs. Raises ChainError."""
        chain = self.chain.for_state_machine(state_machine)
        logs = await self.logs_since(await chain.start_block(), state_machine, (ROLE_GRANTED,))
        return await current_holders(chain, logs)

    async def timelock_logs(self, first: int, timelock: Address) -> list[ChainLog]:
        """Return a timelock's logs from a block on. Raises ChainError.

        Logs that left no trace in the timelock's storage may be missing, such as those of a cancelled operation.
        """
        return await self._search(first, timelock, (), await self._admin_role(timelock))

    async def timelock_grants(self, timelock: Address, likely_first: int | None) -> Grants:
        """Search from `likely_first`, and the whole chain if the timelock is older. Raises ChainError."""
        admin_role = await self._admin_role(timelock)
        for first in dict.fromkeys((likely_first or 0, 0)):
            logs = await self._search(first, timelock, (), admin_role)
            if _shows_creation(logs, timelock, admin_role):
                return Grants(_grants(logs), first, admin_role)
        return Grants(_grants(logs), None, admin_role)

    async def _admin_role(self, timelock: Address) -> bytes | None:
        """Return zero for OpenZeppelin 5, `TIMELOCK_ADMIN_ROLE` for version 4, and None for other contracts."""
        role: bytes | None = await self.chain.view_or_none(
            load_contract("TimelockController"), timelock, "getRoleAdmin", keccak(b"PROPOSER_ROLE")
        )
        return role

    async def _search(
        self, first: int, emitter: Address | None, topics: Topics, admin_role: bytes | None
    ) -> list[ChainLog]:
        """Extend the known search to the blocks from `first` to the head. Only a timelock has an `admin_role`."""
        head, settled, root, cache = await self._read_horizon(emitter, admin_role)
        start = max(0, min(first, settled + 1))
        known = await self._known_search(emitter, topics, cache) or Search(start, start - 1)
        logs = known.to_logs(emitter)
        skip_after = known.last + MAX_RANGE
        skip_until = head.number - MAX_RANGE
        if root is not None and root == known.storage_root and skip_after < skip_until:
            # A timelock's storage holds all its roles and operations, so the blocks between the two reads of the root
            # added none. Both ends are searched, because a root may come from a node that is ahead or behind.
            logs = list(dict.fromkeys(logs + await self._read(known.last + 1, skip_after, emitter, topics)))
            known = replace(known, last=skip_until)
        else:
            logs = [log for log in logs if log.block <= known.last]
        last = max(known.last, settled)
        # The hash is read before the logs, so that a reorg during the search invalidates the result.
        last_hash = None if cache is None else (await require_block(self.chain, last)).hash
        if first < known.first:
            if emitter is None or not _shows_creation(logs, emitter, admin_role):
                logs = await self._read(first, known.first - 1, emitter, topics) + logs
            known = replace(known, first=first)
        logs += await self._read(known.last + 1, head.number, emitter, topics)
        if emitter is not None and root is not None and root != await self._storage_root(emitter):
            root = None
        search = Search.of_logs(logs, emitter, known.first, last, last_hash, root)
        self._searches[emitter, topics] = search
        if cache is not None:
            cache.save(self.chain, emitter, topics, search)
        return [log for log in logs if log.block >= first]

    async def _read_horizon(self, emitter: Address | None, admin_role: bytes | None) -> _Horizon:
        head = await self.chain.head()
        # One request searches a young chain, such as a local one.
        if self.cache is None or head.number <= MAX_RANGE:
            return _Horizon(head, head.number - REORG_MARGIN_BLOCKS, None, None)
        root = None
        if emitter is not None and admin_role is not None:
            root = await self._storage_root(emitter)
            head = await self.chain.head()
        settled = await estimate_span_start_block(self.chain, head, SETTLED_SPAN)
        return _Horizon(head, settled, root, self.cache)

    async def _known_search(
        self, emitter: Address | None, topics: Topics, cache: LogCache | None
    ) -> Search | None:
        """Return this run's search or else a stored search, unless a reorg has replaced its last block."""
        own = self._searches.get((emitter, topics))
        if cache is None or (search := own or cache.load(self.chain, emitter, topics)) is None:
            return own
        block = await self.chain.block(BlockNumber(search.last))
        if block is None or block.hash != search.last_hash:
            return None
        if own is None:
            cache.report_use()
        return search

    async def _storage_root(self, contract: Address) -> bytes | None:
        try:
            # Some endpoints lack the method, which must not count against their health.
            return await self.chain.isolated().storage_root(contract)
        except ChainError:
            return None

    async def _read(self, first: int, last: int, emitter: Address | None, topics: Topics) -> list[ChainLog]:
        # Commands that sign must not trust the scan cache either.
        chain = replace(self.chain, scans=None) if getattr(self.chain, "scans", None) else self.chain
        read = partial(chain.logs_matching, emitter, topics)
        ranges = search_in_ranges(read, BlockNumber(first), BlockNumber(last))
        return [log async for _, logs in ranges for log in logs]


def _grants(logs: list[ChainLog]) -> tuple[tuple[bytes, Address], ...]:
    return granted_pairs(log for log in logs if log.topics[:1] == (ROLE_GRANTED,))


def _shows_creation(logs: list[ChainLog], timelock: Address, admin_role: bytes | None) -> bool:
    """Return True if the logs include the constructor's, which makes a timelock its own admin."""
    return admin_role is not None and (admin_role, timelock) in _grants(logs)
