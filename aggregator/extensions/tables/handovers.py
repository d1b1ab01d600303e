"""The aggregator job that hands the AVS's operator tables over to one destination chain.

    a later table is finalized ─▶ the destination's latest table signs it ─▶ `handOver`

Tables are handed over in order, because a stream can act only on chains that have the table with which it started. The
verifier accepts each handover once, which makes restarts, reorgs and other senders harmless.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any

import structlog

from aggregator.extensions.tables import refresh_rule
from aggregator.extensions.tables.known_sets import ListSets
from aggregator.report_signatures import ReportSignatures
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import TABLE_RETRY_POLICY
from hourglass.certificate.digests import handover_id
from hourglass.certificate.slots import report_slot
from hourglass.chain.calls import Receipt
from hourglass.chain.port import Chain
from hourglass.chain.tables.handing_over import build_handover_call, estimate_handover_wei
from hourglass.chain.tables.stored import HandoverTerms, StoredTable, VerifierAtBlock, has_expired
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, ReferenceTimestamp
from messages.types import HandoverRequest

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class DestinationSet:
    """An operator set's tables on the destination chain."""

    operator_set: OperatorSetId
    verifier: Address
    latest: int = 0
    """The timestamp of the destination's latest table at the last successful read, or 0."""
    missing_since: ReferenceTimestamp | None = None
    """The timestamp of the stake chain's oldest table that is later than the destination's latest."""
    failure: Reason | None = None
    """The latest obstacle to a handover."""
    falsely_signed_under: ReferenceTimestamp | None = None
    """A table whose quorum has signed a false successor, which anyone can send until the chain is past that table."""
    dead_ends: set[ReferenceTimestamp] = field(default_factory=set)
    """Missing tables that are skipped, because their own operators did not sign the next one."""
    due: DueHandover | None = None
    funded_handovers: int | None = None
    """How often the destination's verifier could reimburse this set's handover. None until the chain has a table."""
    funds_read_at: float = -inf

    @property
    def failures(self) -> set[Reason]:
        """The reasons to report. A false signature is not replaced by a later error."""
        lasting = None if self.falsely_signed_under is None else Reason.TABLE_FALSE
        return {reason for reason in (self.failure, lasting) if reason is not None}


@dataclass(slots=True, eq=False)
class DueHandover:
    """A finalized table that the destination chain would accept next."""

    tracked: DestinationSet
    signed_under: ReferenceTimestamp
    successor: StoredTable
    terms: HandoverTerms
    progress: RetryState
    following: StoredTable | None = None
    """The finalized table that would be due after `successor`."""


