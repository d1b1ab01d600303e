"""Deploys the contracts that serve single keys of a keyed feed through Chainlink's interface."""

from collections.abc import Mapping
from dataclasses import dataclass

from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind, identify_consumer
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class KeyAdapter:
    """The adapter of one key."""

    key: str
    id: bytes
    address: Address
    gas_used: int


async def deploy_key_adapters(payer: Payer, feed: Address, keys: Mapping[bytes, str]) -> list[KeyAdapter]:
    """Deploy an adapter for each of the keys, given by ID, unless it exists. Raises ConfigError or ChainError."""
    if await identify_consumer(payer.chain, feed) is not ConsumerKind.KEYED_FEED:
        raise unknown_name_error(
            f"Chain {payer.chain.chain_id} has no KeyedFeed at {feed}: check the address, or select the feed's "
            "chain with --chain."
        )
    adapters = []
    for id, key in keys.items():
        code = load_contract("KeyedFeedAdapter").encode_creation_code(str(feed), id, key)
        adapters.append(KeyAdapter(key, id, *await payer.deploy("KeyedFeedAdapter", code)))
    return adapters
