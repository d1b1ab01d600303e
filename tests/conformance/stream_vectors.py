"""Builds `data/stream_proofs.json`, against which the Solidity and TypeScript verifiers are checked.

Regenerate it with `PYTHONPATH=tests .venv/bin/python tests/conformance/stream_vectors.py`. Signatures are
deterministic, so the file changes only if a format does. Integers that may exceed 2**53 are decimal strings.
"""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

from support import samples

from hourglass.bls.signatures import sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.ecdsa import sign_digest
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable, certify_ecdsa
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, PhaseIndex, Round, Tick
from hourglass.workflow.streams.keyed.keys import key_id
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

SOURCE = StreamSource(
    samples.CHAIN_ID, samples.MACHINE, Address(b"\xcc" * 20), "perps", PhaseIndex(0), b"spot", samples.SET
)
DEFINITION_HASH = keccak(b"a definition")
HEX_KEY = "0x" + keccak(b"an ID that is used as a key").hex()
VALUES = {
    "BTC/USD": (9_512_345_000_000, 1_250_000_000),
    "ETH/USD": (351_020_000_000, 0),
    HEX_KEY: (100_000_001, 7),
    "funding": (-42, 3),
    "€/¥": (2**63 - 1, 2**64 - 1),
    "lowest": (-(2**63), 1),
    "zero": (0, 0),
}
ECDSA_VERIFIER = Address(b"\xec" * 20)
ECDSA_DOMAIN = keccak(
    abi.encode(
        ["bytes32", "bytes32", "bytes32", "address"],
        [
            keccak(b"EIP712Domain(string name,string version,address verifyingContract)"),
            keccak(b"EigenLayer"),
            keccak(b"1"),
            str(ECDSA_VERIFIER),
        ],
    )
)
ECDSA_TABLE = EcdsaOperatorTable(
    samples.SET,
    samples.TIMESTAMP,
    0,
    tuple(
        EcdsaOperator(operator.address, operator.address, operator.weights)
        for operator in samples.TABLE.operators
    ),
    ECDSA_DOMAIN,
)
TABLES: dict[str, AnyTable] = {"bn254": samples.TABLE, "ecdsa": ECDSA_TABLE}


def hexed(data: bytes) -> str:
    return "0x" + data.hex()


def described(tree: KeyedTree, keys: Any) -> list[dict[str, Any]]:
    return [
        {
            "key": key,
            "id": hexed(proven.id),
            "value": str(proven.value),
            "confidence": str(proven.confidence),
            "leaf": hexed(proven.leaf),
            "path": [*map(hexed, proven.path)],
        }
        for key in keys
        if (proven := tree.prove(key_id(key)))
    ]


def certified(proof: StreamProof, table: AnyTable, signers: range) -> StreamProof:
    about = proof.message_hash(SOURCE)
    digest = table.digest(about)
    if isinstance(table, EcdsaOperatorTable):
        by_account = {
            samples.OPERATORS[signer_index]: sign_digest(samples.SECRETS[signer_index], digest)
            for signer_index in signers
        }
        return replace(proof, certificate=certify_ecdsa(table, about, by_account).encode())
    by = {
        samples.OPERATORS[signer_index]: sign(samples.KEYS[signer_index], digest, samples.BACKEND)
        for signer_index in signers
    }
    return replace(proof, certificate=certify(table, about, by, samples.BACKEND).encode())


def proof_case(curve: str, format: StreamFormat, signers: range) -> dict[str, Any]:
    tree, is_keyed = KeyedTree.from_mapping(VALUES), format is StreamFormat.KEYED
    keys = [*VALUES][: len(signers)] if is_keyed else []
    value = tree.root if is_keyed else (500_100).to_bytes(32, "big")
    definition = DEFINITION_HASH[: format.definition_bytes]
    signed = StreamValue(ChainTime(samples.STARTED_AT + 299), 298, value, definition, format)
    unsigned = StreamProof(2, 7, Address(b"\x11" * 20), Attempt(1), Tick(300), Round(0), signed, b"")
    proof = replace(certified(unsigned, TABLES[curve], signers), tree=tree).with_keys(map(key_id, keys))
    stake = sum(samples.WEIGHTS[signer_index] for signer_index in signers)
    return {
        "name": f"{curve}, format {format}, {len(signers)} of 5 signers",
        "curve": curve,
        "format": int(format),
        "signed_stake": stake,
        "has_quorum": stake * 10_000 >= samples.THRESHOLD * sum(samples.WEIGHTS),
        "time": signed.time,
        "count": signed.count,
        "value": hexed(value),
        "definition_hash": hexed(definition),
        "values": described(tree, keys),
        "execution_id": hexed(proof.compute_execution_id(SOURCE)),
        "signed": hexed(signed.encode()),
        "message_hash": hexed(proof.message_hash(SOURCE)),
        "digest": hexed(TABLES[curve].digest(proof.message_hash(SOURCE))),
        "proof": hexed(proof.encode()),
    }


def build() -> dict[str, Any]:
    trees = [KeyedTree.from_mapping(dict([*VALUES.items()][:size])) for size in (1, 2, 3, 5, 7)]
    table = samples.TABLE
    return {
        "trees": [{"root": hexed(tree.root), "values": described(tree, tree.keys.names)} for tree in trees],
        "source": {
            "chain_id": SOURCE.chain_id,
            "state_machine": str(SOURCE.state_machine),
            "creator": str(SOURCE.creator),
            "workflow": SOURCE.workflow,
            "phase_index": SOURCE.phase_index,
            "payload": hexed(SOURCE.payload),
            "avs": str(SOURCE.operator_set.avs),
            "operator_set": SOURCE.operator_set.number,
            "threshold": samples.THRESHOLD,
        },
        "tables": {
            "bn254": {
                "reference_timestamp": table.reference_timestamp,
                "root": hexed(table.root),
                "aggregate_g1": [str(table.aggregate_g1.x), str(table.aggregate_g1.y)],
                "total_weights": [*table.total_weights],
                "operators": [
                    {
                        "address": str(operator.address),
                        "g1": [str(operator.pubkey_g1.x), str(operator.pubkey_g1.y)],
                        "weights": [*operator.weights],
                    }
                    for operator in table.operators
                ],
            },
            "ecdsa": {
                "reference_timestamp": table.reference_timestamp,
                "verifier": str(ECDSA_VERIFIER),
                "domain_separator": hexed(ECDSA_DOMAIN),
                "total_weights": [*table.total_weights],
                "operators": [
                    {"key": str(operator.key), "weights": [*operator.weights]}
                    for operator in ECDSA_TABLE.operators
                ],
            },
        },
        "proofs": [
            proof_case(curve, format, range(signers))
            for curve in TABLES
            for format in StreamFormat
            for signers in ((5, 3, 2) if format is StreamFormat.KEYED else (4,))
        ],
    }


if __name__ == "__main__":
    (Path(__file__).parent / "data" / "stream_proofs.json").write_text(json.dumps(build(), indent=1) + "\n")
