"""The `funding` of `hourglass.yaml`: the deposits that `release publish` pays once, and their spending limits."""

from typing import Annotated, NewType

from pydantic import BeforeValidator, Field, WithJsonSchema

from hourglass.common.amounts import parse_with_unit
from hourglass.settings.types import StrictModel


def _parse_wei(value: object) -> int:
    # A bare number could mean ether, as on the command line, or wei, as in the AVS file.
    wei = parse_with_unit(value) if isinstance(value, str) else None
    if wei is None:
        raise ValueError("expected an amount with a unit, such as 0.5 ether or 20 gwei")
    return wei


AmountWithUnit = NewType("AmountWithUnit", int)
Wei = Annotated[
    AmountWithUnit, Field(lt=2**96), BeforeValidator(_parse_wei), WithJsonSchema({"type": "string"})
]
GasPrice = Annotated[
    AmountWithUnit, Field(gt=0, lt=2**64), BeforeValidator(_parse_wei), WithJsonSchema({"type": "string"})
]


class Budget(StrictModel):
    """A deposit and its limits. A limit that you omit keeps its value in an existing account."""

    deposit: Wei
    """The ether that a new account gets, such as 0.5 ether. An existing account is never topped up."""
    per_day: Wei | None = None
    """The most that the account pays per day (UTC). Initially a tenth of the deposit, or all of it for renewals. A
    schedule gets at least enough for a busy day.
    """
    max_gas_price: GasPrice | None = None
    """The highest gas price that the account pays, such as 20 gwei. The initial value is that of the account's command.
    """


class GasBudget(Budget):
    """A gas deposit on one chain."""

    max_gas: int | None = Field(default=None, ge=1, lt=2**32)
    """The most gas that one paid call may use. Initially as with `hourglass gas cover`."""
    interval_s: int | None = Field(default=None, ge=0, lt=2**32)
    """The minimum time between a feed's paid updates. Initially as with `hourglass gas cover`."""
    reserve: Wei | None = None
    """The part of the deposit that each guarded feed keeps for halts and moves of over 10 %, which it pays at any gas
    price and on top of `per_day`. Initially as with `hourglass gas cover`.
    """


class FundingConfig(StrictModel):
    """The accounts from which the creator pays for running the project."""

    gas: GasBudget | None = None
    """The gas deposit on each chain where the project has a stream's feed or a cross-chain consumer. It covers them."""
    gas_by_chain: dict[int, GasBudget] = Field(default={})
    """Replaces `gas` on the chains with these IDs."""
    renewals: Budget | None = None
    """The account that replaces a stream whose operator table a chain rejects."""
    schedules: Budget | None = None
    """The budget of each schedule that the workflows' code declares. A new schedule starts its stream at once."""
