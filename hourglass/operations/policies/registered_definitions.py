"""Finds the registered definition that has the hash which a trust policy records."""

from hourglass.certificate.digests import workflow_id
from hourglass.chain.client import EvmChain
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


async def find_registered(
    chain: EvmChain, creator: Address, name: str, hashes: set[bytes]
) -> WorkflowDefinition | None:
    """Return the definition of the newest version that has one of these hashes."""
    latest = await chain.latest_workflow(creator, name)
    for version in range(0 if latest is None else latest.version, 0, -1):
        known = await chain.workflow(workflow_id(chain.chain_id, chain.state_machine, creator, name, version))
        if known is not None and known.definition_hash in hashes:
            return known.definition
    return None
