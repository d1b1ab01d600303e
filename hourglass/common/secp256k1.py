"""The three operations of libsecp256k1 that Ethereum's signatures need.

This module calls the C library that btclib-secp256k1 bundles. That package's own wrappers register a callback, which
needs memory that is both writable and executable, and the nodes' systemd units forbid such memory.

The C functions read fixed lengths, and abort the process on a recovery ID above 3. Both are checked before a call.
"""

import os

from btclib_secp256k1 import CData, ffi, lib

SCALAR_BYTES = 32
"""The length of a secret key, of a digest, and of each of r and s."""
COMPACT_BYTES = 2 * SCALAR_BYTES
UNCOMPRESSED_KEY_BYTES = 65

# The values of SECP256K1_CONTEXT_NONE and SECP256K1_EC_UNCOMPRESSED in secp256k1.h.
_CONTEXT_FLAGS = 1
_UNCOMPRESSED = 2

_INVALID_SECRET = "A secret key must be above 0 and below the order of secp256k1."


def _create_context() -> CData:
    """Return a blinded context. Blinding protects secret keys against side channels, and changes no signature."""
    context = lib.secp256k1_context_create(_CONTEXT_FLAGS)
    if not lib.secp256k1_context_randomize(context, os.urandom(SCALAR_BYTES)):
        raise RuntimeError("libsecp256k1 could not blind its context. Reinstall btclib-secp256k1.")
    return context


_CONTEXT = _create_context()
"""Nothing changes the context after its creation, so threads may share it."""


def sign_recoverable(secret: bytes, digest: bytes) -> bytes:
    """Return a deterministic (RFC 6979), low-s signature of 65 bytes: r ‖ s ‖ v, with v 0 or 1.

    Raises ValueError if the secret key is invalid, or the digest does not have 32 bytes.
    """
    key = _require_scalar(secret, "secret key")
    message = _require_scalar(digest, "digest")
    signature = ffi.new("secp256k1_ecdsa_recoverable_signature *")
    if not lib.secp256k1_ecdsa_sign_recoverable(_CONTEXT, signature, message, key, ffi.NULL, ffi.NULL):
        raise ValueError(_INVALID_SECRET)
    compact = ffi.new("unsigned char[]", COMPACT_BYTES)
    v = ffi.new("int *")
    lib.secp256k1_ecdsa_recoverable_signature_serialize_compact(_CONTEXT, compact, v, signature)
    return bytes(compact) + bytes([v[0]])


def recovered_key(signature: bytes, digest: bytes) -> bytes | None:
    """Recover the signer's 64-byte public key from r ‖ s ‖ v, or return None if the arguments are invalid."""
    if len(signature) != COMPACT_BYTES + 1 or len(digest) != SCALAR_BYTES:
        return None
    compact = bytes(signature[:COMPACT_BYTES])
    v = signature[COMPACT_BYTES]
    if v not in (0, 1):
        return None
    parsed = ffi.new("secp256k1_ecdsa_recoverable_signature *")
    if not lib.secp256k1_ecdsa_recoverable_signature_parse_compact(_CONTEXT, parsed, compact, v):
        return None
    key = ffi.new("secp256k1_pubkey *")
    if not lib.secp256k1_ecdsa_recover(_CONTEXT, key, parsed, bytes(digest)):
        return None
    return _serialize(key)


def public_key_of(secret: bytes) -> bytes:
    """Return the 64-byte public key of a secret key. Raises ValueError if the secret key is invalid."""
    key = ffi.new("secp256k1_pubkey *")
    if not lib.secp256k1_ec_pubkey_create(_CONTEXT, key, _require_scalar(secret, "secret key")):
        raise ValueError(_INVALID_SECRET)
    return _serialize(key)


def _serialize(key: CData) -> bytes:
    """Return x ‖ y of a public key, without SEC 1's prefix byte."""
    output = ffi.new("unsigned char[]", UNCOMPRESSED_KEY_BYTES)
    length = ffi.new("size_t *", UNCOMPRESSED_KEY_BYTES)
    lib.secp256k1_ec_pubkey_serialize(_CONTEXT, output, length, key, _UNCOMPRESSED)
    return bytes(output)[1:]


def _require_scalar(value: bytes, name: str) -> bytes:
    if len(value) != SCALAR_BYTES:
        raise ValueError(f"A {name} must have {SCALAR_BYTES} bytes, but this one has {len(value)}.")
    return bytes(value)
