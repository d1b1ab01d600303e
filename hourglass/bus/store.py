"""The interface of a content-addressed store for release bundles.

A store is untrusted and may lose its contents at any time. `NatsStore` implements it on the bus, and `MemoryStore` is
the in-memory fake. Creators are 20-byte addresses, and digests are 32-byte SHA-256 hashes.
"""

from collections.abc import Callable
from typing import Protocol

Progress = Callable[[int, int], None]
"""Receives the number of bytes transferred so far, and the total."""


class BundleStore(Protocol):
    """Stores each creator's bundles under their SHA-256 digests."""

    async def put(self, creator: bytes, data: bytes, progress: Progress | None = None) -> bytes:
        """Store a bundle unless an intact copy exists, and return its digest. A full bucket evicts its oldest bundles.

        Raises:
            BusError: The bundle is larger than the bucket, the caller may not write it, or the store is unreachable.
        """
        ...

    async def get(self, creator: bytes, digest: bytes, max_bytes: int) -> bytes | None:
        """Return the bytes that have this digest, or None if the store lacks them.

        Raises:
            RefusedError: The stored object is larger than `max_bytes`, is malformed or has another digest.
            BusError: The caller may not read the bucket, or the store is unreachable or too slow.
        """
        ...

    async def has(self, creator: bytes, digest: bytes) -> bool:
        """Return True if the store claims to hold the bundle. Only `get` verifies the contents.

        Raises:
            BusError: The caller may not read the bucket, or the store is unreachable.
        """
        ...
