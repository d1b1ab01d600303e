"""The bundle store on the NATS Object Store.

nats-py's client is not used. It follows links, trusts an object's metadata, and reads through a push consumer, whose
deliver subject no permission restricts. This client requests one chunk at a time, so it needs a single read-only
permission, and phase messages on the same connection wait for one chunk at most.
"""

import asyncio
import json
import secrets
from base64 import b64decode, urlsafe_b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from typing import Any

import nats.errors
import nats.js.errors
from pydantic import BaseModel, Field

from hourglass.bus.buckets import (
    ACCOUNT_INFO,
    BUCKET_REPLICAS,
    CHUNK_BYTES,
    HEADROOM_BYTES,
    MAX_MESSAGE_BYTES,
    MIB,
    Bucket,
    get_message,
)
from hourglass.bus.nats_connection import NatsConnection
from hourglass.bus.permissions import stream_create_subject, stream_update_subject
from hourglass.bus.port import Progress
from hourglass.errors import BusError, RefusedError
from hourglass.reasons import Reason

MIN_CHUNK_BYTES = 16 * 1024
"""The minimum average size of an object's chunks. This limits the number of requests needed to read an object."""
MAX_METADATA_BYTES = 4096
MESSAGE_OVERHEAD_BYTES = 1024
"""An upper bound on what a message's subject, headers and record add to a bucket's size."""
FIRST_SEQUENCE = "first_sequence"
"""The metadata key that stores the sequence number of an object's first chunk. A full bucket evicts that chunk before
the others.
"""


class _ObjectInfo(BaseModel):
    """The fields of an object's metadata that a reader needs."""

    nuid: str = Field(pattern=r"^[A-Za-z0-9]{1,64}$")
    size: int = Field(default=0, ge=0, lt=2**64)
    chunks: int = Field(default=0, ge=0, lt=2**32)
    deleted: bool = False
    options: dict[str, Any] | None = None
    metadata: dict[str, str] | None = None


