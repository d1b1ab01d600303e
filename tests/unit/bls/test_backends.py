"""Three backends that must agree on everything, and the checks on every point from outside."""

import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st
from support.effort import share
from support.nodes.bls_backends import BACKENDS, MCL, MCL_BUILDS, REFERENCE, WASM, needs_native
from support.nodes.bn254 import verify_sum

from hourglass.bls.curve import (
    FIELD_MODULUS,
    G1_GENERATOR,
    G1_IDENTITY,
    G2_GENERATOR,
    G2_IDENTITY,
    SUBGROUP_ORDER,
    Backend,
    G1Point,
    G2Point,
    hash_to_g1,
    python_square_root,
)
from hourglass.bls.reference import bn128
from hourglass.bls.signatures import SecretKey, sign, verify
from hourglass.errors import ConfigError, PointError

scalars = st.integers(1, SUBGROUP_ORDER - 1)
digests = st.binary(min_size=32, max_size=32)
DIGEST = bytes(range(32))
FQ2 = bn128.FQ2


@settings(max_examples=max(100, share(400)))
@given(scalars, digests)
@example(1, bytes(32))
@example(SUBGROUP_ORDER - 1, b"\xff" * 32)
@example(2, FIELD_MODULUS.to_bytes(32))
@example(2, (FIELD_MODULUS - 1).to_bytes(32))
def test_both_sign_alike(scalar: int, digest: bytes) -> None:
    secret = SecretKey(scalar)
    assert sign(secret, digest, MCL) == sign(secret, digest, WASM) == sign(secret, digest, REFERENCE)


@needs_native
@given(st.integers(0, FIELD_MODULUS - 1))
def test_both_find_the_same_square_root(number: int) -> None:
    from hourglass.bls.mcl_library import square_root

    assert square_root(number) == python_square_root(number)


@settings(max_examples=max(100, share(400)))
@given(st.lists(scalars, max_size=6))
def test_both_sum_alike_in_g1(values: list[int]) -> None:
    points = [MCL.g1_linear_combination([G1_GENERATOR], [value]) for value in values]
    assert MCL.g1_sum(points) == WASM.g1_sum(points) == REFERENCE.g1_sum(points)
    for backend in MCL_BUILDS:
        assert backend.g1_sum([*points, *(-point for point in points)]) == G1_IDENTITY


@given(st.lists(st.integers(1, 2**64), max_size=4), st.lists(st.integers(0, 2**64), min_size=4, max_size=4))
def test_both_combine_alike(values: list[int], coefficients: list[int]) -> None:
    g1 = [MCL.g1_linear_combination([G1_GENERATOR], [value]) for value in values]
    g2 = [MCL.g2_linear_combination([G2_GENERATOR], [value]) for value in values]
    used = coefficients[: len(values)]
    assert (
        MCL.g1_linear_combination(g1, used)
        == WASM.g1_linear_combination(g1, used)
        == REFERENCE.g1_linear_combination(g1, used)
    )
    assert (
        MCL.g2_linear_combination(g2, used)
        == WASM.g2_linear_combination(g2, used)
        == REFERENCE.g2_linear_combination(g2, used)
    )
    assert MCL.g2_sum(g2) == WASM.g2_sum(g2) == REFERENCE.g2_sum(g2)
    for backend in MCL_BUILDS:
        assert backend.g2_sum([*g2, *(-point for point in g2)]).is_identity


@pytest.mark.parametrize("backend", BACKENDS, ids=lambda backend: backend.name)
def test_a_signature_verifies_and_every_change_of_it_does_not(backend: Backend) -> None:
    secret = SecretKey(7)
    key = secret.public_key(backend).g2
    signature = sign(secret, DIGEST, backend)
    assert verify(key, DIGEST, signature, backend)
    assert not verify(key, bytes(32), signature, backend)
    assert not verify(key, DIGEST, -signature, backend)
    assert not verify(SecretKey(8).public_key(backend).g2, DIGEST, signature, backend)
    assert not verify(key, DIGEST, G1_IDENTITY, backend)
    assert not verify(G2_IDENTITY, DIGEST, G1_IDENTITY, backend)


@given(st.lists(scalars, min_size=1, max_size=5, unique=True), digests)
def test_a_sum_of_signatures_verifies_under_the_sum_of_keys(values: list[int], digest: bytes) -> None:
    # Keys that cancel each other out verify nothing, as the contract has it.
    assume(sum(values) % SUBGROUP_ORDER)
    secret_keys = [SecretKey(value) for value in values]
    for backend in MCL_BUILDS:
        keys = [secret.public_key(backend).g2 for secret in secret_keys]
        signatures = [sign(secret, digest, backend) for secret in secret_keys]
        assert verify_sum(keys, digest, signatures, backend)
        assert not verify_sum(keys, digest, [*signatures[:-1], -signatures[-1]], backend)


@given(st.binary(max_size=80))
def test_any_bytes_are_rejected_as_a_point_with_a_point_error(data: bytes) -> None:
    with pytest.raises(PointError):
        G1Point.from_bytes(data)


