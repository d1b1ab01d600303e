"""Where there is no wheel of coincurve, signatures are the same to the bit."""

import importlib.util
import sys
from types import ModuleType

import pytest

from hourglass.certificate import ecdsa

ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
SECRETS = (1, 2, ORDER - 1, 0x5EC2E7 << 200)
DIGESTS = (bytes(32), bytes(range(32)), b"\xff" * 32)


@pytest.fixture
def plain(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """The same module, as Python 3.14 has it."""
    monkeypatch.setitem(sys.modules, "coincurve", None)
    spec = importlib.util.spec_from_file_location("plain_ecdsa", ecdsa.__file__)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    assert module.sign_recoverable.__globals__ is not ecdsa.sign_recoverable.__globals__
    return module


@pytest.mark.parametrize("number", SECRETS)
def test_both_sign_and_recover_alike(plain: ModuleType, number: int) -> None:
    secret = number.to_bytes(32, "big")
    assert plain.public_key_of(secret) == ecdsa.public_key_of(secret)
    for digest in DIGESTS:
        signature = ecdsa.sign_recoverable(secret, digest)
        assert plain.sign_recoverable(secret, digest) == signature
        assert plain.recovered_key(signature, digest) == ecdsa.public_key_of(secret)


@pytest.mark.parametrize("r", [0, 1, 5, ORDER - 1, ORDER, ORDER + 1, 2**256 - 1])
@pytest.mark.parametrize("s", [0, 1, ORDER - 1, ORDER, 2**256 - 1])
@pytest.mark.parametrize("v", [0, 1])
def test_both_reject_alike(plain: ModuleType, r: int, s: int, v: int) -> None:
    signature = r.to_bytes(32, "big") + s.to_bytes(32, "big") + bytes([v])
    assert plain.recovered_key(signature, DIGESTS[1]) == ecdsa.recovered_key(signature, DIGESTS[1])
