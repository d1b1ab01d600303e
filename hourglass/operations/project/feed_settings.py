"""The `feeds` of `hourglass.yaml`: guarded feeds that `release publish` deploys and connects."""

import re
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator, Field

from hourglass.common.keccak import keccak
from hourglass.settings.quantities import Duration, DurationWithUnit, Stake
from hourglass.settings.types import ChecksummedAddress, StrictModel
from hourglass.workflow.definition import DEFAULT_CONSUMER_GAS, MAX_CONSUMER_GAS

SELECTOR = re.compile(r"selector\((.*)\)")
HASHED_TEXT = re.compile(r"keccak\((.*)\)")


def _parse_word(value: object) -> object:
    if isinstance(value, str) and (hashed := HASHED_TEXT.fullmatch(value)):
        return f"0x{keccak(hashed[1].encode()).hex()}"
    if not isinstance(value, str) or not re.fullmatch(r"0x[0-9a-fA-F]{64}", value):
        raise ValueError("expected keccak(TEXT), or 0x and 64 hexadecimal digits in quotes")
    return value


Word = Annotated[str, BeforeValidator(_parse_word)]


def decode_payload(text: str) -> bytes:
    """Decode UTF-8 text or 0x-prefixed hex. Raises ValueError."""
    return bytes.fromhex(text[2:]) if text.startswith("0x") else text.encode("utf-8")


def _check_payload(text: str) -> str:
    decode_payload(text)
    return text


class FeedConfig(StrictModel):
    """A feed. Only `chains`, `gas_limit` and `replaces` can be changed after deployment."""

    policy: str
    """The name of an entry in `policies`, which names the workflow."""
    phase: str | None = None
    """The phase whose values the feed gets. Default: the workflow's only stream, or its only phase that returns int."""
    chains: tuple[int, ...] | None = Field(default=None, min_length=1)
    """The IDs of the chains that get the feed. Default: the source chain and every destination chain. A local network
    that has none of these chains puts the feed on its own.
    """
    decimals: int | None = Field(default=None, ge=0, le=255)
    """The number of decimals in the value. Needed only if the phase states no `decimals`."""
    max_change: str | None = None
    """The largest price move and its period, such as 10%/1h. A larger move halts the feed, which also blocks
    liquidations: at 10%, for up to 8 periods after a fall by half. Default: no limit.
    """
    stale_after: Duration | None = None
    """Reads revert once the price is this old, such as 70m. Default: never."""
    max_age: Duration | None = None
    """The greatest age of a value that the feed accepts. Default: 60s for a stream, and otherwise the phase's timeout
    plus a day.
    """
    allow_non_positive: bool = False
    """Accept zero and negative prices."""
    payload: Annotated[str, AfterValidator(_check_payload)] = ""
    """The only payload whose executions count, as text or as 0x-prefixed hex in quotes."""
    description: str | None = None
    """The text that `description()` returns. Default: the workflow's name. A keyed feed has none."""
    price_id: Word | None = None
    """For a stream of single values, the price ID of the Pyth interface: keccak(TEXT), or hex in quotes. Default: 32
    zero bytes.
    """
    min_stake: Annotated[Stake, Field(ge=1)] | None = None
    """For a stream, the least total stake of an operator table, such as 100 ether. Default: the phase's
    `required_stake`, or without one, half of the stake at deployment.
    """
    max_table_age: DurationWithUnit | None = None
    """For a stream, the greatest age of an operator table; at most 13d. Default: the AVS's own limit, but at least
    10d, or more if the stream needs it.
    """
    gas_limit: int = Field(default=DEFAULT_CONSUMER_GAS, ge=1, le=MAX_CONSUMER_GAS)
    """The gas limit of each update, as in `Consumer`."""
    replaces: tuple[ChecksummedAddress, ...] = ()
    """The addresses of earlier feeds to abandon, in quotes. A successor is deployed, and they get no more values."""
