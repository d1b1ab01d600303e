"""The test that a build of mcl must pass when it loads."""

from hourglass.bls.curve import G1_GENERATOR, G2_GENERATOR, Backend


def run_self_test(backend: Backend) -> None:
    """Raise ImportError unless the backend rejects a false pairing equation of alt_bn128, and accepts a true one."""
    doubled = backend.g1_sum([G1_GENERATOR, G1_GENERATOR])
    holds = backend.pairing_is_one([(doubled, G2_GENERATOR), (-G1_GENERATOR, G2_GENERATOR)])
    if holds or not backend.pairing_is_one(
        [(doubled, G2_GENERATOR), (-G1_GENERATOR, backend.g2_linear_combination([G2_GENERATOR], [2]))]
    ):
        raise ImportError("the library fails its self-test for alt_bn128")
