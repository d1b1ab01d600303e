"""Whoever signs for an operator: in this process, or in another one that keeps the keys and the journal."""

from collections.abc import Mapping
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol

from agent.signer.unsigned import UnsignedAttestation, UnsignedObservation
from hourglass.certificate.operator_table import CurveType
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.identifiers import Address, ChainTime, OperatorSetId
from messages.types import Attestation, Observation

AHEAD_S = 86_400
"""How far the chain's time may be ahead of this machine's. What is noted can't be taken back, so a mistake would
keep an operator from signing for as long."""


class SignedBefore(NamedTuple):
    """What was signed in a slot and its rounds."""

    observation: Observation | None
    attestations: tuple[Attestation, ...]


class OperatorSigner(Protocol):
    """What `agent.signer.signer.Signer` does, which says what each of these promises.

    Every method may block for an fsync or a request: call it in a thread. Each may raise SignerError.
    """

    @property
    def operator(self) -> Address:
        """Who signs; known without asking anybody."""
        ...

    @property
    def public_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """What it signs with for each set, in the form of `key_in` in `hourglass.certificate.certification`. Empty if
        another process has the keys, which may be given others at any time."""
        ...

    def ask_keys(self) -> Mapping[tuple[OperatorSetId, CurveType], bytes]:
        """The same as of now, also if another process has the keys; empty if that is of an earlier release, and does
        not say. Good for a warning, and for nothing that is refused later on."""
        ...

    @property
    def waits_for_others(self) -> bool:
        """Do its answers depend on another process, such as a remote key? A slow one must not hold up the rest."""
        ...

    def one_commit(self) -> AbstractContextManager[None]:
        """Around several questions by one thread, if it waits for nobody else: they share one fsync. No answer may
        leave before its end, and none at all if that raises SignerError."""
        ...

    def may_recall(self, slot: ObservationSlot) -> bool:
        """Has `recall` to be asked? False: nothing was signed there. Known at once, so it needs no thread."""
        ...

    def recall(self, slot: ObservationSlot) -> SignedBefore:
        """What was signed in this slot and its rounds."""
        ...

    def vouch(self, now: ChainTime, trusted_s: int) -> bool:
        """At the start: may what it remembers be incomplete? Then attempts that have begun are signed no more."""
        ...

    def stay_alive(self, now: ChainTime) -> None:
        """It is in use, at this chain time."""
        ...

    def observe(self, unsigned: UnsignedObservation) -> Observation:
        """The signed observation of its slot."""
        ...

    def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        """The attestation of its result."""
        ...
