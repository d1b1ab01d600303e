"""keccak-256."""

try:
    from sha3 import keccak_256
except ImportError:
    # Slower to load and to hash, for environments without safe-pysha3.
    from eth_hash.auto import keccak as keccak
else:

    def keccak(data: bytes) -> bytes:  # type: ignore[misc]
        """32 bytes."""
        digest: bytes = keccak_256(data).digest()
        return digest
