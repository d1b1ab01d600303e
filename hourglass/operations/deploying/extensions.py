"""Adds deliveries, schedules, releases, reports, insurance and a pricer to a state machine, without an upgrade."""

from dataclasses import dataclass, replace

from hourglass.chain.contracts.releases import open_releases
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import MAX_PHASE_FEE_WEI, AtCostVault
from hourglass.chain.fees.tokens import read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.insurance.contract import creation_code
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.operations.pay.credit import resolve_vault
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class ExtensionDeployment:
    """An extension's contract."""

    address: Address
    gas_used: int = 0
    is_configured: bool = False
    """True if nothing was sent, because the network's settings already list the contract."""
    replaces: Address | None = None
    """The outdated contract that the network's settings list, if any."""


async def deploy_deliveries(payer: Payer) -> ExtensionDeployment:
    """Deploy `Deliveries`, unless the network has an up-to-date one. Raises ConfigError or ChainError."""
    known = await open_deliveries(payer.chain, payer.network.chain)
    if known is not None and known.protects_cre_consumers:
        return ExtensionDeployment(known.address, is_configured=True)
    deployed = await _deploy(payer, "Deliveries", str(payer.chain.state_machine))
    return deployed if known is None else replace(deployed, replaces=known.address)


async def deploy_schedules(payer: Payer) -> ExtensionDeployment:
    """Deploy `Schedules`, unless the network has it. Raises ConfigError or ChainError."""
    if (known := await open_schedules(payer.chain, payer.network.chain)) is not None:
        return ExtensionDeployment(known.address, is_configured=True)
    return await _deploy(payer, "Schedules", str(payer.chain.state_machine))


async def deploy_releases(payer: Payer) -> ExtensionDeployment:
    """Deploy `Releases`, unless the network has it. Raises ConfigError or ChainError."""
    if (known := await open_releases(payer.chain, payer.network.chain)) is not None:
        return ExtensionDeployment(known.address, is_configured=True)
    return await _deploy(payer, "Releases")


async def deploy_reports(payer: Payer) -> ExtensionDeployment:
    """Deploy `Reports`, unless the network has it. It needs `Deliveries`. Raises ConfigError or ChainError."""
    if (known := await open_reports(payer.chain, payer.network.chain)) is not None:
        return ExtensionDeployment(known.address, is_configured=True)
    deliveries = await require_deliveries(payer.chain, payer.network.chain)
    return await _deploy(payer, "Reports", str(payer.chain.state_machine), str(deliveries.address))


async def deploy_execution_cover(payer: Payer) -> ExtensionDeployment:
    """Deploy `ExecutionCover` unless it exists. No setting lists it. Raises ConfigError or ChainError."""
    return ExtensionDeployment(*await payer.deploy("ExecutionCover", creation_code(payer.chain)))


async def _deploy(payer: Payer, contract: str, *arguments: str) -> ExtensionDeployment:
    code = load_contract(contract).encode_creation_code(*arguments)
    return ExtensionDeployment(*await payer.deploy(contract, code))


@dataclass(frozen=True, slots=True)
class DeployedPricer:
    """A fee vault's `LoadPricer`."""

    address: Address
    vault: Address
    phase_price: str
    """The current price of a phase, with its currency."""
    gas_used: int


async def deploy_load_pricer(
    payer: Payer, floor: str, ceiling: str, busy: int, gas: int, *, charges: bool
) -> DeployedPricer:
    """Deploy a pricer whose price per phase rises from `floor` to `ceiling` at `busy` open phases.

    The amounts are in the vault's currency. With an earlier vault, the price also covers `gas` per result. With
    `charges`, the payer makes the vault use the pricer, as its fee manager. Raises ConfigError or ChainError.
    """
    vault = await resolve_vault(await FeeVault.find_or_raise(payer.chain))
    schedule = await vault.fee_schedule()
    contract = load_contract("LoadPricer")
    currency = await read_currency(payer.chain, schedule.token)
    lowest = currency.parse_amount(floor, "--floor")
    highest = currency.parse_amount(ceiling, "--ceiling")
    if highest < lowest or highest == 0:
        raise invalid_config_error("--ceiling must be above 0 and at least --floor.")
    if isinstance(vault, AtCostVault):
        if highest > MAX_PHASE_FEE_WEI:
            raise invalid_config_error(
                f"--ceiling is {ceiling}, but a phase costs at most {MAX_PHASE_FEE_WEI // 10**18} ETH in this vault."
            )
        # With gas in the price, the payer would pay for it twice, and a quote would change with the base fee.
        gas = 0
    code = contract.encode_creation_code(str(vault.address), lowest, highest, busy * highest, gas)
    address, gas_used = await payer.deploy("LoadPricer", code)
    if charges and schedule.pricer != address:
        await payer.send(await vault.build_set_pricer_call(address), "Changing the price")
    (phase_price,) = await payer.chain.view(contract, address, "perPhase")
    return DeployedPricer(address, vault.address, currency.format_amount(phase_price), gas_used)
