"""Measures how much stake belongs to operators that are ready to run a release.

Agents report their readiness on the bus, without signatures. A false report can make an author register a workflow too
early. It cannot change which code runs.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from hourglass.bus.port import StreamReader
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.operator_sets import operator_set_state, require_table
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.review.network_checks import operator_sets_of
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, BasisPoints, OperatorSetId
from messages.releases import ReleaseState, ReleaseStatus, decode_release_state, is_creator_barred
from messages.subjects import PHASES, agent_consumer_name, requests_filter

AgentNotes = Mapping[Address, Mapping[str, str] | None]
"""Maps each operator to the metadata that its agent publishes on the bus. The value is None if the agent is offline."""

MAX_CONCURRENT_QUERIES = 16
RECHECK_DELAY_S = 0.5
"""Seconds to wait before checking again on an agent that appears offline.

A running agent can appear offline for a moment between two fetches of bus messages.
"""
MAX_LISTED_OPERATORS = 10
OFFLINE = "offline"
DESCRIPTIONS = {
    ReleaseStatus.NOT_ACCEPTED: "does not accept this creator's releases",
    ReleaseStatus.UNKNOWN: "has not reported the release yet",
    ReleaseStatus.ANNOUNCED: "has not installed the release",
    ReleaseStatus.WAITING_FOR_DELAY: "waits for its review delay",
    ReleaseStatus.WAITING_FOR_APPROVAL: "waits for its operator's approval",
    ReleaseStatus.REJECTED: "rejected the release",
    ReleaseStatus.INSTALLING: "is installing the release",
    ReleaseStatus.MISSING_SECRET: "lacks a secret",
    ReleaseStatus.MISSING_ENDPOINT: "lacks an RPC endpoint",
    ReleaseStatus.FAILED: "failed to install the release",
    ReleaseStatus.READY: "is ready",
}


@dataclass(frozen=True, slots=True)
class Quorum:
    """The share of one operator set's stake that must be ready to run a release.

    `threshold` is the highest threshold among the phases that this set executes.
    """

    operator_set: OperatorSetId
    table: AnyTable | None
    threshold: BasisPoints

    @property
    def operators(self) -> tuple[Address, ...]:
        """The operators with stake, largest first."""
        weights = {} if self.table is None else {row.address: row.weights for row in self.table.operators}
        staked = (operator for operator in weights if any(weights[operator]))
        return tuple(sorted(staked, key=weights.__getitem__, reverse=True))

    def is_met_by(self, operators: Iterable[Address]) -> bool:
        """Return True if these operators can certify every phase."""
        if self.table is None:
            return False
        weights = self.table.weight_of(operators)
        return any(weights) and quorum_reached(weights, self.table.total_weights, self.threshold)

    def share_bps(self, operators: Iterable[Address]) -> int:
        """Return these operators' share of the set's stake, in basis points and rounded down.

        If the table has several kinds of stake weight, the first kind is used.
        """
        if self.table is None or not any(self.table.total_weights[:1]):
            return 0
        return 10_000 * self.table.weight_of(operators)[0] // self.table.total_weights[0]


@dataclass(frozen=True, slots=True)
class Readiness:
    """How ready the operators are to run one release."""

    quorums: tuple[Quorum, ...]
    states: Mapping[Address, ReleaseState | None]
    """Maps each operator to the release's state on its agent. The value is None if the agent is offline."""
    barred: frozenset[tuple[Address, OperatorSetId]] = frozenset()
    """Each operator with each of the quorums' operator sets in which that operator does not accept the creator."""

    @classmethod
    def of(cls, quorums: tuple[Quorum, ...], notes: AgentNotes, creator: Address, digest: bytes) -> Readiness:
        """Extract one release's states from the agents' metadata."""
        states = {
            operator: None
            if (entry := notes[operator]) is None
            else decode_release_state(entry, creator, digest)
            for operator in operators_of(quorums)
        }
        barred = frozenset(
            (operator, quorum.operator_set)
            for quorum in quorums
            for operator in quorum.operators
            if is_creator_barred(notes[operator] or {}, creator, quorum.operator_set)
        )
        members = {quorum.operator_set: set(quorum.operators) for quorum in quorums}
        for operator in states:
            sets = [operator_set for operator_set, operators in members.items() if operator in operators]
            if all((operator, operator_set) in barred for operator_set in sets):
                states[operator] = _barred_state(sets[0])
        return cls(quorums, states, barred)

    @property
    def ready(self) -> list[Address]:
        """The operators that serve the release."""
        return [operator for operator, state in self.states.items() if state is not None and state.is_ready]

    def ready_in(self, quorum: Quorum) -> list[Address]:
        """Return the operators that serve the release in the quorum's operator set."""
        return [operator for operator in self.ready if (operator, quorum.operator_set) not in self.barred]

    @property
    def has_quorum(self) -> bool:
        """True if the ready operators meet the threshold of every phase."""
        return bool(self.quorums) and all(quorum.is_met_by(self.ready_in(quorum)) for quorum in self.quorums)

    def stake_text(self) -> str:
        """Describe the ready and the required stake of each operator set."""
        return "; ".join(
            f"{quorum.share_bps(self.ready_in(quorum)) / 100:g} % of operator set {quorum.operator_set.number} "
            f"is ready ({quorum.threshold / 100:g} % needed)"
            for quorum in self.quorums
        )

    def waiting_lines(self, names: Mapping[str, str]) -> list[str]:
        """Return a line for each reason why operators are not ready, largest stake first."""
        groups: dict[str, list[str]] = defaultdict(list)
        partly_barred = {
            operator: _barred_state(operator_set) for operator, operator_set in sorted(self.barred)
        }
        for operator, reported in self.states.items():
            state = partly_barred.get(operator, reported)
            if state is None or not state.is_ready:
                groups[_describe(state)].append(names.get(str(operator), str(operator)))
        lines = [f"{_listing(operators)}: {reason}" for reason, operators in groups.items()]
        if len(lines) > MAX_LISTED_OPERATORS:
            lines[MAX_LISTED_OPERATORS:] = [
                "Further operators are listed by `hourglass release status -o json`."
            ]
        return lines

    def as_json(self) -> dict[str, Any]:
        """Return the JSON fields that `release publish`, `rollback` and `status` share."""
        sets = [
            {
                "operator set": str(quorum.operator_set),
                "ready stake bps": quorum.share_bps(self.ready_in(quorum)),
                "threshold bps": quorum.threshold,
            }
            for quorum in self.quorums
        ]
        operators = [
            {
                "operator": str(operator),
                "state": OFFLINE if state is None else state.status.value,
                "detail": "" if state is None else state.detail,
                "until": None if state is None else state.until,
            }
            for operator, state in self.states.items()
        ]
        return {"quorum": self.has_quorum, "operator sets": sets, "operators": operators}


