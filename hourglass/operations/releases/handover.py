"""Moves running streams to a workflow's latest version, without a gap in their values.

Each old execution gets a new execution as its replacement. The old execution is cancelled only after the replacement
has produced a certified value. Progress is read from the chain, so an interrupted run can resume without starting a
second replacement.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from typing import Literal

from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.extensions.schedules.contracts.renewals import is_renewal_account
from hourglass.operations.cancelling import cancel
from hourglass.operations.connection import Connection
from hourglass.operations.fees import check_fee_limit
from hourglass.operations.network_config import read_access_token
from hourglass.operations.payer import Payer
from hourglass.operations.policies.starters import explain_lost_starter
from hourglass.operations.running_executions import is_running, recent_starts, recent_versions
from hourglass.operations.safe_mode import is_simulated, start_later_part
from hourglass.operations.schedules.account import find_successor
from hourglass.operations.schedules.owned import is_closed
from hourglass.operations.starting import start_workflow
from hourglass.operations.streaming import verified_proofs
from hourglass.records.sources import Sources
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.streams.series import decode_continuous_metadata

OVERLAP_S = 5.0
"""Seconds for which a stream's old execution keeps running after its replacement has produced a value.

Readers of the stream need this time to notice the new version and switch to it.
"""
POLL_S = 0.5

Starter = Literal["creator", "timed schedule", "renewal account", "other"]
"""The kind of account that started a stream's execution.

"other" is any other starter that the workflow's creator trusts. The creator cannot restart or cancel such an execution.
"""
Replacement = tuple[WorkflowExecutionStarted, ExecutionId]
"""The start of an old execution, and the ID of the execution that replaces it."""


@dataclass(frozen=True, slots=True)
class RunningStream:
    """A running execution of a version that has a stream."""

    start: WorkflowExecutionStarted
    version: RegisteredWorkflow
    starter: Starter


@dataclass(frozen=True, slots=True)
class Handover:
    """The outcome of moving one running execution to the workflow's latest version."""

    old: ExecutionId
    state: Literal["replaced", "kept", "waiting", "failed"]
    new: ExecutionId | None = None
    detail: str = ""


