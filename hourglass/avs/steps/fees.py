"""The step that turns fees on or off, and sets the fee schedule and the stream rate."""

from hourglass.avs.changes import Findings, Note, Target
from hourglass.avs.config import FeesConfig
from hourglass.avs.deployment import AvsDeployment, Site
from hourglass.avs.steps.contracts import state_machine
from hourglass.avs.values import UNITS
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
    vault, schedule = Target(site, "FeeVault", site.addresses["fee_vault"]), _schedule(fees, site.owner)
    unit = f"units of {fees.token}" if fees.token else "wei"
    if tuple(await vault.read("schedule", default=EMPTY_SCHEDULE)) != schedule:
        prices = f"{fees.phase_fee:,} {unit} per phase, {fees.workflow_fee:,} per workflow"
        share = f", {fees.protocol_bps / 100:g}% to {schedule[4]}" if any(schedule[4]) else ""
        yield vault.change(f"set the fee schedule: {prices}{share}", "setSchedule", schedule)
    async for finding in _set_stream_rate(site, fees, unit):
        yield finding
    if current != vault.address:
        yield machine.change(f"charge fees through {vault.address}", "setFeeVault", vault.address)


async def _set_stream_rate(site: Site, fees: FeesConfig, unit: str) -> Findings:
    price, token = fees.stream_fee_per_second, _or_zero(fees.token)
    if "stream_meter" not in site.addresses:
        if price:
            remedy = "Deploy a StreamFeeVault, and name it in `contracts.fee_vault`."
            yield Note(site.chain_id, f"The adopted fee vault cannot charge streams by time. {remedy}")
        return
    meter = Target(site, "StreamMeter", site.addresses["stream_meter"])
    wanted = price, fees.stream_gas_allowance, fees.stream_period_s, fees.stream_window_s
    current = tuple(await meter.read("rateOf", token, default=(0, 0, 0, 0)))
    if current != wanted and (price or current[0]):
        yield meter.change(f"set the stream rate: {price:,} {unit} per second", "setRate", token, wanted)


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
