"""Selects the chain of `--chain`."""

from hourglass.cli.common.context import Context
from hourglass.operations.feeds.site import DeploymentSite, open_site


async def select_site(context: Context, on_chain: int | None) -> DeploymentSite:
    """Return the command's account on the chain where it deploys. Raises ConfigError or ChainError."""
    if on_chain is not None:
        context.destination_chain(on_chain)  # its error names the network file
    return await context.enter_resource(open_site(await context.payer(), on_chain))
