"""Deploys and configures fee vaults on a local chain."""

from pathlib import Path

from support.chain.transactions import transact

from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeSchedule, FeeVault
from hourglass.chain.transactions.account import SigningAccount, load_account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.workflow.identifiers import Address

RECIPIENT = Address(b"\x7e" * 20)
MILLI_ETHER = 10**15
PRICES = FeeSchedule(
    token=None,
    workflow_fee=3 * MILLI_ETHER,
    pricer=None,
    phase_fee=10 * MILLI_ETHER,
    protocol_recipient=RECIPIENT,
    protocol_bps=1_000,
    max_gas_price_wei=0,
    submitter_bounty=0,
    gas_rate=0,
)
"""The protocol gets a tenth of a phase's fee, and the operators get the rest."""
TERMS = FeesConfig.model_validate(DEFAULT_FEES).terms(RECIPIENT)
RELEASE_0_8_0 = "4362441f"
RELEASE_0_9_0 = "e86bcb3c"
DEPLOY_GAS = 5_000_000
BASE_FEE_WEI = 15 * 10**9


def vault_build(name: str, release: str | None) -> Build:
    """Return a release's build of the vault or one of its modules. 0.9.0 kept the module for payouts."""
    return Build(name, RELEASE_0_8_0 if (name, release) == ("VaultPayouts", RELEASE_0_9_0) else release)


async def raise_base_fee(chain: EvmChain) -> None:
    """Raise the base fee far above the tip for about twenty blocks, because a larger tip is not reimbursed."""
    await chain.rpc.request("anvil_setNextBlockBaseFeePerGas", hex(BASE_FEE_WEI))
    await chain.rpc.request("evm_mine")


async def open_vault(chain: EvmChain, admin: SigningAccount, schedule: FeeSchedule = PRICES) -> EarlierVault:
    """Deploy a vault with these prices, and make it the state machine's. The endpoint holds the admin's key."""
    (verifier,) = await chain.view(chain.machine, chain.state_machine, "verifier")
    code = load_contract("FeeVault").encode_creation_code(str(chain.state_machine), verifier)
    vault = EarlierVault(chain, await create(chain, admin, code))
    await set_schedule(vault, admin, schedule)
    chosen = chain.machine.encode_call("setFeeVault", str(vault.address))
    await TransactionSender(chain, admin).send(CallContract(chain.state_machine, chosen))
    return vault


async def open_at_cost_vault(
    chain: EvmChain, admin: SigningAccount, key_registrar: Address, release: str | None = None
) -> AtCostVault:
    """Deploy a vault with a new AVS's prices, and make it the state machine's."""
    sender, machine = TransactionSender(chain, admin), chain.state_machine

    async def deploy(name: str, *arguments: Address) -> Address:
        code = vault_build(name, release).contract.encode_creation_code(machine, *arguments)
        await deploy_if_missing(chain, sender, code)
        return compute_create2_address(code)

    modules = (
        await deploy("VaultStarts"),
        await deploy("VaultRecounts"),
        await deploy("VaultPayouts", key_registrar),
    )
    vault = await AtCostVault.at(chain, await deploy("AtCostVault", *modules))
    await sender.send(vault.build_set_terms_call(TERMS))
    await sender.send(CallContract(machine, chain.machine.encode_call("setFeeVault", vault.address)))
    return vault


async def open_vault_of_network(network_file: Path) -> None:
    """Call `open_vault` for the running network that this file describes."""
    config = load_network(network_file)
    assert config.key is not None
    async with EvmChain.connect(config.chain) as chain:
        await open_vault(chain, load_account(config.key))


async def create(chain: EvmChain, admin: SigningAccount, code: bytes) -> Address:
    """Deploy creation code, and return the contract's address. The endpoint holds the account's key."""
    deployment = {"from": str(admin.address), "data": "0x" + code.hex(), "gas": hex(DEPLOY_GAS)}
    receipt = await transact(chain.rpc, deployment)
    return Address.parse(receipt["contractAddress"])


async def set_schedule(vault: FeeVault, admin: SigningAccount, schedule: FeeSchedule) -> None:
    """Set the vault's fee schedule."""
    await TransactionSender(vault.chain, admin).send(
        EarlierVault(vault.chain, vault.address).build_set_schedule_call(schedule)
    )
