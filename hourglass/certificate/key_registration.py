"""The arguments of EigenLayer's `KeyRegistrar.registerKey`: the key's data, and a proof of possession."""

from dataclasses import dataclass

from hourglass.bls.signatures import BlsSigner
from hourglass.certificate.digests import ecdsa_key_registration_digest, key_registration_digest
from hourglass.certificate.ecdsa import EcdsaSigner
from hourglass.workflow.abi_signatures import function
from hourglass.workflow.identifiers import Address, ChainId, Digest, OperatorSetId

REGISTER_KEY = "registerKey(address,(address,uint32),bytes,bytes)"


@dataclass(frozen=True, slots=True)
class KeyRegistration:
    """One key of one operator for one operator set."""

    operator: Address
    operator_set: OperatorSetId
    digest: Digest
    """What the proof signs. It binds operator, set, key, chain and registrar."""
    key_data: bytes
    """192 bytes of a BN254 key, G1 then G2; 20 bytes, its address, of a secp256k1 key."""
    proof: bytes
    """64 bytes of a BN254 key, 65 of a secp256k1 key."""

    @property
    def calldata(self) -> bytes:
        """The call, for the operator's own account to send."""
        arguments = self.operator, self.operator_set, self.key_data, self.proof
        return function(REGISTER_KEY).calldata(arguments)


def bn254_registration(
    registrar: Address, chain_id: ChainId, operator: Address, operator_set: OperatorSetId, key: BlsSigner
) -> KeyRegistration:
    """The registration for a set whose curve is BN254. Raises SignerError if a remote key does not sign."""
    data = key.public_key.key_data
    digest = key_registration_digest(registrar, chain_id, operator, operator_set, data)
    return KeyRegistration(operator, operator_set, digest, data, key.sign(digest).to_bytes())


def ecdsa_registration(
    registrar: Address, chain_id: ChainId, operator: Address, operator_set: OperatorSetId, key: EcdsaSigner
) -> KeyRegistration:
    """The registration for a set whose curve is ECDSA. Raises SignerError if a remote key does not sign."""
    digest = ecdsa_key_registration_digest(registrar, chain_id, operator, operator_set, key.address)
    return KeyRegistration(operator, operator_set, digest, bytes(key.address), key.sign(digest))
