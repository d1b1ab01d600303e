"""Operator tables read from a verifier, rebuilt locally, and accepted only if they match its root or total stake."""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any

from hourglass.bls.curve import G1Point, G2Point
from hourglass.bls.signatures import default_backend
from hourglass.certificate.certificates import is_same_key
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.certificate.operator_table import Operator, OperatorTable
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, PointError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address, OperatorSetId, ReferenceTimestamp

COEFFICIENT_BYTES = 16
"""Size in bytes of the random coefficients used to check all operators' keys at once. With 128 bits, a wrong key passes
with probability 2⁻¹²⁸.
"""

CallVerifier = Callable[[bytes], Awaitable[bytes]]
"""A function that calls the verifier with the given calldata and returns the return data."""


HolderOf = Callable[[OperatorSetId, Address], Awaitable[Address]]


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
    return build_table(operator_set, timestamp, staleness, entries, info)


def build_table(
    operator_set: OperatorSetId,
    timestamp: ReferenceTimestamp,
    staleness: int,
    entries: Iterable[Any],
    info: Any,
) -> OperatorTable:
    """Build a table from `IOperatorTable.OperatorEntry` rows. Raises ChainError as `check_table` does."""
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


async def has_ecdsa_table(
    ask: CallVerifier, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
) -> bool:
    """Return True if the ECDSA verifier has a table for the operator set at this timestamp. Raises ChainError."""
    return bool(await _ecdsa_verifier(ask).read("isReferenceTimestampSet", operator_set, timestamp))


async def read_ecdsa_table(
    ask: CallVerifier, operator_set: OperatorSetId, timestamp: ReferenceTimestamp, holder_of: HolderOf | None
) -> EcdsaOperatorTable:
    """Read an ECDSA operator table. Such a table has no Merkle root, so it is checked against its total stake.

    `holder_of` maps a key to its operator, for verifiers that store only keys, as EigenLayer's does. Raises ChainError
    with reason TABLE_UNAVAILABLE or TABLE_MISMATCH.
    """
    verifier = _ecdsa_verifier(ask)
    if holder_of is None:
        rows = await verifier.read("getOperatorTable", operator_set, timestamp)
    else:
        infos = await verifier.read("getOperatorInfos", operator_set, timestamp)
        holders = await gather_or_cancel(holder_of(operator_set, key) for key, _ in infos)
        rows = [(holder, *info) for holder, info in zip(holders, infos, strict=True)]
    totals = await verifier.read("getTotalStakeWeights", operator_set, timestamp)
    staleness = await verifier.read("maxOperatorTableStaleness", operator_set)
    separator = await verifier.read("domainSeparator")
    if not rows:
        raise ChainError(Reason.TABLE_UNAVAILABLE, f"{operator_set} has no table at {timestamp}.")
    if len(separator) != WORD_BYTES:
        raise ChainError(Reason.TABLE_MISMATCH, f"{operator_set}: the verifier has no domain separator.")
    try:
        operators = tuple(EcdsaOperator(operator, key, weights) for operator, key, weights in rows)
        table = EcdsaOperatorTable(operator_set, timestamp, staleness, operators, separator)
    except ValueError as error:
        raise ChainError(Reason.TABLE_MISMATCH, f"{operator_set} at {timestamp}: {error}") from error
    if table.total_weights != totals:
        detail = f"{operator_set} at {timestamp}: the verifier holds another total stake, {totals}."
        raise ChainError(Reason.TABLE_MISMATCH, detail)
    return table


def _ecdsa_verifier(ask: CallVerifier) -> Verifier:
    return Verifier(ask, load_contract("EcdsaOperatorTable"), "The ECDSA verifier")
