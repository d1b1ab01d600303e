"""Queries the off-chain sources of information about an attempt: aggregators, the bus and node logs."""

import asyncio
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from hourglass.bus.port import StreamReader
from hourglass.errors import BusError
from hourglass.monitoring.status_client import fetch_readiness, fetch_records, fetch_status
from hourglass.reasons import Reason
from hourglass.records.answers import (
    NOTHING_KNOWN,
    OperatorResponse,
    OperatorResponses,
    Problem,
    Source,
    merge_responses,
    responses_from_problems,
)
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.node_logs import LogLine, find_responses_in_logs
from hourglass.records.status_answers import known_ticks, merge_attempt_responses, snapshots_for_attempt
from hourglass.records.stream_health import freshest_health
from hourglass.records.tracebacks import group_tracebacks, parse_tracebacks
from hourglass.records.verdict import Verdict, add_stream_health, add_tick_verdicts, explain
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import ChainTime, CurveType, ExecutionId

if TYPE_CHECKING:
    from hourglass.records.bus import AgentStreamPositions
    from hourglass.records.bus_answers import BusMessages

MAX_AGGREGATOR_LAG_S = 120
"""Seconds by which an aggregator may be behind the chain before it is reported as lagging.

Some delay is normal, because the aggregator waits for blocks to be confirmed.
"""


