"""Copies of BN254 operator tables, for readers whose endpoint has pruned a table's reference block.

No copy is trusted. A copy lists keys and weights but no addresses, because the verifier's root does not commit to
addresses.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import cache, partial
from http import HTTPStatus
from pathlib import Path

from hourglass.bls.curve import G1Point, G2Point
from hourglass.bls.signatures import default_backend
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.chain.endpoints.urls import mask_url
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.common.logger import Logger
from hourglass.errors import PointError
from hourglass.runtime.http_fetch import FetchRequest, HttpStatusError, fetch_on_loop
from hourglass.runtime.user_cache import cache_folder
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    OperatorSetId,
    ReferenceTimestamp,
    StakeWeight,
)

ROUTE = "/tables/{avs}/{number}/{timestamp}"
MAX_COPY_BYTES = 4 * 2**20
"""A row with one weight takes under 500 bytes."""
MAX_CACHED_COPIES = 64
CONNECT_TIMEOUT_S = 2.0
"""The time limit for connecting to an aggregator."""
FETCH_TIMEOUT_S = 15.0
"""The time limit for a table. An aggregator may have to rebuild the table before it responds."""
PROBE_TIMEOUT_S = 3.0

log = Logger()

LoadCopy = Callable[[], Awaitable[bytes]]
"""A function that returns an encoded copy. Raises OSError."""


def encode_copy(table: OperatorTable) -> bytes:
    """Encode a table's rows as JSON. Weights are decimal strings, because they exceed JavaScript's integers."""
    rows = [
        {
            "g1": "0x" + operator.pubkey_g1.to_bytes().hex(),
            "g2": "0x" + operator.pubkey_g2.to_bytes().hex(),
            "weights": [str(weight) for weight in operator.weights],
        }
        for operator in table.operators
    ]
    return json.dumps({"operators": rows}).encode()


def decode_copy(data: bytes, count: int) -> tuple[Operator, ...]:
    """Decode a copy that must have `count` rows. Each row has its index in place of an address. Raises ValueError."""
    if len(data) > MAX_COPY_BYTES:
        raise ValueError(f"the copy is larger than {MAX_COPY_BYTES >> 20} MiB")
    try:
        rows = parse_json(data)["operators"]
        if len(rows) == count:
            return tuple(
                Operator(
                    Address(index.to_bytes(ADDRESS_BYTES, "big")),
                    G1Point.from_bytes(bytes.fromhex(row["g1"][2:])),
                    G2Point.from_bytes(bytes.fromhex(row["g2"][2:]), default_backend()),
                    tuple(map(_parse_weight, row["weights"])),
                )
                for index, row in enumerate(rows)
            )
    except (LookupError, TypeError, ValueError, RecursionError, PointError) as error:
        # The error's own text may quote the copy.
        raise ValueError("the copy is malformed") from error
    raise ValueError(f"the copy has {len(rows)} operators, not {count}")


def _parse_weight(text: str) -> StakeWeight:
    if not 0 <= (weight := int(text, 10)) < 256**WORD_BYTES:
        raise ValueError("a weight must be a uint256")
    return StakeWeight(weight)


async def serves_copies(aggregator_url: str) -> bool:
    """Return True if the aggregator has the route. The route rejects timestamp 0, where release 0.7.0 returns 404."""
    path = ROUTE.format(avs=Address(bytes(ADDRESS_BYTES)), number=0, timestamp=0)
    try:
        await fetch_on_loop(FetchRequest(aggregator_url + path), CONNECT_TIMEOUT_S, PROBE_TIMEOUT_S)
    except OSError as error:
        return isinstance(error, HttpStatusError) and error.status == HTTPStatus.BAD_REQUEST
    return False


@dataclass(frozen=True, slots=True)
class TableCopies:
    """The places that may have a copy: the user's cache, and the aggregators."""

    endpoint: str
    """The reader's configured URL. Each has its own cache, so a rehearsal's nodes do not supply its author."""
    aggregator_urls: tuple[str, ...] = ()

    def sources(
        self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
    ) -> Iterator[tuple[str, LoadCopy]]:
        """Yield the name and the loader of each possible copy, cheapest first."""
        yield "the local cache", partial(asyncio.to_thread, self._load, operator_set, timestamp)
        path = ROUTE.format(avs=operator_set.avs, number=operator_set.number, timestamp=timestamp)
        for url in self.aggregator_urls:
            yield (
                mask_url(url),
                partial(fetch_on_loop, FetchRequest(url + path), CONNECT_TIMEOUT_S, FETCH_TIMEOUT_S),
            )

    def save(self, table: OperatorTable) -> None:
        """Cache a verified table if the cache is writable. A torn file only fails its verification."""
        try:
            file = self._file(table.operator_set, table.reference_timestamp)
            data = encode_copy(table)
            if file.exists() and file.read_bytes() == data:
                return
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(data)
            for old in sorted(file.parent.iterdir(), key=lambda path: path.stat().st_mtime)[
                :-MAX_CACHED_COPIES
            ]:
                old.unlink(missing_ok=True)
        except OSError as error:
            _warn_once(error.strerror)
        except RuntimeError:  # from Path.home()
            _warn_once("The user has no home directory")

    def _load(self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp) -> bytes:
        try:
            return self._file(operator_set, timestamp).read_bytes()
        except (OSError, RuntimeError) as error:
            # Agents publish the causes of their errors, so the path stays out.
            raise OSError("no readable copy") from error

    def _file(self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp) -> Path:
        name = keccak(f"{self.endpoint} {operator_set} {timestamp}".encode())[:16].hex()
        return cache_folder() / "tables" / f"{name}.json"


@cache
def _warn_once(cause: str | None) -> None:
    log.warning("operator table not cached", detail=f"{cause}. Set XDG_CACHE_HOME to a writable folder.")
