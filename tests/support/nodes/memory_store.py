"""An in-memory fake of the bundle store."""

from dataclasses import dataclass, field
from hashlib import sha256

from hourglass.bus.port import Progress
from hourglass.errors import RefusedError
from hourglass.reasons import Reason


@dataclass(slots=True)
class MemoryStore:
    """A `BundleStore` without a size limit."""

    objects: dict[tuple[bytes, bytes], bytes] = field(default_factory=dict)
    """The bundles by creator and digest. Clear it to simulate a wiped bus, or change a value to corrupt a bundle."""

    async def put(self, creator: bytes, data: bytes, progress: Progress | None = None) -> bytes:
        """Store a bundle and return its digest."""
        digest = sha256(data).digest()
        self.objects[creator, digest] = data
        if progress is not None:
            progress(len(data), len(data))
        return digest

    async def get(self, creator: bytes, digest: bytes, max_bytes: int) -> bytes | None:
        """Return the bundle, or None if it is missing. Raises RefusedError if it is too large or corrupt."""
        data = self.objects.get((creator, digest))
        if data is not None and (len(data) > max_bytes or sha256(data).digest() != digest):
            raise RefusedError(
                Reason.DOWNLOAD_INVALID, "The stored object is too large or has another digest."
            )
        return data

    async def has(self, creator: bytes, digest: bytes) -> bool:
        """Return True if the store holds the bundle."""
        return (creator, digest) in self.objects
