"""Checks that each operator set has a fresh operator table that includes this operator and its keys."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import replace

from hourglass.avs.membership.late_tables import find_late_tables
from hourglass.certificate.certification import AnyTable, registered_key
from hourglass.certificate.operator_set_checks import OperatorSetState
from hourglass.certificate.table_rule import TableLimits
from hourglass.chain.block_time import BlockSpan, estimate_span_start_block
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.port import Block
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, warns
from hourglass.checks.verifier_tables import FIRST_REFRESH_ADVICE, grade_table
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.identifiers import Address, CurveType, OperatorSetId

RECENT_BLOCKS = BlockSpan(2_000, 1_000)
"""The block range to search for recent phases. Most endpoints serve this range in a single request."""
ALLOCATE_ADVICE = "Allocate stake to the operator set, and wait for its next table."
LEFT_ADVICE = "If the operator has left, keep the agent running for as long as `hourglass avs leave` says."
JOIN_ECDSA_ADVICE = (
    "Join the replacement operator set, which uses ECDSA keys: the manual's page operators/leave-bn254."
)
REMOVE_SET_ADVICE = "Remove the operator set from the settings once the operator is in a set with ECDSA keys."


async def active_operator_sets(resources: NodeResources) -> tuple[OperatorSetId, ...]:
    """Return an operator's configured operator sets, or, for an aggregator, the sets of recent phases.

    Raises ChainError.
    """
    if resources.operator_sets:
        return resources.operator_sets
    chain = resources.chain.get()
    head = await chain.head()
    pages = read_in_ranges(
        chain.events, await estimate_span_start_block(chain, head, RECENT_BLOCKS), head.number
    )
    started = [logged.event async for _, page in pages for logged in page]
    return tuple(dict.fromkeys(event.operator_set for event in started if isinstance(event, PhaseStarted)))


async def check_operator_sets(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check each operator set. If every set fails, the node has no work and the status is `STOPS`.

    An aggregator of an AVS with its own tables always has work, because it refreshes them.
    """
    chain = resources.chain.get()
    sets = await active_operator_sets(resources)
    is_refresher = not resources.operator_sets and await chain.has_own_tables()
    if is_refresher:
        # No phase starts under an expired table, so the recent phases do not reveal its set.
        late = [table.operator_set for table in await find_late_tables(chain)]
        sets = tuple(dict.fromkeys([*sets, *late]))
    head = await chain.head()
    findings = []
    for operator_set in sets:
        try:
            state = await operator_set_state(chain, operator_set)
            if state.is_own and not any(state.total_weights):
                seen = "The operator set has no table with stake yet."
                findings.append(fails(seen, Reason.TABLE_UNAVAILABLE, FIRST_REFRESH_ADVICE))
                continue
            if state.reference_timestamp is not None and state.table is None:
                # Request the table again to get the error: it may be empty or disabled.
                await chain.operator_table(operator_set, state.reference_timestamp)
            findings.append(_evaluate_operator_set(state, head, resources))
        except ChainError as error:
            findings.append(CheckResult.from_error(error, CheckStatus.FAILS))
    all_failed = not is_refresher and all(finding.verdict is CheckStatus.FAILS for finding in findings)
    for operator_set, finding in zip(sets, findings, strict=True):
        yield replace(
            finding, about=str(operator_set), verdict=CheckStatus.STOPS if all_failed else finding.verdict
        )


def _evaluate_operator_set(state: OperatorSetState, head: Block, resources: NodeResources) -> CheckResult:
    if state.table is None:
        return fails("The operator set has no stake table yet.", Reason.TABLE_UNAVAILABLE)
    if state.is_disabled:
        return fails("EigenLayer has disabled the operator set's latest table.", Reason.TABLE_DISABLED)
    problem = check_table_freshness(state, head)
    if problem is not None and problem.verdict is CheckStatus.FAILS:
        return problem
    if not resources.operator_sets:
        return problem or passes("Its table is fresh.")
    keys = resources.keys.get()
    index = state.table.index_of(keys.address)
    if index is None:
        advice = (
            f"Check its registration and allocation. {FIRST_REFRESH_ADVICE} {LEFT_ADVICE}"
            if state.is_own
            else ""
        )
        return fails(f"{keys.address} is not in its table.", Reason.NOT_A_MEMBER, advice)
    if (
        keys.public_keys is not None
        and (key_failure := _check_registered_key(state.table, keys.address, keys.public_keys)) is not None
    ):
        return key_failure
    weights = state.table.operators[index].weights
    weight_index = next((number for number, weight in enumerate(weights) if weight), None)
    if weight_index is None:
        return fails(f"{keys.address} has no stake in it.", advice=ALLOCATE_ADVICE)
    share = 100 * weights[weight_index] / state.table.total_weights[weight_index]
    problem = problem or check_bn254_cutoff(state, head)
    return problem or passes(f"This operator has {share:.2f} % of its stake.")


def check_table_freshness(state: OperatorSetState, head: Block) -> CheckResult | None:
    """Return a failure if the latest operator table is stale, a warning if it will be soon, or otherwise None."""
    # Other checks judge the stake and the root.
    if (facts := state.age_facts(head.timestamp)) is None:
        return None
    return grade_table(facts, TableLimits(max_age_s=state.max_table_age_s))


def check_bn254_cutoff(state: OperatorSetState, head: Block) -> CheckResult | None:
    """Return a warning if the state machine's admin has set a cutoff time for the set's BN254 keys."""
    if state.keys_end is None:
        return None
    remaining_s = state.keys_end - head.timestamp
    if remaining_s < 0:
        return warns(
            "The operator set's BN254 keys are no longer accepted.", Reason.BN254_ENDED, REMOVE_SET_ADVICE
        )
    return warns(
        f"The operator set's BN254 keys are accepted for another {remaining_s / 3_600:.1f} h.",
        advice=JOIN_ECDSA_ADVICE,
    )


def _check_registered_key(
    table: AnyTable, operator: Address, keys: Mapping[tuple[OperatorSetId, CurveType], bytes]
) -> CheckResult | None:
    """Return a failure if the operator's configured signing key is missing or differs from its key in the table."""
    key = keys.get((table.operator_set, table.curve))
    setting = "ecdsa_key" if table.curve is CurveType.ECDSA else "bls_key"
    if key is None:
        return fails(f"The settings have no `{setting}` for this operator set.", Reason.KEY_MISSING)
    if key == registered_key(table, operator):
        return None
    advice = (
        f"Configure the `{setting}` that is registered for this operator set. After a key rotation, wait for "
        "the next table."
    )
    return fails("The operator table has a different key for this operator.", Reason.KEY_UNREGISTERED, advice)
