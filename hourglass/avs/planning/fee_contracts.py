"""Finds an AVS's fee vault, or plans a new one if the AVS has none of the kind that its file asks for."""

from dataclasses import replace

from hourglass.avs.config import FeesConfig
from hourglass.avs.deployment import MACHINE, AvsSite
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

MODULES = "vault_starts", "vault_recounts", "vault_payouts"
"""The roles of an `AtCostVault`'s modules, in the order of its `modules()`."""


async def place_fee_vault(site: AvsSite, fees: FeesConfig) -> None:
    """Add the vault and its parts to the site. Raises ChainError, or ConfigError if the file contradicts itself."""
    machine, keys = str(site.addresses["state_machine"]), str(site.eigenlayer("key_registrar"))
    vault = await _find_vault(site, fees)
    site.addresses.pop("fee_vault", None)
    if vault is not None:
        site.addresses["fee_vault"] = vault
        if modules := await site.chain.view_or_none(load_contract("AtCostVault"), vault, "modules"):
            site.addresses.update(zip(MODULES, modules, strict=True))
        elif meter := await site.chain.view_or_none(load_contract("StreamFeeVault"), vault, "meter"):
            site.addresses["stream_meter"] = meter
    elif fees.at_cost:
        _place_at_cost_vault(site)
    else:
        meter = site.place("stream_meter", "StreamMeter", machine, keys)
        site.place("fee_vault", "StreamFeeVault", machine, keys, meter)


def current_vault_address(site: AvsSite) -> Address:
    """Return the address of this release's `AtCostVault`. Naming it in `contracts.fee_vault` deploys it."""
    known = {"state_machine": site.addresses["state_machine"]}
    return Address.parse(_place_at_cost_vault(replace(site, addresses=known, creations={})))


def _place_at_cost_vault(site: AvsSite) -> str:
    machine, keys = str(site.addresses["state_machine"]), str(site.eigenlayer("key_registrar"))
    starts = site.place("vault_starts", "VaultStarts", machine)
    recounts = site.place("vault_recounts", "VaultRecounts", machine)
    payouts = site.place("vault_payouts", "VaultPayouts", machine, keys)
    return site.place("fee_vault", "AtCostVault", machine, starts, recounts, payouts)


def list_modules(site: AvsSite) -> dict[str, str]:
    """Return the addresses of the vault's modules by role. An earlier vault has none."""
    return {role: str(site.addresses[role]) for role in MODULES if role in site.addresses}


async def _find_vault(site: AvsSite, fees: FeesConfig) -> Address | None:
    """Return the named, the recorded or the connected vault, whichever is the first of the right kind."""
    connected = await site.read(MACHINE, site.addresses["state_machine"], "feeVault", default=ZERO_ADDRESS)
    if "at_cost" not in fees.model_fields_set and await AtCostVault.at(site.chain, connected):
        raise ConfigError(
            Reason.INVALID_CONFIG,
            f"The AVS uses the at-cost vault {connected}, but `fees` lacks `at_cost`. Set `at_cost: true` to keep the "
            "vault, or `at_cost: false` to replace it with the earlier kind.",
        )
    for vault in (site.addresses.get("fee_vault", ZERO_ADDRESS), connected):
        if vault == ZERO_ADDRESS:
            continue
        # The preflight check explains an address without code.
        if not await site.chain.has_code(vault):
            is_wanted = (
                fees.at_cost and site.config.contracts.fee_vault and vault == current_vault_address(site)
            )
            return None if is_wanted else vault
        if (await AtCostVault.at(site.chain, vault) is not None) == fees.at_cost:
            return vault
        if site.config.contracts.fee_vault:
            raise ConfigError(
                Reason.INVALID_CONFIG,
                f"`contracts.fee_vault`, {vault}, is {'not ' if fees.at_cost else ''}an at-cost vault, which "
                "contradicts `fees.at_cost`. Remove the address to replace the vault, or change `at_cost`.",
            )
    return None
