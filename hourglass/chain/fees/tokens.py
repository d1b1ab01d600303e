"""Fee currencies (ether or an ERC-20 token), and the token approvals that the fee vault needs."""

import re
from dataclasses import dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import declare_functions
from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

AMOUNT = re.compile(r"(\d+)(?:\.(\d+))?", re.ASCII)
ERC20 = declare_functions(
    "symbol()(string)",
    "decimals()(uint8)",
    "balanceOf(address)(uint256)",
    "allowance(address,address)(uint256)",
    "approve(address,uint256)(bool)",
)
"""The subset of the ERC-20 ABI that this package uses."""


@dataclass(frozen=True, slots=True)
class Currency:
    """Ether or an ERC-20 token, with the symbol and decimals needed to format amounts."""

    token: Address | None
    """The token's address, or None for ether."""
    symbol: str
    decimals: int

    def format_amount(self, amount: int) -> str:
        """Format an amount given in the smallest unit as whole units with the symbol, such as `1.5 ETH`."""
        return f"{format_units(amount, self.decimals)} {self.symbol}"

    def parse_amount(self, text: str, label: str = "") -> int:
        """Parse a decimal amount in whole units into the smallest unit.

        Raises ConfigError(INVALID_CONFIG) if invalid.
        """
        matched = AMOUNT.fullmatch(text)
        whole, rest = (matched[1], matched[2] or "") if matched else ("", "")
        if matched is None or len(rest) > self.decimals:
            prefix = f"{label}: " if label else ""
            detail = (
                f"{prefix}{text!r} is not an amount with at most {self.decimals} decimals ({self.symbol})."
            )
            raise invalid_config_error(detail)
        return int(whole + rest.ljust(self.decimals, "0"))


ETHER = Currency(None, "ETH", ETHER_DECIMALS)


async def read_currency(chain: EvmChain, token: Address | None) -> Currency:
    """Read a token's symbol and decimals. Raises ChainError.

    If the token has none, its address serves as the symbol, and amounts are shown in the smallest unit.
    """
    if token is None:
        return ETHER
    symbol, decimals = [await chain.view_or_none(ERC20, token, view) for view in ("symbol", "decimals")]
    if symbol is None or decimals is None:
        return Currency(token, f"of {token}, in its smallest unit", 0)
    return Currency(token, symbol, decimals)


async def build_approval_calls(
    chain: EvmChain, token: Address, owner: Address, spender: Address, amount: int
) -> tuple[CallContract, ...]:
    """Return the calls that raise the owner's allowance for `spender` to `amount`, or none if it is high enough.

    Some tokens reject changing a non-zero allowance, so an existing allowance is first reset to zero.
    """
    (allowed,) = await chain.view(ERC20, token, "allowance", str(owner), str(spender))
    if allowed >= amount:
        return ()
    steps = (0, amount) if allowed else (amount,)
    return tuple(CallContract(token, ERC20.encode_call("approve", str(spender), step)) for step in steps)


async def balance_of(chain: EvmChain, token: Address | None, account: Address) -> int:
    """Return the account's balance of a token, or of ether if `token` is None, in the smallest unit."""
    if token is None:
        return await chain.balance(account)
    (amount,) = await chain.view(ERC20, token, "balanceOf", str(account))
    return int(amount)