@settings(max_examples=200)
@given(digests, st.integers(0, 511))
def test_a_point_survives_its_bytes_and_no_flipped_bit_does(digest: bytes, bit: int) -> None:
    point = hash_to_g1(digest)
    data = point.to_bytes()
    assert G1Point.from_bytes(data) == point
    flipped = (int.from_bytes(data, "big") ^ 1 << bit).to_bytes(len(data), "big")
    with pytest.raises(PointError):
        G1Point.from_bytes(flipped)


@pytest.mark.parametrize(
    ("point", "why"),
    [
        (G1Point(1, 3), "not on the curve"),
        (G1Point(0, 0), "identity"),
        (G1Point(1 + FIELD_MODULUS, 2), "field modulus"),
        (G1Point(1, 2 + FIELD_MODULUS), "field modulus"),
    ],
)
def test_each_bad_g1_point_has_its_own_answer(point: G1Point, why: str) -> None:
    with pytest.raises(PointError, match=why):
        G1Point.from_bytes(point.to_bytes())


def off_subgroup() -> G2Point:
    """On the twist, outside the r-order subgroup: found by trying small x."""
    order = FIELD_MODULUS**2
    for x in range(1, 200):
        square = FQ2([x, 0]) ** 3 + FQ2([3, 0]) / FQ2([9, 1])
        if square ** ((order - 1) // 2) != FQ2.one():
            continue
        # Square root in F_p² for p ≡ 3 mod 4.
        a = square ** ((FIELD_MODULUS - 3) // 4)
        root = a * square
        alpha = a * root
        other = (FQ2.one() + alpha) ** ((FIELD_MODULUS - 1) // 2) * root
        y = FQ2([0, 1]) * root if alpha == FQ2([-1, 0]) else other
        assert y * y == square
        real, imaginary = (int(part) for part in y.coeffs)
        return G2Point(0, x, imaginary, real)
    raise AssertionError("no point found")


@pytest.mark.parametrize("backend", BACKENDS, ids=lambda backend: backend.name)
def test_each_bad_g2_point_has_its_own_answer(backend: Backend) -> None:
    good = G2_GENERATOR
    assert G2Point.from_bytes(good.to_bytes(), backend) == good
    cases = [
        (G2_IDENTITY, "identity"),
        (G2Point(good.x_imaginary, good.x_real, good.y_imaginary, good.y_real + 1), "not on the curve"),
        (G2Point(good.x_imaginary + FIELD_MODULUS, *good.words[1:]), "field modulus"),
        (G2Point(good.x_real, good.x_imaginary, good.y_real, good.y_imaginary), "not on the curve"),
        (off_subgroup(), "not in the subgroup"),
    ]
    for point, why in cases:
        with pytest.raises(PointError, match=why):
            G2Point.from_bytes(point.to_bytes(), backend)
    with pytest.raises(PointError, match="128 bytes"):
        G2Point.from_bytes(bytes(127), backend)


@pytest.mark.parametrize("order", [10_069, 5_864_401])
def test_key_with_a_component_of_small_order_is_not_in_the_subgroup(order: int) -> None:
    """A fast subgroup check uses an endomorphism, and a wrong one would miss a factor of the cofactor."""
    outside = off_subgroup()
    x, y = FQ2([outside.x_real, outside.x_imaginary]), FQ2([outside.y_real, outside.y_imaginary])
    multiple, remainder = divmod(SUBGROUP_ORDER * (2 * FIELD_MODULUS - SUBGROUP_ORDER), order)
    assert remainder == 0
    x, y = bn128.normalize(bn128.multiply((x, y, FQ2.one()), multiple))
    small = G2Point(*map(int, (*x.coeffs[::-1], *y.coeffs[::-1])))
    for point in (small, REFERENCE.g2_sum([small, G2_GENERATOR])):
        for backend in BACKENDS:
            with pytest.raises(PointError, match="not in the subgroup"):
                point.check(backend)


@pytest.mark.parametrize("scalar", [0, 1, SUBGROUP_ORDER - 1, SUBGROUP_ORDER, 2**256 - 1])
def test_backends_agree_on_extreme_scalars_and_on_the_identity(scalar: int) -> None:
    g1, g2 = [G1_GENERATOR, G1_IDENTITY, G1_GENERATOR], [G2_GENERATOR, G2_IDENTITY, G2_GENERATOR]
    assert len({backend.g1_linear_combination(g1, [scalar, 5, 1]) for backend in BACKENDS}) == 1
    assert len({backend.g2_linear_combination(g2, [scalar, 5, 1]) for backend in BACKENDS}) == 1


def test_a_secret_never_shows_and_is_in_range() -> None:
    secret = SecretKey(123_456_789)
    assert "123456789" not in f"{secret!r}{secret}"
    for scalar in (0, SUBGROUP_ORDER, -1):
        with pytest.raises(ConfigError):
            SecretKey(scalar)
    assert 0 < SecretKey.from_entropy(b"\xff" * 48).scalar < SUBGROUP_ORDER


@given(digests)
def test_a_digests_point_is_on_the_curve(digest: bytes) -> None:
    hash_to_g1(digest).check()
