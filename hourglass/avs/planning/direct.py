"""Plans a deployment that one account controls directly, for local networks and DevKit."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.avs.config import AvsConfig, Contracts, FeesConfig, SourceChain
from hourglass.avs.deployment import AvsSite
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.planning.changes import Change
from hourglass.avs.planning.discovery import find_deployment
from hourglass.avs.record import Record
from hourglass.avs.steps import make_plan
from hourglass.chain.client import EvmChain
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class DirectSetup:
    """A state machine and its companion contracts, whose admin is also their owner and guardian."""

    admin: Address
    avs: Address
    eigenlayer: EigenLayerAddresses
    aggregators: Sequence[Address]
    creators: Sequence[Address] = ()
    max_table_age_s: int = MAX_TABLE_AGE_S
    fees: FeesConfig | None = None


async def plan_direct(chain: EvmChain, setup: DirectSetup, salt: bytes) -> tuple[AvsSite, tuple[Change, ...]]:
    """Return the contracts' addresses, and the calls that the admin must send in order. Raises ChainError.

    Each `salt` gives a separate deployment.
    """
    admin = str(setup.admin)
    source = SourceChain(
        chain_id=chain.chain_id,
        rpc_url="http://localhost",  # unused, because the connection is already open
        eigenlayer=setup.eigenlayer,
        contracts=Contracts(timelock=admin),
        max_table_age_s=setup.max_table_age_s,
    )
    config = AvsConfig(
        name="local",
        address=str(setup.avs),
        owner=admin,
        guardian=admin,
        chain=source,
        aggregators=tuple(map(str, setup.aggregators)),
        creators=tuple(map(str, setup.creators)),
        fees=setup.fees,
    )
    deployment = await find_deployment(config, Record(), {chain.chain_id: chain}, salt)
    return deployment.source, (await make_plan(deployment)).changes
