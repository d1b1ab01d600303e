"""The step that turns fees on or off, sets the prices, and replaces the vault."""

from hourglass.avs.config import FeesConfig
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.planning.changes import Change, Findings, Note, Target
from hourglass.avs.steps.contracts import state_machine
from hourglass.avs.steps.vault_swap import check_pricer, describe_removal, describe_swap
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.tokens import read_currency
from hourglass.common.amounts import format_gwei
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.extensions.fees.earlier.prices import plan_prices
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.workflow.identifiers import ZERO_ADDRESS


async def configure_fees(deployment: AvsDeployment) -> Findings:
    """Set the vault's prices, and only then connect it to the state machine, so that nothing starts for free."""
    fees, site, machine = deployment.config.fees, deployment.source, state_machine(deployment)
    current = await machine.read("feeVault", default=ZERO_ADDRESS)
    if fees is None:
        if current != ZERO_ADDRESS:
            yield machine.change(f"stop charging fees through {current}", "setFeeVault", ZERO_ADDRESS)
            async for text in describe_removal(site, current):
                yield Note(site.chain_id, text)
        return
    async for finding in _set_terms(site, fees) if fees.at_cost else _set_earlier_prices(site, fees):
        yield finding
    vault = site.addresses["fee_vault"]
    if current != vault:
        yield machine.change(f"charge fees through {vault}", "setFeeVault", vault)
    if current not in (vault, ZERO_ADDRESS):
        async for text in describe_swap(site, fees, current):
            yield Note(site.chain_id, text)


async def _set_terms(site: AvsSite, fees: FeesConfig) -> Findings:
    vault, terms = Target(site, "AtCostVault", site.addresses["fee_vault"]), fees.terms(site.owner)
    async for text in check_pricer(site, terms):
        yield Note(site.chain_id, text)
    if tuple(await vault.read("terms", default=Terms().as_struct())) == terms.as_struct():
        return
    show = (await read_currency(site.chain, None)).format_amount
    phases = f"phases priced by {fees.pricer}" if fees.pricer else f"{show(terms.phase_fee)} per phase"
    description = (
        f"set the fees: {phases}, {show(terms.tick_fee)} per tick, {show(terms.second_fee)} per second of a stream, "
        f"{show(terms.workflow_fee)} per workflow, gas at cost up to {format_gwei(terms.max_gas_price_wei)}, "
        f"a gas deposit of {show(terms.gas_deposit)} per phase, recounts for {terms.window_s:,} s, "
        f"{terms.protocol_bps / 100:g}% to {terms.protocol_recipient}"
    )
    yield vault.change(description, "setTerms", terms.as_struct())


async def _set_earlier_prices(site: AvsSite, fees: FeesConfig) -> Findings:
    vault, address = EarlierVault(site.chain, site.addresses["fee_vault"]), site.addresses.get("stream_meter")
    meter = None if address is None else StreamMeter(site.chain, address)
    async for change in plan_prices(vault, meter, fees.schedule(site.owner), fees.stream_rate):
        if change.call is None:
            yield Note(site.chain_id, change.description)
        else:
            yield Change(site.chain_id, change.description, change.call, site.timelock)