@dataclass(frozen=True, slots=True)
class StreamMover:
    """Hands the streams of one workflow over to its latest version, at the expense of the workflow's creator."""

    payer: Payer
    latest: RegisteredWorkflow
    max_fee: str | None = None
    skipped: Collection[ExecutionId] = ()
    """The streams that the command cancels without a replacement."""

    async def start_replacements(self) -> tuple[list[Handover], list[Replacement]]:
        """Start the missing replacements. Returns the streams that cannot move, and those that have a replacement."""
        running = [stream async for stream in self._running_streams()]
        replacements = {
            stream.start.payload: (stream.start.initiator, stream.start.execution_id)
            for stream in running
            if stream.version.version == self.latest.version
        }
        outcomes = []
        moving = []
        for stream in running:
            if stream.version.version == self.latest.version:
                continue
            if reason := self._reason_to_keep(stream):
                outcomes.append(Handover(stream.start.execution_id, "kept", detail=reason))
                continue
            old = stream.start
            try:
                starter, new = replacements.get(old.payload) or (await self._choose_starter(stream), None)
                if reason := await self._reason_to_keep_starter(stream, starter):
                    outcomes.append(Handover(old.execution_id, "kept", detail=reason))
                    continue
                if new is None:
                    new = await self._start_replacement(old, starter)
                    replacements[old.payload] = starter, new
                    self.payer.progress.mark_rerun_safe()
            except (RevertedError, ConfigError) as error:
                detail = f"its replacement did not start. {error.detail.removesuffix('.')}"
                outcomes.append(Handover(old.execution_id, "failed", detail=detail))
                continue
            moving.append((old, new))
        return outcomes, moving

    async def list_running(self) -> list[RunningStream]:
        """Return the running streams that the registration of another version would affect."""
        return [stream async for stream in self._running_streams(even_if_all_latest=True)]

    async def list_movable(self, upcoming: RegisteredWorkflow | None) -> list[RunningStream]:
        """Return the streams that would get a replacement on `upcoming`, or else on the latest version."""
        target = self if upcoming is None else replace(self, latest=upcoming)
        return [
            stream
            async for stream in self._running_streams(even_if_all_latest=upcoming is not None)
            if (upcoming is not None or stream.version.version != self.latest.version)
            and not target._reason_to_keep(stream)
        ]

    async def is_serving(self, payload: bytes) -> bool:
        """Return True if an execution with this payload runs, or waits for its alarm, on a recent version."""
        chain = self.payer.chain
        async for _, event in recent_starts(
            chain, await recent_versions(chain, self.latest), self.payer.progress
        ):
            if (
                event.payload == payload
                and await is_running(chain, event.execution_id)
                and await self._classify(event.initiator)
            ):
                return True
        return False

    async def _running_streams(self, even_if_all_latest: bool = False) -> AsyncIterator[RunningStream]:
        chain = self.payer.chain
        latest = self.latest
        versions = {
            version.workflow_id: version
            for version in await recent_versions(chain, latest)
            if any(phase.is_stream for phase in version.definition.phases)
            and not is_watcher(version.definition)
        }
        if not versions or (versions.keys() == {latest.workflow_id} and not even_if_all_latest):
            return
        starters: dict[Address, Starter | None] = {}
        async for _, event in recent_starts(chain, versions.values(), self.payer.progress):
            if event.execution_id in self.skipped:
                continue
            if event.initiator not in starters:
                starters[event.initiator] = await self._classify(event.initiator)
            if (starter := starters[event.initiator]) and await is_running(chain, event.execution_id):
                yield RunningStream(event, versions[event.workflow_id], starter)

    async def _classify(self, initiator: Address) -> Starter | None:
        """Return the kind of account that `initiator` is, or None if the workflow's creator does not trust it.

        The handover ignores executions that untrusted accounts started.
        """
        chain = self.payer.chain
        config = self.payer.network.chain
        creator = self.latest.creator
        if initiator == creator:
            return "creator"
        schedules = await open_schedules(chain, config)
        if schedules is not None and await schedules.owner_of(initiator) == creator:
            return "timed schedule" if (await schedules.get_overview(initiator)).is_timed else "other"
        deliveries = await open_deliveries(chain, config)
        is_trusted = deliveries is not None and await deliveries.is_sponsored_starter(creator, initiator)
        if not is_trusted:
            return None
        return "renewal account" if await is_renewal_account(chain, config, creator, initiator) else "other"

    def _reason_to_keep(self, stream: RunningStream) -> str:
        """Return why the execution must finish on its own version, or "" if it can be replaced."""
        old = stream.version
        new = self.latest
        if stream.starter == "other":
            return f"{stream.start.initiator} started it, so this account cannot restart it"
        if not (old.definition.has_only_streams and new.definition.has_only_streams):
            return "the workflow also has phases that are not streams, which a restart would repeat or cancel"
        # A feed is bound to a phase's index and operator set, and a reader to its name.
        if any(
            index not in new.definition.first_phases
            or old.definition.phases[index].name != new.definition.phases[index].name
            or old.operator_set(index) != new.operator_set(index)
            for index in old.definition.first_phases
        ):
            return "the latest version renames or moves a stream, or changes its operator set"
        if not self.payer.network.aggregators:
            return "the network file has no `aggregators`, so a replacement's values cannot be checked"
        return ""

    async def _reason_to_keep_starter(self, stream: RunningStream, starter: Address) -> str:
        """Return why a feed would get no values from a replacement with this starter, or ""."""
        name = self.latest.definition.name
        if reason := await explain_lost_starter(self.payer, name, stream.start.initiator, starter):
            return (
                f"{reason}. Start the new version through a listed schedule with `hourglass schedule run-now`, and run "
                "this command again"
            )
        return ""

    async def _choose_starter(self, stream: RunningStream) -> Address:
        """Return the starter of a stream's replacement: its schedule, that schedule's successor, or the creator."""
        payer = self.payer
        old = stream.start
        is_scheduled = stream.starter == "timed schedule"
        schedules = await open_schedules(payer.chain, payer.network.chain) if is_scheduled else None
        if schedules is None:
            return payer.address
        schedule: Address | None = old.initiator
        if is_closed(await schedules.limits(old.initiator)):
            schedule = await find_successor(schedules, await schedules.view(old.initiator))
        # A replacement outlasts the old execution, so a skipping or waiting schedule could lose an occurrence to it.
        return schedule if schedule and await schedules.allows_overlaps(schedule) else payer.address

    async def _start_replacement(self, old: WorkflowExecutionStarted, starter: Address) -> ExecutionId:
        payer = self.payer
        if starter == payer.address:
            return await start_workflow(payer, self.latest, old.payload, self.max_fee)
        if self.max_fee is not None and (vault := await FeeVault.find(payer.chain)) is not None:
            phases = len(self.latest.definition.phases)
            price = await vault.quote(self.latest.workflow_id, starter, old.payload, phases)
            await check_fee_limit(payer.chain, price, self.max_fee)
        # Through the schedule, so that its deposit pays and its overlap policy sees the new execution.
        receipt = await payer.send(EvmSchedules.build_owner_call(starter, "startNow"))
        return receipt.started_executions[0]

    async def live_payloads(self, payloads: set[bytes], timeout_s: float) -> set[bytes]:
        """Wait up to `timeout_s` for the latest version's streams to produce values, and return the payloads that
        succeeded.

        A payload succeeds when every stream has a recent certified value for that payload.
        """
        network = self.payer.network
        chain = self.payer.chain
        definition = self.latest.definition
        sources = Sources(network.aggregators, read_access_token(network), network.names)
        connection = Connection(chain, None, POLL_S, sources=sources)
        live = set()
        # A value that is more than one interval old may be the last of an execution that has stopped.
        since = (await chain.head()).timestamp

        async def wait_for_values(payload: bytes) -> None:
            for index in definition.first_phases:
                interval_s = decode_continuous_metadata(definition.phases[index].metadata).interval_s
                async with aclosing(verified_proofs(connection, self.latest, index, payload)) as proofs:
                    async for proof in proofs:
                        if proof.signed.time + interval_s >= since:
                            break
            live.add(payload)

        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await asyncio.gather(*map(wait_for_values, payloads))
        if live:
            await asyncio.sleep(OVERLAP_S)
        return live


