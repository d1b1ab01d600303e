"""The settings and errors that travel between the agent and a host. Both run the same version, so nothing is stable.

Each message is a MessagePack array. The agent sends a `HostStart`, followed by `[number, operation, *arguments]` for
each call. The host sends `[kind, *fields]`, with the kinds that `HostProcess` dispatches.
"""

import json
from typing import Any

import msgpack
from pydantic import Field

from agent.egress.config import MIB, EgressConfig
from agent.egress.secret_history import HistorySnapshot
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ChainError, HourglassError, RefusedError, ReleaseError
from hourglass.reasons import Reason, reason_by_code
from hourglass.settings.types import StrictModel

READ_BYTES = 256 * 1024
MAX_MESSAGE_BYTES = 32 * MIB
"""Twice the largest response that `max_response_bytes` can allow."""


class HostSettings(StrictModel):
    """The destinations that a host may connect to."""

    egress: EgressConfig = EgressConfig()
    private_mirrors: tuple[str, ...] = ()
    chain: ConnectionConfig | None = None
    archive: ConnectionConfig | None = None
    other_chains: tuple[ConnectionConfig, ...] = ()
    chain_reads_per_second: float = 0.0


class HostStart(StrictModel):
    """The first message to a host. It contains secrets, so it cannot be a command-line argument."""

    settings: HostSettings
    histories: dict[str, HistorySnapshot] = Field(default={})
    """The secrets' earlier values, which a new host must still remove from responses."""
    variables: dict[str, str] = Field(default={})
    """The environment variables with RPC headers, which the agent has removed from its own environment."""


def pack(*fields: object) -> bytes:
    """Encode one message."""
    data: bytes = msgpack.packb(fields, unicode_errors="replace")
    return data


def create_unpacker() -> msgpack.Unpacker:
    """Return a decoder for a stream of messages."""
    return msgpack.Unpacker(read_size=READ_BYTES, max_buffer_size=MAX_MESSAGE_BYTES)


def encode_error(error: Exception) -> list[Any]:
    """Describe an error for the agent. An unexpected error's text is omitted, because it may quote a server."""
    match error:
        case RpcRefusedError():
            fields = {"message": str(error), "code": error.code, "data": f"0x{error.data.hex()}"}
            return ["rpc", json.dumps(fields)]
        case RateLimitedError():
            return ["rate", error.detail, error.retry_after_s]
        case ChainError():
            return ["chain", error.reason.code, error.detail]
        case ReleaseError():
            return ["release", error.reason.code, error.detail]
        case HourglassError():
            return ["refused", error.reason.code, error.detail]
        case TimeoutError():
            return ["timeout"]
    return ["refused", Reason.HTTP_FAILED.code, f"The request failed with {type(error).__name__}."]


def decode_error(fields: list[Any]) -> Exception:
    """Rebuild the error that `encode_error` described."""
    match fields:
        case ["rpc", error]:
            return RpcRefusedError(parse_json(error))
        case ["rate", detail, retry_after_s]:
            return RateLimitedError(detail, retry_after_s)
        case ["timeout"]:
            return TimeoutError()
    kind, code, detail = fields
    error_type = {"chain": ChainError, "release": ReleaseError, "refused": RefusedError}[kind]
    return error_type(reason_by_code(code) or Reason.HTTP_FAILED, detail)
