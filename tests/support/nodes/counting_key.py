"""A mock of a remote BLS key that counts its signing requests."""

from dataclasses import dataclass

from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import LocalBlsSigner, PublicKey


@dataclass(slots=True)
class CountingKey:
    """Signs with a local key."""

    kept: LocalBlsSigner
    asked: int = 0

    @property
    def public_key(self) -> PublicKey:
        return self.kept.public_key

    def sign(self, digest: bytes) -> G1Point:
        self.asked += 1
        return self.kept.sign(digest)