@dataclass(frozen=True, slots=True)
class NatsStore:
    """A `BundleStore` on a node's bus connection: `NatsStore(bus)`."""

    connection: NatsConnection
    read_timeout_s: float = 120.0

    async def put(self, creator: bytes, data: bytes, progress: Progress | None = None) -> bytes:
        """See `BundleStore.put`. Creates a missing bucket if this node may, as on an unsecured bus."""
        bucket = Bucket(creator)
        digest = sha256(data).digest()
        offsets = range(0, len(data), CHUNK_BYTES)
        with _explain_denial(bucket):
            capacity = await self.connection.retry(partial(self._ensure_bucket, bucket))
            if len(data) + len(offsets) * MESSAGE_OVERHEAD_BYTES + MAX_METADATA_BYTES > capacity:
                detail = (
                    f"The bundle has {len(data)} bytes and does not fit in the bucket of {capacity / MIB:g} MiB. "
                    "The bus administrator sets the size with `--bucket-mib`."
                )
                raise BusError(Reason.BUCKET_UNAVAILABLE, detail)
            with suppress(RefusedError):  # a corrupt copy is replaced
                if await self.get(creator, digest, len(data)) is not None:
                    return digest
            upload_id = secrets.token_hex(11)
            sequences = []
            for offset in offsets:
                chunk = data[offset : offset + CHUNK_BYTES]
                # The ID makes the server drop the duplicate if a retry follows a lost acknowledgement.
                headers = {"Nats-Msg-Id": f"{upload_id}-{offset}"}
                sequences.append(await self._append(bucket.chunk_subject(upload_id), chunk, headers))
                if progress is not None:
                    progress(offset + len(chunk), len(data))
            info = {
                "name": digest.hex(),
                "bucket": bucket.name,
                "nuid": upload_id,
                "size": len(data),
                "chunks": len(offsets),
                "digest": f"SHA-256={urlsafe_b64encode(digest).decode()}",
                "metadata": {FIRST_SEQUENCE: str(sequences[0])} if sequences else {},
            }
            await self._append(
                bucket.metadata_subject(digest), json.dumps(info).encode(), {"Nats-Rollup": "sub"}
            )
        return digest

    async def configure_bucket(self, creator: bytes) -> int:
        """Create the bucket, or reset its configuration, and return its capacity in bytes. Raises BusError."""
        bucket = Bucket(creator)
        with _explain_denial(bucket):
            return await self.connection.retry(partial(self._configure_bucket, bucket))

    async def get(self, creator: bytes, digest: bytes, max_bytes: int) -> bytes | None:
        """See `BundleStore.get`."""
        try:
            async with asyncio.timeout(self.read_timeout_s):
                return await self._read(Bucket(creator), digest, max_bytes)
        except TimeoutError:
            detail = f"Reading the bundle took longer than {self.read_timeout_s:g} s."
            raise BusError(Reason.BUS_UNREACHABLE, detail) from None

    async def has(self, creator: bytes, digest: bytes) -> bool:
        """See `BundleStore.has`."""
        bucket = Bucket(creator)
        try:
            if (info := await self._object_info(bucket, digest)) is None:
                return False
            first = int((info.metadata or {}).get(FIRST_SEQUENCE, 0))
            return first == 0 or await self._message(bucket, seq=first) is not None
        except RefusedError, ValueError:
            return False

    async def _read(self, bucket: Bucket, digest: bytes, max_bytes: int) -> bytes | None:
        if (info := await self._object_info(bucket, digest)) is None:
            return None
        if info.size > max_bytes:
            raise _invalid(f"has {info.size} bytes; the limit is {max_bytes}")
        if info.chunks > (max_chunks := info.size // MIN_CHUNK_BYTES + 1):
            raise _invalid(f"has {info.chunks} chunks; the limit for its size is {max_chunks}")
        data = bytearray()
        sequence = 0
        hashed = sha256()
        for _ in range(info.chunks):
            message = await self._message(
                bucket, seq=sequence + 1, next_by_subj=bucket.chunk_subject(info.nuid)
            )
            if message is None:
                return None  # partly evicted
            sequence, chunk = message
            if len(data) + len(chunk) > info.size:
                raise _invalid(f"is larger than the {info.size} bytes that its metadata states")
            data += chunk
            hashed.update(chunk)
        if hashed.digest() != digest:
            raise _invalid("has another digest")
        return bytes(data)

    async def _object_info(self, bucket: Bucket, digest: bytes) -> _ObjectInfo | None:
        if (message := await self._message(bucket, last_by_subj=bucket.metadata_subject(digest))) is None:
            return None
        if len(message[1]) > MAX_METADATA_BYTES:
            raise _invalid(f"has more than {MAX_METADATA_BYTES} bytes of metadata")
        try:
            info = _ObjectInfo.model_validate_json(message[1])
        except ValueError:
            raise _invalid("has malformed metadata") from None
        if (info.options or {}).get("link") is not None:
            raise _invalid("is a link")
        return None if info.deleted else info

    async def _message(self, bucket: Bucket, **query: int | str) -> tuple[int, bytes] | None:
        """Return a stored message's sequence number and payload, or None if the message or the bucket is missing."""

        async def request() -> tuple[int, bytes] | None:
            try:
                message = (await self._request(get_message(bucket.stream), query))["message"]
                return int(message["seq"]), b64decode(message.get("data") or "")
            except nats.js.errors.NotFoundError:
                return None
            except nats.errors.NoRespondersError:
                detail = (
                    f"The bus serves no bucket for 0x{bucket.creator.hex()}, or the leaf server is offline."
                )
                raise _NoBucketError(detail) from None
            except ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError:
                raise _invalid("was sent in a malformed reply") from None

        with _explain_denial(bucket):
            return await self.connection.retry(request)

    async def _ensure_bucket(self, bucket: Bucket) -> int:
        """Create the bucket if it is missing. Return its capacity in bytes."""
        if (stream_info := await self.connection.fetch_stream_info(bucket.stream)) is None:
            return await self._configure_bucket(bucket)
        capacity: int = stream_info["config"]["max_bytes"]
        return capacity if capacity > 0 else bucket.max_bytes

    async def _configure_bucket(self, bucket: Bucket) -> int:
        """Set the bucket's size and replicas to suit the account and the cluster. Return the capacity in bytes."""
        stream_info = await self.connection.fetch_stream_info(bucket.stream)
        limits = (await self._request(ACCOUNT_INFO, None))["limits"]
        replicas = min(self.connection.config.replicas or BUCKET_REPLICAS, BUCKET_REPLICAS)
        replicas = replicas if self.connection.client.is_clustered else 1
        # Only an account with room for a single stream is the author's own, so that the bucket may fill it.
        has_quota = limits["max_streams"] == 1 and limits["max_storage"] > 0
        capacity: int = limits["max_storage"] // replicas - HEADROOM_BYTES if has_quota else bucket.max_bytes
        config = {
            "name": bucket.stream,
            "subjects": bucket.subjects,
            "storage": "file",
            "discard": "old",
            "max_bytes": capacity,
            "max_msg_size": MAX_MESSAGE_BYTES,
            "allow_rollup_hdrs": True,
            "allow_direct": True,
            "num_replicas": replicas,
        }
        subject = stream_create_subject if stream_info is None else stream_update_subject
        await self._request(subject(bucket.stream), config)
        return capacity

    async def _append(self, subject: str, payload: bytes, headers: dict[str, str]) -> int:
        """Store a message and return its sequence number."""

        async def publish() -> int:
            async with self.connection.refusals.raise_on_rejection(subject):
                acknowledgement = await self.connection.jetstream.publish(
                    subject, payload, self.connection.config.publish_timeout_s, headers=dict(headers)
                )
            return acknowledgement.seq

        return await self.connection.retry(publish)

    async def _request(self, subject: str, body: dict[str, Any] | None) -> dict[str, Any]:
        payload = b"" if body is None else json.dumps(body).encode()
        return await self.connection.api_request(subject, payload, self.connection.config.publish_timeout_s)


class _NoBucketError(Exception):
    """Raised when no server responds to requests for the bucket. It is not a BusError, so `retry` does not catch it."""


@contextmanager
def _explain_denial(bucket: Bucket) -> Iterator[None]:
    """Convert a permission error for the bucket to BUCKET_UNAVAILABLE. The usual error would wrongly blame the node's
    key.
    """
    try:
        yield
    except _NoBucketError as error:
        raise BusError(Reason.BUCKET_UNAVAILABLE, str(error)) from None
    except BusError as error:
        if error.reason is not Reason.BUS_DENIED or not error.detail.startswith("No permission"):
            raise
        creator = f"0x{bucket.creator.hex()}"
        detail = (
            f"This bus key has no permission for the bucket of {creator}, or the bucket is missing. The bus "
            f"administrator adds an author with `hourglass bus init --author {creator}`, and creates the bucket with "
            "`hourglass bus buckets`. Only that author's key can upload."
        )
        raise BusError(Reason.BUCKET_UNAVAILABLE, detail) from error


def _invalid(problem: str) -> RefusedError:
    return RefusedError(Reason.DOWNLOAD_INVALID, f"The stored object {problem}.")
