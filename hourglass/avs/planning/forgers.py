"""Finds the operators that signed a destination chain over to a false table."""

from functools import partial

from hourglass.avs.deployment import OWN_VERIFIERS, AvsSite
from hourglass.avs.values import Curve
from hourglass.certificate.certificates import Certificate, EcdsaCertificate
from hourglass.certificate.ecdsa import recover_signers
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.comparison import COMPARED_AGE_S
from hourglass.chain.tables.stored import StoredTable, VerifierAtBlock
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, OperatorSetId

HEADER_BYTES = 32
ROW_BYTES = 36
"""The sizes in a snapshot. Mirrors `Snapshots.sol`."""
SEARCHED_S = COMPARED_AGE_S + OWN_TABLE_LIFETIME_S
"""The age of the oldest true table from which forgers can have handed over to a table that is still compared."""


def decode_weights(table: StoredTable) -> dict[Address, int]:
    """Return a table's weights by row ID: the operator with BN254 keys, and the key's address with ECDSA keys."""
    starts = range(HEADER_BYTES, HEADER_BYTES + table.rows * ROW_BYTES, ROW_BYTES)
    rows = (table.snapshot[start : start + ROW_BYTES] for start in starts)
    return {Address(row[:ADDRESS_BYTES]): int.from_bytes(row[ADDRESS_BYTES:]) for row in rows}


async def find_forgers(
    site: AvsSite, source: VerifierAtBlock, destination: VerifierAtBlock, key: OperatorSetId, curve: Curve
) -> set[Address]:
    """Return the row IDs that signed a handover from a true table to a false one. Raises ChainError.

    Forgers can store any number of tables, so the search follows the stake chain's tables instead. If the endpoint
    lacks a handover's log, all rows of its table count.
    """
    copies = []
    for genuine in await source.read_tables_after(key, max(0, source.block.timestamp - SEARCHED_S)):
        copy = await destination.read_table(key, genuine.timestamp)
        if copy is not None and copy.snapshot == genuine.snapshot:
            copies.append(copy)
    innocent = {copy.previous for copy in copies} | {await destination.read_latest_timestamp(key)}
    forgers: set[Address] = set()
    for copy in copies:
        if copy.timestamp not in innocent:
            forgers |= await _read_signers(site, destination, key, curve, copy)
    return forgers


async def _read_signers(
    site: AvsSite, destination: VerifierAtBlock, key: OperatorSetId, curve: Curve, table: StoredTable
) -> set[Address]:
    """Return the rows of a destination chain's table that signed the handover from it."""
    contract = load_contract(OWN_VERIFIERS[curve])
    rows = list(decode_weights(table))
    topics = contract.event_topic("TableHandedOver"), key.key
    read = partial(site.chain.logs_matching, destination.address, topics)
    async for _, logs in search_in_ranges(read, table.block, destination.block.number):
        for _, fields in filter(None, (contract.event(list(log.topics), log.data) for log in logs)):
            signed = (Certificate if curve == "bn254" else EcdsaCertificate).decode(fields["certificate"])
            if signed.reference_timestamp != table.timestamp:
                continue
            if isinstance(signed, Certificate):
                return {row for index, row in enumerate(rows) if index not in signed.non_signer_indices}
            request = "calculateCertificateDigest", table.timestamp, signed.message_hash
            (digest,) = await site.chain.view(contract, destination.address, *request)
            return set(filter(None, recover_signers(digest, signed.signatures)))
    return set(rows)
