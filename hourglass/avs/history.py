"""Searches logs for state that contracts cannot list, such as role holders and a guard's trust policies, and keeps
the results between commands.

The files are in the user's cache and not in the deployment record. A record is shared, so whoever edits it could hide
a role holder from the other signers.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple, Self
from urllib.parse import urlsplit

from pydantic import ConfigDict, TypeAdapter, ValidationError

from hourglass.chain.block_time import SETTLED_SPAN, estimate_span_start_block, require_block
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.roles import current_holders, granted_pairs
from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.chain.endpoints.block_ranges import (
    MAX_RANGE,
    search_in_ranges,
)
from hourglass.chain.port import Block, ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.runtime.config_files import write_config_file
from hourglass.runtime.user_cache import cache_folder
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, BlockNumber, TxHash

REORG_MARGIN_BLOCKS = 64
ROLE_GRANTED = keccak(b"RoleGranted(bytes32,address,address)")
Topics = tuple[bytes | None, ...]
FORMAT = 1


@dataclass(frozen=True, slots=True)
class Search:
    """The result of a log search."""

    __pydantic_config__ = ConfigDict(ser_json_bytes="hex", val_json_bytes="hex")

    first: int
    last: int
    """The last settled block that was searched."""
    last_hash: bytes | None = None
    """The hash of block `last`, which reveals a reorg."""
    logs: tuple[tuple[int, tuple[bytes, ...], bytes, bytes, int], ...] = ()
    """Each log's block, topics, data, transaction and index, oldest first. Logs after `last` may be reorged out."""
    storage_root: bytes | None = None
    """The root of the contract's storage after these logs, if known."""
    emitters: tuple[bytes, ...] = ()
    """Each log's contract, in a search of all contracts."""

    @classmethod
    def of_logs(
        cls,
        logs: Sequence[ChainLog],
        emitter: Address | None,
        first: int,
        last: int,
        last_hash: bytes | None,
        storage_root: bytes | None,
    ) -> Self:
        """Return the storable form of a search of one contract, or of all contracts if `emitter` is None."""
        stored = tuple((log.block, log.topics, log.data, bytes(log.tx_hash), log.log_index) for log in logs)
        emitters = () if emitter else tuple(bytes(log.emitter) for log in logs)
        return cls(first, last, last_hash, stored, storage_root, emitters)

    def to_logs(self, emitter: Address | None) -> list[ChainLog]:
        """Return the stored logs. `emitter` is the contract that was searched, or None for all contracts."""
        return [
            ChainLog(
                BlockNumber(block),
                emitter or Address(self.emitters[position]),
                words,
                data,
                TxHash(tx_hash),
                index,
            )
            for position, (block, words, data, tx_hash, index) in enumerate(self.logs)
        ]


SEARCH = TypeAdapter(Search)


@dataclass(slots=True)
class LogCache:
    """A folder of searches. A missing, damaged or unwritable file only costs another search."""

    folder: Path
    notify: Callable[[str], None]
    """Receives, once, a message that says what the command trusts."""
    _has_notified: bool = False

    @classmethod
    def of_user(cls, notify: Callable[[str], None]) -> "LogCache":
        """Return the cache that all of this user's commands share."""
        return cls(cache_folder() / "logs", notify)

    def load(self, chain: EvmChain, emitter: Address | None, topics: Topics) -> Search | None:
        """Return a stored search. The caller must check that its last block is still on the chain."""
        try:
            return SEARCH.validate_json(self._path(chain, emitter, topics).read_bytes())
        except (OSError, ValidationError):
            return None

    def save(self, chain: EvmChain, emitter: Address | None, topics: Topics, search: Search) -> None:
        """Store a search."""
        with suppress(OSError):
            write_config_file(self._path(chain, emitter, topics), SEARCH.dump_json(search).decode())

    def report_use(self) -> None:
        """Notify the user that the command's result depends on stored searches."""
        if not self._has_notified:
            self._has_notified = True
            self.notify(
                f"Trusting earlier log searches in {self.folder} for role holders and other past events. "
                "Delete that folder to search the chains again."
            )

    def _path(self, chain: EvmChain, emitter: Address | None, topics: Topics) -> Path:
        # Another provider gets its own search, because changing it is the remedy for incomplete logs.
        query = f"{FORMAT} {urlsplit(chain.rpc.url).hostname} {[topic and topic.hex() for topic in topics]}"
        return self.folder / f"{chain.chain_id}-{emitter or 'all'}-{keccak(query.encode())[:8].hex()}.json"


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


@dataclass(frozen=True, slots=True, order=True)
class OpenProposal:
    """A definition that a policy will admit unless it is vetoed."""

    admitted_at: int
    policy: Address
    definition: bytes


async def find_proposals(
    history: LogHistory, guardian: Address, first_block: int, now: int
) -> list[OpenProposal]:
    """Return the pending proposals made from a block on, most urgent first. Raises ChainError.

    Any contract can emit the event, so each view runs with a gas limit, and its failure affects no other contract.
    """
    chain = history.chain
    topic = load_contract("TrustPolicy").event_topic("DefinitionProposed")
    logs = await history.logs_since(first_block, None, (topic,))
    admissions = {log.emitter: int.from_bytes(log.data[:WORD_BYTES]) for log in logs}
    pending = await _read_words(chain, "pending", (policy for policy, at in admissions.items() if at > now))
    guards = {
        policy: Address(word[-ADDRESS_BYTES:])
        for policy, word in (await _read_words(chain, "guard", pending)).items()
    }
    guardians = await _read_words(chain, "guardian", set(guards.values()))
    return sorted(
        OpenProposal(admissions[policy], policy, pending[policy])
        for policy, guard in guards.items()
        if guardians.get(guard, b"").endswith(guardian)
    )


async def _read_words(chain: EvmChain, view: str, contracts: Iterable[Address]) -> dict[Address, bytes]:
    """Return the first word of each contract's view, unless it is zero or the call fails."""
    data = declare_functions(f"{view}()").encode_call(view)
    addresses = list(contracts)
    words = []
    for start in range(0, len(addresses), MAX_VIEWS):
        words += await chain.call_views([(address, data) for address in addresses[start : start + MAX_VIEWS]])
    return {address: word for address, word in zip(addresses, words, strict=True) if word and any(word)}
