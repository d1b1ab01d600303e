"""The checks of `hourglass avs check` that grade who can slash, and find what a false result would cost its signers."""

from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import combinations, product

from hourglass.avs.config import EXECUTION_S, SLASHABLE_S
from hourglass.avs.deployment import MANAGER, AvsDeployment, AvsSite
from hourglass.avs.slashing.offences import find_excuse, kinds_acted_on
from hourglass.avs.slashing.slasher import Exposure, read_exposures
from hourglass.chain.contracts.safe import SAFE
from hourglass.chain.encoding.codec import load_contract
from hourglass.checks.results import CheckResult, fails, passes, warns
from hourglass.extensions.delivery.contracts.consumer_kinds import accepts_results
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.identifiers import Address, OperatorSetId, PhaseIndex
from hourglass.workflow.reducers.tolerance import Match
from hourglass.workflow.streams.phase_tolerance import has_tolerance, tolerance_of
from hourglass.workflow.streams.series import keyed_plan_of

SLASHING_ADVICE = "Add `slashing` to the AVS file, and run `hourglass avs apply`."


async def check_slashing(deployment: AvsDeployment, key: OperatorSetId) -> AsyncIterator[CheckResult]:
    """Check that every slash waits for an independent veto, now and under a pending slasher."""
    for exposure in await read_exposures(deployment.slashing_scope, key):
        seen = f"The set's stake: {exposure.describe()}"
        powers = exposure.powers
        if exposure.unchecked_accounts or powers is None or not powers.vetoers:
            # With a recipient, slashing honest operators pays.
            yield (fails if exposure.recipient else warns)(seen, advice=SLASHING_ADVICE)
            continue
        yield passes(seen)
        if not powers.arbiters:
            continue
        site = deployment.stake
        authors = [site.owner, *map(Address.parse, deployment.config.creators)]
        members = await site.read(MANAGER, site.eigenlayer("allocation_manager"), "getMembers", key)
        deciders = [("arbiter", account) for account in powers.arbiters]
        deciders += [("vetoer", account) for account in powers.vetoers]
        others = [("interested party", account) for account in (*authors, exposure.recipient) if account]
        others += [("operator", member) for member in members]
        pairs = *combinations(deciders, 2), *product(deciders, dict.fromkeys(others))
        for (role, first), (other_role, second) in pairs:
            if role != other_role and await _share_signer(site, first, second):
                yield warns(
                    f"The {role} {first} shares a signer with the {other_role} {second}.",
                    advice="Choose an arbiter and a vetoer that are independent of each other, of the owner, of the "
                    "authors, of the operators and of the recipient.",
                )


async def _share_signer(site: AvsSite, *accounts: Address) -> bool:
    first, second = [
        {account, *(await site.chain.view_or_none(SAFE, account, "getOwners") or ())} for account in accounts
    ]
    return not first.isdisjoint(second)


def find_obstacle(exposure: Exposure, strategies: Sequence[Address], table_age_s: int) -> str | None:
    """Return the reason why the signers of a false result would lose nothing, or None if they can be slashed."""
    powers = exposure.powers
    terms = exposure.terms
    if powers is None or terms is None or not powers.arbiters:
        return "no arbiter can rule that a result was false"
    if dropped := [strategy for strategy in terms.strategies if strategy not in strategies]:
        return f"every slash reverts, since the set no longer has the strategy {dropped[0]}"
    limit_s = min(SLASHABLE_S, terms.evidence_lifetime_s)
    if not table_age_s or table_age_s + terms.veto_window_s + EXECUTION_S > limit_s:
        return "stake can leave before the table has expired and the veto window has ended"
    return None


async def find_free_forgery(
    deployment: AvsDeployment, key: OperatorSetId, workflows: Sequence[RegisteredWorkflow], threshold: int = 1
) -> str | None:
    """Describe the first phase whose false value costs nothing, or needs less than `threshold` basis points."""
    for workflow, index, phase in _list_phases(key, workflows):
        place = f"in phase {phase.name} of version {workflow.version} of workflow {workflow.definition.name}"
        if phase.consensus_threshold < threshold:
            return f"{place}, the threshold is {phase.consensus_threshold / 100:g}%"
        has_consumer = phase.is_stream and await _has_result_consumer(deployment, workflow, index)
        for kind in kinds_acted_on(workflow.definition, index, has_consumer):
            if excuse := find_excuse(kind, phase):
                return f"{place}, {excuse}"
    return None


def describe_tolerances(key: OperatorSetId, workflows: Sequence[RegisteredWorkflow]) -> str:
    """Return a sentence, after a space, about the errors that cannot be slashed, or "" if every value must be exact."""
    allowed = dict.fromkeys(
        f"{tolerance.describe()} in workflow {workflow.definition.name}"
        for workflow, _, phase in _list_phases(key, workflows)
        if (tolerance := tolerance_of(phase)) and not isinstance(tolerance.rule, Match)
    )
    return f" An error within a tolerance costs nothing: {', '.join(allowed)}." if allowed else ""


def describe_keyed_forgery(key: OperatorSetId, workflows: Sequence[RegisteredWorkflow]) -> str:
    """Return a sentence, after a space, about each keyed stream that less stake than its threshold can forge."""
    return "".join(
        f" {phase.consensus_threshold // 2 / 100:g}% of the stake can forge any value of the keyed stream {phase.name} "
        f"in workflow {workflow.definition.name}, because it has no `tolerance`."
        for workflow, _, phase in _list_phases(key, workflows)
        if keyed_plan_of(phase) and not has_tolerance(phase)
    )


def _list_phases(
    key: OperatorSetId, workflows: Sequence[RegisteredWorkflow]
) -> Iterator[tuple[RegisteredWorkflow, PhaseIndex, PhaseDefinition]]:
    for workflow in workflows:
        for number, phase in enumerate(workflow.definition.phases):
            if workflow.operator_set(PhaseIndex(number)) == key:
                yield workflow, PhaseIndex(number), phase


async def _has_result_consumer(
    deployment: AvsDeployment, workflow: RegisteredWorkflow, index: PhaseIndex
) -> bool:
    """Return True if the phase's consumer on any chain accepts results. Anyone can deliver a stream's result to it."""
    source = deployment.source
    place = (workflow.workflow_id, index)
    asked: list[tuple[AvsSite, str, tuple[object, ...]]] = [(source, "Deliveries", place)]
    asked += [
        (deployment.sites[chain.chain_id], "Reports", (*place, chain.chain_id))
        for chain in deployment.config.chains
    ]
    for site, contract, arguments in asked:
        if address := source.addresses.get(contract.lower()):
            response = await source.chain.view_or_none(
                load_contract(contract), address, "consumerOf", *arguments
            )
            consumer = response[0] if isinstance(response, tuple) else response
            if consumer and any(consumer) and await accepts_results(site.chain, consumer):
                return True
    return False
