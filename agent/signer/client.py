"""An agent's signer that is another process: asked, and believed in nothing that can be checked.

Asking twice is harmless: a signer answers the same question the same way. So a connection that has died is replaced,
and the question asked once more. Connections are kept for the next question, and a thread has one to itself.
"""

import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field

from agent.signer.config import RemoteSignerConfig, host_and_port
from agent.signer.port import SignedBefore
from agent.signer.unsigned import UnsignedAttestation, UnsignedObservation
from agent.signer.wire import (
    LENGTH_BYTES,
    Answer,
    AskSigned,
    Failed,
    Named,
    Noted,
    NoteTime,
    Question,
    Who,
    decode_answer,
    encode_question,
    frame_length,
)
from hourglass.certificate.ecdsa import is_authentic
from hourglass.certificate.operator_table import CurveType
from hourglass.certificate.slots import ObservationSlot
from hourglass.errors import ConfigError, DecodeError, SignerError
from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow.identifiers import Address, ChainTime, OperatorSetId
from messages.types import Attestation, Observation

MAX_IDLE = 4
"""Connections kept for later."""

Connect = Callable[[], socket.socket]


@dataclass(slots=True)
class RemoteSigner:
    """An `OperatorSigner`. Opened with `open`; usable from several threads."""

    operator: Address
    _where: str
    """Its socket or address, for whoever has to look there."""
    _connect: Connect
    _timeout_s: float
    _is_committed: bool = False
    """The agent's `committed_to_judge`."""
    _idle: list[socket.socket] = field(default_factory=list)
    _turn: threading.Lock = field(default_factory=threading.Lock)

    @classmethod
    @contextmanager
    def open(cls, config: RemoteSignerConfig, is_committed: bool = False) -> Iterator["RemoteSigner"]:
        """Blocks for one question. Raises ConfigError(KEY_UNUSABLE) for a certificate, SignerError(SIGNER_UNREACHABLE),
        and SIGNER_FALSE if it signs for somebody else: an agent that can't sign had better not start. With
        `is_committed`, a signer of an earlier release raises SIGNER_REFUSED."""
        where = str(config.socket or config.address)
        made = cls(Address.parse(config.operator), where, _connecting(config), config.timeout_s, is_committed)
        try:
            made.ask_keys()
            yield made
        finally:
            made.close()

    @property
    def public_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """None are known."""
        return {}

    def ask_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """Raises SignerError(SIGNER_UNREACHABLE), and SIGNER_FALSE if it signs for another operator."""
        named = self._ask(Who())
        if not isinstance(named, Named) or named.operator != self.operator:
            raise SignerError(Reason.SIGNER_FALSE, f"It does not sign for {self.operator}.")
        return {(one.operator_set, one.curve): one.key for one in named.keys or ()}

    @property
    def waits_for_others(self) -> bool:
        """It does nothing else."""
        return True

    def one_commit(self) -> AbstractContextManager[None]:
        """The journal is the other process's."""
        return nullcontext()

    def close(self) -> None:
        """Its connections."""
        with self._turn:
            while self._idle:
                self._idle.pop().close()

    def may_recall(self, slot: ObservationSlot) -> bool:
        """Only the other process knows."""
        return True

    def recall(self, slot: ObservationSlot) -> SignedBefore:
        """Like `Signer.recall`; of very many rounds the latest."""
        answer = self._ask(AskSigned(slot))
        if not isinstance(answer, SignedBefore):
            raise _false("It does not say what it signed")
        others = {one.slot.observation_slot for one in answer.attestations} - {slot}
        if others or (answer.observation is not None and answer.observation.slot != slot):
            raise _false("It recalls another slot")
        return answer

    def vouch(self, now: ChainTime, trusted_s: int) -> bool:
        """Like `Signer.vouch`; how long a journal is trusted stands in the signer's own settings."""
        answer = self._ask(NoteTime(now))
        if not isinstance(answer, Noted):
            raise _false("It did not note the time")
        return answer.doubtful

    def stay_alive(self, now: ChainTime) -> None:
        """Like `Signer.stay_alive`. A signer that has started since takes it as `vouch`, and signs nothing before."""
        self.vouch(now, 0)

    def observe(self, unsigned: UnsignedObservation) -> Observation:
        """Like `Signer.observe`."""
        answer, slot = self._ask(unsigned), unsigned.slot
        if not isinstance(answer, Observation) or answer.slot != slot or answer.operator != self.operator:
            raise _false("It was asked for an observation of this operator in this slot")
        if not is_authentic(answer.observation, slot, answer.operator_set, answer.inputs_hash):
            raise _false("Its observation is not signed by this operator")
        return answer

    def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        """Like `Signer.attest`."""
        answer = self._ask(unsigned)
        if not isinstance(answer, Attestation) or unsigned.signed(self.operator, answer.signature) != answer:
            raise _false("It attests to something else than it was asked for")
        return answer

    # ── How ───────────────────────────────────────────────────────────────────────────────────────────

    def _ask(self, question: Question) -> Answer:
        try:
            frame = encode_question(question, self._is_committed)
        except DecodeError as error:
            raise SignerError(Reason.SIGNER_REFUSED, error.detail) from error
        with self._turn:
            kept = self._idle.pop() if self._idle else None
        try:
            answer = self._exchange(frame, kept)
        except (OSError, EOFError) as error:
            why = getattr(error, "strerror", None) or str(error) or type(error).__name__
            raise SignerError(Reason.SIGNER_UNREACHABLE, f"{self._where}: {why}.") from error
        except DecodeError as error:
            raise _false(error.detail.rstrip(".")) from error
        if isinstance(answer, Failed):
            if self._is_committed and answer.reason_code == Reason.UNKNOWN_MESSAGE.code:
                detail = (
                    f"The signer at {self._where} is of an earlier release, which could get an operator with "
                    "`committed_to_judge` slashed: update the signer."
                )
                raise SignerError(Reason.SIGNER_REFUSED, detail)
            raise SignerError(reason_by_code(answer.reason_code) or Reason.SIGNER_REFUSED, answer.detail)
        return answer

    def _exchange(self, frame: bytes, kept: socket.socket | None) -> Answer:
        if kept is not None:
            try:
                return self._on(kept, frame)
            except TimeoutError:
                raise
            except (OSError, EOFError):
                pass  # the signer has started anew since: a new connection tells
        return self._on(self._connect(), frame)

    def _on(self, connection: socket.socket, frame: bytes) -> Answer:
        try:
            connection.settimeout(self._timeout_s)
            connection.sendall(frame)
            answer = decode_answer(_exactly(connection, frame_length(_exactly(connection, LENGTH_BYTES))))
        except BaseException:
            connection.close()
            raise
        with self._turn:
            keep = len(self._idle) < MAX_IDLE
            if keep:
                self._idle.append(connection)
        if not keep:
            connection.close()
        return answer

    def __repr__(self) -> str:
        return f"RemoteSigner({self.operator})"


