"""The Keccak-256 hash function, from the fastest available library."""

try:
    from sha3 import keccak_256
except ImportError:
    # Fall back to eth-hash, which is slower to import and to run, if safe-pysha3 is not installed.
    from eth_hash.auto import keccak as keccak
else:

    def keccak(data: bytes) -> bytes:  # type: ignore[misc]
        """Return the 32-byte Keccak-256 hash of the data."""
        digest: bytes = keccak_256(data).digest()
        return digest
