"""The step that turns fees on or off, sets the prices, and replaces the vault."""

from collections.abc import AsyncIterator

from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.planning.changes import Change, Findings, Note, Target
from hourglass.avs.planning.discovery import current_vault_address
from hourglass.avs.steps.contracts import state_machine
from hourglass.chain.contracts.builds import identify_deployment
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.tokens import ETHER, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.amounts import format_gwei
from hourglass.extensions.delivery.contracts.payment import GRACE_DAYS
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.extensions.fees.earlier.prices import plan_prices
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.operations.schedules.sponsoring import EARLIER_SCHEDULES_NOTE
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

DEFAULTS = FeesConfig.model_validate(DEFAULT_FEES)
LOW_GAS_PRICE_WEI = 100 * 10**9
"""The gas price up to which the default fees are measured to pay every party."""
SPONSORED_SCHEDULES_NOTE = (
    "Schedules that an author's balance pays for stop at the switch, unless each has its own deposit: `hourglass "
    "schedule deposit`."
)
MOVE_BALANCES_NOTE = (
    "Tell the authors to run `hourglass release publish` in each project while the switch waits in the timelock. That "
    "funds the new vault, so their services miss no start. Otherwise their sponsored schedules stop at the switch, "
    "until the author runs `hourglass release publish` again."
)


async def configure_fees(deployment: AvsDeployment) -> Findings:
    """Set the vault's prices, and only then connect it to the state machine, so that nothing starts for free."""
    fees = deployment.config.fees
    site = deployment.source
    machine = state_machine(deployment)
    current = await machine.read("feeVault", default=ZERO_ADDRESS)
    if fees is None:
        if current != ZERO_ADDRESS:
            yield machine.change(f"stop charging fees through {current}", "setFeeVault", ZERO_ADDRESS)
            if await AtCostVault.at(site.chain, current) is not None:
                yield Note(
                    site.chain_id,
                    f"{SPONSORED_SCHEDULES_NOTE} Tell the authors before the switch. Afterwards, `hourglass fees "
                    f"withdraw --vault {current}` returns a balance.",
                )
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
    vault = Target(site, "AtCostVault", site.addresses["fee_vault"])
    terms = fees.terms(site.owner)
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
    vault = EarlierVault(site.chain, site.addresses["fee_vault"])
    address = site.addresses.get("stream_meter")
    meter = None if address is None else StreamMeter(site.chain, address)
    async for change in plan_prices(vault, meter, fees.schedule(site.owner), fees.stream_rate):
        if change.call is None:
            yield Note(site.chain_id, change.description)
        else:
            yield Change(site.chain_id, change.description, change.call, site.timelock)


async def describe_newer_vault(deployment: AvsDeployment) -> str | None:
    """Return how to move to this release's vault, unless the AVS has it, or chooses or needs the earlier kind."""
    fees = deployment.config.fees
    site = deployment.source
    if fees is not None and fees.at_cost and await site.chain.has_code(site.addresses["fee_vault"]):
        build = await identify_deployment(site.chain, site.addresses["fee_vault"])
        if build is not None and build.name == "AtCostVault" and not build.is_current:
            return (
                "This AVS uses the fee vault of an earlier release, whose flaws `hourglass avs check` names. To "
                f'replace it, set `chain.contracts.fee_vault: "{current_vault_address(site)}"`: '
                "the manual's page upgrade#move-to-a-new-vault."
            )
    if fees is None or fees.token or "at_cost" in fees.model_fields_set:
        return None
    prices = ", ".join(f"{name}: {value}" for name, value in DEFAULT_FEES.items() if name != "at_cost")
    return (
        "This AVS uses the earlier fee vault. The current one charges gas at cost, and pays operators without claims. "
        f"To move while services run, update the aggregators, and write `fees: {{at_cost: true, {prices}}}`. To stay, "
        "set `fees.at_cost: false`."
    )


async def check_pricer(site: AvsSite, terms: Terms) -> AsyncIterator[str]:
    """Yield the flaw of a `LoadPricer` that was made for another vault."""
    if terms.pricer == ZERO_ADDRESS:
        return
    contract = load_contract("LoadPricer")
    remedy = "deploy one with `hourglass deploy load-pricer`, and name it there"
    bound = await site.chain.view_or_none(contract, terms.pricer, "vault")
    if bound not in (None, site.addresses["fee_vault"]):
        yield (
            f"The pricer {terms.pricer} reads the load of the vault {bound}, so it does not follow this vault's, and "
            f"may charge for gas again. Remove `fees.pricer`. After the switch, {remedy}."
        )
    elif await site.chain.view_or_none(contract, terms.pricer, "gasPerPhase"):
        yield f"The pricer {terms.pricer} charges for gas, which the vault does too. For `fees.pricer`, {remedy}."


