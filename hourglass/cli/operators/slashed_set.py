"""Connects the `evidence` commands to an operator set's slashers, and formats their slashes."""

from contextlib import AsyncExitStack
from typing import Any

from hourglass.avs.log_cache import LogCache
from hourglass.avs.slashing.slashed_set import SlashedSet, slash_state
from hourglass.avs.slashing.slasher import Slash
from hourglass.cli.common.context import Context
from hourglass.cli.common.sending import create_payer
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import (
    OperatorSetId,
)


async def connect_slashed_set(
    context: Context, key: OperatorSetId, cache: LogCache | None = None
) -> SlashedSet:
    """Connect to an operator set's stake chain until the command ends. Raises ConfigError or ChainError."""
    source = await context.chain()
    stack = await context.enter_resource(AsyncExitStack())
    return await SlashedSet.connect(source, context.network.chain, key, stack, context.progress, cache)


def stake_payer(context: Context, slashed: SlashedSet) -> Payer:
    """Return the command's account on the stake chain. Raises ConfigError."""
    return create_payer(
        context.account, slashed.chain, NetworkConfig(chain=slashed.settings), context.progress
    )


def slash_fields(slash: Slash, now: int) -> dict[str, Any]:
    """Return a slash's row in a command's output."""
    return {
        "id": "0x" + slash.id.hex(),
        "operator": str(slash.operator),
        "slasher": str(slash.slasher),
        "basis": {True: "proof", False: "ruling", None: "unknown"}[slash.is_proven],
        "state": slash_state(slash, now),
        "veto until": format_timestamp(slash.executable_at),
        "expires": format_timestamp(slash.expires_at),
        "description": slash.description,
    }
