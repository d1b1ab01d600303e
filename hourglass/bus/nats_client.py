"""Wraps the nats-py client: connection lifecycle, message parsing, and mapping errors to reason codes.

Incoming messages bypass nats-py's dispatch path, which is four times slower.
"""

import asyncio
import re
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import dataclass
from random import shuffle
from typing import Any
from urllib.parse import unquote

import nats.errors
import nats.js.errors
from nats.aio import client as client_module
from nats.aio.client import Client, Server, Srv, _validate_subject
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.aio.transport import TcpTransport
from nats.protocol import parser

from hourglass.bus.config import BusConfig
from hourglass.bus.node_keys import Credentials, public_key, read_seed
from hourglass.bus.permissions import INBOX, node_inbox_prefix
from hourglass.bus.server_errors import RejectionTracker, UnencryptedServerError
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason
from hourglass.runtime.timeouts import SharedTimeouts

TRACEPARENT = "traceparent"
TTL_HEADER = "Nats-TTL"
"""The header with a message's time to live in seconds (NATS ADR-43). Servers before NATS 2.11 ignore it."""
STATUS = re.compile(rb"NATS/1\.0 (\d{3}) ?([^\r\n]*)")
"""Matches the header line of a server status message."""

# Subjects may contain any bytes but spaces, tabs and line feeds. nats-py's own patterns end a subject at a carriage
# return or a form feed, and then treat the message as a broken connection. The message would be redelivered forever,
# and the node would receive nothing else.
parser.MSG_RE = re.compile(rb"MSG[ \t]+([^ \t\n]+)[ \t]+(\d+)[ \t]+(([^ \t\n]+)[ \t]+)?(\d+)\r\n")
parser.HMSG_RE = re.compile(
    rb"HMSG[ \t]+([^ \t\n]+)[ \t]+(\d+)[ \t]+(([^ \t\n]+)[ \t]+)?(\d+)[ \t]+(\d+)\r\n"
)

OnMessage = Callable[[bytes, bytes, bytes, bytes], None]
"""A callback that receives a message's subject, reply subject, payload and raw headers. It must not raise."""


class MessageParser(parser.Parser):
    """Passes complete messages directly to their callbacks, and all other input to nats-py's parser."""

    def __init__(self, callbacks: dict[int, OnMessage], client: Client) -> None:
        super().__init__(client)
        self.callbacks = callbacks

    async def parse(self, data: bytes = b"") -> None:
        """Parse the bytes received from the socket."""
        offset = 0
        is_between_messages = not self.buf and self.state == parser.AWAITING_CONTROL_LINE
        while is_between_messages:
            if header := parser.MSG_RE.match(data, offset):
                (subject, subscription, _, reply, size) = header.groups()
                header_size = b"0"
            elif header := parser.HMSG_RE.match(data, offset):
                subject, subscription, _, reply, header_size, size = header.groups()
            else:
                break
            start = header.end()
            body = start + int(header_size)
            end = start + int(size)
            if (
                end + parser.CRLF_SIZE > len(data)
                or (on_message := self.callbacks.get(int(subscription))) is None
            ):
                break
            on_message(subject, reply or b"", data[body:end], data[start:body])
            offset = end + parser.CRLF_SIZE
        if offset < len(data):
            await super().parse(data[offset:])


def parse_status(headers: bytes) -> tuple[str, str]:
    """Return the code and description of a server status message, or two empty strings for other messages."""
    status_line = STATUS.match(headers)
    return (
        ("", "")
        if status_line is None
        else (status_line[1].decode(), status_line[2].decode("utf-8", "replace"))
    )


@dataclass(slots=True, eq=False)
class NatsDelivery:
    """A message of a JetStream consumer."""

    client: NodeClient
    subject: str
    data: bytes
    reply: bytes
    """The acknowledgement subject, which also encodes the message's position in the stream."""
    headers: bytes
    backlog_age_s: float = 0.0
    """How long the message had been stored when the subscriber connected, in seconds. See `port.Delivery`."""

    @property
    def metadata(self) -> Msg.Metadata:
        """The message's stream position and delivery count."""
        return Msg.Metadata._from_reply(self.reply.decode())

    @property
    def redelivered(self) -> bool:
        """True if the server has delivered this message before."""
        return (self.metadata.num_delivered or 1) > 1

    @property
    def traceparent(self) -> str | None:
        """The `traceparent` header, if any. The value comes from an untrusted publisher."""
        is_traced = TRACEPARENT.encode() in self.headers
        return Client._parse_header_lines(self.headers).get(TRACEPARENT) if is_traced else None

    async def ack(self) -> None:
        """Acknowledge the message. If the connection is lost first, the server redelivers it."""
        self.client.acknowledge(self.reply)


