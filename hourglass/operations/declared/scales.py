"""Keeps a feed from reading a release whose values have other decimals.

A value is a bare integer, and no definition records its scale. The only evidence of a new scale is a successor whose
`decimals` differ from those of the feed that it replaces.
"""

from collections.abc import Mapping, Sequence

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.trust_policy import policy_of
from hourglass.operations.feeds.site import Site, open_site
from hourglass.operations.payer import Payer
from hourglass.operations.policies.finding import consumers_in, open_policies
from hourglass.operations.project.feed_settings import FeedConfig
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address


async def require_same_scale(site: Site, version: RegisteredWorkflow, config: FeedConfig) -> None:
    """Raise ConfigError if a feed that this one replaces would accept a new release despite other decimals.

    Anyone can submit values to a disconnected feed, as long as its policy trusts them. Raises ChainError.
    """
    payer, chain, definition = site.source, site.target.chain, version.definition
    for old in map(Address.parse, config.replaces):
        decimals = await _read_decimals(chain, old)
        if decimals in (None, config.decimals) or (own := await policy_of(chain, old)) is None:
            continue
        # Without a new version, the values stay the same, and the successor only corrects the setting.
        if await payer.chain.workflow(version.workflow_id) is not None:
            return
        async with open_policies(payer, definition.name, consumers_in(definition), is_strict=False) as found:
            proposed = {(each.policy.chain.chain_id, each.policy.address) for each in found}
        if (chain.chain_id, own.address) in proposed:
            raise invalid_config_error(
                f"The replaced feed {old} has {decimals} decimals, and its policy {own} would trust this release, so "
                f"anyone could give it values with {config.decimals}. Replace all consumers of that policy, and delete "
                "it from addresses.json if it is there. If the values keep their scale, publish the new `decimals` "
                "with the current release's code first."
            )


async def have_same_scale(payer: Payer, pairs: Mapping[int, Sequence[Address]]) -> bool | None:
    """Return whether the consumers on each chain agree on their decimals, or None if no chain can be read.

    A consumer without `decimals()` agrees with any other.
    """
    agrees = None
    for chain_id, consumers in pairs.items():
        try:
            async with open_site(payer, chain_id) as site:
                found = {await _read_decimals(site.target.chain, consumer) for consumer in consumers}
        except (ChainError, ConfigError):
            continue
        if len(found - {None}) > 1:
            return False
        agrees = True
    return agrees


async def _read_decimals(chain: EvmChain, feed: Address) -> int | None:
    decimals: int | None = await chain.view_or_none(load_contract("GuardedStreamFeed"), feed, "decimals")
    return decimals
