"""Consumers written for Chainlink's CRE, behind a `Deliveries` that does not judge for them.

They are told neither who started an execution nor its number. An earlier `Deliveries` lets anybody have them act on an
execution of their own, or on an old result after a newer one.
"""

from typing import TYPE_CHECKING

from hourglass.chain.codec import SELECTOR_BYTES, load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

RESULT_CONSUMER = keccak(
    b"onResult((bytes32,uint64,bytes32,address,string,uint32,address,uint64,uint32,uint64,bytes,bytes))"
)[:SELECTOR_BYTES]
"""ERC-165's id of IResultConsumer, which has one function."""
REMEDY = (
    "strangers can have it act, since `chain.deliveries` names an earlier contract. Move to a new one: "
    "docs/contracts.md#deliveries"
)


async def judges_for_receivers(chain: "EvmChain", deliveries: Address) -> bool:
    """Does this `Deliveries` keep strangers' and old results from such consumers? Earlier ones lack `namedAt`."""
    try:
        await chain.view(load_contract("Deliveries"), deliveries, "namedAt", bytes(WORD_BYTES), 0)
    except RevertedError:
        return False
    return True


async def is_receiver(chain: "EvmChain", consumer: Address) -> bool:
    """Was the consumer written for CRE? False also if there is no contract."""
    try:
        (judges,) = await chain.view(
            load_contract("PriceFeed"), consumer, "supportsInterface", RESULT_CONSUMER
        )
    except RevertedError:
        return False
    except ChainError as error:
        if error.reason is Reason.CONTRACT_MISSING:
            return False
        raise
    return not judges
