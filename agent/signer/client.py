"""The agent's client for a remote signer process. Responses are checked against their requests.

Signer requests are idempotent, so a request that fails on a pooled connection is retried once on a new connection. Each
connection is used by one thread at a time.
"""

import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field

from agent.signer.config import RemoteSignerConfig, host_and_port
from agent.signer.port import SigningHistory
from agent.signer.unsigned import Deferral, UnsignedAttestation, UnsignedObservation
from agent.signer.wire import (
    LENGTH_BYTES,
    DeferralResponse,
    ErrorResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    IdentityRequest,
    IdentityResponse,
    RecallRequest,
    SignerRequest,
    SignerResponse,
    decode_response,
    encode_request,
    frame_length,
)
from hourglass.certificate.observations import authenticate_observation
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.dead_connections import fail_when_dead
from hourglass.errors import ConfigError, DecodeError, SignerError
from hourglass.reasons import Reason, reason_by_code
from hourglass.secrets.files import create_tls_context
from hourglass.workflow.identifiers import Address, ChainTime, CurveType, OperatorSetId
from messages.types import Attestation, Observation

MAX_IDLE_CONNECTIONS = 4

Connect = Callable[[float], socket.socket]
"""Opens a connection within a timeout in seconds."""


@dataclass(slots=True)
class RemoteSigner:
    """An `OperatorSigner` that forwards calls to a signer process. Create it with `open`. Thread-safe."""

    operator: Address
    _location: str
    """The signer's socket path or address, for error messages."""
    _connect: Connect
    _timeout_s: float
    _is_committed: bool = False
    """True if the agent's `committed_to_judge` setting is enabled. Signers of earlier releases are then rejected."""
    _idle: list[socket.socket] = field(default_factory=list)
    _pool_lock: threading.Lock = field(default_factory=threading.Lock)
    dates_conflicts: bool = field(default=True, init=False)

    @classmethod
    @contextmanager
    def open(cls, config: RemoteSignerConfig, is_committed: bool = False) -> Iterator[RemoteSigner]:
        """Connect to the signer and verify its operator, so that an agent that cannot sign fails at startup. Blocks.

        Raises ConfigError(KEY_UNUSABLE) for an unusable TLS certificate, SignerError(SIGNER_UNREACHABLE) if the
        connection fails, and SIGNER_FALSE if the signer serves another operator. With `is_committed`, a signer of an
        earlier release raises SIGNER_REFUSED.
        """
        where = str(config.socket or config.address)
        signer = cls(
            Address.parse(config.operator), where, _connector_for(config), config.timeout_s, is_committed
        )
        try:
            signer.fetch_keys()
            yield signer
        finally:
            signer.close()

    @property
    def public_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """An empty mapping, because a remote signer's keys can change at any time. See `fetch_keys`."""
        return {}

    def fetch_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """Fetch the signer's public keys.

        Raises SignerError(SIGNER_UNREACHABLE), or SIGNER_FALSE if the signer serves another operator.
        """
        response = self._request(IdentityRequest())
        if not isinstance(response, IdentityResponse) or response.operator != self.operator:
            raise SignerError(Reason.SIGNER_FALSE, f"The remote signer does not sign for {self.operator}.")
        self.dates_conflicts = bool(response.dates_conflicts)
        return {(set_key.operator_set, set_key.curve): set_key.key for set_key in response.keys or ()}

    @property
    def is_remote(self) -> bool:
        """Always True: every call is a request to another process."""
        return True

    def transaction(self) -> AbstractContextManager[None]:
        """Return a no-op context manager, because the signer process owns the journal."""
        return nullcontext()

    def close(self) -> None:
        """Close all idle connections."""
        with self._pool_lock:
            while self._idle:
                self._idle.pop().close()

    def may_have_signed(self, slot: ObservationSlot) -> bool:
        """Return True, because only the signer process knows what its journal holds."""
        return True

    def read_signed_history(self, slot: ObservationSlot) -> SigningHistory:
        """Fetch what was signed in the slot. If there are too many rounds for one response, only the latest are
        returned.
        """
        response = self._request(RecallRequest(slot))
        if not isinstance(response, SigningHistory):
            raise _invalid_response_error(
                "The remote signer returned an unexpected response to a journal lookup"
            )
        others = {attestation.slot.observation_slot for attestation in response.attestations} - {slot}
        if others or (response.observation is not None and response.observation.slot != slot):
            raise _invalid_response_error("The remote signer returned signatures for another slot")
        return response

    def check_freshness(self, now: ChainTime, trusted_s: int) -> bool:
        """Run the journal freshness check. `trusted_s` is ignored: the signer uses its own `journal_trusted_s`."""
        return self._send_heartbeat(HeartbeatRequest(now, is_starting=True))

    def _send_heartbeat(self, request: HeartbeatRequest) -> bool:
        response = self._request(request)
        if not isinstance(response, HeartbeatResponse):
            raise _invalid_response_error("The remote signer did not acknowledge the heartbeat")
        return response.doubtful

    def record_heartbeat(self, now: ChainTime) -> None:
        """Send a journal heartbeat to the signer.

        A restarted signer runs its freshness check on the first heartbeat, and signs nothing until then.
        """
        self._send_heartbeat(HeartbeatRequest(now))

    def observe(self, unsigned: UnsignedObservation) -> Observation:
        """Request a signed observation, and verify its slot, operator and signature."""
        response = self._request(unsigned)
        slot = unsigned.slot
        if (
            not isinstance(response, Observation)
            or response.slot != slot
            or response.operator != self.operator
        ):
            raise _invalid_response_error(
                "The remote signer did not return this operator's observation for the requested slot"
            )
        if not authenticate_observation(
            response.observation, slot, response.operator_set, response.inputs_hash, unsigned.set_key
        ):
            raise _invalid_response_error("The remote signer's observation is not signed by this operator")
        return response

    def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        """Request an attestation, and verify that its fields match the request."""
        response = self._request(unsigned)
        if (
            not isinstance(response, Attestation)
            or unsigned.with_signature(self.operator, response.signature) != response
        ):
            raise _invalid_response_error("The remote signer's attestation does not match the request")
        return response

    def defer(self, deferral: Deferral) -> None:
        """Request a deferral. A signer of release 0.7.0 or earlier raises SignerError(UNKNOWN_MESSAGE)."""
        if not isinstance(self._request(deferral), DeferralResponse):
            raise _invalid_response_error("The remote signer did not acknowledge the deferral")

    # ── Internals ─────────────────────────────────────────────────────────────────────────────────────

    def _request(self, request: SignerRequest) -> SignerResponse:
        try:
            frame = encode_request(request, self._is_committed)
        except DecodeError as error:
            raise SignerError(Reason.SIGNER_REFUSED, error.detail) from error
        with self._pool_lock:
            pooled = self._idle.pop() if self._idle else None
        try:
            response = self._send_and_receive(frame, pooled)
        except (OSError, EOFError) as error:
            why = getattr(error, "strerror", None) or str(error) or type(error).__name__
            raise SignerError(Reason.SIGNER_UNREACHABLE, f"{self._location}: {why}.") from error
        except DecodeError as error:
            raise _invalid_response_error(error.detail.rstrip(".")) from error
        if isinstance(response, ErrorResponse):
            is_unknown = response.reason_code == Reason.UNKNOWN_MESSAGE.code
            if self._is_committed and is_unknown and not isinstance(request, Deferral):
                detail = (
                    f"The signer at {self._location} is of an earlier release, which could get an operator with "
                    "`committed_to_judge` slashed: update the signer."
                )
                raise SignerError(Reason.SIGNER_REFUSED, detail)
            raise SignerError(reason_by_code(response.reason_code) or Reason.SIGNER_REFUSED, response.detail)
        return response

    def _send_and_receive(self, frame: bytes, pooled: socket.socket | None) -> SignerResponse:
        timeout_s = self._timeout_s
        if pooled is not None:
            fail_when_dead(pooled)
            began = time.monotonic()
            try:
                return self._send_and_receive_on_socket(pooled, frame, timeout_s)
            except OSError, EOFError:
                # A restart of the signer or a new address breaks the other idle connections too.
                self.close()
                timeout_s -= time.monotonic() - began
                if timeout_s <= 0:
                    raise
        return self._send_and_receive_on_socket(self._connect(timeout_s), frame, timeout_s)

    def _send_and_receive_on_socket(
        self, connection: socket.socket, frame: bytes, timeout_s: float
    ) -> SignerResponse:
        try:
            connection.settimeout(timeout_s)
            connection.sendall(frame)
            response = decode_response(
                _receive_exactly(connection, frame_length(_receive_exactly(connection, LENGTH_BYTES)))
            )
        except BaseException:
            connection.close()
            raise
        with self._pool_lock:
            keep = len(self._idle) < MAX_IDLE_CONNECTIONS
            if keep:
                self._idle.append(connection)
        if not keep:
            connection.close()
        return response

    def __repr__(self) -> str:
        return f"RemoteSigner({self.operator})"


