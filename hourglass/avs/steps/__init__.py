"""The ordered list of deployment steps, which `hourglass avs`, local networks and DevKit share."""

from dataclasses import dataclass

from hourglass.avs.deployment import AvsDeployment
from hourglass.avs.planning.changes import AvsStep, Change, Note
from hourglass.avs.steps import contracts, eigenlayer, fees, mistakes, own_tables, ownership, resets, slashing

STEPS: tuple[AvsStep, ...] = (
    contracts.deploy_contracts,
    ownership.assign_roles,
    ownership.take_over_guards,
    ownership.take_over_avs,
    contracts.configure_state_machine,
    fees.configure_fees,
    eigenlayer.publish_metadata,
    slashing.configure_slasher,
    eigenlayer.create_operator_sets,
    slashing.connect_slasher,
    eigenlayer.admit_operators,
    eigenlayer.request_tables,
    own_tables.create_first_tables,
    resets.reset_destinations,
    ownership.configure_timelocks,
    mistakes.flag_minimum_stakes,
    mistakes.flag_missing_accounts,
    mistakes.flag_untested_chains,
    mistakes.flag_omitted_chains,
    own_tables.flag_overfull_sets,
    own_tables.flag_foreign_owners,
    eigenlayer.await_tables,
)


@dataclass(frozen=True, slots=True)
class AvsPlan:
    """The difference between an AVS file and the chains."""

    changes: tuple[Change, ...]
    notes: tuple[Note, ...]

    def changes_on(self, chain_id: int) -> list[Change]:
        """Return one chain's changes, in order."""
        return [change for change in self.changes if change.chain_id == chain_id]


async def make_plan(deployment: AvsDeployment) -> AvsPlan:
    """Run every step. Sends nothing. Raises ChainError, or ConfigError if the file asks for something impossible."""
    findings = [finding for step in STEPS async for finding in step(deployment)]
    changes = [finding for finding in findings if isinstance(finding, Change)]
    # A timelock runs its calls as one operation, after the deployments and the handovers by former admins.
    changes.sort(key=lambda change: change.sender == deployment.sites[change.chain_id].timelock)
    return AvsPlan(tuple(changes), tuple(finding for finding in findings if isinstance(finding, Note)))
