"""Describes an earlier vault's prices, and plans the calls that change them."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.tokens import Currency, read_currency
from hourglass.chain.fees.vault import FeeSchedule, FeeVault
from hourglass.common.amounts import format_gwei
from hourglass.extensions.fees.earlier.meter import StreamMeter, StreamRate
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.workflow.identifiers import Address

DAY_S = 86_400
EMPTY_SCHEDULE = FeeSchedule(None, 0, None, 0, None, 0, 0, 0, 0)
REMEDY = "Deploy a StreamFeeVault, and name it in `contracts.fee_vault`."


@dataclass(frozen=True, slots=True)
class PriceChange:
    """A call by the fee manager, or without a call, the reason why a price cannot be set."""

    description: str
    call: CallContract | None = None


async def plan_prices(
    vault: EarlierVault, meter: StreamMeter | None, schedule: FeeSchedule, rate: StreamRate
) -> AsyncIterator[PriceChange]:
    """Yield what a vault and its meter lack to charge these prices. They need not be deployed yet."""
    currency = await read_currency(vault.chain, schedule.token)
    if (
        await vault.fee_schedule() if await vault.chain.has_code(vault.address) else EMPTY_SCHEDULE
    ) != schedule:
        yield PriceChange(_describe_schedule(schedule, currency), vault.build_set_schedule_call(schedule))
    if change := await plan_stream_rate(meter, rate, currency, schedule.token):
        yield change


def _describe_schedule(schedule: FeeSchedule, currency: Currency) -> str:
    show = currency.format_amount
    phases = (
        f"phases priced by {schedule.pricer}" if schedule.pricer else f"{show(schedule.phase_fee)} per phase"
    )
    prices = (
        f"{phases}, {show(schedule.workflow_fee)} per workflow, a bounty of {show(schedule.submitter_bounty)}, "
        f"{show(schedule.gas_rate)} per ETH of gas at up to {format_gwei(schedule.max_gas_price_wei)}"
    )
    if schedule.token:
        prices += f", in the token {schedule.token}"
    if schedule.protocol_recipient:
        prices += f", {schedule.protocol_bps / 100:g}% to {schedule.protocol_recipient}"
    return f"set the fee schedule: {prices}"


async def plan_stream_rate(
    meter: StreamMeter | None, wanted: StreamRate, currency: Currency, token: Address | None
) -> PriceChange | None:
    """Return the change that makes a meter charge this rate, or None if none is needed."""
    if meter is None:
        missing = PriceChange(f"The adopted fee vault cannot charge streams by time. {REMEDY}")
        return missing if wanted.tick_price(1) else None
    current = StreamRate(0, 0, 0, 0)
    if await meter.chain.has_code(meter.address):
        if wanted.per_tick and not await meter.supports_tick_fee():
            # Setting only the price per second would make streams nearly free.
            return PriceChange(
                f"The adopted stream meter cannot charge `stream_fee_per_tick`, so its rate stays as it is. {REMEDY}"
            )
        current = await meter.rate(token)
    if current == wanted or not (wanted.tick_price(1) or current.tick_price(1)):
        return None
    show = currency.format_amount
    description = (
        f"set the stream rate: {show(wanted.per_second)} per second, {show(wanted.per_tick)} per tick, "
        f"and up to {show(wanted.gas_allowance)} for the gas of a settlement"
    )
    data = load_contract("StreamMeter").encode_call(*wanted.as_call(token))
    return PriceChange(description, CallContract(meter.address, data))


async def describe_stream_rate(vault: FeeVault, currency: Currency, token: Address | None) -> dict[str, str]:
    """Return a vault's stream prices as display fields. A vault without a meter has none."""
    if (meter := await StreamMeter.of_vault(vault)) is None:
        return {}
    rate = await meter.rate(token)
    return {
        "to stream, by the day": currency.format_amount(rate.tick_price(1) * DAY_S),
        "of that, for each tick": currency.format_amount(rate.per_tick),
        "and for each second": currency.format_amount(rate.per_second),
        "streams are settled every": f"{rate.period_s:,} s",
        "gas for a settlement, at most": currency.format_amount(rate.gas_allowance),
    }
