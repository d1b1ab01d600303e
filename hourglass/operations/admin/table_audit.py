"""Reads an operator set on all chains for `TakeoverRule`, so that every command judges the same facts."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from hourglass.certificate.certificates import Certificate, EcdsaCertificate
from hourglass.certificate.ecdsa import recover_signers
from hourglass.certificate.takeover_rule import TableWeights, Takeover, TakeoverRule
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.comparison import COMPARED_AGE_S, Comparison, compare_tables
from hourglass.chain.tables.own import BN254_VERIFIER, ECDSA_VERIFIER
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.chain.tables.stored import HandoverTerms, StoredTable, VerifierAtBlock, has_expired
from hourglass.common.timestamps import format_timestamp
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, CurveType, OperatorSetId

HEADER_BYTES = 32
ROW_BYTES = 36
"""The sizes in a snapshot. Mirrors `Snapshots.sol`."""
SEARCHED_S = COMPARED_AGE_S + OWN_TABLE_LIFETIME_S
"""The age of the oldest true table from which forgers can have handed over to a table that is still compared."""
FORGERS_ADVICE = (
    "The guardian must run `hourglass guardian stop` at once, which stops every chain. The owner ejects the signers, "
    "and resets the chains with `hourglass avs apply`."
)
LEAVERS_ADVICE = (
    "After an honest exit, a handover ends this within half an hour. If those operators were ejected, keep the chain "
    "stopped until `hourglass avs apply` has reset it."
)


@dataclass(frozen=True, slots=True)
class ChainAudit:
    """An operator set on one destination chain."""

    now: int
    comparison: Comparison
    latest: StoredTable | None = None
    terms: HandoverTerms | None = None
    takeover: Takeover | None = None
    """None also if the chain has a false table already."""


@dataclass(frozen=True, slots=True)
class SetAudit:
    """An operator set on the stake chain and on its destination chains."""

    tables: Sequence[StoredTable]
    """The stake chain's unexpired tables, oldest first."""
    operators: Mapping[Address, Address]
    """The current members, by the ID that their rows have."""
    rule: TakeoverRule
    chains: Mapping[int, ChainAudit]


def decode_weights(table: StoredTable) -> TableWeights:
    """Return the rows of a table's snapshot."""
    starts = range(HEADER_BYTES, HEADER_BYTES + table.rows * ROW_BYTES, ROW_BYTES)
    rows = (table.snapshot[start : start + ROW_BYTES] for start in starts)
    weights = {Address(row[:ADDRESS_BYTES]): int.from_bytes(row[ADDRESS_BYTES:]) for row in rows}
    return TableWeights(table.timestamp, weights)


def describe_takeover(takeover: Takeover, key: OperatorSetId) -> str:
    """Return a sentence on who can give a chain a false table."""
    who = "The signers of a false handover" if takeover.is_by_forgers else "Operators that have left"
    return (
        f"{who} can give this chain a false table of operator set {key.number}, through the table of "
        f"{format_timestamp(takeover.timestamp)}."
    )


async def list_audited_sets(source: EvmChain, verifiers: Iterable[Address]) -> dict[OperatorSetId, Address]:
    """Return the verifier of each set that has had a table. Raises ChainError.

    A set that the AVS file has dropped counts too, because consumers may still trust it.
    """
    return {
        key: verifier
        for verifier in verifiers
        if await source.has_code(verifier)
        for key in await OwnVerifier.at(source, verifier).operator_sets()
    }