async def describe_swap(site: AvsSite, fees: FeesConfig, replaced: Address) -> AsyncIterator[str]:
    """Yield what the owner should know before the state machine leaves the vault `replaced`."""
    was_at_cost = await AtCostVault.at(site.chain, replaced) is not None
    if fees.at_cost and was_at_cost:
        yield (
            f"Running executions finish in the vault {replaced}, and aggregators still pay out its pools. Balances "
            f"stay there until each payer runs `hourglass fees withdraw --vault {replaced}`."
        )
        yield MOVE_BALANCES_NOTE
        return
    yield (
        f"Running executions finish in the vault {replaced}. Balances, allowances and unclaimed pay stay there. For "
        "its deliveries to be paid without a gap, each author runs `hourglass fees deposit` and `hourglass fees allow` "
        f"with `--vault {site.addresses['fee_vault']}` once that vault is deployed. After the switch, `hourglass fees "
        f"withdraw --vault {replaced}` returns a balance, and the refunds of the account's schedules. Operators run "
        "`hourglass fees claim` before it."
    )
    if fees.at_cost:
        yield (
            "Aggregators of release 0.7.0 and earlier keep submitting results, but send no payouts, recounts or "
            "refunds to the new vault. Update them before the switch."
        )
        yield (
            f"Aggregators stop making expensive deliveries that the author's balance does not pay for: {GRACE_DAYS} "
            "days after the switch, or with the author's next release. Tell the authors before the switch."
        )
        if not await _can_sponsor_schedules(site):
            yield EARLIER_SCHEDULES_NOTE
        async for text in _compare_prices(FeeVault(site.chain, replaced), fees.terms(site.owner)):
            yield text
    elif was_at_cost:
        yield f"The earlier vault has no budgets. {SPONSORED_SCHEDULES_NOTE}"


async def _can_sponsor_schedules(site: AvsSite) -> bool:
    address = site.addresses["schedules"]
    return not await site.chain.has_code(address) or await EvmSchedules(site.chain, address).can_sponsor_new()


async def _compare_prices(earlier: FeeVault, terms: Terms) -> AsyncIterator[str]:
    schedule = await earlier.fee_schedule()
    show = ETHER.format_amount
    if schedule.token:
        yield (
            f"Fees were paid in the token {schedule.token}, and will be paid in ether. A start fails unless it sends "
            "ether, so every schedule needs a deposit and a daily limit that cover the quote."
        )
    elif (quote := terms.phase_fee + terms.gas_deposit) > schedule.phase_fee:
        yield (
            f"A start that no balance pays for must send {show(quote)} per phase, of which the unused gas deposit "
            f"returns. The earlier vault's phase fee is {show(schedule.phase_fee)}. Existing schedules stop if their "
            "deposit or daily limit is too low for that, and so do contracts that send a fixed amount. Tell the "
            "authors, or lower `fees.gas_deposit`."
        )
    meter = await StreamMeter.of_vault(earlier)
    rate = None if meter is None else await meter.rate(schedule.token)
    prices = {
        "phase_fee": (terms.phase_fee, schedule.phase_fee),
        "stream_fee_per_tick": (terms.tick_fee, rate.per_tick if rate else 0),
        "stream_fee_per_second": (terms.second_fee, rate.per_second if rate else 0),
    }
    kept = [
        f"`{name}` is {show(new)} (a new AVS: {show(getattr(DEFAULTS, name))})"
        for name, (new, old) in prices.items()
        if new >= old and new > getattr(DEFAULTS, name)
    ]
    if kept:
        yield f"Payers will be charged for gas on top of the fees, but {', and '.join(kept)}. Consider lower prices."
    if terms.max_gas_price_wei < LOW_GAS_PRICE_WEI:
        yield (
            f"Above `fees.max_gas_price`, {format_gwei(terms.max_gas_price_wei)}, no bounty makes up for an "
            "aggregator's loss. Remove the setting, or raise it."
        )
