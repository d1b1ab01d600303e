"""Keeps the results of log searches between commands.

The files are in the user's cache and not in the deployment record. A record is shared, so whoever edits it could hide
a role holder from the other signers.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self
from urllib.parse import urlsplit

from pydantic import ConfigDict, TypeAdapter, ValidationError

from hourglass.chain.client import EvmChain
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.runtime.config_files import write_config_file
from hourglass.runtime.user_cache import cache_folder
from hourglass.workflow.identifiers import Address, BlockNumber, TxHash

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
    def of_user(cls, notify: Callable[[str], None]) -> LogCache:
        """Return the cache that all of this user's commands share."""
        return cls(cache_folder() / "logs", notify)

    def load(self, chain: EvmChain, emitter: Address | None, topics: Topics) -> Search | None:
        """Return a stored search. The caller must check that its last block is still on the chain."""
        try:
            return SEARCH.validate_json(self._path(chain, emitter, topics).read_bytes())
        except OSError, ValidationError:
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