def _receive_exactly(connection: socket.socket, length: int) -> bytes:
    received = bytearray()
    while len(received) < length:
        part = connection.recv(length - len(received))
        if not part:
            raise EOFError("the signer closed the connection")
        received += part
    return bytes(received)


def _connector_for(config: RemoteSignerConfig) -> Connect:
    if config.socket is not None:
        path = str(config.socket)
        return lambda timeout_s: _connect_unix(path, timeout_s)
    if config.address is None:
        raise ConfigError(Reason.INVALID_CONFIG, "The `signer` setting has neither a socket nor an address.")
    host, port = host_and_port(config.address)
    context = _tls_context(config)
    return lambda timeout_s: _connect_tls(host, port, context, timeout_s)


def _connect_unix(path: str, timeout_s: float) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        connection.settimeout(timeout_s)
        connection.connect(path)
    except OSError:
        connection.close()
        raise
    return connection


def _connect_tls(host: str, port: int, context: ssl.SSLContext, timeout_s: float) -> socket.socket:
    plain = socket.create_connection((host, port), timeout_s)
    try:
        return context.wrap_socket(plain, server_hostname=host)
    except OSError:
        plain.close()
        raise


def _tls_context(config: RemoteSignerConfig) -> ssl.SSLContext:
    try:
        context = create_tls_context(config.ca_file)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        if config.client_certificate_file is not None:
            # Pass an empty password, so that an encrypted key fails instead of prompting.
            context.load_cert_chain(config.client_certificate_file, config.client_key_file, password="")
    except (OSError, ValueError, TypeError) as error:
        files = f"{config.ca_file}, {config.client_certificate_file}, {config.client_key_file}"
        raise ConfigError(Reason.KEY_UNUSABLE, f"{files}: {type(error).__name__}.") from error
    return context


def _invalid_response_error(detail: str) -> SignerError:
    return SignerError(Reason.SIGNER_FALSE, f"{detail}.")
