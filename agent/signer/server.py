"""The remote signer's server. It runs in its own process, which alone holds the keys and the journal.

    agent ──frames──▶ connection ──▶ allowlist check ──▶ Signer: digest, journal, key
                      (bounded)      (settings)

Requests contain the fields to sign, never a digest. The signer computes the digest itself and checks it against the
journal. A compromised agent can obtain signatures on arbitrary results for this operator's configured contracts, one
per slot, and can stop the signer from signing. It cannot make the signer equivocate or sign any other kind of message.

Each connection is served by one task, which ends when the server stops.
"""

import asyncio
import errno
import os
import socket
import ssl
import struct
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from agent.signer.config import SignerConfig, SignerListenConfig, host_and_port
from agent.signer.port import MAX_CLOCK_SKEW_S, OperatorSigner
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from agent.signer.wire import (
    LENGTH_BYTES,
    MAX_DETAIL_CHARACTERS,
    MAX_KEYS,
    DeferralResponse,
    ErrorResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    IdentityRequest,
    IdentityResponse,
    OperatorSetKey,
    RecallRequest,
    SignerRequest,
    SignerResponse,
    build_recall_response,
    decode_request,
    encode_response,
    frame_length,
)
from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.errors import ConfigError, DecodeError, SignerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import truncate
from hourglass.workflow.identifiers import ChainTime, OperatorSetId

MAX_CONNECTIONS = 32
IDLE_TIMEOUT_S = 600.0
"""Idle timeout of a connection. A live agent sends a heartbeat every few seconds."""
FRAME_TIMEOUT_S = 5.0
"""Timeout for receiving the rest of a frame after its header, and for sending a response."""
SOCKET_MODE = 0o600
"""The socket file's mode unless `users` is set."""
SHARED_SOCKET_MODE = 0o666
"""The mode if `users` is set. Anyone can then connect, and the server checks the peer's user ID."""
CREDENTIALS = struct.Struct("4xI")
"""The start of Linux's `struct ucred` and of macOS's `struct xucred`. The second field of both is the user ID."""
SOL_LOCAL = 0
"""The level of a Unix socket's options, from macOS's sys/un.h."""
LOCAL_PEERCRED = 1
"""The option that returns the peer's credentials, from the same file."""
XUCRED_BYTES = 76
"""The size of `struct xucred`, from macOS's sys/ucred.h."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class SigningService:
    """Handles signer requests. Rejects slots and operator sets that the signer's settings do not allow."""

    config: SignerConfig
    signer: OperatorSigner
    clock: Callable[[], float]
    """Returns the current Unix time in seconds."""
    _freshness_checked: bool = False
    _heartbeat_lock: threading.Lock = field(default_factory=threading.Lock)

    def handle(self, request: SignerRequest) -> SignerResponse:
        """Handle one request. Blocks for an fsync, so call it in a thread."""
        try:
            return self._dispatch(request)
        except SignerError as error:
            return ErrorResponse(error.reason.code, truncate(error.detail, MAX_DETAIL_CHARACTERS))

    def _dispatch(self, request: SignerRequest) -> SignerResponse:
        match request:
            case IdentityRequest():
                keys = [
                    OperatorSetKey(operator_set, key)
                    for (operator_set, _), key in self.signer.public_keys.items()
                ]
                return IdentityResponse(
                    self.signer.operator, tuple(keys[:MAX_KEYS]), self.signer.dates_conflicts
                )
            case HeartbeatRequest(now, is_starting):
                return HeartbeatResponse(self._record_heartbeat(now, bool(is_starting)))
            case RecallRequest(slot):
                return build_recall_response(*self.signer.read_signed_history(slot))
            case UnsignedObservation():
                self._require_signing_allowed(request.slot, request.operator_set)
                return self.signer.observe(request)
            case UnsignedAttestation():
                self._require_signing_allowed(request.slot, request.operator_set)
                return self.signer.attest(request)
            case Deferral():
                if not self._freshness_checked:
                    # BELOW_WATERMARK would tell the agent that the attempt is lost.
                    raise SignerError(Reason.SIGNER_UNREACHABLE, "The signer awaits its first heartbeat.")
                self._require_signing_allowed(request.slot, request.operator_set)
                self.signer.defer(request)
                return DeferralResponse()

    def _record_heartbeat(self, now: ChainTime, is_starting: bool) -> bool:
        ahead = now - self.clock()
        if ahead > MAX_CLOCK_SKEW_S:
            raise SignerError(
                Reason.SIGNER_REFUSED, f"The heartbeat time is {ahead:.0f} s ahead of the signer's clock."
            )
        with self._heartbeat_lock:
            # While the agent was stopped, another agent may have signed with another journal.
            if self._freshness_checked and not is_starting:
                self.signer.record_heartbeat(now)
                return False
            may_be_outdated = self.signer.check_freshness(now, self.config.journal_trusted_s)
            self._freshness_checked = True
            return may_be_outdated

    def _require_signing_allowed(self, slot: ObservationSlot | Slot, operator_set: OperatorSetId) -> None:
        """Raise SignerError(SIGNER_REFUSED | BELOW_WATERMARK) unless the signer may sign for this slot and operator
        set.
        """
        config = self.config
        contracts = {ContractKind.TASK: config.task_mailbox, ContractKind.REPORT: config.reports}
        contract = contracts.get(slot.kind, config.state_machine)
        if slot.chain_id != config.chain_id or str(slot.state_machine) != contract:
            where = f"{slot.state_machine} on chain {slot.chain_id}"
            raise SignerError(
                Reason.SIGNER_REFUSED, f"The signer's settings do not name the contract {where}."
            )
        if slot.kind is not ContractKind.PHASE and isinstance(slot, Slot) and slot.round != 0:
            # A task's digest does not include the round, so a second round would allow two digests for the same task.
            raise SignerError(
                Reason.SIGNER_REFUSED,
                f"The request names a round other than 0, but a {slot.kind.value} has only one round.",
            )
        if slot.kind is not ContractKind.from_attempt(slot.attempt):
            # The journal derives a slot's kind from its attempt number, so the two must match.
            detail = f"A {slot.kind.value} has no attempt {slot.attempt}."
            raise SignerError(Reason.SIGNER_REFUSED, detail)
        allowed_sets = {(set_config.avs, set_config.number) for set_config in config.operator_sets}
        if (str(operator_set.avs), operator_set.number) not in allowed_sets:
            raise SignerError(
                Reason.SIGNER_REFUSED, f"The signer's settings do not name operator set {operator_set}."
            )
        if not self._freshness_checked:
            raise SignerError(
                Reason.BELOW_WATERMARK,
                "The signer cannot sign yet: it has received no heartbeat with the chain time since it "
                "started.",
            )


