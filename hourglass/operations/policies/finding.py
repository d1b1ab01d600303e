"""Finds the trust policies of a workflow's consumers, on the source chain and on destination chains."""

from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.guards import read_deliveries_guard
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy, policy_at, policy_of
from hourglass.operations.payer import Payer, Reader
from hourglass.project.contract_addresses import read_addresses
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address, ChainId


@dataclass(frozen=True, slots=True)
class FoundPolicy:
    """A policy, and the payer on the policy's chain."""

    policy: TrustPolicy
    payer: Payer


@asynccontextmanager
async def open_policies(
    payer: Payer,
    name: str,
    consumers: Iterable[Consumer],
    *,
    is_strict: bool,
    unread: list[int] | None = None,
) -> AsyncIterator[list[FoundPolicy]]:
    """Yield the policies that `find_policies` finds, each with the payer on its chain."""
    async with find_policies(payer, name, consumers, is_strict=is_strict, unread=unread) as policies:
        payers = {payer.chain.chain_id: payer}
        chains = {policy.chain.chain_id: policy.chain for policy in policies}
        for other in payer.network.chains:
            if (chain := chains.get(ChainId(other.chain_id))) is not None:
                payers[chain.chain_id] = payer.on_destination(chain, other)
        yield [FoundPolicy(policy, payers[policy.chain.chain_id]) for policy in policies]


@asynccontextmanager
async def find_policies(
    reader: Reader,
    name: str,
    consumers: Iterable[Consumer],
    *,
    is_strict: bool,
    unread: list[int] | None = None,
) -> AsyncIterator[list[TrustPolicy]]:
    """Yield the policies for the workflow `name` that these consumers use, or that its project has deployed.

    The project's policies count because pull feeds use them without being named in `deliver_to`.

    Raises ChainError. An unreachable destination chain is only a warning without `is_strict`, and on a network without
    a guard, where no consumer on the source chain can have a policy either. The ID of each chain that is skipped is
    appended to `unread`.
    """
    chain = reader.chain
    network = reader.network
    progress = reader.progress
    project = reader.project
    unread = [] if unread is None else unread
    source_id = chain.chain_id
    policies = list[TrustPolicy]()
    by_chain: dict[int, list[Address]] = {}
    for consumer in consumers:
        by_chain.setdefault(consumer.chain_id or source_id, []).append(consumer.account)
    destinations = {other.chain_id: other for other in network.chains}
    for chain_id in by_chain.keys() - {source_id, *destinations}:
        unread.append(chain_id)
        progress.warn(
            f"Chain {chain_id} is not in `chains`, so its consumers' trust policies were not checked."
        )
    async with AsyncExitStack() as stack:
        policies += await find_policies_on(chain, name, by_chain.get(source_id, ()), project)
        for chain_id, other in destinations.items():
            if chain_id not in by_chain and not project_policies(chain_id, project):
                continue
            remote = await stack.enter_async_context(
                open_remote_deliveries(other.to_chain_config(), monotonic=True)
            )
            try:
                await remote.read_config()
                policies += await find_policies_on(remote.chain, name, by_chain.get(chain_id, ()), project)
            except ChainError as error:
                if is_strict and await read_deliveries_guard(chain, network.chain.deliveries):
                    error.detail += (
                        " Its trust policies cannot be read. Pass --skip-policies to register anyway."
                    )
                    raise
                unread.append(chain_id)
                progress.warn(f"The trust policies on chain {chain_id} were not checked. {error.detail}")
        yield policies


async def require_policy_at(chain: EvmChain, address: Address) -> TrustPolicy:
    """Return the policy at an address, or the policy of the consumer there. Raises ConfigError or ChainError."""
    policy = await policy_at(chain, address) or await policy_of(chain, address)
    if policy is None:
        raise unknown_name_error(
            f"On chain {chain.chain_id}, {address} is neither a trust policy nor a consumer with one. Check the "
            "address and --chain."
        )
    return policy


async def find_policies_on(
    chain: EvmChain, name: str, consumers: Iterable[Address], project: Path | None
) -> list[TrustPolicy]:
    """Return the policies for the workflow `name` of these consumers and of the project, on one chain."""
    candidates = [await policy_of(chain, consumer) for consumer in dict.fromkeys(consumers)]
    candidates += [
        await policy_at(chain, address) for address in project_policies(chain.chain_id, project).values()
    ]
    policies = {policy.address: policy for policy in candidates if policy is not None}
    return [
        policy
        for policy in policies.values()
        if await policy.read_one("workflowNameHash") == keccak(name.encode())
    ]


def project_policies(chain_id: int, project: Path | None = None) -> dict[str, Address]:
    """Return the addresses of a project's `policies` on one chain. The default is the current project."""
    from hourglass.operations.project.settings import find_project, load_project

    if (folder := project or find_project()) is None:
        return {}
    try:
        names = load_project(folder).policies
    except ConfigError:
        # A broken file must not block a rollback, unless it may name one of the deployed contracts as a policy.
        if read_addresses(folder, chain_id):
            raise
        return {}
    if not names:
        return {}
    return {name: address for name, address in read_addresses(folder, chain_id).items() if name in names}
