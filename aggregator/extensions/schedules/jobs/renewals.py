"""The aggregator job that replaces a stream whose operator table a chain rejects, or has lost its quorum.

A workflow of streams gets a second execution from the creator's `RenewalAccount`. A watcher could then act twice, so
its schedule cancels and restarts it. Both contracts accept one start for each stream and new table. A restart, a reorg
or a second aggregator therefore starts no second replacement.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import structlog

from aggregator.extension import TrustCheck
from aggregator.extensions.schedules.jobs.action_quorum import ActionQuorum
from aggregator.extensions.schedules.jobs.lost_quorum import restores_quorum
from aggregator.extensions.schedules.jobs.renewal_funds import CoveredStream, RenewalFunds
from aggregator.session_driver import SendCall
from aggregator.sources.phases import PhaseSource
from aggregator.streams.latest import StreamKey
from aggregator.streams.tables import CHECK_INTERVAL_S, StreamTables
from aggregator.supervision import supervise
from aggregator.work.base import Work
from aggregator.work.phases import OpenAttempt, PhaseWork
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import RENEWAL_RETRY_POLICY
from hourglass.certificate.certification import AnyTable
from hourglass.chain.tables.acceptance import TableId
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.port import StartOccurrence, StartRejection
from hourglass.extensions.schedules.contracts.renewals import RenewalAccounts
from hourglass.extensions.schedules.contracts.start_rejections import name_obstacle
from hourglass.reasons import Reason
from hourglass.records.stream_health import STOPPED_REASONS, absent_operators
from hourglass.workflow.execution.watching import acts_on_alarms
from hourglass.workflow.identifiers import (
    Address,
    ChainId,
    ExecutionId,
    OperatorSetId,
)
from hourglass.workflow.starting_event import decode_event_payload

SCAN_INTERVAL_S = 2.0
"""Seconds between two comparisons of the running streams with the tables' verdicts."""
TABLE_POLL_S = 5.0
"""Seconds between two reads of an operator set's latest table, while one of its streams is rejected."""
MEMBERS_POLL_S = 60.0
"""Seconds between two reads of an operator set's latest members, while it has a watcher or a stalled stream."""
SPONSOR_POLL_S = 30.0
"""Seconds between two checks that the creator still authorizes an execution, while its stream has a rejected table."""
REVERT_BACKOFF_S = 600.0
"""The pause after a renewal has reverted on-chain, which a creator can cause in order to waste the node's gas."""

log = structlog.get_logger(__name__)


class Stream(NamedTuple):
    """The executions that can stand in for each other, across the versions of a workflow."""

    creator: Address
    name: str
    payload_hash: bytes
    operator_set: OperatorSetId
    starter: Address | None = None
    """The initiator of a watcher, which alone can restart it. None for any other stream."""


class _Running(NamedTuple):
    stream: Stream
    execution_id: ExecutionId
    initiator: Address
    attempt: OpenAttempt
    version: int
    table: TableId
    key: StreamKey
    action: ActionQuorum | None
    covered: CoveredStream | None
    """None for a watcher and for an execution that an event started, which no renewal account replaces."""


def _keep_newest_version(executions: list[_Running]) -> list[_Running]:
    """Drop the executions of older versions, because feeds and readers never return to one."""
    newest = max(running.version for running in executions)
    return [running for running in executions if running.version == newest]


@dataclass(slots=True, eq=False)
class DueRenewal:
    """A stream that would work under the latest table, unlike all executions of its newest version."""

    stream: Stream
    table: TableId
    executions: list[_Running]
    progress: RetryState
    is_sent_here: bool = False
    obstacle: str = ""
    """Why the last try failed, as a metric's label. Empty if it did not."""


