"""Lists a new schedule in the trust policies that name their own starters."""

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

from hourglass.chain.client import EvmChain
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.consumer_lookup import consumer_slots, read_consumers
from hourglass.operations.payer import Payer, Reader
from hourglass.operations.policies.causes import objection_to_starter, warning_about_starter
from hourglass.operations.policies.finding import find_policies, open_policies
from hourglass.workflow.definition import Consumer, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address


async def allow_in_policies(payer: Payer, workflow: RegisteredWorkflow, starter: Address) -> list[int]:
    """Allow a starter in each policy that the account owns, and report the command for the owners of the others.

    A starter that would bypass the policies is only reported. Return the chains whose policies cannot be read.
    """
    unread: list[int] = []
    consumers = (await read_consumers(payer, workflow)).values()
    async with open_policies(
        payer, workflow.definition.name, consumers, is_strict=False, unread=unread
    ) as policies:
        for site in policies:
            policy = site.policy
            if not await policy.read_one("listsStarters"):
                continue
            is_listed = await policy.read_one("isStarter", starter)
            if objection := await objection_to_starter(payer.chain, starter):
                verdict = "lists a starter that bypasses it" if is_listed else "must not list this starter"
                payer.progress.warn(f"Policy {policy} {verdict}. {objection}")
                continue
            if is_listed:
                continue
            if warning := await warning_about_starter(payer.chain, starter):
                payer.progress.warn(warning)
            if await policy.read_one("owner") == payer.address:
                await site.payer.send(policy.build_call("allowStarter", str(starter), True))
                payer.progress.mark_rerun_safe()
                continue
            remedy = await _describe_remedy(policy, starter, payer.chain)
            payer.progress.warn(
                f"The consumers of policy {policy} reject this schedule's executions until {remedy}."
            )
    return unread


@asynccontextmanager
async def find_workflow_policies(
    reader: Reader,
    creator: Address,
    name: str,
    named: Iterable[Consumer] = (),
    unread: list[int] | None = None,
) -> AsyncIterator[list[TrustPolicy]]:
    """Yield the project's policies for a workflow, and those of `named` and of its latest version's consumers.

    The ID of each chain that cannot be read is appended to `unread`.
    """
    consumers = list(named)
    if (latest := await reader.chain.latest_workflow(creator, name)) is not None:
        consumers += (await read_consumers(reader, latest)).values()
    async with find_policies(reader, name, consumers, is_strict=False, unread=unread) as policies:
        yield policies


async def explain_unlisted_starter(
    reader: Reader, creator: Address, definition: WorkflowDefinition, starter: Address
) -> str:
    """Return a sentence for each of the workflow's policies that rejects the starter, or "" if none does."""
    chain = reader.chain
    named = consumer_slots(definition, reader.chain.chain_id).values()
    async with find_workflow_policies(reader, creator, definition.name, named) as policies:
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
    async with find_workflow_policies(payer, payer.address, name) as policies:
        for policy in policies:
            if await _allows(policy, old) and not await _allows(policy, new):
                return f"the consumers of policy {policy} reject executions that {new} starts"
    return ""


async def _allows(policy: TrustPolicy, starter: Address) -> bool:
    return not await policy.read_one("listsStarters") or bool(await policy.read_one("isStarter", starter))


async def _describe_remedy(policy: TrustPolicy, starter: Address, source: EvmChain) -> str:
    option = "" if policy.chain is source else f" --chain {policy.chain.chain_id}"
    return f"{await policy.read_one('owner')} runs `hourglass policy allow-starter {policy.address} {starter}{option}`"
