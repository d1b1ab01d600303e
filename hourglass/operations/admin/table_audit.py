"""Reads an AVS's operator sets on all chains for `TakeoverRule`, so that every command judges the same facts."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.ecdsa import recover_signers
from hourglass.certificate.ecdsa_table import EcdsaCertificate
from hourglass.certificate.takeover_rule import TableWeights, Takeover, TakeoverRule
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.comparison import COMPARED_AGE_S, Comparison, compare_tables
from hourglass.chain.tables.own import BN254_VERIFIER, ECDSA_VERIFIER
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.chain.tables.roster import Roster
from hourglass.chain.tables.stored import HandoverTerms, StoredTable, VerifierAtBlock, has_expired
from hourglass.common.timestamps import format_timestamp
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, OperatorSetId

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
    "After an honest exit, the next table ends this within half an hour. If those operators were ejected, keep the "
    "chain stopped until `hourglass avs apply` has refreshed or reset it."
)


@dataclass(frozen=True, slots=True)
class ChainAudit:
    """An operator set on one chain."""

    now: int
    comparison: Comparison
    latest: StoredTable | None = None
    terms: HandoverTerms | None = None
    takeover: Takeover | None = None
    """None also if the chain has a false table already."""


@dataclass(frozen=True, slots=True)
class Forgers:
    """The signers of false handovers, in all sets and on all chains."""

    operators: frozenset[Address]
    are_proven: bool
    """False if an endpoint lacks a handover's log, so that all operators of its table count."""


@dataclass(frozen=True, slots=True)
class SetAudit:
    """An operator set on the stake chain and on its destination chains."""

    tables: Sequence[StoredTable]
    """The stake chain's unexpired tables, oldest first."""
    rule: TakeoverRule
    chains: Mapping[int, ChainAudit]
    """The destination chains, by their IDs."""
    stake_chain_id: int
    stake_chain: ChainAudit
    """The stake chain, which has only true tables and no terms for handovers."""

    @property
    def all_chains(self) -> Mapping[int, ChainAudit]:
        """The stake chain and then the destination chains, by their IDs."""
        return {self.stake_chain_id: self.stake_chain, **self.chains}


@dataclass(frozen=True, slots=True)
class AvsAudit:
    """All operator sets of an AVS."""

    forgers: Forgers
    sets: Mapping[OperatorSetId, SetAudit]


class _Copy(NamedTuple):
    """A set's tables on one destination chain."""

    chain: EvmChain
    verifier: VerifierAtBlock
    comparison: Comparison


class _SetReading(NamedTuple):
    key: OperatorSetId
    original: VerifierAtBlock
    copies: Sequence[_Copy]
    roster: Roster | None
    """None if the set has had no table."""


def decode_weights(table: StoredTable) -> TableWeights:
    """Return the rows of a table's snapshot."""
    starts = range(HEADER_BYTES, HEADER_BYTES + table.rows * ROW_BYTES, ROW_BYTES)
    rows = (table.snapshot[start : start + ROW_BYTES] for start in starts)
    weights = {Address(row[:ADDRESS_BYTES]): int.from_bytes(row[ADDRESS_BYTES:]) for row in rows}
    return TableWeights(table.timestamp, weights)


def describe_takeover(takeover: Takeover, key: OperatorSetId) -> str:
    """Return a sentence on who could forge results on a chain."""
    if takeover.is_by_forgers:
        return f"Signers of a false handover can still sign for operator set {key.number} on this chain."
    return (
        f"Operators that have left hold over a third of operator set {key.number} in the table of "
        f"{format_timestamp(takeover.timestamp)}, which this chain has or can get."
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


async def audit_avs(
    source: EvmChain, destinations: Sequence[EvmChain], verifiers: Mapping[OperatorSetId, Address]
) -> AvsAudit:
    """Compare the sets' tables on every destination chain, and find who can forge further ones. Raises ChainError.

    An operator that has forged in one set is a forger in all of them, so no set can be judged alone.
    """
    readings = {
        key: await _read_set(source, destinations, verifier, key) for key, verifier in verifiers.items()
    }
    forgers = await _find_forgers(readings.values())
    sets = {key: await _judge_set(reading, forgers, source.chain_id) for key, reading in readings.items()}
    return AvsAudit(forgers, sets)


async def _read_set(
    source: EvmChain, destinations: Sequence[EvmChain], verifier: Address, key: OperatorSetId
) -> _SetReading:
    at_heads = [await VerifierAtBlock.at_head(chain, verifier) for chain in destinations]
    # The stake chain is read last, so that it shows every true table that a destination has.
    original = await VerifierAtBlock.at_head(source, verifier)
    copies = [
        _Copy(chain, copy, await compare_tables(original, copy, key))
        for chain, copy in zip(destinations, at_heads, strict=True)
    ]
    has_table = await original.read_latest_timestamp(key)
    roster = await Roster.open(OwnVerifier.at(source, verifier), key) if has_table else None
    return _SetReading(key, original, copies, roster)


async def _judge_set(reading: _SetReading, forgers: Forgers, stake_chain_id: int) -> SetAudit:
    key, original, copies, roster = reading
    tables = await original.read_tables_after(key, max(0, original.block.timestamp - OWN_TABLE_LIFETIME_S))
    weights = [decode_weights(table) for table in tables]
    members = frozenset[Address]() if roster is None else await roster.read_member_rows()
    forgers_rows = frozenset[Address]()
    if roster is not None and forgers.operators:
        rows = members.union(*(table.weights for table in weights))
        forgers_rows = frozenset(
            [row for row in rows if await roster.read_operator(row) in forgers.operators]
        )
    rule = TakeoverRule(weights, members, forgers_rows)
    chains = {
        int(copy.chain.chain_id): await _audit_chain(copy.verifier, key, copy.comparison, rule)
        for copy in copies
    }
    latest = tables[-1] if tables else None
    takeover = rule.find_takeover(latest.timestamp if latest else 0, min_stake=0)
    stake_chain = ChainAudit(original.block.timestamp, Comparison(), latest, takeover=takeover)
    return SetAudit(tables, rule, chains, stake_chain_id, stake_chain)


async def _audit_chain(
    verifier: VerifierAtBlock, key: OperatorSetId, comparison: Comparison, rule: TakeoverRule
) -> ChainAudit:
    now = verifier.block.timestamp
    if not (timestamp := await verifier.read_latest_timestamp(key)):
        return ChainAudit(now, comparison)
    terms = await verifier.read_terms(key)
    takeover = None
    if comparison.false_table is None and not has_expired(timestamp, now):
        takeover = rule.find_takeover(timestamp, terms.min_stake)
    return ChainAudit(now, comparison, await verifier.require_table(key, timestamp), terms, takeover)


async def _find_forgers(readings: Iterable[_SetReading]) -> Forgers:
    operators = set[Address]()
    are_proven = True
    for key, original, copies, roster in readings:
        for chain, destination, comparison in copies:
            if roster is None or comparison.false_table is None:
                continue
            for table in await _list_forged_from(original, destination, key):
                signers = await _read_signers(chain, destination, key, table, is_ecdsa=roster.is_ecdsa)
                are_proven &= signers is not None
                rows = decode_weights(table).weights if signers is None else signers
                operators.update([await roster.read_operator(row) for row in rows])
    return Forgers(frozenset(operators), are_proven)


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
) -> frozenset[Address] | None:
    """Return the rows that signed the handover from a table, or None if the endpoint lacks the handover's log."""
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
    return None
