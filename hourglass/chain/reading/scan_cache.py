"""Answers log queries from earlier scans, and requests only the missing blocks. Nothing that agents sign uses it."""

import json
import sqlite3
import time
import zlib
from collections.abc import Awaitable
from contextlib import suppress
from functools import cache, cached_property, partial
from itertools import zip_longest
from math import isqrt
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING, Any, Protocol

from hourglass.chain import block_time
from hourglass.chain.block_time import MIN_BLOCK_S, SETTLED_SPAN, HeaderSource
from hourglass.chain.endpoints.one_reading import Reading, current_reading
from hourglass.chain.endpoints.provider_errors import is_missing_block_error
from hourglass.chain.endpoints.rpc import answered_by
from hourglass.chain.port import Block
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.runtime.user_cache import cache_folder
from hourglass.workflow.identifiers import ZERO_ADDRESS

if TYPE_CHECKING:
    from hourglass.chain.config import ConnectionConfig

NARROW_RANGE = 500
"""The limit up to which an endpoint's requests are scarcer than its bandwidth."""
LIMIT_TTL_S = 3_600
SHARED_CONTRACTS = "state_machine", "deliveries", "reports", "schedules", "releases"
FILE = "logs/scans.sqlite"
MAX_PAGES = 16_384
"""64 MiB, at which the older half of the rows is dropped."""
IS_FULL = "SELECT 1 FROM pragma_page_count, pragma_freelist_count WHERE page_count - freelist_count > ?"
SCHEMA = "CREATE TABLE IF NOT EXISTS scans (key, first, last, value, PRIMARY KEY (key, last))"


class ScanStore:
    """A disposable SQLite file of checksummed JSON values, each of which covers a block range.

    Other processes share the file. After any failure of the file, the store continues in memory.
    """

    _is_in_memory = False

    def load(self, key: str, first: int = 0, last: int = 0) -> list[tuple[int, int, Any]]:
        """Return the first block, the last block and the value of each intact row that overlaps a range."""
        rows = []
        select = "SELECT value FROM scans WHERE key = ? AND last >= ? AND first <= ?"
        for (packed,) in self._execute(select, key, first, last):
            with suppress(zlib.error, TypeError, ValueError):
                rows.append(tuple(parse_json(zlib.decompress(packed))))
        return rows

    def save(self, key: str, value: Any, first: int = 0, last: int = 0) -> None:
        """Store a value. The range is repeated inside it, where zlib's checksum covers it."""
        packed = zlib.compress(json.dumps((first, last, value)).encode(), 1)
        self._execute("REPLACE INTO scans VALUES (?, ?, ?, ?)", key, first, last, packed)
        if self._execute(IS_FULL, MAX_PAGES):
            self._execute("DELETE FROM scans WHERE rowid <= (SELECT avg(rowid) FROM scans)")

    def _execute(self, statement: str, *values: Any) -> list[Any]:
        try:
            return (
                _connect(None if self._is_in_memory else cache_folder() / FILE)
                .execute(statement, values)
                .fetchall()
            )
        except (sqlite3.Error, OSError, RuntimeError) as error:  # RuntimeError: the user has no home
            if self._is_in_memory:
                return []
            if type(error) is sqlite3.DatabaseError:  # The file is corrupt.
                _connect.cache_clear()
                with suppress(OSError):
                    (cache_folder() / FILE).unlink()
            self._is_in_memory = True
            return self._execute(statement, *values)


class _SharedConnection(sqlite3.Connection):
    """A connection that no scan owns. It closes itself when the last one has dropped it."""

    def __del__(self) -> None:
        with suppress(sqlite3.ProgrammingError):  # it never opened
            self.close()


@cache
def _connect(file: Path | None) -> sqlite3.Connection:
    if file:
        file.parent.mkdir(parents=True, exist_ok=True)
    database = sqlite3.connect(
        file or ":memory:",
        timeout=1,
        isolation_level=None,
        check_same_thread=False,
        factory=_SharedConnection,
    )
    database.executescript(f"PRAGMA synchronous = OFF; {SCHEMA}")
    return database


class _EventReader(HeaderSource, Protocol):
    calls: ContractCalls


def narrow_range_of(chain: object) -> int:
    """Return the blocks per query of a chain's endpoint if they are known to be few, and otherwise 0."""
    scans = getattr(chain, "scans", None)
    return scans.narrow_range if isinstance(scans, ScanCache) else 0


def forget_scans(chain: object) -> None:
    """Discard a chain's scans, because its endpoint has left out logs."""
    if isinstance(scans := getattr(chain, "scans", None), ScanCache):
        scans.forget()


