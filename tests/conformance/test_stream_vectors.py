"""The stream vectors match the code, and the format that docs/protocol.md describes."""

from dataclasses import replace
from typing import Any

import pytest
from conformance.stream_vectors import SOURCE, TABLES, build
from eth_abi.packed import encode_packed
from eth_hash.auto import keccak
from support import samples
from support.vectors import load

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.errors import RefusedError

VECTORS = load("stream_proofs")


def raw(text: str) -> bytes:
    return bytes.fromhex(text[2:])


def check(proof: StreamProof, curve: str) -> None:
    proof.check(SOURCE, TABLES[curve], samples.THRESHOLD, samples.BACKEND)


def test_the_code_still_produces_the_vectors() -> None:
    assert build() == VECTORS


@pytest.mark.parametrize("tree", VECTORS["trees"], ids=lambda tree: len(tree["values"]))
def test_trees_match_a_separate_implementation(tree: dict[str, Any]) -> None:
    leaves = {}
    for leaf in tree["values"]:
        id = raw(leaf["key"]) if leaf["key"].startswith("0x") else keccak(leaf["key"].encode())
        fields = 0, id, int(leaf["value"]), int(leaf["confidence"])
        node = leaves[id] = keccak(encode_packed(["uint8", "bytes32", "int64", "uint64"], fields))
        assert (id, node) == (raw(leaf["id"]), raw(leaf["leaf"]))
        for sibling in leaf["path"]:
            node = keccak(b"\1" + b"".join(sorted([node, raw(sibling)])))
        assert node == raw(tree["root"])
    level = [leaves[id] for id in sorted(leaves)]
    while len(level) > 1:
        pairs = [sorted(level[start : start + 2]) for start in range(0, len(level), 2)]
        level = [keccak(b"\1" + b"".join(pair)) if len(pair) == 2 else pair[0] for pair in pairs]
    assert level == [raw(tree["root"])]


@pytest.mark.parametrize("case", VECTORS["proofs"], ids=lambda case: case["name"])
def test_a_proof_verifies_only_with_a_quorum(case: dict[str, Any]) -> None:
    proof = StreamProof.decode(raw(case["proof"]))
    assert proof.encode() == raw(case["proof"])
    assert [leaf.value for leaf in proof.keyed] == [int(leaf["value"]) for leaf in case["values"]]
    if case["has_quorum"]:
        check(proof, case["curve"])
    else:
        with pytest.raises(RefusedError, match="Too little"):
            check(proof, case["curve"])


@pytest.mark.parametrize("changes", [{"value": 1}, {"confidence": 1}, {"id": bytes(32)}, {"path": ()}])
def test_a_changed_keyed_value_is_rejected(changes: dict[str, Any]) -> None:
    case = next(case for case in VECTORS["proofs"] if case["values"])
    proof = StreamProof.decode(raw(case["proof"]))
    *others, last = proof.keyed
    with pytest.raises(RefusedError, match="not under the signed root"):
        check(replace(proof, keyed=(*others, last._replace(**changes))), case["curve"])
