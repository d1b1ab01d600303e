"""Finds a stake so small that its author probably omitted the unit, before it becomes immutable."""

from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.settings.doubts import SMALLEST_TOKEN
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.review.definition_warnings import Finding, Severity


def explain_tiny_stake(stake: int, policy: PolicyConfig | None) -> str:
    """Return the flaw and its remedy, or "" if the stake is plausible or the stated policy confirms a tiny stake."""
    if not 0 < stake < SMALLEST_TOKEN or (policy is not None and policy.confirms_tiny_stake):
        return ""
    return (
        f"A stake of {stake} is only {stake} wei, which protects nothing. For {stake} tokens with 18 decimals, write "
        f'"{stake} ether". To keep it, give the policy `min_stake: {stake} wei`.'
    )


def require_plausible_stake(stake: int, policy: PolicyConfig) -> None:
    """Raise ConfigError for a tiny stake that the stated policy does not confirm."""
    if text := explain_tiny_stake(stake, policy):
        raise invalid_config_error(text)


def review_stakes(definition: WorkflowDefinition, policy: PolicyConfig | None) -> list[Finding]:
    """Return a warning for the first phase with a tiny `required_stake`."""
    return [
        Finding(Severity.WARNING, "tiny_stake", f"`required_stake`: {text}", PhaseIndex(index))
        for index, phase in enumerate(definition.phases)
        if (text := explain_tiny_stake(phase.required_stake, policy))
    ][:1]
