"""A digest that remembers its preimage is the same 32 bytes wherever it goes."""

import copy
import pickle

from eth_hash.auto import keccak
from hypothesis import given
from hypothesis import strategies as st

from hourglass.certificate.digests import HashedDigest


@given(st.binary(max_size=80))
def test_digest_equals_its_hash_and_survives_copying(preimage: bytes) -> None:
    digest, plain = HashedDigest(preimage), bytes(keccak(preimage))
    for other_digest in (
        digest,
        copy.copy(digest),
        copy.deepcopy(digest),
        pickle.loads(pickle.dumps(digest)),
    ):
        assert other_digest == plain
        assert hash(other_digest) == hash(plain)
        assert {other_digest: 1}[plain] == 1
        assert other_digest.preimage == preimage
        assert other_digest.hex() == plain.hex()
