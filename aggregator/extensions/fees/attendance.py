"""Builds each pool's tally from the vault's events and from the signatures that this node has seen.

The events say what each result and recount was worth, and whom a result's certificate lacks.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from aggregator.attempt.session import PhaseSession
from aggregator.extensions.fees.records import GROWING, FeeRecords, PoolRecord
from aggregator.extensions.fees.returns import Returns
from aggregator.extensions.fees.signers import find_phase_participants, find_returning_operators
from aggregator.extensions.fees.stream_record import StreamRecord
from aggregator.session_driver import SessionDependencies
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.operator_table import Member
from hourglass.chain.fees.pools import DAY_S, Pool, PoolTable
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.vault_reader import VaultEvent
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import RETRYABLE_RPC_REASONS
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import Address, BlockNumber

COUNTED_EVENTS = ("PhaseMissed", "PhaseSigned", "ResultPaid", "Recounted", "PoolSealed", "PoolPaid")
LATE_PHASE_S = 30.0
"""Seconds after a phase's result in which an operator's response still counts."""
MAX_UNCOUNTED_RESULTS = 4_096
KEEP_PAID_S = 4 * DAY_S
"""The time for which a paid tally is kept. Reports can be corrected for three days."""

ResultKey = tuple[bytes, int]
"""An execution and a phase."""


@dataclass(frozen=True, slots=True)
class Sighting:
    """A result that was mined while this node ran."""

    block: BlockNumber
    at: float
    session: PhaseSession | None
    """None if this node left the phase to another aggregator."""


@dataclass(slots=True)
class Attendance:
    """Adds events to the tallies in `records`. Use it only from the event loop."""

    records: FeeRecords
    chain: Chain
    dependencies: SessionDependencies
    find_session: Callable[[PhaseCompleted], PhaseSession | None]
    _sightings: BoundedCache[ResultKey, Sighting] = field(
        default_factory=lambda: BoundedCache(MAX_UNCOUNTED_RESULTS)
    )
    _returns: Returns = field(default_factory=Returns)
    _latest_phase_fee: int = 0
    """The fee of the latest phase that this node led. A pricer's fees are not in the terms."""

    def add_result(self, result: PhaseCompleted, block: BlockNumber) -> None:
        """Keep a result's session until its event in the vault is counted."""
        sighting = Sighting(block, loop_time(), self.find_session(result))
        self._sightings.put_most_recent((result.execution_id, result.phase_index), sighting)

    def countable_to(self, last: BlockNumber) -> BlockNumber:
        """Return the last block up to `last` whose results accept no more late responses."""
        young = (seen.block - 1 for seen in self._sightings.values() if loop_time() < seen.at + LATE_PHASE_S)
        return BlockNumber(min((last, *young)))

    def prune(self, counted_to: BlockNumber, now: int) -> None:
        """Drop the sessions of counted results, and the tallies that no correction needs any more."""
        for result in [result for result, seen in self._sightings.items() if seen.block <= counted_to]:
            del self._sightings[result]
        pools = self.records.pools
        for key in [key for key, record in pools.items() if 0 < record.paid_at < now - KEEP_PAID_S]:
            del pools[key]

    async def count(
        self,
        vault: Address,
        events: Sequence[VaultEvent],
        tables: Mapping[bytes, PoolTable],
        phase_fee: int,
        now: int,
    ) -> None:
        """Add the events of whole blocks to the tallies. A ChainError leaves the tallies as they were."""
        uncertified = await self._find_uncertified(events, tables)
        absent = {}
        for event in (event for event in events if event.name == "ResultPaid"):
            key = _key_of(event)
            await self._record_signers(tables.get(event.fields["pool"]), uncertified[key])
            absent[key] = await self._find_absent(key, now)
        attempts = sorted(self.records.streams.values(), key=lambda record: record.attempt)
        streams = {(record.execution, record.phase): record for record in attempts}
        for event in events:
            fields = event.fields
            match event.name:
                case "ResultPaid":
                    key = _key_of(event)
                    fees = fields["fees"]
                    tally = self._record_of(vault, fields["pool"], GROWING).tally
                    if absent[key] is not None:
                        self._latest_phase_fee = fees
                    if (record := streams.get(key)) is not None and record.pool == fields["pool"]:
                        tally.add_ticks(
                            fees, uncertified[key], _certified_ticks(record), record.seen, record.missed
                        )
                    elif fees > 2 * max(phase_fee, self._latest_phase_fee):
                        # Probably a stream of which this node has no record.
                        tally.add_ticks(fees, uncertified[key], 1, 0, {})
                    else:
                        tally.add_phase(fees, uncertified[key], absent[key])
                case "Recounted":
                    self._count_recount(vault, event)
                case "PoolSealed":
                    # A payout that a reorg has removed is sealed again, so the tallies are merged.
                    grown = self.records.pools.pop((vault, fields["pool"], GROWING), PoolRecord())
                    self._record_of(vault, fields["pool"], Pool(*fields["earnings"]).since_day).tally.merge(
                        grown.tally
                    )
                case "PoolPaid":
                    self._record_of(vault, fields["pool"], fields["sinceDay"]).paid_at = now
        if events:
            self.records.counted_to[vault] = events[-1].block
            self.records.has_changed = True

    def _record_of(self, vault: Address, pool: bytes, since_day: int) -> PoolRecord:
        key = vault, pool, since_day
        record = self.records.pools.get(key) or PoolRecord()
        self.records.pools.put_most_recent(key, record)
        return record

    def _count_recount(self, vault: Address, event: VaultEvent) -> None:
        fields = event.fields
        record = self.records.streams.get(
            StreamId(fields["executionId"], fields["phaseIndex"], fields["attempt"])
        )
        if record is None:
            return
        since_day = GROWING
        if fields["change"] < 0:
            # The vault takes from sealed earnings first.
            unpaid = (key for key, pool in self.records.pools.items() if not pool.paid_at)
            since_day = max((key[2] for key in unpaid if key[:2] == (vault, record.pool)), default=GROWING)
        tally = self._record_of(vault, record.pool, since_day).tally
        tally.add_ticks(fields["change"], (), fields["ticks"], record.seen, record.missed)

    async def _find_uncertified(
        self, events: Sequence[VaultEvent], tables: Mapping[bytes, PoolTable]
    ) -> dict[ResultKey, Sequence[int]]:
        """Return, for each paid result, the table indices that its certificate lacks."""
        non_signers: dict[ResultKey, Sequence[int]] = {}
        signers: dict[ResultKey, set[Address]] = {}
        for event in events:
            if event.name == "PhaseMissed":
                non_signers[_key_of(event)] = event.fields["operatorIndices"]
            elif event.name == "PhaseSigned":
                signers[_key_of(event)] = set(event.fields["signers"])
            elif event.name == "ResultPaid":
                key = _key_of(event)
                table = tables.get(event.fields["pool"])
                if key in signers and table is not None:
                    non_signers[key] = await self._find_ecdsa_non_signers(table, signers[key])
                non_signers.setdefault(key, ())
        return non_signers

    async def _find_ecdsa_non_signers(self, table: PoolTable, keys: set[Address]) -> Sequence[int]:
        members = await self._read_table(table)
        if not isinstance(members, EcdsaOperatorTable):
            return ()
        return [index for index, operator in enumerate(members.operators) if operator.key not in keys]

    async def _read_table(self, table: PoolTable) -> AnyTable | None:
        try:
            return await self.chain.operator_table(table.operator_set_id, table.reference_timestamp)
        except ChainError as error:
            if error.reason in RETRYABLE_RPC_REASONS:
                raise
            return None

    async def _record_signers(self, table: PoolTable | None, uncertified: Sequence[int]) -> None:
        if self._returns.has_claims and table is not None and (members := await self._read_table(table)):
            operators: Sequence[Member] = members.operators
            lacking = set(uncertified)
            self._returns.add_signers(
                operator.address for index, operator in enumerate(operators) if index not in lacking
            )

    async def _find_excused(self, session: PhaseSession, now: int) -> set[Address]:
        """Return the operators that could not sign the phase, because they have returned from a downtime."""
        if not (claiming := find_returning_operators(session)):
            return set()
        execution = await self.chain.execution(session.terms.slot.execution_id)
        started_at = session.terms.started_at if execution is None else execution.started_at
        return {operator for operator in claiming if self._returns.judge_claim(operator, started_at, now)}

    async def _find_absent(self, key: ResultKey, now: int) -> set[int] | None:
        """Return the table indices that took no part in an ordinary phase, or None if this node cannot tell."""
        seen = self._sightings.get(key)
        if seen is None or seen.session is None or seen.session.terms.phase.is_stream:
            return None
        present = await find_phase_participants(self.dependencies, seen.session)
        if present is None:
            return None
        # An ECDSA certificate has a bare quorum, so it does not show every signer.
        self._returns.add_signers(present & seen.session.signers())
        present |= await self._find_excused(seen.session, now)
        operators: Sequence[Member] = seen.session.terms.table.operators
        return {index for index, operator in enumerate(operators) if operator.address not in present}


def _key_of(event: VaultEvent) -> ResultKey:
    return event.fields["executionId"], event.fields["phaseIndex"]


def _certified_ticks(record: StreamRecord) -> int:
    """Return a completed stream's ticks. A node that has not seen the result assumes that none was lost."""
    if record.result_count is None:
        return record.schedule.tick_count
    return max(record.result_count, record.proven_ticks)
