"""Keeps a repeated deployment from replacing a policy or feed merely because this package has a later build of it."""

from collections.abc import Collection

from hourglass.chain.contracts.builds import FIRST_HALTING_RELEASE, in_every_build
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.operations.consumer_lookup import consumers_newest_first
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.decimals import decimals_of


async def choose_build(site: DeploymentSite, workflow: RegisteredWorkflow, name: str, code: bytes) -> bytes:
    """Return the creation code in the build that is deployed, or else `code`. Raises ConfigError or ChainError.

    A repeated deployment must not replace a policy or feed of 0.7.0 merely because this package has a new build.
    Anyone can deploy either build. A definition with decimals, which 0.7.0 cannot have had, therefore never gets the
    earlier one. A sole deployment need not be connected, because a set-up program's registration may disconnect it.
    """
    if any(decimals_of(phase) is not None for phase in workflow.definition.phases):
        return code
    builds = in_every_build(name, code, since=FIRST_HALTING_RELEASE)
    by_address = {compute_create2_address(build): build for build in builds}
    if not (deployed := [address for address in by_address if await site.target.chain.has_code(address)]):
        return code
    build = by_address[deployed[0] if len(deployed) == 1 else await _find_in_use(site, workflow, deployed)]
    if build != code:
        site.target.progress.warn(
            f"This {name} exists in an earlier release's build, which cannot check a value's name and "
            "decimals. To replace it, register a version with `decimals=` and deploy a new policy."
        )
    return build


async def _find_in_use(
    site: DeploymentSite, workflow: RegisteredWorkflow, deployed: Collection[Address]
) -> Address:
    """Return the address that the creator last used as a consumer, or as a consumer's policy."""
    chain = site.target.chain
    async for _, consumer in consumers_newest_first(site.source, workflow, chain.chain_id):
        policy = await chain.view_or_none(load_contract("GuardedPriceFeed"), consumer, "policy")
        if in_use := [address for address in deployed if address in (consumer, policy)]:
            return in_use[0]
    raise invalid_config_error(
        f"This contract exists in several builds, at {' and '.join(map(str, deployed))}, and the workflow uses none "
        "of them. Anyone can deploy a build. Use the address that you recorded, or name your feed in `deliver_to`."
    )
