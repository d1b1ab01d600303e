"""Bugs that the long forms of the memory test and of the conformance tests used to catch in CI."""

from mutants.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "slow: a session keeps the time of every response",
        "an aggregator's memory grows with each tick",
        "aggregator/attempt/timings.py",
        "del known[next(iter(known))]",
        "pass",
        test="tests/simulation/test_memory_of_nodes.py::test_nodes_take_no_more_memory_after_more_ticks",
    ),
    Mutant(
        "slow: py_ecc checks only the last pairing",
        "a node without mcl rejects every certificate",
        "hourglass/bls/reference.py",
        "product *= bn128.pairing(",
        "product = bn128.pairing(",
        test="tests/conformance/test_certificate_vectors.py::"
        "test_certificates_are_judged_and_built_as_the_verifier_does",
    ),
    Mutant(
        "slow: a keystore's scalar is not reduced",
        "DevKit's keystores do not open",
        "hourglass/keystores/bn254.py",
        'int.from_bytes(plaintext, "big") % SUBGROUP_ORDER',
        'int.from_bytes(plaintext, "big")',
        test="tests/conformance/test_keystores.py::test_a_keystore_opens_with_its_password",
    ),
)