@dataclass(slots=True)
class Sources:
    """The off-chain sources to query. Without any, verdicts rely on the chain alone."""

    aggregators: Sequence[str] = ()
    """The URLs of the aggregators' status APIs."""
    token: str = ""
    """The access token for the aggregators, or an empty string for none."""
    names: Mapping[str, str] = field(default_factory=dict)
    """Operators' names by address."""
    bus: StreamReader | None = None
    """The bus reader. None if the bus is unavailable or has failed."""
    logs: Sequence[LogLine] = ()
    bn254_end: ChainTime | None = None
    """The last timestamp at which the contract accepts BN254 signatures, or None if there is no cutoff."""
    on_bus_failure: Callable[[BusError], None] = lambda _error: None
    on_silent_aggregator: Callable[[str], None] = lambda _url: None
    """Called with an aggregator's URL whenever it fails to return an execution's records."""
    _silent: set[str] = field(default_factory=set, init=False)
    """The aggregators whose latest query failed. They get the short timeout, so that a hung one delays only once."""

    async def fetch_snapshots(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """Fetch all aggregators' snapshots of the execution's phase attempts."""
        by_url = await self.fetch_snapshots_from(self.aggregators, execution_id)
        return [phase for phases in by_url.values() for phase in phases]

    async def fetch_snapshots_from(
        self, urls: Sequence[str], execution_id: ExecutionId
    ) -> dict[str, list[dict[str, Any]]]:
        """Fetch snapshots from some of the aggregators. Return them by URL, for the aggregators that responded."""
        # An aggregator is often overloaded when someone asks what is wrong, and it serves its phases before its API.
        fetch = partial(fetch_records, "phases", execution_id=execution_id, token=self.token)
        queries = [asyncio.to_thread(fetch, url, is_slow=url not in self._silent) for url in urls]
        responses = await asyncio.gather(*queries)
        by_url = {}
        for url, phases in zip(urls, responses, strict=True):
            if phases is None:
                self._silent.add(url)
                self.on_silent_aggregator(url)
            else:
                self._silent.discard(url)
                by_url[url] = phases
        return by_url

    async def build_verdict(self, attempt: PhaseAttempt, is_latest: bool = True) -> Verdict:
        """Explain an attempt's state or outcome using all sources.

        Logs are used only if `is_latest` marks this as the phase's latest attempt, because log lines may omit the
        attempt number.
        """
        snapshots = await self.fetch_snapshots(attempt.slot.execution_id)
        parts = [merge_attempt_responses(snapshots, attempt)]
        if is_latest:
            parts.append(find_responses_in_logs(self.logs, attempt, self.names))
        on_bus = await self._read_bus(attempt)
        parts.append(await self._responses_from_bus(attempt, parts[0], on_bus))
        if attempt.is_open:
            parts.append(await self._fetch_aggregator_problems(attempt))
        if self._is_past_bn254_cutoff(attempt):
            problem = Problem(Reason.BN254_ENDED.code, Source.CHAIN, at=self.bn254_end)
            if not any(
                reported.code == problem.code for part in parts for reported in part.aggregator_problems
            ):
                parts.append(OperatorResponses(aggregator_problems=(problem,), is_complete=False))
        # An aggregator with a session has not shed the phase, but it may have shed ticks.
        may_be_shed = attempt.plan.ticks or not snapshots_for_attempt(snapshots, attempt)
        if may_be_shed and attempt.status is not PhaseStatus.COMPLETED and not attempt.phase.is_stream:
            parts.append(await self._fetch_shedding(attempt))
        verdict = explain(attempt, merge_responses(parts))
        if attempt.schedule is not None and not attempt.waiting:
            verdict = await self._add_ticks(verdict, snapshots, on_bus)
        reported = parse_tracebacks(snapshots_for_attempt(snapshots, attempt))
        reported += [] if on_bus is None else on_bus[0].tracebacks
        return replace(verdict, tracebacks=tuple(group_tracebacks(verdict, reported, self.names)))

    async def _add_ticks(
        self,
        verdict: Verdict,
        snapshots: list[dict[str, Any]],
        on_bus: tuple[BusMessages, AgentStreamPositions] | None,
    ) -> Verdict:
        """Return the verdict on a CONTINUOUS attempt, with the verdicts on its ticks and a stream's health."""
        attempt = verdict.attempt
        health = freshest_health(snapshots_for_attempt(snapshots, attempt)) if attempt.is_open else None
        ticks = []
        for tick in known_ticks(attempt, snapshots):
            if health is not None and tick.is_open:
                continue  # A stream's ticks outrun the head block, so this tick may have ended long ago.
            from_aggregators = merge_attempt_responses(snapshots, tick)
            from_bus = await self._responses_from_bus(tick, from_aggregators, on_bus)
            ticks.append(_explain_tick(tick, merge_responses((from_aggregators, from_bus))))
        verdict = add_tick_verdicts(verdict, ticks)
        return verdict if health is None else add_stream_health(verdict, health)

    def _is_past_bn254_cutoff(self, attempt: PhaseAttempt) -> bool:
        """Return True if the contract stopped accepting BN254 signatures before the attempt had a result."""
        if self.bn254_end is None or attempt.is_task or attempt.status is PhaseStatus.COMPLETED:
            return False
        is_over = self.bn254_end < min(attempt.as_of, attempt.deadline)
        return attempt.table.curve is CurveType.BN254 and is_over

    async def _fetch_aggregator_problems(self, attempt: PhaseAttempt) -> OperatorResponses:
        """Fetch the problems that currently block the aggregators, such as failing readiness checks."""
        queries = [asyncio.to_thread(_fetch_problems, url, self.token, attempt) for url in self.aggregators]
        problems = [problem for reported in await asyncio.gather(*queries) for problem in reported]
        return OperatorResponses(aggregator_problems=tuple(problems), is_complete=False)

    async def _fetch_shedding(self, attempt: PhaseAttempt) -> OperatorResponses:
        slot = attempt.slot
        urls = [url for url in self.aggregators if url not in self._silent]
        fetch = partial(fetch_records, "shed", execution_id=slot.execution_id, token=self.token, is_slow=True)
        problems = tuple(
            Problem(Reason.WORK_SHED.code, Source.AGGREGATOR, record["limit"])
            for records in await asyncio.gather(*(asyncio.to_thread(fetch, url) for url in urls))
            for record in records or ()
            if (record["phase"], record["attempt"]) == (slot.phase_index, slot.attempt)
        )
        return OperatorResponses(aggregator_problems=problems, is_complete=False)

    # ── The bus ───────────────────────────────────────────────────────────────────────────────────────

    async def _read_bus(self, attempt: PhaseAttempt) -> tuple[BusMessages, AgentStreamPositions] | None:
        """Read the attempt's messages from the bus. Return None if the bus cannot be read."""
        if self.bus is None:
            return None
        # Imported lazily, because programs that use `hourglass.client` without the bus may have their own `messages`
        # module.
        from hourglass.records.bus import AgentStreamPositions, read_attempt_messages

        try:
            positions = AgentStreamPositions(self.bus, attempt.table.operator_set)
            return await read_attempt_messages(self.bus, attempt), positions
        except BusError as error:
            self._handle_bus_error(error)
            return None

    async def _responses_from_bus(
        self,
        attempt: PhaseAttempt,
        from_aggregators: OperatorResponses,
        on_bus: tuple[BusMessages, AgentStreamPositions] | None,
    ) -> OperatorResponses:
        """Return the responses and problems that the bus shows for an attempt or tick, including why operators were
        silent.
        """
        if on_bus is None:
            return NOTHING_KNOWN
        all_messages, positions = on_bus
        messages = all_messages.for_attempt(attempt)
        is_tick = bool(attempt.slot.tick)
        asked_at = messages.first_request_time
        if asked_at is None:
            # While ticks are running there is no request for the whole phase, so a request for any tick counts.
            was_requested = from_aggregators.by_operator or (from_aggregators.is_complete and not is_tick)
            was_requested = was_requested or (all_messages.first_request_time is not None and not is_tick)
            # Agents observe a stream's ticks without a request.
            if was_requested or not messages.is_complete or (is_tick and attempt.phase.is_stream):
                return NOTHING_KNOWN
            problem = Problem(Reason.NOT_ASKED.code, Source.BUS, "the bus has no request for it")
            return OperatorResponses(aggregator_problems=(problem,), is_complete=False)
        from_bus = messages.operator_responses(secrets.token_bytes)
        if not messages.is_complete or self.bus is None:
            return from_bus
        answered = {
            operator
            for operator, answer in merge_responses((from_aggregators, from_bus)).by_operator.items()
            if answer != OperatorResponse()
        }
        silent = [member.address for member in attempt.table.operators if member.address not in answered]
        try:
            problems = {
                operator: await positions.explain_missing_response(operator, asked_at) for operator in silent
            }
        except BusError as error:
            # Bus configurations from earlier releases let observers read messages, but not consumer positions.
            self._handle_bus_error(error)
            return from_bus
        return merge_responses((from_bus, responses_from_problems(problems)))

    def _handle_bus_error(self, error: BusError) -> None:
        """Report a bus failure and stop using the bus. Permission errors are common, and are ignored."""
        if error.reason is not Reason.BUS_DENIED:
            self.on_bus_failure(error)
            self.bus = None


def _explain_tick(tick: PhaseAttempt, answers: OperatorResponses) -> Verdict:
    """Explain one tick. A stream's tick is complete once a quorum has signed it, because it needs no transaction."""
    verdict = explain(tick, answers)
    if tick.phase.is_stream and tick.is_open and verdict.leading and tick.has_quorum(verdict.signed):
        return explain(replace(tick, status=PhaseStatus.COMPLETED), answers)
    return verdict


def _fetch_problems(url: str, token: str, attempt: PhaseAttempt) -> list[Problem]:
    checks = fetch_readiness(url, token).values()
    problems = [
        Problem(check["reason"], Source.AGGREGATOR, check["says"]) for check in checks if not check["passes"]
    ]
    read_to = (fetch_status(url, token) or {}).get("chain_time")
    if read_to is not None and read_to < min(attempt.started_at, attempt.as_of - MAX_AGGREGATOR_LAG_S):
        detail = f"an aggregator has read the chain up to {attempt.as_of - read_to} s ago"
        problems.append(Problem(Reason.ENDPOINT_LAGS.code, Source.AGGREGATOR, detail))
    return problems