def recall_fact(chain: object, subject: str) -> Any:
    """Return the value that `remember_fact` has stored for a chain, or None."""
    scans = getattr(chain, "scans", None)
    return scans.recall(subject) if isinstance(scans, ScanCache) else None


def remember_fact(chain: object, subject: str, fact: Any) -> None:
    """Store a JSON value that cannot change beside a chain's scans, if it keeps any."""
    if isinstance(scans := getattr(chain, "scans", None), ScanCache):
        scans.remember(subject, fact)


class ScanCache:
    """The scans of one set of endpoints with one quorum. A row is valid only while its chain has the anchor block.

    Endpoints differ in the logs that they keep and the ranges that they serve, so each has its own rows and limit.
    """

    def __init__(self, config: ConnectionConfig) -> None:
        sources = config.quorum, config.rpc_url, config.fallback_rpc_urls
        self._name = keccak(repr(sources).encode())[:16].hex()
        self._store = ScanStore()
        self._contracts = [getattr(config, name, None) for name in SHARED_CONTRACTS]
        self.head: Block | None = None
        self._checked_head: Block | None = None
        self._epoch = ""
        self._depth = 0
        self._settled = -1
        self._url = ""
        """The active endpoint."""
        self._limit = 0
        """The most blocks that the endpoint searches in one request, or 0 if no limit is known."""
        self._measured_at = 0.0
        """The Unix time at which the limit was measured."""

    @property
    def narrow_range(self) -> int:
        """The endpoint's limit if it is narrow, and otherwise 0."""
        return self._limit if self._limit <= NARROW_RANGE else 0

    @cached_property
    def _shared(self) -> list[str]:
        """The contracts whose searches one query serves, if ranges are narrow."""
        # The module loads the code for transactions.
        from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GAS_DEPOSITS_0_9

        deposits = {str(GAS_DEPOSITS), str(GAS_DEPOSITS_0_9)}
        return sorted(address.lower() for address in (*self._contracts, *deposits) if address)

    def forget(self) -> None:
        """Discard the scans, because the endpoint has left out logs."""
        self._store.save(f"{self._name} anchor", None)
        self._checked_head = None

    def recall(self, subject: str) -> Any:
        """Return a stored value, or None. Like a scan, it is valid only while the chain has the anchor block."""
        rows = self._store.load(self._key(f"{self._epoch} {subject}")) if self._epoch else []
        return rows[-1][2] if rows else None

    def remember(self, subject: str, fact: Any) -> None:
        """Store a JSON value."""
        if self._epoch:
            self._store.save(self._key(f"{self._epoch} {subject}"), fact)

    async def request(self, reader: _EventReader, query: dict[str, Any]) -> Any:
        """Return the result of `eth_getLogs`. Raises ChainError."""
        address = query.get("address", str(ZERO_ADDRESS))
        head = self.head
        reading = current_reading.get()
        first, last = (int(query.get(end, "0x0"), 16) for end in ("fromBlock", "toBlock"))
        is_probe = address == str(ZERO_ADDRESS) or (first == last and query.get("topics") == [])
        if head is None or is_probe or "blockHash" in query:
            return await reader.calls.request("eth_getLogs", query)
        if self._url != reader.calls.rpc.url:
            self._url = reader.calls.rpc.url
            self._limit, self._measured_at = [(0, 0, (0, 0.0)), *self._store.load(self._key("limit"))][-1][2]
        # With wide ranges, one query for recent blocks costs less than checking the anchor.
        recent_blocks = SETTLED_SPAN.min_blocks * (1 if self.narrow_range else 2)
        if reading is None and first > head.number - recent_blocks:
            return await self._fetch(reader, query, first, last)
        if head != self._checked_head:
            await self._check_anchor(reader, head)
        wanted = sorted(map(str.lower, [address] if isinstance(address, str) else address))
        # A pool votes only on queries with topics.
        scanned: dict[str, Any] = {"address": wanted} | {key: query[key] for key in query.keys() & {"topics"}}
        if is_shared := self.narrow_range and set(wanted).issubset(self._shared):
            scanned = {"address": self._shared, "topics": []}
        logs = await self._scan(reader, scanned, first, last)
        return [log for log in logs if not is_shared or _matches(log, wanted, query.get("topics", ()))]

    async def _scan(self, reader: _EventReader, query: dict[str, Any], first: int, last: int) -> list[Any]:
        url = self._url
        key = self._key(f"{self._epoch} {query}")
        unsettled = (current_reading.get() or Reading()).scans.setdefault(key, [])
        settled = self._settled
        rows = self._store.load(key, first, last) + [row for row in unsettled if row[0] <= last]
        parts = []
        gaps = []
        start = first
        rows.sort(key=lambda row: row[0])
        rows.append((last + 1, last + 1, []))  # closes a gap at the end
        for low, high, logs in rows:
            if start < low:
                gaps.append((start, low - 1))
            parts.append((max(start, low), _between(logs, max(start, low), last)))
            start = max(start, high + 1)
        for low, high in reversed(gaps):
            logs = await self._fetch(reader, query, low, high)
            parts.append((low, reader.calls.decode(partial(_between, first=low, last=high), logs)))
            # An endpoint may return no logs for the latest blocks, if it lacks them.
            if low <= settled and _is_from(url):
                self._store.save(key, _between(logs, low, settled), low, min(high, settled))
            if high > settled:
                unsettled.append((low, high, logs))
        return [log for _, logs in sorted(parts, key=lambda part: part[0]) for log in logs]

    async def _check_anchor(self, reader: _EventReader, head: Block) -> None:
        """Begin a new epoch after a deep reorg or on a restarted chain. Then move the anchor to the settled block."""
        if not self._depth:
            block_s = await block_time.measure_block_time_s(reader, head)
            self._depth = SETTLED_SPAN.to_blocks(block_s if block_s >= MIN_BLOCK_S else 0)
        settled = await block_time.require_block(reader, max(0, head.number - self._depth))
        anchor = [settled.number, settled.hash.hex(), token_hex()]
        for *_, known in self._store.load(f"{self._name} anchor"):
            block = known and await _unless_refused(reader.block(known[0]))  # It may have been pruned.
            if block and block.hash.hex() == known[1]:
                anchor = max(known, [*anchor[:2], known[2]])
        self._store.save(f"{self._name} anchor", anchor)
        self._epoch = str(anchor[2])
        self._settled = settled.number
        self._checked_head = head

    async def _fetch(self, reader: _EventReader, query: dict[str, Any], first: int, last: int) -> Any:
        blocks = last - first + 1
        reading = current_reading.get()
        if 0 < self._limit < blocks and 0 <= time.time() - self._measured_at < LIMIT_TTL_S:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"The range exceeds {self._limit:,} blocks.")
        if reading and self.narrow_range:
            reading.queries += 1
        query = query | {"fromBlock": hex(first), "toBlock": hex(last)}
        answered_by.set(None)
        try:
            logs = await reader.calls.request("eth_getLogs", query)
        except ChainError as error:
            is_refused = error.reason is Reason.ENDPOINT_REFUSED and not is_missing_block_error(error.detail)
            if is_refused and blocks > self._limit and self.head and _is_from(url := self._url):
                self._set_limit(url, await _measure_limit(reader, url, blocks, self.head.number))
            raise
        if 0 < self._limit < blocks and _is_from(self._url):
            self._set_limit(self._url, 0)
        return logs

    def _set_limit(self, url: str, blocks: int) -> None:
        if url == self._url:
            self._limit = blocks
            self._measured_at = time.time()
            self._store.save(self._key("limit"), (blocks, self._measured_at))

    def _key(self, subject: str) -> str:
        return keccak(f"{self._name} {self._url} {subject}".encode())[:16].hex()