RECONNECT_WAIT_S: Any = 0.2  # nats-py declares int but accepts float
REJECTED_RETRY_DELAY_S = 5.0
"""Seconds before reconnecting after the server has rejected this node. Quick retries would rarely help, and would fill
the server's log.
"""
PING_S: Any = 5.0  # nats-py declares int but accepts float
"""Ping interval. Pings detect connections that die silently, for example when a router drops its state."""
MAX_OUTSTANDING_PINGS = 2
CLOSE_TIMEOUT_S = 2.0
ACK_BATCH_DELAY_S = 0.1
"""How long acknowledgements are buffered for batching. The server redelivers after ten seconds."""
MIN_SERVER_VERSION = (2, 10)
"""The minimum NATS version, which introduced multi-subject consumers. Debian 12 ships an older version."""
INSUFFICIENT_STORAGE_CODES = frozenset({10028, 10047})
"""JetStream's codes for a stream that would exceed the server's limit of memory or disk space."""
WRITE_FAILURE_MARKERS = ("no space left on device", "file too large", "error creating store")
"""Substrings of JetStream errors that indicate a failed disk write. The error codes are ambiguous: they also cover
other failures, such as a store that is closed during shutdown.
"""
TOO_LARGE = 10054
TOO_MANY_REQUESTS = 429
NO_PEERS = 10005
"""JetStream's code when too few servers of a cluster can hold a stream. The description gives the cause."""
TRANSIENT_CODES = frozenset(
    {
        NO_PEERS,
        10058,  # Another node has just created the stream with other settings.
        10124,  # The stream is moving to other servers.
        10158,  # An earlier copy of a retried message is still being replicated.
        10202,  # A server is joining or leaving the cluster.
        10226,  # An earlier change to the stream is still being applied.
    }
)
"""JetStream's codes for temporary states that have a 4xx status, like a rejection (nats-server's errors.json)."""
TRANSIENT_REASONS = frozenset({Reason.BUS_UNREACHABLE, Reason.BUS_FULL})
"""Reason codes of transient failures, which are retried quickly."""

Error = (nats.errors.Error, nats.js.errors.Error, asyncio.TimeoutError, OSError)


log = Logger()


class _Transport(TcpTransport):
    """A transport that closes lost connections cleanly.

    asyncio's `writelines` raises TypeError on a lost connection, while `write` does not. nats-py does not handle that
    error, so a client whose server is down could not be closed.
    """

    async def wait_closed(self) -> None:
        """Wait until the connection has closed, and abort it if the peer is silent.

        nats-py tries no other server meanwhile, and TLS would wait 30 s for the peer.
        """
        if (writer := self._io_writer) is None:
            return
        try:
            # All waiters share one future, which a cancelled waiter would cancel for the others.
            await asyncio.wait_for(asyncio.shield(writer.wait_closed()), CLOSE_TIMEOUT_S)
        except TimeoutError:
            writer.transport.abort()
        except asyncio.CancelledError:
            writer.transport.abort()
            raise

    def writelines(self, payload: list[bytes]) -> None:
        self.write(b"".join(payload))  # type: ignore[no-untyped-call]


client_module.TcpTransport = _Transport  # type: ignore[attr-defined]


@contextmanager
def _denial_as_outage() -> Iterator[None]:
    """Let nats-py retry after a PermissionError, at which it would give up. A firewall can deny just one attempt."""
    try:
        yield
    except PermissionError as error:
        raise ConnectionError(str(error)) from error