@dataclass(slots=True)
class SignerServer:
    """Manages the client connections of a `SigningService`. Must be used from a single event loop."""

    service: SigningService
    listen: SignerListenConfig
    group: asyncio.TaskGroup
    _client_tasks: set[asyncio.Task[None]] = field(default_factory=set)

    def client_connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Accept a connection, or close it if the connection limit is reached or the peer is not authorized."""
        peer_uid = _peer_uid(writer)
        if len(self._client_tasks) >= MAX_CONNECTIONS or not self._is_authorized(peer_uid):
            log.warning("a connection is turned away", user=peer_uid, open=len(self._client_tasks))
            writer.close()
            return
        task = self.group.create_task(self._serve_client(reader, writer))
        self._client_tasks.add(task)
        task.add_done_callback(self._client_tasks.discard)

    def stop(self) -> None:
        """Close all connections. A signature in progress is journaled but not released."""
        for task in self._client_tasks:
            task.cancel()

    def _is_authorized(self, user: int | None) -> bool:
        # TCP clients have no user ID, and were already authenticated by their TLS certificate.
        return user is None or user in (os.getuid(), *self.listen.users)

    async def _serve_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while True:
                async with asyncio.timeout(IDLE_TIMEOUT_S):
                    head = await reader.readexactly(LENGTH_BYTES)
                async with asyncio.timeout(FRAME_TIMEOUT_S):
                    request = decode_request(await reader.readexactly(frame_length(head)))
                response = await asyncio.to_thread(self.service.handle, request)
                if isinstance(response, ErrorResponse):
                    log.warning("not signed", reason=response.reason_code, detail=response.detail)
                writer.write(encode_response(response))
                async with asyncio.timeout(FRAME_TIMEOUT_S):
                    await writer.drain()
        except DecodeError as error:
            # The client does not speak this release's protocol. Send the error and close the connection.
            log.warning("a question that is none", reason=error.reason.code, detail=error.detail)
            with suppress(OSError):
                writer.write(
                    encode_response(
                        ErrorResponse(error.reason.code, truncate(error.detail, MAX_DETAIL_CHARACTERS))
                    )
                )
        except (EOFError, OSError) as error:
            # Timeouts and TLS errors are also OSErrors. The agent reconnects.
            log.debug("a connection has ended", error=type(error).__name__)
        finally:
            writer.close()


@asynccontextmanager
async def serve_signer(
    config: SignerConfig, signer: OperatorSigner, clock: Callable[[], float] = time.time
) -> AsyncIterator[int | None]:
    """Serve signer requests for the duration of the context. Yields the TCP port, or None for a Unix socket.

    Raises ConfigError(INVALID_CONFIG) if the server cannot listen, or KEY_UNUSABLE for an unusable TLS certificate.
    """
    # Use one thread per connection, so that a hanging remote key cannot block other requests or heartbeats.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(MAX_CONNECTIONS))
    async with asyncio.TaskGroup() as group:
        server = SignerServer(SigningService(config, signer, clock), config.listen, group)
        listening = await _listen(config.listen, server.client_connected)
        try:
            yield None if config.listen.address is None else int(listening.sockets[0].getsockname()[1])
        finally:
            listening.close()
            server.stop()
            if config.listen.socket is not None:
                config.listen.socket.unlink(missing_ok=True)


ClientConnected = Callable[[asyncio.StreamReader, asyncio.StreamWriter], None]


async def _listen(config: SignerListenConfig, client_connected: ClientConnected) -> asyncio.Server:
    try:
        if config.socket is not None:
            return await asyncio.start_unix_server(
                client_connected, sock=_bind_unix_socket(config.socket, bool(config.users))
            )
        if config.address is None:
            raise ConfigError(
                Reason.INVALID_CONFIG, "The signer's `listen` setting has neither a socket nor an address."
            )
        host, port = host_and_port(config.address)
        return await asyncio.start_server(
            client_connected,
            host,
            port,
            ssl=_tls_context(config),
            ssl_handshake_timeout=FRAME_TIMEOUT_S,
            ssl_shutdown_timeout=FRAME_TIMEOUT_S,
        )
    except OSError as error:
        where = config.socket or config.address
        raise ConfigError(
            Reason.INVALID_CONFIG, f"The signer can't listen on {where}: {error.strerror or error}."
        ) from error


def _bind_unix_socket(path: Path, shared: bool) -> socket.socket:
    if path.is_socket():
        if _has_listener(path):
            raise ConfigError(Reason.INVALID_CONFIG, f"Another process listens on {path}.")
        path.unlink()  # stale socket file left by a killed signer
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    mask = os.umask(0o777 & ~SOCKET_MODE)
    try:
        listener.bind(str(path))
        if shared:
            path.chmod(SHARED_SOCKET_MODE)
    except OSError:
        listener.close()
        raise
    finally:
        os.umask(mask)
    return listener


def _has_listener(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        # EAGAIN means that a process is listening but its backlog is full.
        return probe.connect_ex(str(path)) in (0, errno.EAGAIN)


def _peer_uid(writer: asyncio.StreamWriter) -> int | None:
    """Return the user ID of a Unix socket's peer as reported by the kernel, or None for a TCP connection."""
    connection = writer.get_extra_info("socket")
    if connection.family != socket.AF_UNIX:
        return None
    if sys.platform == "darwin":
        credentials = connection.getsockopt(SOL_LOCAL, LOCAL_PEERCRED, XUCRED_BYTES)
    else:
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    (user,) = CREDENTIALS.unpack_from(credentials)
    return int(user)


def _tls_context(config: SignerListenConfig) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    try:
        if config.certificate_file is not None:
            # Pass an empty password, so that an encrypted key fails instead of prompting.
            context.load_cert_chain(config.certificate_file, config.key_file, password="")
        context.load_verify_locations(cafile=config.client_ca_file)
    except (OSError, ValueError, TypeError) as error:
        files = f"{config.certificate_file}, {config.key_file}, {config.client_ca_file}"
        raise ConfigError(Reason.KEY_UNUSABLE, f"{files}: {type(error).__name__}.") from error
    return context
