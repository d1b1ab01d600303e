"""Checks whether enough operators serve a workflow, using agents' reports on the bus and the operator tables."""

import asyncio
from collections.abc import Iterable, Mapping

from hourglass.bus.port import StreamReader
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.common.network_config import NetworkConfig
from hourglass.cli.executions.open_records import read_from_bus
from hourglass.cli.workflow.network_checks import operator_sets_of
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.definition_warnings import Finding, Severity
from hourglass.workflow.identifiers import Address, OperatorSetId, PhaseIndex, StakeWeight
from messages.subjects import PHASES, agent_consumer, serves

Serving = Mapping[Address, bool | None]
"""Maps each operator to True if its agent serves the workflow definition, False if not, or None if unknown."""

MOST_AT_ONCE = 16
BETWEEN_PULLS_S = 0.5
"""The delay before checking an agent again. An agent briefly appears offline between two pull requests to the bus."""
MOST_NAMED = 10
UNKNOWN = "So it is unknown whether operators serve the workflow."


async def served(
    chain: EvmChain, network: NetworkConfig, definition: WorkflowDefinition, without: str = UNKNOWN
) -> tuple[Finding, ...]:
    """Return findings about how much stake serves the workflow. Empty if the bus cannot be read.

    `without` is the advice shown to users who have no access to the bus. Raises ChainError.
    """
    sets = await operator_sets_of(chain, definition)
    tables = {one: (await operator_set_state(chain, one)).table for one in dict.fromkeys(sets)}
    members = {one.address for table in tables.values() if table is not None for one in table.operators}
    serving = await read_from_bus(network, lambda bus: who_serves(bus, members, definition), without)
    return () if serving is None else judged(definition, sets, tables, serving)


async def who_serves(
    bus: StreamReader, members: Iterable[Address], definition: WorkflowDefinition
) -> Serving:
    """Query the bus to find out which of these operators' agents serve the workflow. Raises BusError."""
    wanted, turns = definition_hash(definition), asyncio.Semaphore(MOST_AT_ONCE)

    async def ask(operator: Address) -> bool | None:
        async with turns:
            seen = await bus.last_seen(PHASES.name, agent_consumer(operator))
            if seen is not None and not seen.listens:
                await asyncio.sleep(BETWEEN_PULLS_S)
                seen = await bus.last_seen(PHASES.name, agent_consumer(operator))
        return serves(seen.notes, wanted) if seen is not None and seen.listens else False

    asked = list(members)
    return dict(zip(asked, await asyncio.gather(*map(ask, asked)), strict=True))


def judged(
    definition: WorkflowDefinition,
    sets: Iterable[OperatorSetId],
    tables: Mapping[OperatorSetId, AnyTable | None],
    serving: Serving,
) -> tuple[Finding, ...]:
    """Compare the stake that serves the workflow with each phase's threshold, and return the findings.

    `sets` holds the operator set of each phase. Agents that do not report their workflows count as serving.
    """
    found, by_phase = [], list(sets)
    for which, table in tables.items():
        if table is None or not any(table.total_weights):
            continue
        able = table.weight_of(one for one, answer in serving.items() if answer is not False)
        sure = table.weight_of(one for one, answer in serving.items() if answer)
        phases = [
            (PhaseIndex(index), definition.phases[index])
            for index, one in enumerate(by_phase)
            if one == which
        ]
        if not any(able):
            text = (
                f"No operator of set {which} serves this definition: its phases would time out. Operators must add "
                "the workflow to `workflows` in their settings, and their agents must be running."
            )
            found.append(Finding(Severity.WARNING, "nobody_serves", text))
            continue
        short = [
            (index, phase)
            for index, phase in phases
            if not quorum_reached(able, table.total_weights, phase.consensus_threshold)
        ]
        for index, phase in short:
            text = (
                f"Operators with {_share(able, table)} of the stake serve this definition, but it needs "
                f"{phase.consensus_threshold / 100:.2f} %, so it would time out. These do not serve it: "
                f"{_others(serving, table)}."
            )
            found.append(Finding(Severity.WARNING, "too_few_serve", text, index))
        if not short and sure == able:
            text = f"Operators with {_share(sure, table)} of the stake of set {which} serve it."
            found.append(Finding(Severity.FINE, "served", text))
    return tuple(found)


def _share(weights: tuple[StakeWeight, ...], table: AnyTable) -> str:
    return f"{100 * weights[0] / (table.total_weights[0] or 1):.1f} %"


def _others(serving: Serving, table: AnyTable) -> str:
    """List the operators that do not serve the workflow, largest stake first."""
    silent = [one for one in table.operators if serving.get(one.address) is False and any(one.weights)]
    silent.sort(key=lambda one: one.weights, reverse=True)
    named = ", ".join(str(one.address) for one in silent[:MOST_NAMED])
    return f"{named} and {len(silent) - MOST_NAMED} more" if len(silent) > MOST_NAMED else named
