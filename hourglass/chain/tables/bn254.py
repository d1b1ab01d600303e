"""Operator tables read from the chain, rebuilt locally, and accepted only if they match the verifier's root."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from hourglass.bls.curve import G1Point, G2Point
from hourglass.bls.signatures import default_backend
from hourglass.certificate.certificates import is_same_key
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, PointError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, OperatorSetId, ReferenceTimestamp

COEFFICIENT_BYTES = 16
"""Size in bytes of the random coefficients used to check all operators' keys at once. With 128 bits, a wrong key passes
with probability 2⁻¹²⁸.
"""

CallVerifier = Callable[[bytes], Awaitable[bytes]]
"""A function that calls the verifier with the given calldata and returns the return data."""


@dataclass(frozen=True, slots=True)
class Verifier:
    """Calls the view functions of a certificate verifier."""

    call: CallVerifier
    abi: Contract
    name: str
    """The verifier's name in error messages."""

    async def read(self, function: str, *arguments: Any) -> Any:
        """Call a view function and return its first return value. Raises ChainError."""
        return_data = await self.call(self.abi.encode_call(function, *arguments))
        try:
            return self.abi.decode_result(function, return_data)[0]
        except ValueError as error:
            detail = f"{self.name} returned an invalid response to {function}."
            raise ChainError(Reason.TABLE_UNAVAILABLE, detail) from error


async def read_table(
    ask: CallVerifier, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
) -> OperatorTable:
    """Read and verify an operator table from a verifier that stores full tables.

    Raises ChainError with reason TABLE_UNAVAILABLE or TABLE_MISMATCH.
    """
    verifier = Verifier(ask, load_contract("OperatorTable"), f"{operator_set} at {timestamp}: the verifier")
    entries = await verifier.read("getOperatorTable", operator_set, timestamp)
    info = await verifier.read("getOperatorSetInfo", operator_set, timestamp)
    staleness = await verifier.read("maxOperatorTableStaleness", operator_set)
    if not entries:
        raise ChainError(Reason.TABLE_UNAVAILABLE, f"{operator_set} has no table at {timestamp}.")
    backend = default_backend()
    try:
        operators = tuple(
            Operator(address, G1Point(*g1).check(), G2Point(*g2[0], *g2[1]).check(backend), weights)
            for address, g1, g2, weights in entries
        )
        table = OperatorTable(operator_set, timestamp, staleness, operators)
    except (PointError, ValueError) as error:
        raise ChainError(Reason.TABLE_MISMATCH, f"{operator_set} at {timestamp}: {error}") from error
    check_table(table, info)
    return table


def check_table(table: OperatorTable, info: Any) -> None:
    """Raises ChainError(TABLE_MISMATCH) unless the table matches the verifier's `BN254OperatorSetInfo`."""
    root, count, aggregate, totals = info
    rebuilt = (table.root, len(table.operators), (table.aggregate_g1.x, table.aggregate_g1.y))
    if rebuilt != (root, count, tuple(aggregate)) or table.total_weights != tuple(totals):
        detail = f"{table.operator_set} at {table.reference_timestamp}: the verifier's root differs, 0x{root.hex()}."
        raise ChainError(Reason.TABLE_MISMATCH, detail)
    if not _g1_and_g2_keys_match(table):
        detail = (
            f"{table.operator_set} at {table.reference_timestamp}: an operator's G1 and G2 keys do not match."
        )
        raise ChainError(Reason.TABLE_MISMATCH, detail)


def _g1_and_g2_keys_match(table: OperatorTable) -> bool:
    """Check that every operator's G1 and G2 public keys match, with one pairing check: e(Σ cᵢ·g1ᵢ, G2) = e(G1, Σ
    cᵢ·g2ᵢ).

    The verifier's root commits only to the G1 keys. Without this check, an endpoint could forge G2 keys and honest
    signatures would appear invalid. The coefficients are derived from all keys, so no key can be chosen to fit them.
    """
    keys = [(operator.pubkey_g1, operator.pubkey_g2) for operator in table.operators]
    seed = keccak(b"".join(g1.to_bytes() + g2.to_bytes() for g1, g2 in keys))
    coefficients = [
        int.from_bytes(keccak(seed + index.to_bytes(WORD_BYTES, "big"))[:COEFFICIENT_BYTES], "big")
        for index in range(len(keys))
    ]
    g1 = table.backend.g1_linear_combination([g1 for g1, _ in keys], coefficients)
    g2 = table.backend.g2_linear_combination([g2 for _, g2 in keys], coefficients)
    return is_same_key(g1, g2, table.backend)