@dataclass(eq=False, kw_only=True)
class HandoverWork(Work[DueHandover]):
    """Polls both chains' verifiers, and sends due handovers. Use it only from the event loop."""

    source: Chain
    destination: Chain
    list_sets: ListSets
    signatures: ReportSignatures
    send: SendCall
    head_poll_s: float
    sets: dict[OperatorSetId, DestinationSet] = field(default_factory=dict)
    unpaid_wei: int = 0
    """The cost of this process's successful handovers that the verifiers did not reimburse."""

    @property
    def poll_s(self) -> float:
        """The seconds between two polls. New tables come from the stake chain, so its block time counts."""
        return refresh_rule.poll_interval_s(self.turns.pace.block_s, self.head_poll_s)

    # ── Finding due handovers ─────────────────────────────────────────────────────────────────────────

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that keeps `sets` up to date."""
        return (self._poll_forever(),)

    async def _poll_forever(self) -> None:
        while True:
            try:
                for operator_set, verifier in (await self.list_sets()).items():
                    self.sets.setdefault(operator_set, DestinationSet(operator_set, verifier))
            except ChainError as error:
                log.info("the verifiers could not be read", reason=error.reason.code, detail=error.detail)
            for tracked in list(self.sets.values()):
                if tracked.due is None or not tracked.due.progress.is_in_flight:
                    await self._poll(tracked)
            self.wakeup.set()
            await asyncio.sleep(self.poll_s)

    async def _poll(self, tracked: DestinationSet) -> None:
        try:
            await self._assess(tracked)
        except ChainError as error:
            if error.reason is not tracked.failure:
                fields = self._identify(tracked)
                log.warning(
                    "no table can be handed over", reason=error.reason.code, detail=error.detail, **fields
                )
            tracked.failure = error.reason
            # The destination's table expires during an outage too, so a late handover must still raise its alert.
            if tracked.latest and tracked.missing_since is None:
                with suppress(ChainError):
                    await self._read_missing(tracked, tracked.latest)

    async def _assess(self, tracked: DestinationSet) -> None:
        """Update `tracked` from both chains. Raises ChainError, also if no handover could succeed."""
        operator_set = tracked.operator_set
        destination = await VerifierAtBlock.at_head(self.destination, tracked.verifier)
        latest = await destination.read_latest_timestamp(operator_set)
        tracked.latest = latest
        if tracked.due is not None and tracked.due.signed_under != latest:
            tracked.due = None
        if latest > (tracked.falsely_signed_under or 0):
            tracked.falsely_signed_under = None
        if not latest:
            # The owner has not seeded this chain with the set.
            tracked.missing_since = None
            tracked.failure = None
            return
        if has_expired(latest, destination.block.timestamp):
            tracked.due = None
            raise ChainError(
                Reason.DESTINATION_FROZEN, f"The chain's latest table, at {latest}, has expired."
            )
        await self._read_funds(tracked, destination, latest)
        if missing := await self._read_missing(tracked, latest):
            await self._choose_successor(tracked, latest, missing, await destination.read_terms(operator_set))
        if tracked.due is None:
            tracked.failure = None

    async def _read_missing(self, tracked: DestinationSet, latest: int) -> list[StoredTable]:
        """Return the stake chain's later tables, and update `missing_since`. Raises ChainError."""
        source = await VerifierAtBlock.at_head(self.source, tracked.verifier)
        missing = await source.read_tables_after(tracked.operator_set, latest)
        tracked.missing_since = missing[0].timestamp if missing else None
        return missing

    async def _choose_successor(
        self,
        tracked: DestinationSet,
        latest: ReferenceTimestamp,
        missing: list[StoredTable],
        terms: HandoverTerms,
    ) -> None:
        """Make the oldest table that the chain would accept due, once it is finalized. Raises ChainError."""
        tracked.dead_ends &= {table.timestamp for table in missing}
        acceptable = [
            table
            for table in missing
            if table.total_weight >= terms.min_stake and table.timestamp not in tracked.dead_ends
        ]
        if not acceptable:
            tracked.due = None
            tracked.dead_ends.clear()
            raise ChainError(
                Reason.REQUIRED_STAKE_NOT_MET,
                f"The new table has {missing[-1].total_weight:,} shares, but the chain requires {terms.min_stake:,}.",
            )
        finalized = await self.source.finalized_block_number()
        final = [table for table in acceptable if table.block <= finalized]
        if not final:
            tracked.due = None
            return
        if tracked.due is None or (tracked.due.successor, tracked.due.terms) != (final[0], terms):
            tracked.due = DueHandover(
                tracked, latest, final[0], terms, RetryState(self.now, TABLE_RETRY_POLICY)
            )
            tracked.failure = None
        tracked.due.following = final[1] if len(final) > 1 else None

    async def _read_funds(self, tracked: DestinationSet, destination: VerifierAtBlock, latest: int) -> None:
        if self.now < tracked.funds_read_at + refresh_rule.POLLS_PER_SURVEY * self.poll_s:
            return
        table = await destination.require_table(tracked.operator_set, latest)
        balance_wei = await self.destination.balance(tracked.verifier)
        tracked.funded_handovers = balance_wei // estimate_handover_wei(table.rows, self.destination.chain_id)
        tracked.funds_read_at = self.now

    # ── Handing over ──────────────────────────────────────────────────────────────────────────────────

    def pending_items(self) -> Iterable[DueHandover]:
        """Return the due handovers, beginning with the table that expires first."""
        due = (tracked.due for tracked in self.sets.values() if tracked.due is not None)
        return sorted(due, key=lambda item: item.signed_under)

    def earliest_start_time(self, item: DueHandover) -> float:
        """Return the start of this node's turn. A turn includes a poll, because the leader may poll last."""
        if not self.turns.allowlist:
            return inf
        seed = ExecutionId(
            handover_id(item.tracked.verifier, item.tracked.operator_set, item.successor.timestamp)
        )
        turn_s = self.poll_s + 2 * self.turns.leader_turn_s
        return max(item.progress.since, item.progress.next_try) + len(self.turns.predecessors(seed)) * turn_s

    async def process_item(self, item: DueHandover) -> None:
        """Collect the signatures, and send the handover if it is still due."""
        tracked = item.tracked
        try:
            await self._assess(tracked)
            if tracked.due is not item:
                return
            certificate = await self._certify(item, item.signed_under, item.successor)
            if await self._is_dead_end(item):
                tracked.dead_ends.add(item.successor.timestamp)
                await self._assess(tracked)
                return
            if self.stopping.is_set():
                return
            snapshot = item.successor.snapshot
            receipt = await self.send(
                build_handover_call(tracked.verifier, tracked.operator_set, snapshot, certificate)
            )
        except ChainError as error:
            tracked.failure = error.reason
            if error.reason is Reason.QUORUM_NOT_REACHED:
                # The skipped tables may only have met an outage, and this node may hold their certificates.
                tracked.dead_ends.clear()
            raise
        item.progress.mark_done(self.now)
        tracked.failure = None
        tracked.funds_read_at = -inf
        self._record_receipt(item, receipt)
        await self._poll(tracked)

    async def _is_dead_end(self, item: DueHandover) -> bool:
        """Return True if the new table's operators do not sign the next one, so that the chain would be stranded."""
        if item.following is None:
            return False
        try:
            await self._certify(item, item.successor.timestamp, item.following)
        except ChainError as error:
            if error.reason is not Reason.QUORUM_NOT_REACHED:
                raise
            log.warning("a table is skipped, because its operators do not sign", **self.log_fields(item))
            return True
        return False

    async def _certify(
        self, item: DueHandover, signed_under: ReferenceTimestamp, table: StoredTable
    ) -> bytes:
        """Return the encoded certificate of a table that this node has read. Raises ChainError."""
        operator_set = item.tracked.operator_set
        identifier = handover_id(item.tracked.verifier, operator_set, table.timestamp)
        slot = report_slot(self.source.chain_id, item.terms.reports, identifier, signed_under)
        request = HandoverRequest(slot, operator_set, table.timestamp, (), self.turns.me)
        signers = await self.source.operator_table(operator_set, signed_under)
        certified = await self.signatures.certify(request, signers, item.terms.threshold)
        certificate = certified.certificate.encode()
        if certified.report == table.snapshot:
            return certificate
        if item.tracked.falsely_signed_under is None:
            # `hourglass evidence signers` reads this calldata from a file.
            call = build_handover_call(item.tracked.verifier, operator_set, certified.report, certificate)
            log.error(
                "a quorum has signed a false table", calldata=f"0x{call.data.hex()}", **self.log_fields(item)
            )
        item.tracked.falsely_signed_under = max(
            signed_under, item.tracked.falsely_signed_under or signed_under
        )
        raise ChainError(
            Reason.TABLE_FALSE, f"A quorum has signed other contents for the table at {table.timestamp}."
        )

    def _record_receipt(self, item: DueHandover, receipt: Receipt) -> None:
        log.info("handed a table over", gas_used=receipt.gas_used, **self.log_fields(item))
        if refresh_rule.is_repaid(receipt):
            return
        self.unpaid_wei += receipt.net_cost_wei
        log.warning(
            "a handover was not reimbursed",
            cost_wei=receipt.cost_wei,
            paid_wei=receipt.credited_wei,
            advice=f"Send ether to the verifier {item.tracked.verifier} on that chain, or run `hourglass avs apply`.",
            **self.log_fields(item),
        )

    def log_fields(self, item: DueHandover) -> dict[str, object]:
        """Return the log fields that identify the chain, the set and the new table."""
        return {**self._identify(item.tracked), "table": item.successor.timestamp}

    def _identify(self, tracked: DestinationSet) -> dict[str, object]:
        return {"chain": self.destination.chain_id, "set": str(tracked.operator_set)}
