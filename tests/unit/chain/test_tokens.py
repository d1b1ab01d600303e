"""Amounts as people write them, and what a token must be told before a vault may take it."""

from dataclasses import dataclass
from typing import Any, cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import Contract
from hourglass.chain.fees.tokens import ERC20, ETHER, Currency, build_approval_calls, read_currency
from hourglass.errors import ConfigError
from hourglass.workflow.identifiers import Address

TOKEN, OWNER, VAULT = (Address(bytes([number]) * 20) for number in (1, 2, 3))
AMOUNTS = st.integers(0, 2**128 - 1)
CURRENCIES = st.builds(Currency, st.just(TOKEN), st.just("TOK"), st.integers(0, 36))


@given(CURRENCIES, AMOUNTS)
def test_an_amount_that_is_shown_is_read_back_to_the_last_digit(currency: Currency, amount: int) -> None:
    number, symbol = currency.format_amount(amount).split()
    assert symbol == "TOK"
    assert "E" not in number
    assert currency.parse_amount(number) == amount


@pytest.mark.parametrize(
    ("amount", "shown"),
    [
        (0, "0 ETH"),
        (1, "0.000000000000000001 ETH"),
        (10**18, "1 ETH"),
        (15 * 10**17, "1.5 ETH"),
        (10**21, "1000 ETH"),
    ],
)
def test_ether_is_shown_in_whole_ones(amount: int, shown: str) -> None:
    assert ETHER.format_amount(amount) == shown


@pytest.mark.parametrize("text", ["", "x", "-1", "0.0000000000000000001", "nan", "inf", "1 ETH"])
def test_invalid_amount_is_rejected(text: str) -> None:
    with pytest.raises(ConfigError, match="is not an amount"):
        ETHER.parse_amount(text)


@dataclass
class Tokens:
    """An endpoint with one token, or with something that only looks like one."""

    allowed: int = 0
    silent: bool = False

    async def view(self, contract: Contract, to: Address, function: str, *arguments: Any) -> tuple[Any, ...]:
        assert (contract, to) == (ERC20, TOKEN)
        match function, arguments:
            case "allowance", (str(owner), str(spender)):
                assert (owner, spender) == (str(OWNER), str(VAULT))
                return (self.allowed,)
        raise AssertionError(function)

    async def view_or_none(self, _contract: Contract, _to: Address, function: str) -> Any:
        return None if self.silent else {"symbol": "TOK", "decimals": 6}[function]


def endpoint(**how: Any) -> EvmChain:
    return cast(EvmChain, Tokens(**how))


@pytest.mark.parametrize(("allowed", "steps"), [(0, [50]), (49, [0, 50]), (50, []), (51, [])])
async def test_vault_gets_an_exact_allowance_after_the_old_one_is_reset(
    allowed: int, steps: list[int]
) -> None:
    found = await build_approval_calls(endpoint(allowed=allowed), TOKEN, OWNER, VAULT, 50)
    assert found == tuple(
        CallContract(TOKEN, ERC20.encode_call("approve", str(VAULT), step)) for step in steps
    )


async def test_token_is_named_by_itself_or_by_its_address() -> None:
    assert await read_currency(endpoint(), TOKEN) == Currency(TOKEN, "TOK", 6)
    silent = await read_currency(endpoint(silent=True), TOKEN)
    assert silent.decimals == 0
    assert str(TOKEN) in silent.format_amount(7)
    assert await read_currency(endpoint(silent=True), None) == ETHER
