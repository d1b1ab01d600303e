"""The step that turns fees on or off, and sets the fee schedule and the stream rate."""

from hourglass.avs.changes import Findings, Note, Target
from hourglass.avs.config import FeesConfig
from hourglass.avs.deployment import AvsDeployment, Site
from hourglass.avs.steps.contracts import state_machine
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.tokens import Currency, read_currency
from hourglass.common.amounts import UNITS, format_gwei
from hourglass.extensions.fees.earlier.meter import StreamMeter, StreamRate
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

EMPTY_SCHEDULE = (ZERO_ADDRESS, 0, ZERO_ADDRESS, 0, ZERO_ADDRESS, 0, 0, 0, 0)


async def configure_fees(deployment: AvsDeployment) -> Findings:
    """Connect the fee vault to the state machine, and set its prices."""
    fees, site, machine = deployment.config.fees, deployment.source, state_machine(deployment)
    current = await machine.read("feeVault", default=ZERO_ADDRESS)
    if fees is None:
        if current != ZERO_ADDRESS:
            yield machine.change(f"stop charging fees through {current}", "setFeeVault", ZERO_ADDRESS)
        return
    async for finding in _set_terms(site, fees) if fees.at_cost else _set_earlier_prices(site, fees):
        yield finding
    vault = site.addresses["fee_vault"]
    if current != vault:
        yield machine.change(f"charge fees through {vault}", "setFeeVault", vault)


async def _set_terms(site: Site, fees: FeesConfig) -> Findings:
    vault, terms = Target(site, "AtCostVault", site.addresses["fee_vault"]), fees.terms(site.owner)
    if tuple(await vault.read("terms", default=Terms().as_struct())) == terms.as_struct():
        return
    show = (await read_currency(site.chain, None)).format_amount
    phases = f"phases priced by {fees.pricer}" if fees.pricer else f"{show(terms.phase_fee)} per phase"
    description = (
        f"set the fees: {phases}, {show(terms.tick_fee)} per tick, {show(terms.second_fee)} per second of a stream, "
        f"{show(terms.workflow_fee)} per workflow, gas at cost up to {format_gwei(terms.max_gas_price_wei)}, "
        f"{terms.protocol_bps / 100:g}% to {terms.protocol_recipient}"
    )
    yield vault.change(description, "setTerms", terms.as_struct())


async def _set_earlier_prices(site: Site, fees: FeesConfig) -> Findings:
    vault, schedule = Target(site, "FeeVault", site.addresses["fee_vault"]), _schedule(fees, site.owner)
    currency = await read_currency(site.chain, Address.parse(fees.token) if fees.token else None)
    if tuple(await vault.read("schedule", default=EMPTY_SCHEDULE)) != schedule:
        show = currency.format_amount
        phases = f"phases priced by {fees.pricer}" if fees.pricer else f"{show(fees.phase_fee)} per phase"
        prices = (
            f"{phases}, {show(fees.workflow_fee)} per workflow, a bounty of {show(fees.submitter_bounty)}, "
            f"{show(schedule[8])} per ETH of gas at up to {format_gwei(fees.max_gas_price)}"
        )
        if fees.token:
            prices += f", in the token {fees.token}"
        share = f", {fees.protocol_bps / 100:g}% to {schedule[4]}" if any(schedule[4]) else ""
        yield vault.change(f"set the fee schedule: {prices}{share}", "setSchedule", schedule)
    async for finding in _set_stream_rate(site, fees, currency):
        yield finding


async def _set_stream_rate(site: Site, fees: FeesConfig, currency: Currency) -> Findings:
    wanted = fees.stream_rate
    remedy, token = "Deploy a StreamFeeVault, and name it in `contracts.fee_vault`.", _or_zero(fees.token)
    if "stream_meter" not in site.addresses:
        if wanted.tick_price(1):
            yield Note(site.chain_id, f"The adopted fee vault cannot charge streams by time. {remedy}")
        return
    meter, current = Target(site, "StreamMeter", site.addresses["stream_meter"]), StreamRate(0, 0, 0, 0)
    if await site.chain.has_code(meter.address):
        deployed = StreamMeter(site.chain, meter.address)
        if wanted.per_tick and not await deployed.supports_tick_fee():
            # Setting only the price per second would make streams nearly free.
            unchanged = (
                "The adopted stream meter cannot charge `stream_fee_per_tick`, so its rate stays as it is."
            )
            yield Note(site.chain_id, f"{unchanged} {remedy}")
            return
        current = await deployed.rate(token)
    if current != wanted and (wanted.tick_price(1) or current.tick_price(1)):
        show = currency.format_amount
        description = (
            f"set the stream rate: {show(wanted.per_second)} per second, {show(wanted.per_tick)} per tick, "
            f"and up to {show(fees.stream_gas_allowance)} for the gas of a settlement"
        )
        yield meter.change(description, *wanted.as_call(token))


def _schedule(
    fees: FeesConfig, owner: Address
) -> tuple[Address, int, Address, int, Address, int, int, int, int]:
    earns = fees.workflow_fee or fees.protocol_bps
    default_rate = 0 if fees.token else UNITS["ether"]
    return (
        _or_zero(fees.token),
        fees.workflow_fee,
        _or_zero(fees.pricer),
        fees.phase_fee,
        _or_zero(fees.protocol_recipient or (str(owner) if earns else None)),
        fees.protocol_bps,
        fees.max_gas_price,
        fees.submitter_bounty,
        default_rate if fees.gas_rate is None else fees.gas_rate,
    )


def _or_zero(address: str | None) -> Address:
    return Address.parse(address) if address else ZERO_ADDRESS
