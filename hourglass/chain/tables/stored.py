"""Reads the snapshots that an AVS's own verifier has stored, on the stake chain or on a destination chain.

A verifier has the same address on every chain, because `avs plan` requires one owner for all of them.
"""

from dataclasses import dataclass
from typing import Any, NamedTuple

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block, Chain, ChainState
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    BlockNumber,
    OperatorSetId,
    ReferenceTimestamp,
)

NO_SUCH_TABLE = "ReferenceTimestampDoesNotExist"


class StoredTable(NamedTuple):
    """The result of `snapshotOf`."""

    snapshot: bytes
    """The table, as `Snapshots.sol` encodes it."""
    previous: ReferenceTimestamp
    """The table that this one replaced on its chain, or 0 for the first one and after a reset."""
    block: BlockNumber
    """The block of that chain in which the table was stored."""

    @property
    def timestamp(self) -> ReferenceTimestamp:
        """The table's reference timestamp."""
        return ReferenceTimestamp(int.from_bytes(self.snapshot[:4]))

    @property
    def rows(self) -> int:
        """The number of operators in the table."""
        return int.from_bytes(self.snapshot[4:8])

    @property
    def total_weight(self) -> int:
        """The table's total stake, in shares."""
        return int.from_bytes(self.snapshot[8:32])


class HandoverTerms(NamedTuple):
    """The owner's terms for an operator set's handovers on a destination chain. Mirrors `AvsVerifier.HandoverTerms`."""

    reports: Address
    threshold: BasisPoints
    min_stake: int


def has_expired(timestamp: int, now: int) -> bool:
    """Return True if a table verifies no certificate at this chain time. Mirrors `RefreshRules.hasExpired`."""
    return now > timestamp + OWN_TABLE_LIFETIME_S


@dataclass(frozen=True, slots=True)
class VerifierAtBlock:
    """A verifier of either curve at one block, so that its answers fit together. Reads may raise ChainError."""

    chain: ChainState
    address: Address
    block: Block

    @classmethod
    async def at_head(cls, chain: Chain, address: Address) -> VerifierAtBlock:
        """Return the verifier at the head block that the endpoint quorum shares."""
        return cls(chain, address, await chain.agreed_head())

    async def read_latest_timestamp(self, operator_set: OperatorSetId) -> ReferenceTimestamp:
        """Return the timestamp of the set's latest table, or 0 if it has none or the verifier is not deployed."""
        data = await self._call("latestReferenceTimestamp", operator_set)
        return ReferenceTimestamp(self._decode("latestReferenceTimestamp", data)[0] if data else 0)

    async def read_table(self, operator_set: OperatorSetId, timestamp: int) -> StoredTable | None:
        """Return a table, even an expired one. None is the contract's own answer that it has no such table."""
        try:
            data = await self._call("snapshotOf", operator_set, timestamp)
        except RevertedError as error:
            name, _ = load_contract(BN254_VERIFIER).decode_error(error.data)
            if name == NO_SUCH_TABLE:
                return None
            raise
        return StoredTable(*self._decode("snapshotOf", data))

    async def read_tables_after(self, operator_set: OperatorSetId, timestamp: int) -> list[StoredTable]:
        """Return the set's later tables, beginning with the oldest. Each costs a request."""
        tables = []
        following = await self.read_latest_timestamp(operator_set)
        while following > timestamp:
            tables.append(await self.require_table(operator_set, following))
            following = tables[-1].previous
        return tables[::-1]

    async def require_table(self, operator_set: OperatorSetId, timestamp: int) -> StoredTable:
        """Return a table that this verifier has named as its latest, or as another one's predecessor."""
        table = await self.read_table(operator_set, timestamp)
        # The order also ends every walk through the predecessors, whatever an endpoint answers.
        if table is None or not table.previous < table.timestamp == timestamp:
            raise ChainError(
                Reason.TABLE_UNAVAILABLE,
                f"{self.address} names a table of {operator_set} at {timestamp}, but does not return it.",
            )
        return table

    async def read_terms(self, operator_set: OperatorSetId) -> HandoverTerms:
        """Return the terms of the set's last reset. They are zeros before the first one."""
        return HandoverTerms(
            *self._decode("handoverTerms", await self._call("handoverTerms", operator_set.key))
        )

    async def _call(self, function: str, *arguments: object) -> bytes:
        # Both curves' verifiers have these functions.
        data = load_contract(BN254_VERIFIER).encode_call(function, *arguments)
        return await self.chain.call_at_block(self.address, data, self.block)

    def _decode(self, function: str, data: bytes) -> tuple[Any, ...]:
        try:
            return load_contract(BN254_VERIFIER).decode_result(function, data)
        except ValueError as error:
            detail = f"{self.address} returned an invalid response to {function}."
            raise ChainError(Reason.CONTRACT_MISSING, detail) from error
