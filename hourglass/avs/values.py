"""Value types of the AVS file and the invitation."""

from decimal import Decimal
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.settings.types import ChecksummedAddress
from hourglass.settings.urls import UrlRule
from hourglass.workflow.identifiers import ZERO_ADDRESS, strip_chain_prefix

Curve = Literal["bn254", "ecdsa"]
CURVE_TYPES: dict[Curve, int] = {"ecdsa": 1, "bn254": 2}
"""The values of EigenLayer's `CurveType`. Zero means that an operator set has no curve yet."""
PUBLISHED = "the invitation publishes it"
BUS_SERVER = UrlRule(
    ("nats", "tls", "ws", "wss"),
    "a URL like tls://nats.example.org:4222",
    if_several="separate them by commas",
    if_credentials=PUBLISHED,
)


def _accept_prefix(value: object) -> object:
    """Drop a chain prefix. One address may serve on several chains, and `plan` looks for it on each."""
    return strip_chain_prefix(value) if isinstance(value, str) else value


def _reject_zero(address: str) -> str:
    if address == str(ZERO_ADDRESS):
        raise ValueError("the zero address is a placeholder: replace it with a real address")
    return address


def _reject_duplicates(addresses: tuple[str, ...]) -> tuple[str, ...]:
    seen: set[str] = set()
    for address in addresses:
        if address in seen:
            raise ValueError(f"{address} is listed twice")
        seen.add(address)
    return addresses


def _check_bus_url(value: str) -> str:
    for url in value.split(","):
        BUS_SERVER(url.strip())
    return value


NonZeroAddress = Annotated[ChecksummedAddress, BeforeValidator(_accept_prefix), AfterValidator(_reject_zero)]
AddressList = Annotated[tuple[NonZeroAddress, ...], AfterValidator(_reject_duplicates)]
ApiUrl = Annotated[str, AfterValidator(UrlRule(if_credentials=PUBLISHED))]
BusUrl = Annotated[str, AfterValidator(_check_bus_url)]
Name = Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9-]{0,62}$")]


def format_shares(shares: int) -> str:
    """Format an amount of strategy shares in the unit `ether` of the AVS file, which is 10^18 shares."""
    return f"{Decimal(format_units(shares, ETHER_DECIMALS, 10)):,f} ether of shares"
