"""An AVS's own verifiers never accept what EigenLayer's reject for the same table, and return the same weights.

The vectors come from EigenLayer's bytecode. Generated cases are compared with the mocks, which the same vectors check.
"""

from functools import partial
from typing import Any

import pytest
from conformance.generated_certificates import MAY_BE_STRICTER, VALID, compare
from support.chain.own_verifiers import (
    BACKEND,
    LIFETIME_S,
    Verifier,
    bls_key,
    build_table,
    build_verify_call,
)
from support.vectors import load, raw

from hourglass.bls.signatures import sign
from hourglass.certificate.digests import key_registration_digest
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.localnet.anvil import Anvil
from hourglass.workflow.identifiers import Address, CurveType, OperatorSetId, ReferenceTimestamp

pytestmark = pytest.mark.processes

BN254, ECDSA = load("certificates_end_to_end"), load("ecdsa_certificates")
MOCKS = {CurveType.BN254: "OperatorTable", CurveType.ECDSA: "EcdsaOperatorTable"}
TWO_WEIGHT_TYPES = "two stake types, index 2 absent"
"""The vector that cannot apply, because a snapshot has one stake weight type."""
NOBODY_SIGNS = "nobody signs: all witnesses, zero signature, zero apk"
"""EigenLayer's verifier accepts this vector with a weight of zero."""
STALE = "stale: maxStaleness 999, age 1000"
"""This vector's set is not listed, and has the first two keys of set 1. Own tables have one fixed lifetime."""


async def publish_in_mock(
    mock: Verifier, operator_set: OperatorSetId, members: dict[bytes, int]
) -> ReferenceTimestamp:
    await mock.send("configureOperatorSet", operator_set, LIFETIME_S)
    if mock.curve is CurveType.ECDSA:
        rows = [(address_of(secret), address_of(secret), [weight]) for secret, weight in members.items()]
        await mock.send("publishTable", operator_set, rows)
    else:
        for secret, weight in members.items():
            operator, key = address_of(secret), bls_key(secret).public_key(BACKEND).key_data
            digest = key_registration_digest(mock.address, mock.anvil.chain_id, operator, operator_set, key)
            proof = sign(bls_key(secret), digest, BACKEND).to_bytes()
            await mock.send("registerOperator", operator_set, operator, key, proof, [weight])
        await mock.send("publishTable", operator_set)
    return ReferenceTimestamp(await mock.read("latestReferenceTimestamp", operator_set))


@pytest.mark.parametrize("curve", MOCKS, ids=lambda curve: curve.name)
@pytest.mark.parametrize(
    "sizes",
    [
        pytest.param([1, 4, 5], id="small"),
        pytest.param(
            [*range(1, 18), 33], id="exhaustive", marks=[pytest.mark.soak, pytest.mark.timeout(900)]
        ),
    ],
)
async def test_generated_certificates_have_the_same_outcome_in_both_verifiers(
    curve: CurveType, sizes: list[int]
) -> None:
    async with Anvil.start() as anvil:
        mock = await Verifier.deploy(anvil, curve, MOCKS[curve], anvil.accounts[0].address)
        own = await Verifier.deploy_own(anvil, curve, source=mock.address)
        outcomes = await compare(own, mock, partial(publish_in_mock, mock), seed=1, sizes=sizes)
    differences = {case for case in outcomes if not case[1].startswith("both")}
    assert differences <= {(name, "only reference accepts") for name in MAY_BE_STRICTER}
    # The mocks accept negative offsets, which EigenLayer's BN254 verifier rejects.
    assert not outcomes["top bit of a word", "both accept"]
    assert {outcomes[name, "both accept"] for name in VALID} == {2 * len(sizes)}
    assert outcomes["expired", "both reject"] == 2 * len(sizes)
    assert outcomes[
        "reversed signatures" if curve is CurveType.ECDSA else "reversed witnesses", "both reject"
    ]


async def verify_vector(
    verifier: Verifier, operator_set: OperatorSetId, case: dict[str, Any], time: int
) -> Any:
    """Return the decoded result, or the revert data in hexadecimal."""
    certificate = raw(case["abi_encoded_certificate"])
    call = build_verify_call(operator_set, certificate, is_ecdsa=verifier.curve is CurveType.ECDSA)
    try:
        return verifier.contract.decode_result("verifyCertificate", await verifier.call(call, time))
    except RpcRefusedError as error:
        return "0x" + error.data.hex()


def expected_outcome(case: dict[str, Any]) -> Any:
    expected = case["expected"]
    if "revert" in expected:
        return expected["revert"].partition("output: ")[2].removesuffix(" }")
    weights = tuple(map(int, expected["signed_weights"]))
    return (weights, tuple(map(Address.parse, expected["signers"]))) if "signers" in expected else (weights,)


async def test_the_bn254_vectors_have_eigenlayers_weights_and_errors_unless_nobody_signs() -> None:
    cases = {case["name"]: case for case in BN254["cases"] if case["name"] != TWO_WEIGHT_TYPES}
    operators = {listed["id"]: listed["operators"] for listed in BN254["operator_sets"]}
    operators[cases[STALE]["operator_set"]["id"]] = operators[1][:2]
    outcomes, installed = {}, set()
    async with Anvil.start(genesis_timestamp=BN254["clock"]) as anvil:
        verifier = await Verifier.deploy_own(anvil, CurveType.BN254)
        for name, case in cases.items():
            operator_set = OperatorSetId(
                Address.parse(case["operator_set"]["avs"]), case["operator_set"]["id"]
            )
            timestamp = case["reference_timestamp"]
            if operator_set not in installed:
                rows = operators[operator_set.number]
                members = {int(row["sk"]).to_bytes(32): int(row["weights"][0]) for row in rows}
                await verifier.install(build_table(operator_set, timestamp, members, None))
                installed.add(operator_set)
            time = timestamp + LIFETIME_S + 1 if name == STALE else BN254["clock"]
            outcomes[name] = await verify_vector(verifier, operator_set, case, time)
    rejected = "0x" + verifier.contract.error_selector("VerificationFailed").hex()
    assert outcomes == {name: expected_outcome(case) for name, case in cases.items()} | {
        NOBODY_SIGNS: rejected
    }


async def test_the_ecdsa_vectors_have_eigenlayers_weights_signers_and_errors() -> None:
    operator_set = OperatorSetId(Address.parse(ECDSA["operator_set"]["avs"]), ECDSA["operator_set"]["id"])
    members = {raw(row["private_key"]): int(row["weights"][0]) for row in ECDSA["operators"]}
    timestamp = ECDSA["reference_timestamp"]
    async with Anvil.start(genesis_timestamp=timestamp) as anvil:
        verifier = await Verifier.deploy_own(anvil, CurveType.ECDSA, Address.parse(ECDSA["verifier"]))
        await verifier.install(
            build_table(operator_set, timestamp, members, await verifier.domain_separator())
        )
        outcomes = [await verify_vector(verifier, operator_set, case, timestamp) for case in ECDSA["cases"]]
    assert outcomes == [expected_outcome(case) for case in ECDSA["cases"]]