async def hand_over_streams(
    payer: Payer,
    versions: Sequence[RegisteredWorkflow],
    max_fee: str | None,
    timeout_s: float,
    skipped: Collection[ExecutionId] = (),
) -> list[Handover]:
    """Replace the running streams of these workflows' earlier versions. Raises ChainError.

    An old execution keeps running if its replacement cannot be started, or has no certified value within
    `timeout_s`. That does not affect the other streams. All values are awaited before the first cancellation, because
    a Safe's first call moves all later reads to a fork.
    """
    outcomes: list[Handover] = []
    moving: list[tuple[StreamMover, list[Replacement]]] = []
    for latest in versions:
        mover = StreamMover(payer, latest, max_fee, skipped)
        unmoved, replacements = await mover.start_replacements()
        outcomes += unmoved
        if replacements:
            moving.append((mover, replacements))
    if not moving:
        return outcomes
    if is_simulated():
        # Operators cannot serve an execution that exists only in the batch. See `batch_cancellations`.
        detail = "the batch's last part cancels it. Execute that part once the new version has values"
        return outcomes + [
            Handover(old.execution_id, "kept", new, detail) for _, pairs in moving for old, new in pairs
        ]
    for mover, _ in moving:
        payer.progress.note(f"Waiting for the first certified values of version {mover.latest.version}.")

    with payer.progress.step("Handing over the streams"):
        live_payloads = await asyncio.gather(
            *(mover.live_payloads({old.payload for old, _ in pairs}, timeout_s) for mover, pairs in moving)
        )
    for (_, pairs), live in zip(moving, live_payloads, strict=True):
        for old, new in pairs:
            if old.payload in live:
                await _cancel(payer, old.execution_id)
                outcomes.append(Handover(old.execution_id, "replaced", new))
            else:
                detail = f"no aggregator in the network file served a value of its replacement within {timeout_s:g} s"
                outcomes.append(Handover(old.execution_id, "waiting", new, detail))
    return outcomes


async def batch_cancellations(payer: Payer, handovers: Sequence[Handover]) -> None:
    """End a Safe's batch with a separate transaction that cancels the streams which the batch replaces.

    The owners can sign both transactions in one round. An old stream still runs until somebody executes the second,
    and an old stream that has ended by then cannot revert the registration. Call this after all other calls.
    """
    replaced = [step.old for step in handovers if step.state == "kept" and step.new is not None]
    if replaced:
        start_later_part(
            payer.chain.chain_id,
            "This part cancels the old streams. Sign it with the earlier parts, but execute it only once "
            "`hourglass stream WORKFLOW --once` prints a value of the new version. If none comes, or if an old stream "
            "has ended by then, reject this part and run the command again. Anyone can execute a fully signed "
            "transaction, so withhold the last signature until then.",
        )
    for old in replaced:
        await _cancel(payer, old)


async def _cancel(payer: Payer, old: ExecutionId) -> None:
    if await is_running(payer.chain, old):
        await cancel(payer.chain, payer.sender, old)
        payer.progress.mark_rerun_safe()
