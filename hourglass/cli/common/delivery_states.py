"""Reads the delivery state of an execution's results from the contracts, and the failure reasons from aggregators."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.executions.report_finality import last_final_block
from hourglass.chain.port import ChainLog
from hourglass.cli.common.aggregator_reports import fetch_reports
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.guards import read_guard
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import is_delivery_complete
from hourglass.monitoring.status_client import fetch_records
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.reasons import Reason
from hourglass.records.event_log import EventLog
from hourglass.workflow.definition import UNTIL_FINALIZED
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)
from hourglass.workflow.streams.series import sends_calls

DECLINED = "the consumer does not need it"
UNTRUSTED = "the workflow's creator does not trust the account that started it"
UNTRUSTED_INITIATOR_ERRORS = ("InitiatorNotTrusted", "StartedByStranger")
"""The errors with which consumer contracts reject an execution from an untrusted initiator."""
BLOCKED = "it will not be delivered"
VOID_ERROR = "CallVoid("
VOID = "another call for the same need has already acted"
UP_TO_DATE = "up to date"
MAX_SEARCHED_RANGES = 4
FEED_STATE_PRIORITY = {"declined": 0, "due": 1, "failing": 2, UP_TO_DATE: 3, "halted": 4}
"""Ranks the states that aggregators can report for a stream feed.

If aggregators disagree, the state with the highest number is shown. A higher state means that the aggregator got
further with updating the feed.
"""


@dataclass(frozen=True, slots=True)
class DeliveryState:
    """The delivery state of one phase's result to one consumer contract."""

    consumer: Address
    is_delivered: bool
    error: str = ""
    """The error from an aggregator's latest delivery attempt. Empty if no attempt failed."""
    next_step: str = ""
    """A description of how the aggregator handles the error, such as when it retries."""
    chain_id: int | None = None
    """The consumer's chain ID, or None for the state machine's chain."""
    blocks_left: int = 0
    """Number of blocks until the result has enough confirmations for delivery to the destination chain."""
    needs_finality: bool = False
    """True if `blocks_left` counts from the finalized block instead of the head."""
    transaction: str = ""
    """The hash of the transaction that delivered the result, if it was found."""
    delivered_at: int = 0
    """The time of that transaction, if it is on the source chain."""

    @property
    def has_failed(self) -> bool:
        """True if the delivery failed with an error. A consumer that declines an unneeded result does not count as a
        failure.
        """
        return not self.is_delivered and bool(self.error) and self.next_step != DECLINED

    @property
    def is_pending(self) -> bool:
        """True if the consumer may still accept the result."""
        return not self.is_delivered and self.next_step not in (DECLINED, UNTRUSTED, BLOCKED)

    @property
    def failure_reason(self) -> Reason:
        """The reason why the delivery failed.

        This is the `Reason` whose summary appears at the start of the aggregator's error text. The default is
        CONSUMER_FAILED.
        """
        matches = (reason for reason in Reason if self.error.startswith(reason.summary))
        return next(matches, Reason.CONSUMER_FAILED)

    def describe(self, phase: int) -> str:
        """Return the sentence that `hourglass why` prints for this delivery."""
        return f"The result of phase {phase} is {self}."

    def __str__(self) -> str:
        where = "" if self.chain_id is None else f" on chain {self.chain_id}"
        if self.is_delivered:
            return f"delivered to {self.consumer}{where}"
        if self.blocks_left and self.needs_finality:
            where += f": its block is not finalized yet ({self.blocks_left} blocks to go)"
        elif self.blocks_left:
            where += f": waiting for {self.blocks_left} more confirmations"
        next_step = f" ({self.next_step})" if self.next_step else ""
        error_suffix = f": {self.error}{next_step}" if self.error else ""
        error_suffix = f": {VOID}" if self.error.startswith(VOID_ERROR) else error_suffix
        yet = " yet" if self.is_pending else ""
        return f"not delivered{yet} to {self.consumer}{where}{error_suffix}"


@dataclass(frozen=True, slots=True)
class FeedDelivery(DeliveryState):
    """The state of a stream's feed. `is_delivered` is True if the feed needs no update."""

    sends_calls: bool = False
    """True for the forwarder of a `watch`."""

    def __str__(self) -> str:
        feed = f"{self.consumer} on chain {self.chain_id}"
        if self.sends_calls and self.error:
            return f"not forwarded by {feed}: {self.error.rstrip('.')}"
        if self.sends_calls:
            return (
                f"forwarded when due by {feed}" if self.is_delivered else f"about to be forwarded by {feed}"
            )
        if self.error:
            return f"not updated in {feed}: {self.error.rstrip('.')}"
        return f"kept up to date in {feed}" if self.is_delivered else f"about to be updated in {feed}"

    def describe(self, phase: int) -> str:
        """Return the sentence that `hourglass why` prints for this feed."""
        return f"The {'action' if self.sends_calls else 'value'} of phase {phase} is {self}."


