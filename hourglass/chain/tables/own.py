"""Reads operator tables from an AVS's own verifiers (`contracts/src/tables/`), which need no transporter.

The verifier stores each table's rows, so any endpoint can serve them from the latest state. Only a BN254 key that has
been deregistered since must come from the log of the refresh.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import ChainLog
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.chain.tables.verifier import build_table, read_ecdsa_table, read_table
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BlockNumber,
    OperatorSetId,
    ReferenceTimestamp,
)

BN254_VERIFIER = "Bn254AvsVerifier"
ECDSA_VERIFIER = "EcdsaAvsVerifier"
KEY_TYPES = ["(uint256,uint256)", "(uint256[2],uint256[2])"]
"""The ABI types of a BN254 key in the event `TableKeys`."""
SETTLING_S = 60.0
"""Seconds after its first read for which a table is compared with the chain again.

A proposer that signs two blocks for its slot can give two tables one timestamp. Fork choice settles that within a slot
or two, and a node that kept the loser's table would reject every valid certificate.
"""
RECHECK_S = 2.0
MAX_SETTLING_TABLES = 256

ReadLogs = Callable[[Address, tuple[bytes, ...], BlockNumber, BlockNumber], Awaitable[tuple[ChainLog, ...]]]
TableKey = tuple[OperatorSetId, ReferenceTimestamp]


def encode_snapshot(table: AnyTable) -> bytes:
    """Return a table as `Snapshots.sol` encodes it."""
    header = table.reference_timestamp.to_bytes(4) + len(table.operators).to_bytes(4)
    header += table.total_weights[0].to_bytes(24)
    if isinstance(table, OperatorTable):
        rows = [row.address + row.weights[0].to_bytes(16) for row in table.operators]
        return b"".join([header, *rows, table.root, table.aggregate_g1.to_bytes()])
    return b"".join([header, *(row.key + row.weights[0].to_bytes(16) for row in table.operators)])


@dataclass(slots=True)
class _Settling:
    """A table that was read a moment ago. Times are on the event loop's clock."""

    verifier: Address
    settled_at: float
    checked_at: float


@dataclass(slots=True)
class OwnTables:
    """Reads tables from an AVS's own verifiers on the stake chain. Every method may raise ChainError."""

    calls: ContractCalls
    read_logs: ReadLogs
    _settling: BoundedCache[TableKey, _Settling] = field(
        default_factory=partial(BoundedCache, MAX_SETTLING_TABLES)
    )
    _checks: CoalescedReads[TableKey, bool] = field(default_factory=CoalescedReads)

    async def read(self, verifier: Address, is_ecdsa: bool, key: TableKey) -> AnyTable:
        """Return a table, verified against the verifier's root or total stake."""
        call_verifier = partial(self.calls.call, verifier)
        table: AnyTable
        if is_ecdsa:
            table = await read_ecdsa_table(call_verifier, *key, None)
        else:
            try:
                table = await read_table(call_verifier, *key)
            except ChainError as error:
                if error.reason is not Reason.TABLE_MISMATCH:
                    raise
                table = await self._read_with_logged_keys(verifier, key)
        self._settling.put_most_recent(key, _Settling(verifier, loop_time() + SETTLING_S, loop_time()))
        return table

    async def is_current(self, table: AnyTable) -> bool:
        """Return False if a reorg has replaced a table that `read` returned. A settled table costs no request."""
        key = table.operator_set, table.reference_timestamp
        settling = self._settling.get(key)
        if settling is None or loop_time() < settling.checked_at + RECHECK_S:
            return True
        return await self._checks.read(key, partial(self._compare, table, settling))

    async def _compare(self, table: AnyTable, settling: _Settling) -> bool:
        key = table.operator_set, table.reference_timestamp
        settling.checked_at = loop_time()
        try:
            snapshot, _, _ = await self.calls.view(
                load_contract(BN254_VERIFIER), settling.verifier, "snapshotOf", *key
            )
        except ChainError:
            return True  # The endpoint fails or lags, which says nothing about the table. The next use compares again.
        if snapshot != encode_snapshot(table):
            return False
        if settling.checked_at >= settling.settled_at:
            self._settling.pop(key, None)
        return True

    async def _read_with_logged_keys(self, verifier: Address, key: TableKey) -> OperatorTable:
        """Return a BN254 table in which an operator's key differs from the one that the operator has now."""
        view = partial(self.calls.view, load_contract(BN254_VERIFIER), verifier)
        try:
            _, _, block = await view("snapshotOf", *key)
        except RevertedError as error:
            raise ChainError(Reason.TABLE_UNAVAILABLE, f"{key[0]} has no table at {key[1]}.") from error
        (entries,) = await view("getOperatorTable", *key)
        keys = await self._read_logged_keys(verifier, key, BlockNumber(block))
        if len(keys) != len(entries):
            failure = ChainError(
                Reason.TABLE_UNAVAILABLE,
                f"An operator has deregistered its key since the table of {key[0]} at {key[1]}, and the endpoint does "
                f"not return the logs of block {block}, which have that key.",
            )
            failure.advice = "Use an endpoint that keeps the logs of that block."
            raise failure
        rows = [
            (operator, *abi.decode(KEY_TYPES, logged), weights)
            for (operator, _, _, weights), logged in zip(entries, keys, strict=True)
        ]
        (info,) = await view("getOperatorSetInfo", *key)
        (staleness_s,) = await view("maxOperatorTableStaleness", key[0])
        return build_table(*key, staleness_s, rows, info)

    async def _read_logged_keys(
        self, verifier: Address, key: TableKey, block: BlockNumber
    ) -> tuple[bytes, ...]:
        """Return each row's key from the log of the refresh, or none if the endpoint lacks that log."""
        operator_set, _ = key
        contract = load_contract(BN254_VERIFIER)
        topics = contract.event_topic("TableKeys"), operator_set.key
        try:
            logs = await self.read_logs(verifier, topics, block, block)
        except ChainError as error:
            if error.reason is not Reason.ENDPOINT_REFUSED:
                raise
            return ()
        for log in logs:
            if event := contract.event(list(log.topics), log.data):
                return tuple(logged for logged in event[1]["keys"] if len(logged) == 6 * WORD_BYTES)
        return ()
