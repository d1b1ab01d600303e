"""Simulates a delivery with `eth_estimateGas` and decodes the error if the call reverts."""

from typing import TYPE_CHECKING

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_errors import decode_delivery_revert
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain


async def estimate_delivery_gas(
    chain: "EvmChain", to: Address, data: bytes, sender: Address, after_pool: bool = False
) -> int | DeliveryRefusal:
    """Return the gas limit that the delivery needs, or the reason why it would revert. Raises `ChainError`.

    If `after_pool` is True, the simulation runs on the pending block.

    The limit is higher than the gas actually used. The contract runs only if the consumer could use its entire gas
    allowance.
    """
    transaction = {
        "from": str(sender),
        "to": str(to),
        "data": "0x" + data.hex(),
        # Above this cap, a call's gas limit would not bound the storage that the consumer creates (EIP-8037).
        "gas": hex(GAS_CAP),
    }
    try:
        at = "pending" if after_pool else "latest"
        found = await chain.rpc.request("eth_estimateGas", transaction, at)
    except RpcRefusedError as error:
        if error.is_revert:
            return decode_delivery_revert(error.data)
        detail = f"{mask_url(chain.rpc.url)} on eth_estimateGas: {error}"
        raise ChainError(Reason.ENDPOINT_REFUSED, detail) from error
    try:
        return int(found, 16)
    except (TypeError, ValueError) as error:
        detail = f"{mask_url(chain.rpc.url)} returned an invalid response to eth_estimateGas."
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
