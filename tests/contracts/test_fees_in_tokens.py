"""Fees in a token, through the command's own code: the vault is allowed exactly what it takes, and takes it."""

import json
from dataclasses import replace
from types import ModuleType

import pytest
from support.chain.backends import ChainUnderTest
from support.chain.fee_vaults import PRICES, create, open_vault, set_schedule

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import Contract
from hourglass.chain.fees.tokens import ERC20, Currency, balance_of, read_currency
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.errors import ConfigError
from hourglass.operations.network_config import network_of
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.registration import register
from hourglass.operations.review.network_checks import PlannedRegistration
from hourglass.operations.starting import start
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import TWO_PHASES
from hourglass.workflow.identifiers import Address, WorkflowId

pytestmark = pytest.mark.timeout(400)  # As beside: the first build on a fresh machine.

UNIT = 10**18
WEALTH = 10 * UNIT


@pytest.fixture
def coin(compiled: ModuleType) -> Contract:
    """The Solidity tests' own ERC-20."""
    path = compiled.CONTRACTS / "out" / "Coins.sol" / "Coin.json"
    artifact = json.loads(path.read_text("utf-8"))
    return Contract(artifact["abi"], bytes.fromhex(artifact["bytecode"]["object"].removeprefix("0x")))


@pytest.fixture
async def vault(world: ChainUnderTest, coin: Contract) -> FeeVault:
    """Charges in a coin of which the admin has some."""
    chain = world.chain
    assert isinstance(chain, EvmChain)
    token = await create(chain, world.admin, coin.encode_creation_code("COIN"))
    await world.send(CallContract(token, coin.encode_call("mint", str(world.admin.address), WEALTH)))
    opened = await open_vault(chain, world.admin)
    await set_schedule(opened, world.admin, replace(PRICES, token=token))
    return opened


async def token_of(vault: FeeVault) -> Address:
    token = (await vault.fee_schedule()).token
    assert token is not None
    return token


async def test_a_fee_in_a_token_is_approved_to_the_last_digit_and_taken(
    world: ChainUnderTest, vault: FeeVault
) -> None:
    chain, token = vault.chain, await token_of(vault)
    assert await read_currency(chain, token) == Currency(token, "COIN", 18)
    sender = ReportingSender(chain, world.admin)

    assert (
        await register(Payer(network_of(chain), chain, sender), TWO_PHASES, max_fee="0.003")
    ).fee == "0.003 COIN"
    workflow = await chain.latest_workflow(world.admin.address, TWO_PHASES.name)
    assert workflow is not None
    await start(chain, sender, workflow, b"payload", "0.02")

    left = await balance_of(chain, token, world.admin.address)
    assert left == WEALTH - PRICES.workflow_fee - 2 * PRICES.phase_fee
    allowed = await chain.view(ERC20, token, "allowance", str(world.admin.address), str(vault.address))
    assert allowed == (0,), "nothing is left to take"


async def test_a_fee_above_the_limit_is_rejected_before_anything_is_approved(
    world: ChainUnderTest, vault: FeeVault
) -> None:
    sender = ReportingSender(vault.chain, world.admin)
    nonce = await vault.chain.next_nonce(world.admin.address)
    with pytest.raises(ConfigError) as caught:
        await register(Payer(network_of(vault.chain), vault.chain, sender), TWO_PHASES, max_fee="0.002")
    assert caught.value.reason is Reason.FEE_NOT_MET
    assert "--max-fee" in caught.value.advice
    assert await vault.chain.next_nonce(world.admin.address) == nonce


async def test_a_validation_rehearses_with_the_approval_and_sends_nothing(
    world: ChainUnderTest, vault: FeeVault
) -> None:
    chain, token = vault.chain, await token_of(vault)
    nonce = await chain.next_nonce(world.admin.address)
    answers = await PlannedRegistration(chain, TWO_PHASES, (), world.admin.address).review()
    assert not [finding for finding in answers.findings if finding.severity.value == "error"]
    assert answers.costs.execute_gas is not None
    assert answers.costs.prices is not None
    assert answers.costs.prices.currency.token == token
    quoted = await vault.quote(WorkflowId(b"\x01" * 32), world.admin.address, b"", 2)
    assert quoted == Price(token, answers.costs.prices.execute)
    assert await chain.next_nonce(world.admin.address) == nonce
