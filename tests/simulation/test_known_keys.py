"""The simulations' shortcut for pairing checks gives the backend's own results."""

from itertools import product

from hourglass.bls.curve import G1_GENERATOR, G1_IDENTITY, G2_GENERATOR, G2_IDENTITY, hash_to_g1
from hourglass.bls.signatures import default_backend

DIGEST = bytes(range(32))
PAIRING_IS_ONE = type(default_backend()).pairing_is_one
"""The real method, because fixtures run after the import."""


def test_the_shortcut_agrees_with_the_pairing_for_known_and_unknown_keys() -> None:
    backend = default_backend()
    first, second = (backend.g2_linear_combination([G2_GENERATOR], [scalar]) for scalar in (5, 7))
    weighted = backend.g2_linear_combination([first, second], [2, 3])
    keys = first, backend.g2_sum([first, second]), weighted, -first, G2_IDENTITY
    signatures = [backend.sign(DIGEST, scalar) for scalar in (5, 12, 31)]
    signatures += [-signatures[0], G1_IDENTITY, G1_GENERATOR]
    valid = 0
    for key, signature in product(keys, signatures):
        pairs = [(signature, G2_GENERATOR), (-hash_to_g1(DIGEST), key)]
        assert backend.pairing_is_one(pairs) is PAIRING_IS_ONE(backend, pairs)
        valid += backend.pairing_is_one(pairs)
    assert valid == len(keys)
