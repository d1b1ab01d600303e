"""Completes a policy that omits its terms, without ever making it laxer than the service has been."""

from collections.abc import Iterator
from dataclasses import dataclass

from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.extensions.delivery.contracts.trust_policy import PolicyRules
from hourglass.operations.project.outlines import Outline
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow, TriggerMode, WorkflowDefinition


@dataclass(frozen=True, slots=True)
class DeployedTerms:
    """The terms with which a policy was deployed."""

    rules: PolicyRules
    lists_starters: bool
    is_final: bool = False
    """True if no policy will be deployed from these terms: they are those of this chain's, on a real network."""


def complete_policy(config: PolicyConfig, outline: Outline, deployed: DeployedTerms | None) -> PolicyConfig:
    """Return the policy with every term. Raises ConfigError if a term cannot follow from the workflow.

    The workflow decides only for the first deployment. Afterwards the policy constrains the workflow, so its own terms
    count, and an edit of the code neither moves the policy nor relaxes its copy on another chain.
    """
    definition = outline.definition
    lists_starters = outline.payloads is None or (deployed is not None and deployed.lists_starters)
    if deployed is not None and deployed.is_final:
        lists_starters = deployed.lists_starters
    if "list_starters" in config.model_fields_set:
        lists_starters = config.list_starters
    config = config.model_copy(update={"workflow": definition.name, "list_starters": lists_starters})
    if deployed is not None:
        rules = deployed.rules
        sets = tuple(member.number for member in rules.operator_sets)
        return _with_quorum(config, sets, rules.min_threshold, rules.min_stake)
    sets, threshold, stake = _quorum_of(definition)
    if not (config.min_threshold or threshold):
        raise invalid_config_error(
            f'A phase of {definition.name!r} has the threshold "none", which no policy admits: give it a share.'
        )
    return _with_quorum(config, sets, threshold, stake or None)


def require_no_relaxation(
    config: PolicyConfig, definition: WorkflowDefinition, latest: RegisteredWorkflow | None
) -> None:
    """Raise ConfigError if a new policy would take a term from code that is laxer than the registered version."""
    if not config.follows_workflow or latest is None:
        return
    if terms := list(_find_relaxed(config, definition, latest.definition)):
        raise invalid_config_error(
            f"The new policy would take its terms from the code, which is laxer than version {latest.version} of "
            f"{definition.name!r}: {'; '.join(terms)}. Undo that change, or state the terms on the policy."
        )


def explain_rejection(stated: PolicyConfig, definition: WorkflowDefinition) -> str:
    """Return why a policy's stated terms would reject the workflow, with the remedy, or ""."""
    sets, threshold, stake = _quorum_of(definition)
    if unlisted := set(sets).difference(stated.operator_sets or sets):
        flaw = f"has operator set {min(unlisted)}, which the policy's `operator_sets` omits"
    elif threshold < (stated.min_threshold or 0):
        flaw = f"has a threshold of {threshold / 100:g}%, below the policy's `threshold`"
    elif stake < (stated.min_stake or 0):
        flaw = f"has a `required_stake` of {stake} wei, below the policy's `min_stake`"
    elif not stated.allow_trigger_sources and any(
        phase.options.trigger_mode is TriggerMode.SOURCE for phase in definition.phases
    ):
        flaw = "has trigger sources, and the policy lacks `allow_trigger_sources: true`"
    else:
        return ""
    return (
        f"A phase of {definition.name!r} {flaw}, so the policy would reject the workflow. Change the policy, or "
        "the term in `Workflow(…)`."
    )


def _find_relaxed(config: PolicyConfig, new: WorkflowDefinition, old: WorkflowDefinition) -> Iterator[str]:
    (sets, threshold, stake) = _quorum_of(new)
    (old_sets, old_threshold, old_stake) = _quorum_of(old)
    if not set(sets) <= set(old_sets):
        yield f"`operator_sets` would be {list(sets)} instead of {list(old_sets)}"
    if config.min_threshold is None and threshold < old_threshold:
        yield f"`threshold` would be {threshold / 100:g}% instead of {old_threshold / 100:g}%"
    if config.min_stake is None and stake < old_stake:
        now, before = (format_units(amount, ETHER_DECIMALS) for amount in (stake, old_stake))
        yield f"`min_stake` would be {now} ether instead of {before} ether"


def _quorum_of(definition: WorkflowDefinition) -> tuple[tuple[int, ...], int, int]:
    """Return the operator sets, the lowest threshold and the lowest required stake of the phases."""
    phases = definition.phases
    return (
        tuple(dict.fromkeys(phase.operator_set_id for phase in phases)),
        min(phase.consensus_threshold for phase in phases),
        min(phase.required_stake for phase in phases),
    )


def _with_quorum(
    config: PolicyConfig, sets: tuple[int, ...], threshold: int, stake: int | None
) -> PolicyConfig:
    return config.model_copy(
        update={
            "operator_sets": config.operator_sets or sets,
            "threshold": config.min_threshold or threshold,
            "min_stake": stake if config.min_stake is None else config.min_stake,
        }
    )
