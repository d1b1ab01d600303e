"""What storage costs is what the chain says."""

from typing import Any

import pytest
from support.chain.shared_chain import SharedChain

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP, MAX_SIMULATION_GAS
from hourglass.chain.transactions.storage_costs import (
    STANDARD_PRICES,
    StoragePrices,
    read_storage_prices,
    read_storage_prices_or_default,
)
from hourglass.errors import ChainError
from hourglass.reasons import Reason


async def test_slot_and_code_byte_prices_are_read_from_the_chain(shared_chain: SharedChain) -> None:
    async with shared_chain.as_deployed() as (anvil, _):
        prices = await read_storage_prices(anvil.rpc)
    assert prices == STANDARD_PRICES == StoragePrices(slot=22_100, code_byte=200)


def test_a_transaction_may_take_more_only_where_storage_is_charged_apart() -> None:
    assert StoragePrices(slot=22_100, code_byte=200).gas_cap == GAS_CAP
    assert StoragePrices(slot=110_020, code_byte=1_530).gas_cap == MAX_SIMULATION_GAS


def test_a_gas_limit_follows_the_price_of_storage() -> None:
    assert StoragePrices(slot=22_100, code_byte=200).adjust_gas_limit(1_000_000, code_bytes=10) == 1_002_000
    assert (
        StoragePrices(slot=110_500, code_byte=1_530).adjust_gas_limit(1_000_000, code_bytes=10) == 5_015_300
    )
    assert StoragePrices(slot=22_100, code_byte=200).adjust_gas_limit(20_000_000) == GAS_CAP


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        ("0x", Reason.CHAIN_UNREACHABLE),
        (None, Reason.CHAIN_UNREACHABLE),
        (RpcRefusedError({"code": -32602, "message": "missing field `to`"}), Reason.ENDPOINT_REFUSED),
    ],
    ids=["nothing", "null", "refused"],
)
async def test_an_endpoint_that_does_not_tell_is_named(answer: object, reason: Reason) -> None:
    class Endpoint:
        url = "http://node/key"

        async def request(self, _method: str, *_parameters: Any) -> Any:
            if isinstance(answer, Exception):
                raise answer
            return answer

    with pytest.raises(ChainError, match="http://node ") as error:
        await read_storage_prices(Endpoint())
    assert error.value.reason is reason
    assert await read_storage_prices_or_default(Endpoint()) == STANDARD_PRICES