def _exactly(connection: socket.socket, length: int) -> bytes:
    received = bytearray()
    while len(received) < length:
        part = connection.recv(length - len(received))
        if not part:
            raise EOFError("the signer closed the connection")
        received += part
    return bytes(received)


def _connecting(config: RemoteSignerConfig) -> Connect:
    if config.socket is not None:
        path = str(config.socket)
        return lambda: _to_socket(path, config.timeout_s)
    if config.address is None:
        raise ConfigError(Reason.INVALID_CONFIG, "The settings name no signer.")
    host, port = host_and_port(config.address)
    context = _tls(config)
    return lambda: _to_address(host, port, context, config.timeout_s)


def _to_socket(path: str, timeout_s: float) -> socket.socket:
    made = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        made.settimeout(timeout_s)
        made.connect(path)
    except OSError:
        made.close()
        raise
    return made


def _to_address(host: str, port: int, context: ssl.SSLContext, timeout_s: float) -> socket.socket:
    plain = socket.create_connection((host, port), timeout_s)
    try:
        return context.wrap_socket(plain, server_hostname=host)
    except OSError:
        plain.close()
        raise


def _tls(config: RemoteSignerConfig) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=config.ca_file)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        if config.client_certificate_file is not None:
            # No password is ever asked for: an encrypted key is refused instead of prompting.
            context.load_cert_chain(config.client_certificate_file, config.client_key_file, password="")
    except (OSError, ValueError, TypeError) as error:
        named = f"{config.ca_file}, {config.client_certificate_file}, {config.client_key_file}"
        raise ConfigError(Reason.KEY_UNUSABLE, f"{named}: {type(error).__name__}.") from error
    return context


def _false(detail: str) -> SignerError:
    return SignerError(Reason.SIGNER_FALSE, f"{detail}.")
