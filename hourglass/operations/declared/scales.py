"""Enforces that all feeds of a phase name have the same decimals, in every version of a workflow.

A value is a bare integer, and no definition records its scale. With this rule, the phase's name stands for the scale.
A feed may then follow any release, newer or older, that has its phase's name at its phase's number.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.consumer_history import PastConsumer, read_consumer_history
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.feeds.site import open_site
from hourglass.operations.payer import Payer
from hourglass.operations.project.feed_settings import decode_payload
from hourglass.project.contract_addresses import PROJECT
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES

ANY_PAYLOAD = bytes(WORD_BYTES)


@dataclass(frozen=True, slots=True)
class Scale:
    """The decimals with which a declared or deployed feed reads a phase of one workflow."""

    feed: str
    """The feed, as a message names it."""
    phase_name: str
    payload_hash: bytes
    """A payload may choose the asset, and so the scale."""
    decimals: int

    def contradicts(self, other: "Scale") -> bool:
        """Return True if the two feeds would read the same values differently."""
        payloads = {self.payload_hash, other.payload_hash} - {ANY_PAYLOAD}
        return self.phase_name == other.phase_name and len(payloads) <= 1 and self.decimals != other.decimals


async def require_same_scales(payer: Payer, feeds: Sequence[DeclaredFeed]) -> None:
    """Raise ConfigError if a feed declares other decimals than another feed of its phase has or had.

    Raises ChainError.
    """
    for workflow in dict.fromkeys(feed.workflow for feed in feeds):
        own = [feed for feed in feeds if feed.workflow == workflow]
        declared = [
            Scale(
                feed.name, feed.phase_name, keccak(decode_payload(feed.config.payload)), feed.config.decimals
            )
            for feed in own
        ]
        known = [*await read_deployed_scales(payer, own), *declared]
        for scale in declared:
            if other := next(filter(scale.contradicts, known), None):
                raise invalid_config_error(
                    f"`feeds.{scale.feed}` in {PROJECT}: `decimals` is {scale.decimals}, but the feed {other.feed} has "
                    f"{other.decimals} decimals for {scale.phase_name!r}. A release or a rollback could then give a "
                    "feed values of the other scale. Restore `decimals`. To change them, give the phase a new name, "
                    "and add the addresses of its feeds to `replaces`."
                )


async def read_deployed_scales(payer: Payer, feeds: Sequence[DeclaredFeed]) -> list[Scale]:
    """Return the scale of every guarded feed that was ever connected to the phases of these feeds of one workflow.

    Raises ChainError. A destination chain that cannot be read causes a warning.
    """
    history = await read_consumer_history(payer, feeds[0].workflow, {feed.phase_name for feed in feeds})
    # An existing feed was compared with the earlier ones when it was new, so abandoned chains are not contacted again.
    new, used = {feed.phase_name for feed in feeds if feed.address is None}, {feed.chain_id for feed in feeds}
    history = [each for each in history if each.phase_name in new or each.chain_id in used]
    scales: list[Scale] = []
    for chain_id in dict.fromkeys(each.chain_id for each in history):
        consumers = [each for each in history if each.chain_id == chain_id]
        try:
            async with open_site(payer, chain_id) as site:
                scales += filter(None, [await _read_scale(site.target.chain, each) for each in consumers])
        except (ChainError, ConfigError) as error:
            if chain_id == payer.chain.chain_id:
                raise
            if names := sorted(new.intersection(each.phase_name for each in consumers)):
                payer.progress.note(
                    f"! Check that a new feed of {', '.join(map(repr, names))} has the same `decimals` as the earlier "
                    f"feeds on chain {chain_id}, which cannot be read. {error.detail}"
                )
    return scales


async def _read_scale(chain: EvmChain, consumer: PastConsumer) -> Scale | None:
    """Return a guarded feed's scale, or None for another consumer. A token has `decimals()` too."""
    contract, account = load_contract("GuardedStreamFeed"), consumer.account
    period_s, payload_hash, decimals = [
        await chain.view_or_none(contract, account, view)
        for view in ("changePeriod", "payloadHash", "decimals")
    ]
    if None in (period_s, payload_hash, decimals):
        return None
    return Scale(f"{account} on chain {consumer.chain_id}", consumer.phase_name, payload_hash, decimals)
