"""Detects Chainlink CRE consumers that an older `Deliveries` contract leaves unprotected.

A CRE consumer is not told who started an execution, or in which order executions started. An older `Deliveries`
contract does not check these facts either. Anyone can therefore start an execution and deliver its result to such a
consumer. Anyone can also deliver an old result after a newer one.
"""

from functools import partial
from typing import TYPE_CHECKING

from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import WORD_BYTES, Address

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

RESULT_CONSUMER_INTERFACE_ID = keccak(
    b"onResult((bytes32,uint64,bytes32,address,string,uint32,address,uint64,uint32,uint64,bytes,bytes))"
)[:SELECTOR_BYTES]
"""The ERC-165 interface ID of `IResultConsumer`, which equals the selector of its only function."""
CRE_RECEIVER_INTERFACE_ID = keccak(b"onReport(bytes,bytes)")[:SELECTOR_BYTES]
UNPROTECTED_CONSUMER_WARNING = (
    "third parties can deliver results to this consumer, because `chain.deliveries` points to an older contract. "
    "Migrate to a new contract: the manual's page contracts#deliveries"
)


async def protects_cre_consumers(chain: "EvmChain", deliveries: Address) -> bool:
    """Return True if the `Deliveries` contract protects Chainlink CRE consumers from unwanted results.

    Unwanted results are outdated, or come from executions that third parties started. Only releases with the `namedAt`
    function have this protection.
    """
    try:
        await chain.view(load_contract("Deliveries"), deliveries, "namedAt", bytes(WORD_BYTES), 0)
    except RevertedError:
        return False
    return True


async def is_cre_receiver(chain: "EvmChain", consumer: Address) -> bool:
    """Return True if the consumer is a Chainlink CRE receiver. Return False if the address has no contract."""
    is_result_consumer = await chain.view_or_none(
        load_contract("PriceFeed"), consumer, "supportsInterface", RESULT_CONSUMER_INTERFACE_ID
    )
    return is_result_consumer is False


async def accepts_results(chain: "EvmChain", consumer: Address) -> bool:
    """Return True if a deliveries contract would call this consumer with a result. A feed accepts only ticks."""
    supports = partial(chain.view_or_none, load_contract("PriceFeed"), consumer, "supportsInterface")
    return bool(await supports(RESULT_CONSUMER_INTERFACE_ID) or await supports(CRE_RECEIVER_INTERFACE_ID))