def _is_from(url: str) -> bool:
    return answered_by.get() in (None, url)


async def _measure_limit(reader: _EventReader, url: str, refused: int, head: int) -> int:
    """Return the endpoint's limit, or 0 if it refused for another cause or a fallback serves more."""
    low = 0
    high = refused + 1
    blocks = refused
    answering = {url}
    # The probes match no log, and omit the latest blocks, which a lagging backend refuses.
    last = min(head, max(refused, head - SETTLED_SPAN.min_blocks))

    async def accepts(blocks: int) -> bool:
        ends = {"fromBlock": hex(max(0, last - blocks + 1)), "toBlock": hex(last)}
        query = {"address": str(ZERO_ADDRESS), **ends, "topics": []}
        logs = await _unless_refused(reader.calls.request("eth_getLogs", query))
        answering.add(answered_by.get() or url)
        return logs is not None

    while high - low > max(1, low // 10):
        low, high = (blocks, high) if await accepts(blocks) else (low, blocks)
        blocks = max(low + 1, isqrt(low * high))
    # A passing error looks like a limit, but does not repeat.
    return low if 0 < low < refused and not await accepts(high) and answering == {url} else 0


async def _unless_refused(request: Awaitable[Any]) -> Any:
    try:
        return await request
    except ChainError as error:
        if error.reason is not Reason.ENDPOINT_REFUSED:
            raise
        return None


def _between(logs: list[Any], first: int, last: int) -> list[Any]:
    return [log for log in logs if first <= int(log["blockNumber"], 16) <= last]


def _matches(log: Any, addresses: list[str], topics: Any) -> bool:
    return log["address"].lower() in addresses and all(
        wanted is None or (topic is not None and topic.lower() in wanted)
        for wanted, topic in zip_longest(topics, log["topics"])
    )
