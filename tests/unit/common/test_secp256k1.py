"""libsecp256k1 signs and recovers exactly as the pure-Python eth-keys does, and no argument can crash the process."""

import subprocess
import sys

import pytest
from eth_keys.backends.native.main import NativeECCBackend
from eth_keys.datatypes import PrivateKey, Signature

from hourglass.common.secp256k1 import public_key_of, recovered_key, sign_recoverable

ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
SECRETS = (1, 2, ORDER - 1, 0x5EC2E7 << 200)
DIGESTS = (bytes(32), bytes(range(32)), b"\xff" * 32)
SECRET = (7).to_bytes(32, "big")
PLAIN = NativeECCBackend()
HARDENED = """
import ctypes, sys
PR_SET_MDWE = 65
if sys.platform != "linux" or ctypes.CDLL(None).prctl(PR_SET_MDWE, 1, 0, 0, 0):
    sys.exit(77)
from hourglass.certificate.ecdsa import address_of, recover_signer, sign_digest
secret = bytes(31) + b"\\x07"
assert recover_signer(bytes(32), sign_digest(secret, bytes(32))) == address_of(secret)
"""


def recover_plainly(signature: bytes, digest: bytes) -> bytes | None:
    try:
        return PLAIN.ecdsa_recover(digest, Signature(signature, backend=PLAIN)).to_bytes()
    except Exception:  # eth-keys raises a different error type for each defect
        return None


@pytest.mark.parametrize("number", SECRETS)
def test_both_sign_and_recover_alike(number: int) -> None:
    secret = number.to_bytes(32, "big")
    plain = PrivateKey(secret, PLAIN)
    assert public_key_of(secret) == plain.public_key.to_bytes()
    for digest in DIGESTS:
        signature = sign_recoverable(secret, digest)
        assert signature == PLAIN.ecdsa_sign(digest, plain).to_bytes()
        assert recovered_key(signature, digest) == public_key_of(secret)


@pytest.mark.parametrize("r", [0, 1, 5, ORDER - 1, ORDER, ORDER + 1, 2**256 - 1])
@pytest.mark.parametrize("s", [0, 1, ORDER - 1, ORDER, 2**256 - 1])
@pytest.mark.parametrize("v", [0, 1])
def test_both_reject_alike(r: int, s: int, v: int) -> None:
    signature = r.to_bytes(32, "big") + s.to_bytes(32, "big") + bytes([v])
    assert recovered_key(signature, DIGESTS[1]) == recover_plainly(signature, DIGESTS[1])


def test_a_wrong_length_or_recovery_id_recovers_nothing() -> None:
    signature = sign_recoverable(SECRET, DIGESTS[1])
    wrong = [b"", signature[:-1], signature + b"\0", *(signature[:-1] + bytes([v]) for v in range(2, 256))]
    assert {recovered_key(candidate, DIGESTS[1]) for candidate in wrong} == {None}
    assert {recovered_key(signature, digest) for digest in (b"", DIGESTS[1][:-1], DIGESTS[1] + b"\0")} == {
        None
    }


@pytest.mark.parametrize("secret", [b"", SECRET[1:], SECRET + b"\0", bytes(32), ORDER.to_bytes(32, "big")])
def test_an_invalid_secret_key_is_refused(secret: bytes) -> None:
    with pytest.raises(ValueError, match="secret key must"):
        public_key_of(secret)
    with pytest.raises(ValueError, match="secret key must"):
        sign_recoverable(secret, DIGESTS[1])


@pytest.mark.parametrize("length", [0, 31, 33])
def test_only_a_digest_of_32_bytes_is_signed(length: int) -> None:
    with pytest.raises(ValueError, match=f"this one has {length}"):
        sign_recoverable(SECRET, bytes(length))


@pytest.mark.processes
def test_signing_needs_no_executable_memory_and_raises_no_warning() -> None:
    """The systemd units set MemoryDenyWriteExecute, and authors may test with warnings as errors."""
    finished = subprocess.run([sys.executable, "-W", "error", "-c", HARDENED], capture_output=True, text=True)
    if finished.returncode == 77:
        pytest.skip("only Linux 6.3 and later can forbid executable memory with prctl")
    assert finished.returncode == 0, finished.stderr
