"""Deploys a new state machine with its extensions, and a new registrar."""

from hourglass.avs.deployment import AvsSite
from hourglass.avs.direct.transactions import deploy_new_instance
from hourglass.avs.planning.direct import DirectSetup, plan_direct
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import Address

REGISTRAR = "WorkflowAVSRegistrar"


async def deploy_core(payer: Payer, setup: DirectSetup, salt: bytes) -> AvsSite:
    """Deploy and configure a state machine and its extensions. Raises ConfigError or ChainError.

    An earlier deployment with the same salt is reused and reconfigured.
    """
    site, changes = await plan_direct(payer.chain, setup, salt)
    for change in changes:
        payer.progress.note(f"On chain {change.chain_id}: {change.description}")
        await payer.send(change.call)
    return site


async def deploy_registrar(payer: Payer, allocation_manager: Address, avs: Address) -> Address:
    """Deploy the contract through which EigenLayer admits an AVS's operators. Raises ConfigError or ChainError."""
    return await deploy_new_instance(payer, REGISTRAR, str(allocation_manager), str(avs))
