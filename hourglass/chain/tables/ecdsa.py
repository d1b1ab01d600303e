"""Reads ECDSA operator tables. These tables have no Merkle root, so each is checked against its total stake."""

from collections.abc import Awaitable, Callable

from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.tables.bn254 import CallVerifier, Verifier
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address, OperatorSetId, ReferenceTimestamp

HolderOf = Callable[[OperatorSetId, Address], Awaitable[Address]]


async def has_ecdsa_table(
    ask: CallVerifier, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
) -> bool:
    """Return True if the ECDSA verifier has a table for the operator set at this timestamp. Raises ChainError."""
    return bool(await _ecdsa_verifier(ask).read("isReferenceTimestampSet", operator_set, timestamp))


async def read_ecdsa_table(
    ask: CallVerifier, operator_set: OperatorSetId, timestamp: ReferenceTimestamp, holder_of: HolderOf | None
) -> EcdsaOperatorTable:
    """Read and verify an ECDSA operator table.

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
