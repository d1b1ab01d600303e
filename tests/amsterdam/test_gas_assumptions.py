"""The fork ends what contracts could assume about gas. docs/test-register.md cites these tests."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain, operator_registrations
from support.chain.fee_vaults import PRICES, set_schedule
from support.chain.shared_chain import evm

from hourglass.chain.calls import Call, CheckPhaseTimeout, ExecuteWorkflow, Receipt, RegisterWorkflow
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import Deployment, deploy_local
from hourglass.testing.chain_under_test import (
    FIRST,
    THIRD_PARTY,
    TIMEOUT_S,
    TWO_PHASES,
    build_phase_definition,
)
from hourglass.workflow.definition import FailurePolicy, WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.identifiers import Address, WorkflowId

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

GWEI = 10**9
RESULT = b"\x01" * 32
GOES_ON = WorkflowDefinition(
    "goes on",
    (build_phase_definition("first", on_failure=FailurePolicy.CONTINUE), build_phase_definition("second", 0)),
)


@pytest.fixture
async def opened(on_fork: Callable[[str], None]) -> AsyncIterator[tuple[Anvil, ChainUnderTest, Deployment]]:
    on_fork("amsterdam")
    async with Anvil.start() as anvil:
        deployed = await deploy_local(anvil, operator_registrations(), [THIRD_PARTY.address], with_fees=True)
        async with open_anvil_chain(anvil, deployed) as world:
            yield anvil, world, deployed


async def mined(world: ChainUnderTest, call: Call, gas: int) -> Receipt:
    """With exactly this gas limit, whatever the call needs."""
    chain = evm(world)
    nonce = await chain.next_nonce(THIRD_PARTY.address)
    tx_hash = await chain.send(call, TransactionPlan(nonce, gas, 2 * GWEI, GWEI), THIRD_PARTY)
    receipt = await chain.receipt(tx_hash)
    assert receipt is not None
    return receipt


async def registered(world: ChainUnderTest) -> WorkflowId:
    """A workflow, for the vault's fee."""
    receipt = await world.send(RegisterWorkflow(TWO_PHASES, value_wei=PRICES.workflow_fee))
    event = receipt.events[0].event
    assert isinstance(event, WorkflowRegistered)
    return event.workflow_id


@asynccontextmanager
async def undone(anvil: Anvil) -> AsyncIterator[None]:
    """What happens within has not happened afterwards."""
    snapshot = await anvil.request("evm_snapshot")
    yield
    await anvil.request("evm_revert", snapshot)


async def outcomes(anvil: Anvil, world: ChainUnderTest, call: Call) -> tuple[set[tuple[str, ...]], int]:
    """What a call brings about, at gas limits from far too little to more than 2^24; and the least that suffices."""
    found: set[tuple[str, ...]] = set()
    least = 0
    for gas in [
        *range(60_000, 1_200_000, 6_000),
        GAS_CAP - 1,
        GAS_CAP + 1,
        *range(16_800_000, 18_000_000, 100_000),
    ]:
        async with undone(anvil):
            receipt = await mined(world, call, gas)
            if receipt.succeeded:
                found.add(tuple(type(logged.event).__name__ for logged in receipt.events))
                least = least or gas
    return found, least


async def test_call_is_atomic_at_every_gas_limit(
    opened: tuple[Anvil, ChainUnderTest, Deployment],
) -> None:
    """A later phase is started on what a verifier says, which might run out of gas alone."""
    anvil, world, _ = opened
    execution = await world.register_and_execute(GOES_ON)
    submission = await world.build_result_submission(execution, FIRST, RESULT)
    found, least = await outcomes(anvil, world, submission)
    assert found == {("PhaseCompleted", "PhaseStarted")}
    estimate = await evm(world).estimate_gas(submission, THIRD_PARTY.address)
    assert least < estimate * 5 // 4, "what the sender offers is enough for all of it"

    await world.advance(TIMEOUT_S + 1)
    found, _ = await outcomes(anvil, world, CheckPhaseTimeout(execution, FIRST))
    assert found == {("PhaseTimedOut", "PhaseGivenUp", "PhaseStarted")}


async def test_submitter_reimbursement_never_exceeds_gas_spent(
    opened: tuple[Anvil, ChainUnderTest, Deployment],
) -> None:
    """Above 2^24 gas a contract does not see what storage takes, and pays less."""
    _, world, deployed = opened
    assert deployed.fee_vault is not None
    vault = FeeVault(evm(world), deployed.fee_vault)
    await set_schedule(vault, world.admin, replace(PRICES, max_gas_price_wei=10**12, gas_rate=10**18))
    workflow = await registered(world)
    paid = []
    for gas in (2_000_000, 2_000_000, GAS_CAP + 2_000_000):
        receipt = await world.send(ExecuteWorkflow(workflow, b"", 2 * PRICES.phase_fee))
        started = receipt.events[0].event
        assert isinstance(started, WorkflowExecutionStarted)
        before = await vault.credit(None, THIRD_PARTY.address)
        receipt = await mined(
            world, await world.build_result_submission(started.execution_id, FIRST, RESULT), gas
        )
        credit = await vault.credit(None, THIRD_PARTY.address) - before
        paid.append(credit / (receipt.gas_used * receipt.effective_gas_price_wei))
    first, usual, above = paid
    assert 0.6 < first < usual, "its first credit takes a slot, which nobody pays back"
    assert 0.9 < usual <= 1
    assert 0 < above < usual


async def test_withdrawal_to_a_new_account_succeeds(
    opened: tuple[Anvil, ChainUnderTest, Deployment],
) -> None:
    """Creating it takes 183,600 gas, where any transfer took 21,000 in all."""
    _, world, deployed = opened
    assert deployed.fee_vault is not None
    vault = FeeVault(evm(world), deployed.fee_vault)
    await set_schedule(vault, world.admin, replace(PRICES, protocol_recipient=world.admin.address))
    await registered(world)
    newcomer = Address(b"\x99" * 20)
    assert (await world.send(vault.build_withdraw_call(None, newcomer))).succeeded
    assert await evm(world).balance(newcomer) == PRICES.workflow_fee
