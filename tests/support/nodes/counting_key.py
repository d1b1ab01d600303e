"""A mock of a remote BLS key that counts its signing requests."""

from dataclasses import dataclass

from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import LocalBlsSigner, PublicKey


@dataclass(slots=True)
class CountingKey:
    """Signs with a local key."""

    local_signer: LocalBlsSigner
    sign_count: int = 0

    @property
    def public_key(self) -> PublicKey:
        return self.local_signer.public_key

    def sign(self, digest: bytes) -> G1Point:
        self.sign_count += 1
        return self.local_signer.sign(digest)
