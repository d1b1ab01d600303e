"""Signs and verifies observations, with the operator's account or with its signing key for the operator set.

    account     65 bytes   ECDSA signature by the operator's address
    ECDSA set   65 bytes   ECDSA signature by the registered key
    BN254 set  129 bytes   ECDSA signature by an observation key ‖ the registered key's BLS signature for that key

Every operator observes a different value, so BLS signatures on observations would cost each node one pairing per
operator and tick. The authorization of an observation key never changes, so a node verifies it once.
"""

from dataclasses import dataclass, field
from enum import Enum, auto
from functools import lru_cache

from hourglass.bls.curve import G1Point, G2Point
from hourglass.bls.signatures import BlsSigner, default_backend, verify
from hourglass.certificate.digests import (
    SignedObservation,
    observation_digest,
    observation_key_digest,
    observation_seed_digest,
)
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, address_of, recover_signer, sign_digest
from hourglass.certificate.slots import ObservationSlot
from hourglass.common.keccak import keccak
from hourglass.errors import PointError
from hourglass.workflow.identifiers import Address, Digest, InputsHash, OperatorSetId

MAX_AUTHORIZATIONS = 8_192
"""Number of verified authorizations that a node remembers: enough for eight operator sets of the maximum size."""

SetKey = G2Point | Address
"""An operator's registered public key for a BN254 or an ECDSA operator set."""


class SignedWith(Enum):
    """The key that vouches for an observation."""

    ACCOUNT = auto()
    SET_KEY = auto()
    """Nodes up to release 0.6.0 reject such an observation, and every proposal that contains one."""


@dataclass(frozen=True, slots=True)
class ObservationKey:
    """A secp256k1 key that a BLS key has authorized to sign one operator's observations in one operator set."""

    secret: bytes = field(repr=False)
    authorization: bytes

    @classmethod
    def derive(cls, key: BlsSigner, operator: Address, operator_set: OperatorSetId) -> ObservationKey:
        """Derive the observation key, which is the same on every call. Raises SignerError if a remote key fails.

        The secret is the hash of a signature that is never published, so a remote key can derive it too.
        """
        secret = bytes(keccak(key.sign(observation_seed_digest(operator, operator_set)).to_bytes()))
        authorization = key.sign(observation_key_digest(operator, operator_set, address_of(secret)))
        return cls(secret, authorization.to_bytes())

    def sign(self, digest: Digest) -> bytes:
        """Return the signature, followed by the key's authorization."""
        return sign_digest(self.secret, digest) + self.authorization


def authenticate_observation(
    observation: SignedObservation,
    slot: ObservationSlot,
    operator_set: OperatorSetId,
    inputs: InputsHash,
    set_key: SetKey | None,
) -> SignedWith | None:
    """Return which of the operator's keys signed the observation for this slot and these inputs, if any did."""
    signature = observation.signature[:SIGNATURE_BYTES]
    authorization = observation.signature[SIGNATURE_BYTES:]
    signer = recover_signer(observation_digest(slot, operator_set, inputs, observation.value), signature)
    if signer is None:
        return None
    if not authorization:
        if signer == observation.operator:
            return SignedWith.ACCOUNT
        return SignedWith.SET_KEY if signer == set_key else None
    is_authorized = isinstance(set_key, G2Point) and _is_authorized(
        set_key, observation.operator, operator_set, signer, authorization
    )
    return SignedWith.SET_KEY if is_authorized else None


@lru_cache(MAX_AUTHORIZATIONS)
def _is_authorized(
    set_key: G2Point, operator: Address, operator_set: OperatorSetId, signer: Address, authorization: bytes
) -> bool:
    try:
        signature = G1Point.from_bytes(authorization)
    except PointError:
        return False
    return verify(
        set_key, observation_key_digest(operator, operator_set, signer), signature, default_backend()
    )