class NodeClient(Client):
    """A nats-py client that distinguishes a deliberate close from a lost connection.

    It also accepts subjects and headers that are not valid UTF-8, which make nats-py stop reading.
    """

    is_closing = False
    credentials: Credentials | None = None
    decodes_url = True
    """False to send the URL's password or token as it is written, without percent-decoding."""

    def __init__(self) -> None:
        super().__init__()
        self._callbacks: dict[int, OnMessage] = {}
        self._ps = MessageParser(self._callbacks, self)
        self.time_limits = SharedTimeouts()
        self._acknowledgements: list[bytes] = []
        self._done = asyncio.get_running_loop().create_future()
        """A completed placeholder future for nats-py's flusher, which expects a future with each flush request."""
        self._done.set_result(None)

    @property
    def is_closed(self) -> bool:
        """True if the client will never connect again, also because an error has ended its attempts to reconnect."""
        task = self._reconnection_task
        return super().is_closed or (self.is_reconnecting and task is not None and task.done())

    async def _connect_to_server(self, s: Srv) -> None:
        with _denial_as_outage():
            await super()._connect_to_server(s)

    async def _process_connect_init(self) -> None:
        with _denial_as_outage():
            await super()._process_connect_init()

    async def _process_info(self, info: dict[str, Any], initial_connection: bool = False) -> None:
        """Enforce TLS if the settings configure it. By itself, nats-py encrypts only if the server requires TLS."""
        assert self._current_server is not None
        scheme = self._current_server.uri.scheme
        if initial_connection and scheme != "wss" and ("tls" in self.options or scheme == "tls"):
            if not info.get("tls_required") and not info.get("tls_available"):
                assert self._transport is not None
                self._transport.close()  # type: ignore[no-untyped-call]
                address = self._current_server.uri.netloc.rpartition("@")[2]
                raise UnencryptedServerError(f"{address} does not support TLS, but the settings require TLS")
            info["tls_required"] = True
        await super()._process_info(info, initial_connection)

    def _connect_command(self) -> bytes:
        """Percent-decode the credentials in the server's URL (RFC 3986), which nats-py sends as they are."""
        assert self._current_server is not None
        user = self._current_server.uri.username
        password = self._current_server.uri.password
        if not self.decodes_url or user is None or self._signature_cb is not None:
            return super()._connect_command()
        options = self.options
        decoded = {"token": user} if password is None else {"user": user, "password": password}
        self.options = options | {name: unquote(text) for name, text in decoded.items()}
        try:
            return super()._connect_command()
        finally:
            self.options = options

    @property
    def is_clustered(self) -> bool:
        """True if the connected server belongs to a cluster."""
        return bool(self._server_info.get("cluster"))

    async def subscribe_directly(self, subject: str, on_message: OnMessage) -> Subscription:
        """Subscribe and call `on_message` as each message is parsed, bypassing nats-py's per-subscription queue."""
        subscription = await self.subscribe(subject)
        self._callbacks[subscription._id] = on_message
        return subscription

    async def publish(
        self, subject: str, payload: bytes = b"", reply: str = "", headers: dict[str, str] | None = None
    ) -> None:
        """Publish a message, using a fast path if it has no header but a TTL and fits in the write buffer."""
        ttl = headers.get(TTL_HEADER, "") if headers and len(headers) == 1 else ""
        if (
            (headers is not None and not ttl.isdecimal())
            or not self.can_publish_immediately(payload)
            or len(payload) > self._max_payload
        ):
            await super().publish(subject, payload, reply, headers)
            return
        _validate_subject(subject)
        route = f"{subject} {reply}".encode()
        if ttl:
            head = f"NATS/1.0\r\n{TTL_HEADER}: {ttl}\r\n\r\n".encode()
            size = len(head) + len(payload)
            self._send(b"HPUB %b %d %d\r\n%b%b\r\n" % (route, len(head), size, head, payload))
        else:
            self._send(b"PUB %b %d\r\n%b\r\n" % (route, len(payload), payload))

    def can_publish_immediately(self, payload: bytes) -> bool:
        """Return True if the client is connected and the payload fits in the write buffer."""
        return self.is_connected and self._pending_data_size + len(payload) < self._max_pending_size

    def acknowledge(self, reply: bytes) -> None:
        """Queue an acknowledgement, to be sent shortly in a batch."""
        if not self._acknowledgements:
            asyncio.get_running_loop().call_later(ACK_BATCH_DELAY_S, self.send_acknowledgements)
        self._acknowledgements.append(b"PUB %b 0\r\n\r\n" % reply)

    def send_acknowledgements(self) -> None:
        """Flush the queued acknowledgements. If disconnected, they are sent after the reconnect."""
        if self._acknowledgements:
            self._send(b"".join(self._acknowledgements))
            self._acknowledgements.clear()

    def _send(self, command: bytes) -> None:
        """Buffer a protocol command, to be flushed with the other commands of this event loop iteration."""
        self._pending.append(command)
        self._pending_data_size += len(command)
        if self.is_connected and self._flush_queue is not None and self._flush_queue.empty():
            self._flush_queue.put_nowait(self._done)

    async def _process_msg(self, sid: int, subject: bytes, reply: bytes, data: bytes, headers: bytes) -> None:
        if (on_message := self._callbacks.get(sid)) is None:
            await super()._process_msg(sid, subject, reply, data, headers)
        else:
            on_message(subject, reply, data, headers or b"")

    def _remove_sub(self, sid: int, max_msgs: int = 0) -> None:
        self._callbacks.pop(sid, None)
        super()._remove_sub(sid, max_msgs)

    def _read_creds_user_nkey(self, creds: object) -> bytearray:
        """Reread the credentials file and return its private key (seed). nats-py calls this before it reads the JWT."""
        assert self.credentials is not None
        self.credentials.renew()
        return bytearray(self.credentials.seed.encode())

    def _read_creds_user_jwt(self, creds: object) -> bytearray:
        assert self.credentials is not None
        return bytearray(self.credentials.jwt.encode())

    def _build_message(
        self, sid: int, subject: bytes, reply: bytes, data: bytes, headers: dict[str, str] | None
    ) -> Msg:
        # No node uses such a subject, but the subscriber has to see the message to acknowledge it.
        readable = subject if subject.isascii() else subject.decode("utf-8", "backslashreplace").encode()
        message: Msg = super()._build_message(sid, readable, reply, data, headers)
        return message

    async def _process_headers(self, headers: bytes | None) -> dict[str, str] | None:
        try:
            return await super()._process_headers(headers)
        except IndexError, ValueError:
            return None