async def read_quorums(chain: EvmChain, definitions: Iterable[WorkflowDefinition]) -> tuple[Quorum, ...]:
    """Return the quorums that these workflows need. Raises ChainError."""
    thresholds: dict[OperatorSetId, BasisPoints] = {}
    for definition in definitions:
        for operator_set, phase in zip(
            await operator_sets_of(chain, definition), definition.phases, strict=True
        ):
            thresholds[operator_set] = max(
                phase.consensus_threshold, thresholds.get(operator_set, BasisPoints(0))
            )
    return tuple(
        [
            Quorum(
                operator_set,
                await require_table(chain, await operator_set_state(chain, operator_set)),
                threshold,
            )
            for operator_set, threshold in thresholds.items()
        ]
    )


def operators_of(quorums: Iterable[Quorum]) -> list[Address]:
    """Return the operators of all these sets, each once."""
    return list(dict.fromkeys(operator for quorum in quorums for operator in quorum.operators))


async def read_agent_notes(
    bus: StreamReader, operators: Iterable[Address], operator_sets: Iterable[OperatorSetId]
) -> AgentNotes:
    """Read what these operators' agents for the operator sets advertise on the bus. Raises BusError."""
    subjects = requests_filter(tuple(operator_sets))
    semaphore = asyncio.Semaphore(MAX_CONCURRENT_QUERIES)

    async def read(operator: Address) -> Mapping[str, str] | None:
        async with semaphore:
            consumer = await bus.consumer_state(PHASES.name, agent_consumer_name(operator), subjects)
            if consumer is not None and not consumer.is_listening:
                await asyncio.sleep(RECHECK_DELAY_S)
                consumer = await bus.consumer_state(PHASES.name, agent_consumer_name(operator), subjects)
        return consumer.notes if consumer is not None and consumer.is_listening else None

    listed = list(operators)
    return dict(zip(listed, await asyncio.gather(*map(read, listed)), strict=True))


def _barred_state(operator_set: OperatorSetId) -> ReleaseState:
    return ReleaseState(ReleaseStatus.NOT_ACCEPTED, f"in operator set {operator_set}")


def _describe(state: ReleaseState | None) -> str:
    if state is None:
        return "is offline"
    until = "" if state.until is None else f" until {format_timestamp(state.until)}"
    return DESCRIPTIONS[state.status] + until + (f" ({state.detail})" if state.detail else "")


def _listing(names: list[str]) -> str:
    more = len(names) - MAX_LISTED_OPERATORS
    return ", ".join(names[:MAX_LISTED_OPERATORS]) + (f" and {more} more" if more > 0 else "")
