"""The unsigned observation and attestation types, which are the only inputs that a signer signs.

An import rule (`.importlinter`) allows only the signer and `agent.verification` to import these classes. The type
checker rejects anything else as a signer's argument, so no other module can request a signature.
"""

from dataclasses import dataclass, field

from hourglass.certificate.observations import SetKey
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.workflow.identifiers import Address, ChainTime, InputsHash, OperatorSetId, ReferenceTimestamp
from messages.types import Attestation


@dataclass(frozen=True, slots=True)
class UnsignedObservation:
    """The fields of an observation, before it is signed."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    value: bytes
    set_key: SetKey | None = None
    """The operator's key in the attempt's table, whose type selects the curve. Agents up to release 0.6.0 omit it."""


@dataclass(frozen=True, slots=True)
class UnsignedAttestation:
    """The fields of a result's attestation, before it is signed."""

    slot: Slot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    reference_timestamp: ReferenceTimestamp
    result: bytes
    began: ChainTime
    """The earliest chain time at which this slot could have been signed. The signer refuses the slot if its journal may
    be incomplete for that time.
    """
    ecdsa_domain: bytes | None = None
    """The verifier's domain separator for an ECDSA operator set. None if the operator set signs with BN254 keys."""
    head_time: ChainTime | None = field(default=None, compare=False)
    """The agent's chain time. This field and the next two serve deferrals. Agents up to release 0.7.0 omit them."""
    slot_began: ChainTime | None = field(default=None, compare=False)
    """Set if `began` also covers the speculative rounds: the same time for this round alone."""
    follows_alarm: bool | None = field(default=None, compare=False)
    """True if the inputs contain an alarm. Its time limits speculation, so no deferral has to."""
    conflicts_from: ChainTime | None = field(default=None, compare=False)
    """A tighter bound than `began`, from `agent.rules.signing_times`. It counts only if it follows the signer's
    restart. Signers up to release 0.7.0 cannot check that, and ignore the field.
    """
    stream_began: ChainTime | None = field(default=None, compare=False)
    """Set for a tick of a stream with `until`: the attempt's start."""

    def with_signature(self, operator: Address, signature: bytes) -> Attestation:
        """Build the attestation from these fields and the given signature."""
        fields = self.inputs_hash, self.reference_timestamp, self.result
        return Attestation(self.slot, self.operator_set, operator, *fields, signature)


@dataclass(frozen=True, slots=True)
class Deferral:
    """A request to promise that nothing new is signed in a scope before a time."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    began: ChainTime
    """The earliest chain time at which anything in the scope could have been signed."""
    until: ChainTime
    """The promised time. With 0, the signer only checks that its journal covers the scope."""
    is_speculation: bool
    """True if the scope is the execution's speculative rounds, and False if it is the attempt's round 0."""
    conflicts_from: ChainTime | None = None
    """See `UnsignedAttestation.conflicts_from`."""
