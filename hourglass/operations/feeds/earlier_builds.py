"""Keeps a repeated deployment from replacing a policy or feed of 0.7.0 merely because this package has a new build."""

from hourglass.chain.builds import FIRST_HALTING_RELEASE, in_every_build
from hourglass.chain.create2 import compute_create2_address
from hourglass.operations.feeds.site import Site
from hourglass.workflow.decimals import decimals_of
from hourglass.workflow.definition import WorkflowDefinition


async def choose_build(site: Site, definition: WorkflowDefinition, name: str, code: bytes) -> bytes:
    """Return the creation code in the latest build that is deployed, or else `code`. Raises ChainError.

    Anyone can deploy the earlier build, so a definition with decimals, which 0.7.0 cannot have had, never gets it.
    Whether the contract is connected is no test, because a set-up program's registration disconnects it first.
    """
    if any(decimals_of(phase) is not None for phase in definition.phases):
        return code
    for build in reversed(in_every_build(name, code, since=FIRST_HALTING_RELEASE)):
        if await site.target.chain.has_code(compute_create2_address(build)):
            if build != code:
                site.target.progress.note(
                    f"! This {name} exists in an earlier release's build, which cannot check a value's name and "
                    "decimals. To replace it, register a version with `decimals=` and deploy a new policy."
                )
            return build
    return code
