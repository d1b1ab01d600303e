"""Finds the fee vault that a `hourglass fees` command acts on. Each is returned as the client of its kind."""

from typing import Annotated

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.screen import print_note
from hourglass.errors import ConfigError
from hourglass.operations.pay.credit import AnyVault, find_vaults, resolve_vault
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ExecutionId

NO_TOKEN = "ether"
VaultOption = Annotated[
    str | None,
    typer.Option(
        "--vault",
        help="The address of a fee vault other than the state machine's current one, such as a vault that "
        "earlier executions used.",
    ),
]


async def find_vault(chain: EvmChain, address: str | None) -> AnyVault:
    """Return the fee vault at the given address. Without an address, return the state machine's fee vault.

    Raises ConfigError(NO_FEE_VAULT) if no address is given and the state machine has no vault.
    """
    if address is None:
        return await resolve_vault(await FeeVault.find_or_raise(chain))
    return await resolve_vault(FeeVault(chain, parse_address_argument(address)))


async def find_all_vaults(chain: EvmChain, address: str | None) -> list[AnyVault]:
    """Return the vault at the given address, or else every vault that has been in use. Raises as `find_vault` does."""
    return ([] if address else await find_vaults(chain)) or [await find_vault(chain, address)]


async def find_paid_vault(chain: EvmChain, address: str | None, execution: ExecutionId) -> AnyVault:
    """Find the fee vault as `find_vault` does, but prefer a replaced vault that the execution paid."""
    current = None if address else await FeeVault.find(chain)
    if address is None and (current is None or not await current.escrow(execution)):
        for vault in await find_vaults(chain):
            if await vault.escrow(execution):
                print_note(f"The execution paid the replaced vault {vault.address}.")
                return vault
    return await find_vault(chain, address)


async def find_vault_with_allowances(chain: EvmChain, address: str | None) -> AnyVault:
    """Find the fee vault as `find_vault` does. Raises ConfigError(CONTRACT_OUTDATED) if it has no allowances."""
    vault = await find_vault(chain, address)
    if await vault.allowance(vault.address, vault.address) is None:
        detail = f"The fee vault {vault.address} can't pay for deliveries. Use a vault of this release."
        raise ConfigError(Reason.CONTRACT_OUTDATED, detail)
    return vault