async def audit_set(
    source: EvmChain, destinations: Sequence[EvmChain], verifier: Address, key: OperatorSetId
) -> SetAudit:
    """Compare a set's tables on every destination chain, and find who can forge further ones. Raises ChainError."""
    copies = [await VerifierAtBlock.at_head(chain, verifier) for chain in destinations]
    # The stake chain is read last, so that it shows every true table that a destination has.
    original = await VerifierAtBlock.at_head(source, verifier)
    comparisons = [await compare_tables(original, copy, key) for copy in copies]
    tables = await original.read_tables_after(key, max(0, original.block.timestamp - OWN_TABLE_LIFETIME_S))
    operators: dict[Address, Address] = {}
    forgeries: dict[int, frozenset[Address]] = {}
    if await original.read_latest_timestamp(key):
        operators, is_ecdsa = await _read_members(OwnVerifier.at(source, verifier), key)
        for chain, copy, comparison in zip(destinations, copies, comparisons, strict=True):
            for table in await _list_forged_from(original, copy, key) if comparison.false_table else ():
                signers = await _read_signers(chain, copy, key, table, is_ecdsa=is_ecdsa)
                forgeries[table.timestamp] = signers.union(forgeries.get(table.timestamp, ()))
    rule = TakeoverRule([decode_weights(table) for table in tables], frozenset(operators), forgeries)
    chains = {
        int(chain.chain_id): await _audit_chain(copy, key, comparison, rule)
        for chain, copy, comparison in zip(destinations, copies, comparisons, strict=True)
    }
    return SetAudit(tables, operators, rule, chains)


async def _audit_chain(
    verifier: VerifierAtBlock, key: OperatorSetId, comparison: Comparison, rule: TakeoverRule
) -> ChainAudit:
    now = verifier.block.timestamp
    if not (timestamp := await verifier.read_latest_timestamp(key)):
        return ChainAudit(now, comparison)
    terms = await verifier.read_terms(key)
    takeover = None
    if comparison.false_table is None and not has_expired(timestamp, now):
        takeover = rule.find_takeover(timestamp, terms.threshold, terms.min_stake)
    return ChainAudit(now, comparison, await verifier.require_table(key, timestamp), terms, takeover)


async def _read_members(verifier: OwnVerifier, key: OperatorSetId) -> tuple[dict[Address, Address], bool]:
    """Return the members by row ID, and True for ECDSA keys. The latest table may not show an ejection yet."""
    chain = verifier.chain
    manager = await verifier.read_one("allocationManager")
    (members,) = await chain.view(load_contract("LocalAllocationManager"), manager, "getMembers", key)
    read_keys = partial(
        chain.view, load_contract("LocalKeyRegistrar"), await verifier.read_one("keyRegistrar")
    )
    (curve,) = await read_keys("getOperatorSetCurveType", key)
    if curve != CurveType.ECDSA:
        return {member: member for member in members}, False
    return {(await read_keys("getECDSAAddress", key, member))[0]: member for member in members}, True


async def _list_forged_from(
    source: VerifierAtBlock, destination: VerifierAtBlock, key: OperatorSetId
) -> list[StoredTable]:
    """Return the destination chain's true tables that were handed over to a false one.

    Forgers can store any number of tables, so the search follows the stake chain's tables instead.
    """
    copies = []
    for genuine in await source.read_tables_after(key, max(0, source.block.timestamp - SEARCHED_S)):
        copy = await destination.read_table(key, genuine.timestamp)
        if copy is not None and copy.snapshot == genuine.snapshot:
            copies.append(copy)
    innocent = {copy.previous for copy in copies} | {await destination.read_latest_timestamp(key)}
    return [copy for copy in copies if copy.timestamp not in innocent]


async def _read_signers(
    chain: EvmChain, destination: VerifierAtBlock, key: OperatorSetId, table: StoredTable, *, is_ecdsa: bool
) -> frozenset[Address]:
    """Return the rows that signed the handover from a table, or all rows if the endpoint lacks the handover's log."""
    contract = load_contract(ECDSA_VERIFIER if is_ecdsa else BN254_VERIFIER)
    rows = list(decode_weights(table).weights)
    topics = contract.event_topic("TableHandedOver"), key.key
    read = partial(chain.logs_matching, destination.address, topics)
    async for _, logs in search_in_ranges(read, table.block, destination.block.number):
        for _, fields in filter(None, (contract.event(list(log.topics), log.data) for log in logs)):
            signed = (EcdsaCertificate if is_ecdsa else Certificate).decode(fields["certificate"])
            if signed.reference_timestamp != table.timestamp:
                continue
            if isinstance(signed, Certificate):
                return frozenset(
                    row for index, row in enumerate(rows) if index not in signed.non_signer_indices
                )
            request = "calculateCertificateDigest", table.timestamp, signed.message_hash
            (digest,) = await chain.view(contract, destination.address, *request)
            return frozenset(filter(None, recover_signers(digest, signed.signatures)))
    return frozenset(rows)
