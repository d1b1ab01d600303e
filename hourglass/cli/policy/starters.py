"""Lists a new schedule in the trust policies that name their own starters."""

from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import Payer, mark_last_call_rerun_safe
from hourglass.cli.policy.finding import open_policies
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.workflow.definition import Consumer, RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ChainId, PhaseIndex


async def allow_in_policies(payer: Payer, workflow: RegisteredWorkflow, starter: Address) -> None:
    """Allow a starter in each policy that the account owns, and print the command for the owners of the others."""
    consumers = await _registered_consumers(payer, workflow)
    async with open_policies(payer, workflow.definition.name, consumers, is_strict=False) as policies:
        for found in policies:
            policy = found.policy
            if not await policy.read_one("listsStarters") or await policy.read_one("isStarter", starter):
                continue
            if (owner := await policy.read_one("owner")) == payer.address:
                await found.payer.send(policy.build_call("allowStarter", str(starter), True))
                mark_last_call_rerun_safe()
                continue
            chain = "" if policy.chain is payer.chain else f" --chain {policy.chain.chain_id}"
            print_note(
                f"! The consumers of policy {policy} reject this schedule's executions until {owner} runs "
                f"`hourglass policy allow-starter {policy.address} {starter}{chain}`."
            )


async def _registered_consumers(payer: Payer, workflow: RegisteredWorkflow) -> list[Consumer]:
    deliveries = await open_deliveries(payer.chain, payer.network.chain)
    reports = await open_reports(payer.chain, payer.network.chain)
    found = []
    for index in map(PhaseIndex, range(len(workflow.definition.phases))):
        if deliveries is not None:
            found.append(await deliveries.get_consumer(workflow.workflow_id, index))
        if reports is not None:
            found += [
                await reports.get_consumer(workflow.workflow_id, index, ChainId(other.chain_id))
                for other in payer.network.chains
            ]
    return [consumer for consumer in found if consumer is not None]
