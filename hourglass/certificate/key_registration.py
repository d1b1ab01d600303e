"""The arguments of EigenLayer's `KeyRegistrar.registerKey`: the key's data, and a proof of possession."""

from dataclasses import dataclass

from hourglass.bls.signatures import BlsSigner
from hourglass.certificate.digests import ecdsa_key_registration_digest, key_registration_digest
from hourglass.certificate.ecdsa import EcdsaSigner
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import Address, ChainId, Digest, OperatorSetId

REGISTER_KEY = "registerKey(address,(address,uint32),bytes,bytes)"


@dataclass(frozen=True, slots=True)
class KeyRegistration:
    """The registration of an operator's key for an operator set."""

    operator: Address
    operator_set: OperatorSetId
    digest: Digest
    """The digest that the key signs to prove that the operator holds the key.

    The digest covers the operator, operator set, key, chain and registrar contract.
    """
    key_data: bytes
    """The public key: 192 bytes (G1, then G2) for BN254, or the 20-byte address for secp256k1."""
    proof: bytes
    """The proof of possession: a 64-byte signature for BN254, or 65 bytes for secp256k1."""

    @property
    def calldata(self) -> bytes:
        """The calldata of `registerKey`, to be sent from the operator's account."""
        arguments = self.operator, self.operator_set, self.key_data, self.proof
        return parse_function_signature(REGISTER_KEY).encode_calldata(arguments)


def bn254_registration(
    registrar: Address, chain_id: ChainId, operator: Address, operator_set: OperatorSetId, key: BlsSigner
) -> KeyRegistration:
    """Build the key registration for a BN254 operator set. Raises SignerError if a remote signer fails."""
    data = key.public_key.key_data
    digest = key_registration_digest(registrar, chain_id, operator, operator_set, data)
    return KeyRegistration(operator, operator_set, digest, data, key.sign(digest).to_bytes())


def ecdsa_registration(
    registrar: Address, chain_id: ChainId, operator: Address, operator_set: OperatorSetId, key: EcdsaSigner
) -> KeyRegistration:
    """Build the key registration for an ECDSA operator set. Raises SignerError if a remote signer fails."""
    digest = ecdsa_key_registration_digest(registrar, chain_id, operator, operator_set, key.address)
    return KeyRegistration(operator, operator_set, digest, bytes(key.address), key.sign(digest))
