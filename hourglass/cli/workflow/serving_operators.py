"""Checks whether enough operators serve a workflow, using agents' reports on the bus and the operator tables."""

from collections.abc import Iterable, Mapping

from hourglass.bus.port import StreamReader
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.common.open_records import read_from_bus
from hourglass.errors import ChainError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.releases.readiness import read_agent_notes
from hourglass.operations.review.network_checks import operator_sets_of
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, OperatorSetId, PhaseIndex, StakeWeight
from hourglass.workflow.release import release_of
from hourglass.workflow.review.definition_warnings import Finding, Severity
from messages.releases import decode_release_state
from messages.subjects import serves_definition

ServingStatus = Mapping[Address, bool | None]
"""Maps each operator to True if its agent serves the workflow definition, False if not, or None if unknown."""

MAX_LISTED_OPERATORS = 10
NO_BUS_ADVICE = "So it is unknown whether operators serve the workflow."


async def check_serving_operators(
    chain: EvmChain,
    network: NetworkConfig,
    definition: WorkflowDefinition,
    creator: Address | None = None,
    without: str = NO_BUS_ADVICE,
) -> tuple[Finding, ...]:
    """Check whether enough stake serves the workflow, and return the findings. Raises ChainError.

    There are no findings if the bus cannot be read. `without` is the advice for users who have no access to the bus. If
    the definition belongs to a release, an agent counts only if it is ready to run that release from `creator`.
    """
    sets = await operator_sets_of(chain, definition)
    try:
        tables = {
            operator_set: (await operator_set_state(chain, operator_set)).table
            for operator_set in dict.fromkeys(sets)
        }
    except ChainError as error:
        if error.reason is not Reason.TABLE_UNAVAILABLE:
            raise
        return (Finding(Severity.WARNING, error.reason.code, f"The serving operators are unknown. {error}"),)
    members = {
        operator.address for table in tables.values() if table is not None for operator in table.operators
    }
    serving = await read_from_bus(
        network, lambda bus: query_serving_operators(bus, members, definition, creator, sets), without
    )
    return () if serving is None else evaluate_serving_stake(definition, sets, tables, serving)


async def query_serving_operators(
    bus: StreamReader,
    members: Iterable[Address],
    definition: WorkflowDefinition,
    creator: Address | None = None,
    operator_sets: Iterable[OperatorSetId] = (),
) -> ServingStatus:
    """Query the bus to find out which of these operators' agents serve the workflow. Raises BusError."""
    notes = await read_agent_notes(bus, members, operator_sets)
    digest = release_of(definition)
    expected_hash = definition_hash(definition)

    def is_serving(metadata: Mapping[str, str] | None) -> bool | None:
        if metadata is None:
            return False
        if digest is None:
            return serves_definition(metadata, expected_hash)
        return creator is not None and decode_release_state(metadata, creator, digest).is_ready

    return {operator: is_serving(metadata) for operator, metadata in notes.items()}


def evaluate_serving_stake(
    definition: WorkflowDefinition,
    sets: Iterable[OperatorSetId],
    tables: Mapping[OperatorSetId, AnyTable | None],
    serving: ServingStatus,
) -> tuple[Finding, ...]:
    """Compare the stake that serves the workflow with each phase's threshold, and return the findings.

    `sets` holds the operator set of each phase. Agents that do not report their workflows count as serving.
    """
    findings = []
    by_phase = list(sets)
    for operator_set, table in tables.items():
        if table is None or not any(table.total_weights):
            continue
        possible_stake = table.weight_of(
            operator for operator, is_serving in serving.items() if is_serving is not False
        )
        confirmed_stake = table.weight_of(operator for operator, is_serving in serving.items() if is_serving)
        phases = [
            (PhaseIndex(index), definition.phases[index])
            for index, phase_set in enumerate(by_phase)
            if phase_set == operator_set
        ]
        if not any(possible_stake):
            if (digest := release_of(definition)) is not None:
                text = (
                    f"No operator of set {operator_set} has this source ready, which is release 0x{digest.hex()}. "
                    "Publish it with `hourglass release publish`, or see `hourglass release status`."
                )
            else:
                text = (
                    f"No operator of set {operator_set} serves this definition: its phases would time out. Operators "
                    "must add the workflow to `workflows` in their settings, and their agents must be running. If "
                    "they accept your releases, use `hourglass release publish`."
                )
            findings.append(Finding(Severity.WARNING, "nobody_serves", text))
            continue
        below_threshold = [
            (index, phase)
            for index, phase in phases
            if not quorum_reached(possible_stake, table.total_weights, phase.consensus_threshold)
        ]
        for index, phase in below_threshold:
            text = (
                f"Operators with {_format_share(possible_stake, table)} of the stake serve this "
                "definition, but it needs "
                f"{phase.consensus_threshold / 100:.2f} %, so it would time out. These do not serve it: "
                f"{_list_non_serving_operators(serving, table)}."
            )
            findings.append(Finding(Severity.WARNING, "too_few_serve", text, index))
        if not below_threshold and confirmed_stake == possible_stake:
            text = (
                f"Operators with {_format_share(confirmed_stake, table)} of the stake of set "
                f"{operator_set} serve it."
            )
            findings.append(Finding(Severity.FINE, "served", text))
    return tuple(findings)


def _format_share(weights: tuple[StakeWeight, ...], table: AnyTable) -> str:
    return f"{100 * weights[0] / (table.total_weights[0] or 1):.1f} %"


def _list_non_serving_operators(serving: ServingStatus, table: AnyTable) -> str:
    """List the operators that do not serve the workflow, largest stake first."""
    not_serving = [
        operator
        for operator in table.operators
        if serving.get(operator.address) is False and any(operator.weights)
    ]
    not_serving.sort(key=lambda operator: operator.weights, reverse=True)
    listing = ", ".join(str(operator.address) for operator in not_serving[:MAX_LISTED_OPERATORS])
    return (
        f"{listing} and {len(not_serving) - MAX_LISTED_OPERATORS} more"
        if len(not_serving) > MAX_LISTED_OPERATORS
        else listing
    )