async def open_client(config: BusConfig, refusals: RejectionTracker) -> NodeClient:
    """Return a connected client that reconnects automatically. Raises ConfigError, or BusError like `NatsBus.connect`.

    One server may accept a node that another rejects, so after a rejection the next server is tried.
    """
    servers = [url.strip() for url in config.url.split(",")]
    shuffle(servers)
    for _ in servers[1:]:
        try:
            return await _log_in(config, refusals, servers)
        except BusError as error:
            if error.reason in TRANSIENT_REASONS:
                raise
            log.warning("a bus server refuses", reason=error.reason.code, detail=error.detail)
            servers = [*servers[1:], servers[0]]
    return await _log_in(config, refusals, servers)


async def _log_in(config: BusConfig, refusals: RejectionTracker, servers: list[str]) -> NodeClient:
    """Connect with the URL's decoded password, or else with the password as written, which earlier releases sent."""
    passwords = [url.rpartition("@")[0] for url in servers]
    try:
        try:
            return await _connect_client(config, refusals, servers, decodes_url=True)
        except BusError as error:
            if error.reason is not Reason.BUS_DENIED or all(unquote(text) == text for text in passwords):
                raise
        return await _connect_client(config, refusals, servers, decodes_url=False)
    except BusError as error:
        if error.reason is not Reason.BUS_DENIED or not any(passwords):
            raise
        raise BusError(error.reason, f"{error.detail} Check the password or token in `bus.url`.") from error


async def _connect_client(
    config: BusConfig, refusals: RejectionTracker, servers: list[str], *, decodes_url: bool
) -> NodeClient:
    async def on_error(error: Exception) -> None:
        log.debug("bus", error=describe_error(error))
        if (refusal := refusals.report(error)) is not None:
            log.warning("the bus refuses", reason=refusal.reason.code, detail=refusal.detail)

    async def on_disconnect() -> None:
        if not client.is_closing:
            log.warning("bus connection lost", reason=Reason.BUS_UNREACHABLE.code)

    async def on_reconnect() -> None:
        refusals.connection_error = None
        log.info("bus connection back")

    def choose_server(servers: list[Server], _: dict[str, Any]) -> tuple[Server, float]:
        server = min(servers, key=lambda server: server.reconnects)
        refused = refusals.connection_error is not None and server.reconnects > 0
        return server, REJECTED_RETRY_DELAY_S if refused else RECONNECT_WAIT_S

    refusals.connection_error = None
    # Load credentials before creating the client, because a client that never connected cannot be closed.
    auth_options = _auth_options(config)
    client = NodeClient()
    client.decodes_url = decodes_url
    if config.credentials_file is not None:
        client.credentials = Credentials.read(config.credentials_file)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(close_client, client)
        try:
            async with refusals.raise_on_rejection(), asyncio.timeout(config.connect_timeout_s):
                await client.connect(
                    servers=servers,
                    dont_randomize=True,
                    inbox_prefix=inbox_prefix(config),
                    error_cb=on_error,
                    disconnected_cb=on_disconnect,
                    reconnected_cb=on_reconnect,
                    max_reconnect_attempts=-1,
                    reconnect_time_wait=RECONNECT_WAIT_S,
                    ping_interval=PING_S,
                    max_outstanding_pings=MAX_OUTSTANDING_PINGS,
                    reconnect_to_server_handler=choose_server,
                    allow_reconnect=True,
                    **auth_options,
                )
        except Error as error:
            raise to_bus_error(config, error) from error
        server = client.connected_server_version
        if (server.major, server.minor) < MIN_SERVER_VERSION:
            oldest = ".".join(map(str, MIN_SERVER_VERSION))
            detail = f"{strip_credentials(config.url)} runs NATS {server}, but nodes need {oldest} or newer."
            raise BusError(Reason.INVALID_CONFIG, detail)
        stack.pop_all()
    return client


