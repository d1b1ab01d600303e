"""Lists a new schedule in the trust policies that name their own starters."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.operations.policies.causes import objection_to_starter, warning_about_starter
from hourglass.operations.policies.finding import consumers_in, find_policies, open_policies
from hourglass.operations.progress import Progress
from hourglass.workflow.definition import Consumer, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address, ChainId, PhaseIndex


async def allow_in_policies(payer: Payer, workflow: RegisteredWorkflow, starter: Address) -> list[int]:
    """Allow a starter in each policy that the account owns, and report the command for the owners of the others.

    A starter that would bypass the policies is only reported. Return the chains whose policies cannot be read.
    """
    unread: list[int] = []
    consumers = await read_registered_consumers(payer.chain, payer.network, workflow)
    async with open_policies(
        payer, workflow.definition.name, consumers, is_strict=False, unread=unread
    ) as policies:
        for found in policies:
            policy = found.policy
            if not await policy.read_one("listsStarters"):
                continue
            is_listed = await policy.read_one("isStarter", starter)
            if objection := await objection_to_starter(payer.chain, starter):
                verdict = "lists a starter that bypasses it" if is_listed else "must not list this starter"
                payer.progress.note(f"! Policy {policy} {verdict}. {objection}")
                continue
            if is_listed:
                continue
            if warning := await warning_about_starter(payer.chain, starter):
                payer.progress.note(f"! {warning}")
            if await policy.read_one("owner") == payer.address:
                await found.payer.send(policy.build_call("allowStarter", str(starter), True))
                payer.progress.mark_rerun_safe()
                continue
            remedy = await _describe_remedy(policy, starter, payer.chain)
            payer.progress.note(
                f"! The consumers of policy {policy} reject this schedule's executions until {remedy}."
            )
    return unread


@asynccontextmanager
async def find_workflow_policies(
    chain: EvmChain,
    network: NetworkConfig,
    creator: Address,
    name: str,
    progress: Progress,
    project: Path | None = None,
    unread: list[int] | None = None,
) -> AsyncIterator[list[TrustPolicy]]:
    """Yield the project's policies for a workflow, and those of its latest version's consumers, on every chain.

    The ID of each chain that cannot be read is appended to `unread`.
    """
    workflow = await chain.latest_workflow(creator, name)
    consumers = [] if workflow is None else await read_registered_consumers(chain, network, workflow)
    async with find_policies(
        chain, network, name, consumers, progress, is_strict=False, project=project, unread=unread
    ) as policies:
        yield policies


async def explain_unlisted_starter(
    chain: EvmChain,
    network: NetworkConfig,
    creator: Address,
    definition: WorkflowDefinition,
    starter: Address,
    progress: Progress,
) -> str:
    """Return a sentence for each of the workflow's policies that rejects the starter, or "" if none does."""
    consumers = consumers_in(definition)
    if (workflow := await chain.latest_workflow(creator, definition.name)) is not None:
        consumers += await read_registered_consumers(chain, network, workflow)
    async with find_policies(
        chain, network, definition.name, consumers, progress, is_strict=False
    ) as policies:
        sentences = [
            f"The consumers of policy {policy} reject it until {await _describe_remedy(policy, starter, chain)}."
            for policy in policies
            if not await _allows(policy, starter)
        ]
    return " ".join(sentences)


async def explain_lost_starter(payer: Payer, name: str, old: Address, new: Address) -> str:
    """Return why a policy of the account's workflow accepts executions of `old` but not of `new`, or "" if none does.

    Raises ConfigError or ChainError.
    """
    if old == new:
        return ""
    async with find_workflow_policies(
        payer.chain, payer.network, payer.address, name, payer.progress, payer.project
    ) as policies:
        for policy in policies:
            if await _allows(policy, old) and not await _allows(policy, new):
                return f"the consumers of policy {policy} reject executions that {new} starts"
    return ""


async def _allows(policy: TrustPolicy, starter: Address) -> bool:
    return not await policy.read_one("listsStarters") or bool(await policy.read_one("isStarter", starter))


async def _describe_remedy(policy: TrustPolicy, starter: Address, source: EvmChain) -> str:
    option = "" if policy.chain is source else f" --chain {policy.chain.chain_id}"
    return f"{await policy.read_one('owner')} runs `hourglass policy allow-starter {policy.address} {starter}{option}`"


async def read_registered_consumers(
    chain: EvmChain, network: NetworkConfig, workflow: RegisteredWorkflow
) -> list[Consumer]:
    """Return a version's consumers on the network's chains. Raises ChainError."""
    deliveries = await open_deliveries(chain, network.chain)
    reports = await open_reports(chain, network.chain)
    found = []
    for index in map(PhaseIndex, range(len(workflow.definition.phases))):
        if deliveries is not None:
            found.append(await deliveries.get_consumer(workflow.workflow_id, index))
        if reports is not None:
            found += [
                await reports.get_consumer(workflow.workflow_id, index, ChainId(other.chain_id))
                for other in network.chains
            ]
    return [consumer for consumer in found if consumer is not None]