@dataclass(eq=False, kw_only=True)
class RenewalWork(Work[DueRenewal]):
    """Finds rejected streams and renews them. Use it only from the event loop."""

    max_concurrency = 16

    name: str = "renewals"
    renewals: RenewalAccounts
    is_timed_schedule: Callable[[Address], bool]
    trust_checks: Sequence[TrustCheck]
    phases: PhaseWork
    source: PhaseSource
    tables: StreamTables
    send: SendCall
    funds: RenewalFunds
    due: dict[tuple[Stream, TableId], DueRenewal] = field(default_factory=dict)
    _known: dict[OpenAttempt, _Running | None] = field(default_factory=dict)
    _latest: dict[OperatorSetId, tuple[float, TableId]] = field(default_factory=dict)
    _members: dict[OperatorSetId, tuple[float, AnyTable | None]] = field(default_factory=dict)
    """The time of the next read of each set's latest table, and the result of the last."""
    _sponsored: dict[ExecutionId, tuple[float, bool]] = field(default_factory=dict)
    """The time of an execution's next check, and the result of the last."""
    _paused_until: dict[Address, float] = field(default_factory=dict)

    # ── Finding rejected streams ──────────────────────────────────────────────────────────────────────

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the tasks that keep `due` and `funds` up to date."""
        return self._scan_forever(), supervise("renewal funds", self.funds.poll_forever)

    async def _scan_forever(self) -> None:
        while True:
            await asyncio.sleep(SCAN_INTERVAL_S)
            due = {key: item for key, item in self.due.items() if item.progress.is_in_flight}
            streams = await self._drop_revoked(await self._list_streams())
            latest = (_keep_newest_version(executions)[-1] for executions in streams.values())
            self.funds.streams = [running.covered for running in latest if running.covered]
            for stream, executions in streams.items():
                await self._check_actions(executions)
                table = await self._find_better_table(stream, executions)
                if table := table or await self._find_table_with_quorum(stream, executions):
                    fresh = DueRenewal(stream, table, executions, RetryState(self.now, RENEWAL_RETRY_POLICY))
                    due[stream, table] = item = self.due.get((stream, table), fresh)
                    item.executions = executions
            self._extend_turns(due)
            self.due = due
            if due:
                self.wakeup.set()

    async def _check_actions(self, executions: list[_Running]) -> None:
        for running in executions:
            if running.action is None or (driver := running.attempt.driver) is None:
                continue
            latest = await self._read_latest_members(running.stream.operator_set)
            if latest is not None and latest.reference_timestamp >= running.table.timestamp:
                running.action.update(driver, latest, self.now)

    def _extend_turns(self, due: dict[tuple[Stream, TableId], DueRenewal]) -> None:
        """Give another aggregator a new turn after each renewal, because it sends a creator's one at a time."""
        served = {
            old.stream.creator for key, old in self.due.items() if key not in due and not old.is_sent_here
        }
        for item in due.values():
            if item.stream.creator in served:
                item.progress.restart_turns(self.now)

    async def _drop_revoked(self, streams: dict[Stream, list[_Running]]) -> dict[Stream, list[_Running]]:
        """Leave out the executions that the creator no longer authorizes, in streams that have a rejected table."""
        checked: dict[ExecutionId, tuple[float, bool]] = {}
        for executions in streams.values():
            if not any(self.tables.chains_rejecting({running.table}, running.key) for running in executions):
                continue
            for execution_id in sorted({running.execution_id for running in executions}):
                check_at, is_sponsored = self._sponsored.get(execution_id, (self.now, True))
                if self.now >= check_at:
                    with suppress(ChainError):  # The next scan reads it again.
                        is_sponsored = await self.source.causes.is_sponsored(execution_id)
                        check_at = self.now + SPONSOR_POLL_S
                checked[execution_id] = check_at, is_sponsored
        self._sponsored = checked
        self.tables.revoked = frozenset(id for id, (_, is_sponsored) in checked.items() if not is_sponsored)
        return {
            stream: served
            for stream, executions in streams.items()
            if (
                served := [
                    running for running in executions if running.execution_id not in self.tables.revoked
                ]
            )
        }

    async def _list_streams(self) -> dict[Stream, list[_Running]]:
        attempts = list(self.phases.attempts.values())
        streams = dict[Stream, list[_Running]]()
        self._known = {attempt: self._known[attempt] for attempt in attempts if attempt in self._known}
        for attempt in attempts:
            if attempt not in self._known:
                with suppress(ChainError):  # The next scan reads it again.
                    self._known[attempt] = await self._identify(attempt)
            if running := self._known.get(attempt):
                self.tables.watch(running.table, SCAN_INTERVAL_S)
                streams.setdefault(running.stream, []).append(running)
        return streams

    async def _identify(self, attempt: OpenAttempt) -> _Running | None:
        """Describe an attempt, or return None unless it is a stream that its creator authorized. Raises ChainError."""
        if attempt.terms is not None:
            return None  # A stream is never speculative.
        started = attempt.work.started
        execution_id = started.execution_id
        terms = None if attempt.driver is None else attempt.driver.session.terms
        if terms is not None and (terms.is_declined or not terms.phase.is_stream):
            return None
        execution = self.source.history.executions.get(execution_id) or await self.source.chain.execution(
            execution_id
        )
        if execution is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        workflow = await self.source.workflow(execution.workflow_id)
        is_watching = (
            acts_on_alarms(workflow.definition) and started.phase_index in workflow.definition.first_phases
        )
        if not is_watching and not workflow.definition.has_only_streams:
            return None
        if terms is None and not await self.source.causes.is_sponsored(execution_id):
            return None
        identity = workflow.creator, workflow.definition.name, keccak(execution.payload)
        table = TableId(started.operator_set, started.reference_timestamp)
        stream = Stream(*identity, started.operator_set, execution.initiator if is_watching else None)
        key = execution.workflow_id, started.phase_index, stream.payload_hash
        action = ActionQuorum.for_workflow(workflow, started.operator_set) if is_watching else None
        is_covered = not is_watching and decode_event_payload(execution.payload) is None
        covered = CoveredStream(execution_id, workflow, execution.payload) if is_covered else None
        return _Running(
            stream, execution_id, execution.initiator, attempt, workflow.version, table, key, action, covered
        )

    def _list_rejections(self, executions: list[_Running]) -> list[tuple[ChainId, StreamKey]]:
        """Return each chain and phase for which the chain or its feed rejects all tables of the newest version."""
        current = _keep_newest_version(executions)
        tables = {running.table for running in current}
        keys = dict.fromkeys(running.key for running in current)
        if current[0].stream.starter is not None:
            # Only the source chain verifies a watcher's result under the watcher's table.
            source = self.source.chain.chain_id
            return [(source, key) for key in keys if self.tables.rejects_results(tables, source)]
        return [(chain_id, key) for key in keys for chain_id in self.tables.chains_rejecting(tables, key)]

    def _would_help(self, table: TableId, executions: list[_Running]) -> bool:
        """Return True if a chain or a feed that rejects the stream accepts `table`."""
        return self._helps_chain(table, executions) or any(
            self.tables.verdict(table, *rejection) for rejection in self._list_rejections(executions)
        )

    def _helps_chain(self, table: TableId, executions: list[_Running]) -> bool:
        """Return True if `table` would make proofs valid again for all readers on some chain."""
        tables = {running.table for running in _keep_newest_version(executions)}
        return any(self.tables.verdict(table, chain_id) for chain_id in self.tables.chains_rejecting(tables))

    async def _is_admitted(self, item: DueRenewal, account: Address) -> bool:
        """Return False if only feeds need the renewal, and their policies would reject it. Raises ChainError."""
        feeds = [
            feed
            for chain_id, key in self._list_rejections(item.executions)
            if (feed := self.tables.feeds_of(key).get(chain_id))
            and self.tables.verdict(item.table, chain_id, key)
        ]
        if not feeds or self._helps_chain(item.table, item.executions):
            return True
        return any([await feed.admits(account) for feed in feeds])

    async def _find_better_table(self, stream: Stream, executions: list[_Running]) -> TableId | None:
        """Return the latest table, if the source chain and a chain or feed that rejects the stream accept it."""
        if not self._list_rejections(executions):
            return None
        read_at, table = self._latest.get(stream.operator_set, (-TABLE_POLL_S, None))
        if table is None or self.now >= read_at + TABLE_POLL_S:
            try:
                table = await self.renewals.latest_table(stream.operator_set)
            except ChainError:
                return None
            self._latest[stream.operator_set] = self.now, table
        self.tables.watch(table, CHECK_INTERVAL_S)
        is_useful = self._would_help(table, executions)
        return table if is_useful and self.tables.verdict(table, self.source.chain.chain_id) else None

    async def _find_table_with_quorum(self, stream: Stream, executions: list[_Running]) -> TableId | None:
        """Return the latest table, if it has the quorum that every execution of the newest version has lost.

        A watcher moves before it stalls, because a slow stream would show the stall only hours later.
        """
        table = None
        for running in _keep_newest_version(executions):
            driver = running.attempt.driver
            if driver is None or (health := driver.stream_health()) is None:
                return None
            is_stalled = health["state"] in STOPPED_REASONS
            terms = driver.session.terms
            # A restart would discard an alarm that is about to act.
            if not is_stalled and (stream.starter is None or "alarm" in health):
                return None
            latest = await self._read_latest_members(stream.operator_set)
            if latest is None or latest.reference_timestamp <= running.table.timestamp:
                return None
            if not restores_quorum(
                terms.table,
                latest,
                terms.phase.consensus_threshold,
                absent_operators(health),
                is_stalled=is_stalled,
                outsiders=None if stream.starter is None else driver.live_outsiders(),
            ):
                return None
            table = TableId(stream.operator_set, latest.reference_timestamp)
        assert table is not None
        self.tables.watch(table, CHECK_INTERVAL_S)
        chain_id = self.source.chain.chain_id
        return table if chain_id not in self.tables.checks or self.tables.verdict(table, chain_id) else None

    async def _read_latest_members(self, operator_set: OperatorSetId) -> AnyTable | None:
        read_at, table = self._members.get(operator_set, (self.now, None))
        if self.now >= read_at:
            try:
                timestamp = (await self.renewals.latest_table(operator_set)).timestamp
                if table is None or table.reference_timestamp != timestamp:
                    table = await self.source.chain.operator_table(operator_set, timestamp)
            except ChainError as error:
                log.info("the latest table could not be read", set=str(operator_set), detail=error.detail)
            self._members[operator_set] = self.now + MEMBERS_POLL_S, table
        return table

    # ── Renewing ──────────────────────────────────────────────────────────────────────────────────────

    def pending_items(self) -> Iterable[DueRenewal]:
        """Return the streams that a new execution would help."""
        return self.due.values()

    def earliest_start_time(self, item: DueRenewal) -> float:
        """Return the start of this node's turn. All streams of a creator have the same leader."""
        creator = item.stream.creator
        turn = self.turns.turn_starts_at(item.progress, ExecutionId(keccak(creator)))
        payers = creator, item.stream.starter or creator
        return max(turn, *(self._paused_until.get(payer, 0.0) for payer in payers))

    def fairness_group(self, item: DueRenewal) -> Address:
        """Group by creator, so that one creator cannot starve another."""
        return item.stream.creator

    def group_concurrency_limit(self, item: DueRenewal) -> float:
        """Allow one renewal per creator, because a simulation does not see what those in flight will spend."""
        return 1

    async def process_item(self, item: DueRenewal) -> None:
        """Simulate the renewal, and send it if the simulation succeeds."""
        ready = await self._prepare(item)
        if isinstance(ready, StartRejection):
            if ready.is_over:  # Another aggregator was faster.
                item.obstacle = ""
                item.progress.mark_done(self.now)
                return
            item.obstacle = name_obstacle(ready)
            if ready.detail != item.progress.error:
                self.log_event(item, "a stream cannot be renewed", ready.reason, ready.detail, is_bad=True)
            item.progress.record_rejection(self.now, ready.detail)
            if ready.reason is Reason.BALANCE_SPENT:
                item.progress.poll_for_top_up(self.now)
            return
        if self.stopping.is_set():
            return
        if item.stream.starter is not None and any(map(self._is_about_to_act, item.executions)):
            item.obstacle = ""
            item.progress.record_rejection(self.now, "A restart would discard an alarm.")
            return
        try:
            receipt = await self.send(ready)
        except ChainError as error:
            item.obstacle = "transaction"
            if isinstance(error, RevertedError) and error.was_mined and error.error_name != "NoNewerTable":
                # A lost race must not delay the creator's other streams.
                schedule = item.stream.starter if error.error_name == "NotWatching" else None
                self._paused_until[schedule or item.stream.creator] = self.now + REVERT_BACKOFF_S
            raise
        item.is_sent_here = True
        item.obstacle = ""
        item.progress.mark_done(self.now)
        log.info("renewed a stream", gas_used=receipt.gas_used, **self.log_fields(item))

    def _is_about_to_act(self, running: _Running) -> bool:
        """Return True if a watcher has an alarm or a result that its own table can still bring on-chain."""
        driver = running.attempt.driver
        if driver is None or self.tables.rejects_results({running.table}, self.source.chain.chain_id):
            return False
        health = driver.stream_health()
        has_alarm = health is not None and "alarm" in health and health["state"] not in STOPPED_REASONS
        return has_alarm or driver.session.decision is not None

    async def _would_disarm(self, running: _Running) -> bool:
        """Return True if a watcher still works, and its restart would run an untrusted version. Raises ChainError."""
        driver = running.attempt.driver
        chain = self.source.chain
        health = None if driver is None else driver.stream_health()
        is_stalled = health is not None and health["state"] in STOPPED_REASONS
        if is_stalled or self.tables.rejects_results({running.table}, chain.chain_id):
            return False
        current = await self.source.workflow(running.key[0])
        latest = await chain.latest_workflow(running.stream.creator, running.stream.name)
        if latest is None or latest.workflow_id == current.workflow_id:
            return False
        return not all([await trusts(current, latest) for trusts in self.trust_checks])

    async def _prepare(self, item: DueRenewal) -> StartOccurrence | StartRejection:
        stream = item.stream
        if stream.starter is not None:
            if not self.is_timed_schedule(stream.starter):
                detail = f"No timed schedule started the execution, so {stream.starter} must restart it."
                return StartRejection(Reason.NOT_DUE, detail)
            if await self._would_disarm(item.executions[-1]):
                detail = (
                    "A restart would run the workflow's latest version, which a consumer's policy does not trust. "
                    "The author must have that version admitted, or roll back to a trusted one."
                )
                return StartRejection(Reason.STREAM_DISARMED, detail)
            return await self.renewals.prepare_restart(
                stream.starter, item.executions[-1].execution_id, self.turns.me
            )
        account = await self.renewals.account_of(stream.creator)
        if account is None:
            return StartRejection(Reason.STREAM_TABLE_REJECTED, f"{stream.creator} has no renewal account.")
        if not await self._is_admitted(item, account.address):
            detail = (
                f"The feed's policy would reject an execution of the renewal account {account.address}. The policy's "
                "owner can list it with `hourglass policy allow-starter`."
            )
            return StartRejection(Reason.STREAM_TABLE_REJECTED, detail)
        latest = await self.source.chain.latest_workflow(stream.creator, stream.name)
        if latest is None or stream.operator_set not in map(
            latest.operator_set, latest.definition.first_phases
        ):
            return StartRejection(Reason.NOT_DUE, "The workflow's latest version uses another operator set.")
        originals = [running for running in item.executions if running.initiator != account.address]
        if not originals:
            return StartRejection(Reason.NOT_DUE, "Only a replacement is left of the stream.")
        # The contract requires a table newer than the named execution's. An old version may already have the latest.
        outdated = [running for running in originals if running.table.timestamp < item.table.timestamp]
        original = max(
            reversed(outdated or originals), key=lambda running: (running.version, running.table.timestamp)
        )
        return await self.renewals.prepare_renewal(account, original.execution_id, self.turns.me)

    def log_fields(self, item: DueRenewal) -> dict[str, object]:
        """Return the log fields that identify the stream and its new table."""
        return {"execution": item.executions[0].execution_id.hex(), "table": item.table.timestamp}