def _auth_options(config: BusConfig) -> dict[str, Any]:
    """Return the nats-py options for authentication and TLS. Raises ConfigError(KEY_UNUSABLE)."""
    seed = config.nkey_seed_file
    tls = config.tls
    return {
        # Pass the seed as a string: if a seed file were briefly unreadable, nats-py would stop reconnecting.
        "nkeys_seed_str": None if seed is None else read_seed(seed),
        "user_credentials": None if config.credentials_file is None else str(config.credentials_file),
        "tls": None if tls is None else tls.build_ssl_context(),
        "tls_handshake_first": tls is not None and tls.handshake_first,
    }


async def close_client(client: NodeClient) -> None:
    """Flush acknowledgements and close the connection, waiting at most `CLOSE_TIMEOUT_S`."""
    client.is_closing = True
    client.send_acknowledgements()
    try:
        async with asyncio.timeout(CLOSE_TIMEOUT_S):
            await client.close()
    except Error:
        log.debug("closed without goodbye")
    # If a rejection interrupts nats-py's own cleanup, the client counts as closed while its socket is open.
    if isinstance(client._transport, TcpTransport):
        client._transport.close()  # type: ignore[no-untyped-call]


def peers_lack_storage(error: nats.js.errors.APIError) -> bool:
    """Return True if a cluster rejected a stream because too few of its servers have room."""
    return error.err_code == NO_PEERS and "insufficient storage" in (error.description or "")


def reason_for_error(error: BaseException | None) -> Reason:
    """Map a nats-py or server error to a reason code."""
    match error:
        case BusError():
            return error.reason
        case nats.js.errors.APIError(err_code=code) if code in INSUFFICIENT_STORAGE_CODES:
            return Reason.BUS_FULL
        case nats.js.errors.APIError(description=str(description)) if any(
            marker in description for marker in WRITE_FAILURE_MARKERS
        ):
            return Reason.BUS_FULL
        case nats.js.errors.APIError() if peers_lack_storage(error):
            return Reason.BUS_FULL
        case nats.js.errors.APIError(err_code=code) if code == TOO_LARGE:
            return Reason.OVERSIZED
        case nats.errors.MaxPayloadError():
            return Reason.OVERSIZED
        case (
            nats.js.errors.NotFoundError()
            | nats.js.errors.ServerError()
            | nats.js.errors.ServiceUnavailableError()
        ):
            return Reason.BUS_UNREACHABLE
        case nats.js.errors.APIError(code=code, err_code=err_code) if (
            code == TOO_MANY_REQUESTS or err_code in TRANSIENT_CODES
        ):
            return Reason.BUS_UNREACHABLE
        case nats.js.errors.APIError():
            return Reason.BUS_DENIED
        case _:
            return Reason.BUS_UNREACHABLE


def describe_error(error: BaseException) -> str:
    """Return a one-line description of the error."""
    if isinstance(error, BusError):
        return error.detail
    return f"{type(error).__name__}: {error}" if str(error) else type(error).__name__


def to_bus_error(config: BusConfig, error: BaseException) -> BusError:
    """Convert a nats-py error to a BusError that names the server URLs."""
    return BusError(reason_for_error(error), f"{strip_credentials(config.url)}: {describe_error(error)}")


def strip_credentials(url: str) -> str:
    """Remove credentials (everything up to an `@`) from a comma-separated list of URLs."""
    return ",".join(part.rpartition("@")[2] for part in url.split(","))


def has_credentials(config: BusConfig) -> bool:
    """Return True if the node authenticates to the server, which may then restrict the node's subjects."""
    certificate = None if config.tls is None else config.tls.client_certificate_file
    return "@" in config.url or any((config.nkey_seed_file, config.credentials_file, certificate))


def inbox_prefix(config: BusConfig) -> str:
    """Return the subject prefix on which this node receives replies."""
    if config.inbox_prefix is not None:
        return config.inbox_prefix
    return INBOX if config.nkey_seed_file is None else node_inbox_prefix(public_key(config.nkey_seed_file))
