"""Checks that the AVS's gRPC performer is healthy, or that the agent can start it."""

import shutil
from collections.abc import AsyncIterator

from agent.config import AgentConfig
from agent.performers.config import PerformerConfig
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, fails, passes
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error


async def check_performer(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Run the performer's health check. A performer that the agent starts itself does not have to be running yet."""
    settings = resources.settings
    if not isinstance(settings, AgentConfig) or settings.performer is None:
        return
    performer = settings.performer
    if performer.container is not None:
        yield await _check_image(performer.container.image)
        return
    address = str(performer.address)
    problem = await _health_problem(performer)
    if problem is None:
        yield passes("It serves.", about=address)
    elif not performer.command:
        yield fails(problem, Reason.PERFORMER_UNREACHABLE, about=address)
    elif shutil.which(performer.command[0]) is None:
        message = f"The command {performer.command[0]} does not exist."
        yield fails(message, Reason.PERFORMER_UNREACHABLE, about=address)
    else:
        yield passes("It is not running yet: the agent starts it.", about=address)


async def _health_problem(config: PerformerConfig) -> str | None:
    # gRPC is an optional extra.
    try:
        from agent.performers.grpc import GrpcPerformer
    except ImportError as error:
        raise invalid_config_error(
            f"`performer` needs {error.name}: install hourglass-workflow[grpc]."
        ) from error
    async with GrpcPerformer.open(config) as performer:
        return await performer.check_health()


async def _check_image(image: str) -> CheckResult:
    from agent.performers.container import has_image

    message = (
        "The image exists." if await has_image(image) else "The image will be pulled when the agent starts."
    )
    return passes(message, about=image)