DeliveryStatesByPhase = dict[int, tuple[DeliveryState, ...]]
"""Delivery states by phase index, for completed phases with consumers and for streams with feeds."""


async def read_delivery_states(
    chain: EvmChain, log: EventLog, network: NetworkConfig, execution_id: ExecutionId
) -> DeliveryStatesByPhase | None:
    """Read the delivery state of an execution's results on the source chain and the configured destination chains.

    Returns None if the network has no Deliveries contract. Raises ChainError.
    """
    deliveries = await open_deliveries(chain, network.chain)
    if deliveries is None:
        return None
    execution = log.execution(execution_id)
    phases = (await log.workflow_of(execution)).definition.phases
    completion_blocks = {
        logged.event.phase_index: logged.block
        for logged in log.for_executions({execution_id}).events
        if isinstance(logged.event, PhaseCompleted) and not phases[logged.event.phase_index].is_stream
    }
    workflow = execution.workflow_id
    number = 0
    states: dict[int, DeliveryState] = {}
    for phase, block in completion_blocks.items():
        consumer = await deliveries.get_consumer(workflow, phase)
        if consumer is not None:
            number = number or await deliveries.get_execution_number(execution_id)
            is_delivered = await deliveries.is_delivered(workflow, phase, number)
            states[phase] = DeliveryState(consumer.account, is_delivered)
            if is_delivered and (delivery := await _find_delivery(deliveries, execution_id, phase, block)):
                at = await log.block_timestamp(delivery.block)
                states[phase] = replace(
                    states[phase], transaction=f"0x{delivery.tx_hash.hex()}", delivered_at=at
                )
    if not all(state.is_delivered for state in states.values()):
        for report in await asyncio.to_thread(fetch_delivery_reports, network, execution_id):
            if (state := states.get(report["phase"])) is not None:
                states[report["phase"]] = _with_aggregator_report(state, report)
        states = {
            phase: await _with_guard(state, deliveries, chain, execution_id)
            for phase, state in states.items()
        }
    all_states: DeliveryStatesByPhase = {phase: (state,) for phase, state in states.items()}
    if network.chains:
        number = number or await deliveries.get_execution_number(execution_id)
        for phase, remote_state in await _read_cross_chain_states(
            chain, network, execution_id, workflow, number, completion_blocks
        ):
            all_states[phase] = (*all_states.get(phase, ()), remote_state)
    if (
        any(phase_definition.is_stream for phase_definition in phases)
        and execution.status is ExecutionStatus.RUNNING
    ):
        for phase, feed in await asyncio.to_thread(_fetch_feed_deliveries, network, execution_id):
            feed = replace(feed, sends_calls=sends_calls(phases[phase]))
            all_states[phase] = (*all_states.get(phase, ()), feed)
    return all_states


async def _find_delivery(
    deliveries: DeployedContract, execution_id: ExecutionId, phase: int, first: BlockNumber | None
) -> ChainLog | None:
    """Search for a delivery's log from block `first`, or else backwards from the head. A failure returns None."""
    chain = deliveries.chain
    searched = 0
    topics = deliveries.contract.event_topic("Delivered"), execution_id, phase.to_bytes(WORD_BYTES)
    with suppress(ChainError):
        read = partial(chain.logs_matching, deliveries.address, topics)
        head = (await chain.head()).number
        async for _, logs in read_in_ranges(
            read, first or BlockNumber(0), head, newest_first=first is None, size=sparse_search_range_size()
        ):
            if logs or (searched := searched + 1) == MAX_SEARCHED_RANGES:
                return next(iter(logs), None)
    return None


def _fetch_feed_deliveries(
    network: NetworkConfig, execution_id: ExecutionId
) -> list[tuple[PhaseIndex, FeedDelivery]]:
    """Query the aggregators for the state of each of the execution's stream feeds."""
    reports = fetch_reports("feeds", network, execution_id)
    reports.sort(key=lambda report: FEED_STATE_PRIORITY.get(report["state"], 0))
    best = {(report["phase"], report["chain_id"]): report for report in reports}
    return [
        (
            phase,
            FeedDelivery(
                Address.parse(report["feed"]), report["state"] == UP_TO_DATE, report["error"], chain_id=chain
            ),
        )
        for (phase, chain), report in sorted(best.items())
    ]


