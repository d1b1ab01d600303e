"""Signs with a BLS key held in a Cerberus server.

The server uses the same hash-to-curve as EigenLayer's contracts. It is not trusted: each signature is verified against
the configured public key before use.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import grpc
from google.protobuf.message import DecodeError as ProtobufError

from hourglass.bls.curve import G1_BYTES, Backend, G1Point, G2Point, compress_point
from hourglass.bls.signatures import PublicKey, verify
from hourglass.cerberus.config import CerberusConfig
from hourglass.cerberus.wire.signer_pb2 import SignGenericRequest, SignGenericResponse
from hourglass.certificate.certificates import is_same_key
from hourglass.common.dead_connections import grpc_options_to_fail_when_dead
from hourglass.common.keccak import keccak
from hourglass.common.terminal_text import printable
from hourglass.errors import PointError, SignerError
from hourglass.reasons import Reason
from hourglass.secrets.files import read_key_file, read_plaintext_secret
from hourglass.secrets.redaction import truncate
from hourglass.settings.usage_errors import unusable_key_error

METHOD = "/signer.v1.Signer/SignGeneric"
UNREACHABLE = frozenset(
    {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED}
)
OPTIONS = (
    # Bypass proxies and reconnect quickly: gRPC's default backoff is up to two minutes after an outage.
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 200),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    # A separate channel, so that it never reuses a TLS session with other credentials.
    ("grpc.use_local_subchannel_pool", 1),
)
RETRY_PAUSES_S = (0.02, 0.1)
"""gRPC reports a failed connection before it stops using it, so an immediate retry can fail on the same one."""
TEST_DIGEST = bytes(keccak(b"Hourglass Workflow asks a remote signer for its first signature."))
"""A test digest that is signed at startup. It cannot collide with a certificate digest."""
MAX_LOGGED_CHARACTERS = 200


@dataclass(frozen=True, slots=True)
class CerberusSigner:
    """A thread-safe signer for one key in one Cerberus server."""

    address: str
    public_key: PublicKey
    backend: Backend = field(repr=False)
    timeout_s: float
    _channel: grpc.Channel = field(repr=False)
    _api_key: str = field(repr=False)
    _password: str = field(repr=False)

    @classmethod
    @contextmanager
    def open(cls, config: CerberusConfig, backend: Backend) -> Iterator[CerberusSigner]:
        """Open a signer, and close its connection when the context exits. No request is sent until the first signature.

        Raises ConfigError(KEY_UNUSABLE) for an invalid public key or an unreadable file.
        """
        public_key = _parse_public_key(config.public_key, backend)
        api_key = _read_optional_secret(config.api_key_file)
        password = _read_optional_secret(config.password_file)
        if not (api_key.isascii() and api_key.isprintable()):
            raise unusable_key_error(
                f"{config.api_key_file} has no valid API key: it contains unprintable characters."
            )
        with _open_channel(config) as channel:
            yield cls(config.address, public_key, backend, config.timeout_s, channel, api_key, password)

    @property
    def key_id(self) -> str:
        """The server's name for the key: its compressed G1 point in hexadecimal."""
        return compress_point(self.public_key.g1).hex()

    def self_test(self) -> None:
        """Sign a harmless test digest to detect wrong settings at startup. Raises SignerError."""
        self.sign(TEST_DIGEST)

    def sign(self, digest: bytes) -> G1Point:
        """Return a verified signature. Raises SignerError(SIGNER_UNREACHABLE | SIGNER_REFUSED | SIGNER_FALSE)."""
        request = SignGenericRequest(public_key_g1=self.key_id, data=digest, password=self._password)
        signature = self._parse_signature(self._send_request(request.SerializeToString()))
        if not verify(self.public_key.g2, digest, signature, self.backend):
            raise self._signer_error(
                Reason.SIGNER_FALSE, "the returned signature does not verify under the configured public key"
            )
        return signature

    def _send_request(self, request: bytes) -> bytes:
        try:
            return self._call_with_retries(request)
        except grpc.RpcError as error:
            # Do not chain the gRPC error: it contains the server's unredacted message.
            reason = Reason.SIGNER_UNREACHABLE if error.code() in UNREACHABLE else Reason.SIGNER_REFUSED
            raise self._signer_error(
                reason, f"{error.code().name}, {self._sanitize(error.details() or '')}"
            ) from None

    def _call_with_retries(self, request: bytes) -> bytes:
        """Repeat a request whose connection has failed. That is safe, because a digest has only one BLS signature."""
        call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = self._channel.unary_unary(METHOD)
        metadata = (("authorization", self._api_key),) if self._api_key else ()
        deadline = time.monotonic() + self.timeout_s
        for pause_s in RETRY_PAUSES_S:
            try:
                return call(request, timeout=deadline - time.monotonic(), metadata=metadata)
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.UNAVAILABLE or time.monotonic() + pause_s >= deadline:
                    raise
            time.sleep(pause_s)
        return call(request, timeout=deadline - time.monotonic(), metadata=metadata)

    def _parse_signature(self, response: bytes) -> G1Point:
        try:
            signature = SignGenericResponse.FromString(response).signature
            return G1Point.from_bytes(signature)
        except (ProtobufError, PointError) as error:
            problem = (
                error.detail
                if isinstance(error, PointError)
                else "The response is not a valid SignGeneric message."
            )
            raise self._signer_error(Reason.SIGNER_FALSE, problem.rstrip(".")) from None

    def _signer_error(self, reason: Reason, problem: str) -> SignerError:
        return SignerError(reason, f"Cerberus at {self.address}, key {self.key_id}: {problem}.")

    def _sanitize(self, text: str) -> str:
        """Sanitize a server message for logs: truncate it, and remove credentials and unprintable characters."""
        for secret in (self._api_key, self._password):
            text = text.replace(secret, "…") if secret else text
        return printable(truncate(text, MAX_LOGGED_CHARACTERS))


def _open_channel(config: CerberusConfig) -> grpc.Channel:
    options = (*OPTIONS, *grpc_options_to_fail_when_dead())
    if config.plaintext:
        return grpc.insecure_channel(config.address, options)
    roots = read_key_file(config.ca_file) if config.ca_file is not None else None
    return grpc.secure_channel(config.address, grpc.ssl_channel_credentials(roots), options)


def _read_optional_secret(path: Path | None) -> str:
    return "" if path is None else read_plaintext_secret(path)


def _parse_public_key(text: str, backend: Backend) -> PublicKey:
    data = bytes.fromhex(text.removeprefix("0x"))
    try:
        key = PublicKey(G1Point.from_bytes(data[:G1_BYTES]), G2Point.from_bytes(data[G1_BYTES:], backend))
    except PointError as error:
        raise unusable_key_error(f"The configured public key is invalid. {error.detail}") from error
    if not is_same_key(key.g1, key.g2, backend):
        raise unusable_key_error("The configured public key's G1 and G2 points belong to different keys.")
    return key
