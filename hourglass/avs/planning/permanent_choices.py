"""Lists the choices that a plan would make permanent."""

from hourglass.avs.deployment import MANAGER, AvsDeployment, AvsSite
from hourglass.avs.values import CURVE_TYPES, format_shares
from hourglass.workflow.review.drawing.diagram import format_duration


async def list_permanent_choices(deployment: AvsDeployment, site: AvsSite) -> dict[str, str]:
    """Return the values that a chain's missing changes fix for good, by setting. Raises ChainError."""
    config = deployment.config
    choices = {}

    async def is_new(role: str) -> bool:
        return role in site.creations and not await site.chain.has_code(site.addresses[role])

    if site is deployment.source and await is_new("state_machine"):
        choices["the AVS's address"] = str(deployment.avs)
        choices["tables"] = config.tables
        for curve in CURVE_TYPES:
            if verifier := site.find_verifier(curve):
                choices[f"{curve}_verifier"] = str(verifier)
    for entry in config.operator_sets if site is deployment.stake else ():
        manager = site.eigenlayer("allocation_manager")
        if not await site.read(MANAGER, manager, "isOperatorSet", (deployment.avs, entry.id)):
            choices[f"curve of operator set {entry.id}"] = entry.curve
            choices[f"recipient of operator set {entry.id}"] = (
                entry.recipient or "none: slashed stake is burned"
            )
    if (slashing := config.slashing) and await is_new("slasher"):
        choices["slashing, until the slasher is replaced"] = (
            f"{slashing.penalty / 100:g}% per offence, a veto window of {format_duration(slashing.veto_window_s)}, "
            f"vetoer {slashing.vetoer}, arbiter {slashing.arbiter or 'none'}"
        )
    for chain in config.chains:
        if chain.chain_id == site.chain_id and await is_new("deliveries"):
            accepted = config.operator_set(chain.operator_set)
            choices |= {
                "source chain": str(deployment.source.chain_id),
                "operator_set": str(accepted.id),
                f"{accepted.curve}_verifier": str(site.verifier(accepted.curve)),
                "threshold": f"{chain.threshold / 100:g}%",
                "min_stake": format_shares(accepted.min_stake),
                "max_table_age_s": format_duration(chain.max_table_age_s),
            }
    return choices