async def _read_cross_chain_states(
    chain: EvmChain,
    network: NetworkConfig,
    execution_id: ExecutionId,
    workflow: WorkflowId,
    number: int,
    completion_blocks: Mapping[PhaseIndex, BlockNumber],
) -> list[tuple[PhaseIndex, DeliveryState]]:
    """Read the delivery states on destination chains. An unreachable chain is reported in the state's `error`.

    `completion_blocks` maps each phase to the block in which it completed.
    """
    reports = await open_reports(chain, network.chain)
    assert reports is not None, "settings with destination chains always configure the Reports contract"
    head_block = (await chain.head()).number
    aggregator_reports: dict[tuple[int, int], dict[str, Any]] | None = None
    states = []
    for destination in network.chains:
        async with open_remote_deliveries(destination.to_chain_config(), monotonic=True) as remote:
            for phase, completed in completion_blocks.items():
                consumer = await reports.get_consumer(workflow, phase, remote.chain_id)
                if consumer is None:
                    continue
                confirmations = consumer.confirmations or 0
                state = DeliveryState(consumer.account, False, chain_id=remote.chain_id)
                try:
                    if await is_delivery_complete(reports, remote, workflow, phase, number):
                        delivery = await _find_delivery(remote, execution_id, phase, None)
                        transaction = "" if delivery is None else f"0x{delivery.tx_hash.hex()}"
                        state = replace(state, is_delivered=True, transaction=transaction)
                    else:
                        left = max(0, completed - await last_final_block(chain, confirmations, head_block))
                        state = replace(
                            state, blocks_left=left, needs_finality=confirmations == UNTIL_FINALIZED
                        )
                        state = await _with_guard(state, remote, chain, execution_id)
                except ChainError as error:
                    state = replace(state, error=f"{error.reason.summary} {error.detail}")
                if not state.is_delivered and state.next_step != BLOCKED:
                    if aggregator_reports is None:
                        aggregator_reports = await asyncio.to_thread(
                            _fetch_cross_chain_reports, network, execution_id
                        )
                    report = aggregator_reports.get((phase, remote.chain_id))
                    if report is not None and report["error"]:
                        state = _with_aggregator_report(state, report)
                states.append((phase, state))
    return states


async def _with_guard(
    state: DeliveryState, deliveries: DeployedContract, source: EvmChain, execution_id: ExecutionId
) -> DeliveryState:
    """Return the state with the reason why the guard of `deliveries` blocks the result, if it does."""
    guard = None if state.is_delivered else await read_guard(deliveries.chain, deliveries.address)
    execution = None if guard is None else await source.execution(execution_id)
    if guard is None or execution is None or not (obstacle := guard.obstacle(execution.started_at)):
        return state
    return replace(state, error=obstacle, next_step=BLOCKED, blocks_left=0)


def _with_aggregator_report(state: DeliveryState, report: dict[str, Any]) -> DeliveryState:
    """Return the state with the error and next step from an aggregator's report."""
    match report["state"]:
        case "given up":
            next_step = f"given up after {report['tries']} tries"
        case "declined" if report["error"].startswith(Reason.GUARD_STOPPED.summary):
            next_step = BLOCKED
        case "declined":
            next_step = UNTRUSTED if report["error"].startswith(UNTRUSTED_INITIATOR_ERRORS) else DECLINED
        case _:
            next_step = f"next retry in {report['next_try_in_s']} s"
    return replace(state, error=report["error"], next_step=next_step)


def fetch_delivery_reports(network: NetworkConfig, execution_id: ExecutionId) -> list[dict[str, Any]]:
    """Ask the aggregators about an execution's deliveries, and return the reports of one aggregator.

    The first aggregator that reports an error is chosen. If none does, the first aggregator with any reports is chosen.
    """
    token = read_access_token(network)
    fallback: list[dict[str, Any]] = []
    for url in network.aggregators:
        reports = fetch_records("deliveries", url, execution_id, token) or []
        if any(report["error"] for report in reports):
            return reports
        fallback = fallback or reports
    return fallback


def _fetch_cross_chain_reports(
    network: NetworkConfig, execution_id: ExecutionId
) -> dict[tuple[int, int], dict[str, Any]]:
    """Ask the aggregators about an execution's cross-chain deliveries, and return the reports by phase and chain ID.

    If several aggregators report on the same delivery, a report with an error is preferred.
    """
    reports: dict[tuple[int, int], dict[str, Any]] = {}
    for report in fetch_reports("remote_deliveries", network, execution_id):
        key = report["phase"], report["chain_id"]
        if key not in reports or report["error"]:
            reports[key] = report
    return reports
