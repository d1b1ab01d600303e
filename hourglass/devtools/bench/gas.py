"""Measures the gas used and the storage slots created by individual transactions on a local chain."""

from pathlib import Path
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import Contract, load_contract, read_contract
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import read_storage_prices
from hourglass.devtools.bench.deliveries import DeliveryMeter
from hourglass.devtools.bench.gas_meter import ETHER, KEYS, MAJOR_OPERATOR_COUNT, PHASE_FEE_WEI, GasMeter
from hourglass.devtools.bench.keyed_gas import measure_keyed_feed
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits
from hourglass.extensions.schedules.contracts.port import Occurrence, StartOccurrence
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import (
    DEPLOY_GAS,
    SETUP_GAS,
    Deployment,
    DeploymentScript,
    OperatorRegistration,
    deploy_local,
)
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.testing.chain_under_test import SET
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.schedules.terms import build_schedule


async def measure(contracts: Path | None) -> list[dict[str, Any]]:
    """Return one table row per measured transaction. If `contracts` is given, the compiled contracts in that directory
    replace the bundled ones.
    """
    registrations = [
        OperatorRegistration(operator, key, {SET: (1_000 if number < MAJOR_OPERATOR_COUNT else 1,)})
        for number, (operator, key) in enumerate(KEYS.items())
    ]
    async with Anvil.start() as anvil:
        admin, submitter = anvil.accounts[:2]
        deployed = await deploy_local(anvil, registrations, [submitter.address])
        if contracts is not None:
            await _upgrade_contracts(anvil, deployed, contracts)
        machine = str(deployed.state_machine)
        config = ChainConfig(rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=machine)
        async with EvmChain.connect(config) as chain:
            meter = GasMeter(chain, TransactionSender(chain, admin), TransactionSender(chain, submitter))
            meter.add_row("a new storage slot", (await read_storage_prices(anvil.rpc)).slot, 1)
            workflow = await meter.measure_results()
            await meter.measure_batch(workflow)
            await meter.measure_hash_only()
            await _measure_schedule(meter, anvil, deployed.schedules)
            deliveries = DeliveryMeter(meter, anvil, deployed.deliveries)
            await deliveries.measure()
            vault = FeeVault(chain, await _deploy_fee_vault(anvil, deployed, contracts))
            await meter.measure_refund(workflow, vault)
            await deliveries.measure_refund(vault, 2 * PHASE_FEE_WEI)
            await measure_keyed_feed(meter, anvil, deployed)
            return meter.rows


async def _measure_schedule(meter: GasMeter, chain: DevelopmentChain, contract: Address) -> None:
    """Measure the gas of starting an execution from a schedule, and how much of the cost is reimbursed.

    An unmeasured start runs first, to allocate storage.
    """
    schedules, owner, starter = (
        EvmSchedules(meter.chain, contract),
        meter.admin.account,
        meter.submitter.account,
    )
    now, hourly = (await meter.chain.head()).timestamp, build_schedule("1h", overlap="start")
    limits = SpendingLimits(ETHER, ETHER // 10**6)
    await meter.admin.send(
        schedules.build_create_timed_schedule_call(owner.address, "results", hourly, limits, now, ETHER)
    )
    schedule_address = await schedules.latest_schedule_of_owner(owner.address)
    for is_measured in (False, True):
        await chain.increase_time(3_600)
        ready = await schedules.prepare_start(Occurrence(schedule_address, 0), starter.address)
        assert isinstance(ready, StartOccurrence)
        if not is_measured:
            await meter.submitter.send(ready)
            continue
        before = await meter.chain.balance(schedule_address)
        cost = await meter.measure("start of a schedule", ready)
        paid = before - await meter.chain.balance(schedule_address)
        meter.rows[-1]["paid back"] = f"{100 * paid / cost:.0f} %"


# ── Contracts ─────────────────────────────────────────────────────────────────────────────────────────


def _load_compiled_contract(name: str, folder: Path | None) -> Contract:
    if folder is None:
        return load_contract(name)
    file = folder / f"{name}.json"
    try:
        return read_contract(file.read_text("utf-8"))
    except (OSError, ValueError, LookupError, TypeError) as error:
        raise invalid_config_error(f"{file} is not a compiled contract: {error!r}") from error


async def _upgrade_contracts(chain: DevelopmentChain, deployed: Deployment, folder: Path) -> None:
    """Upgrade the state machine to the contracts in `folder`."""
    script = await DeploymentScript.for_account(chain, deployed.admin)

    def create(name: str, *arguments: str) -> str:
        return str(
            script.create(
                name, _load_compiled_contract(name, folder).encode_creation_code(*arguments), DEPLOY_GAS
            )
        )

    parts = create("WorkflowRegistry"), create("TriggerConditions")
    code = create("WorkflowStateMachine", *parts)
    machine = deployed.state_machine
    script.call("WorkflowStateMachine", machine, SETUP_GAS, "upgradeToAndCall", code, b"")
    await script.run()


async def _deploy_fee_vault(chain: DevelopmentChain, deployed: Deployment, folder: Path | None) -> Address:
    """Deploy a fee vault that reimburses submitters' gas at any gas price."""
    zero_address, machine = str(ZERO_ADDRESS), deployed.state_machine
    script = await DeploymentScript.for_account(chain, deployed.admin)
    code = _load_compiled_contract("FeeVault", folder).encode_creation_code(
        str(machine), str(deployed.operator_table)
    )
    vault = script.create("FeeVault", code, DEPLOY_GAS)
    schedule = (zero_address, 0, zero_address, PHASE_FEE_WEI, zero_address, 0, ETHER, 0, ETHER)
    script.call("FeeVault", vault, SETUP_GAS, "setSchedule", schedule)
    script.call("WorkflowStateMachine", machine, SETUP_GAS, "setFeeVault", str(vault))
    await script.run()
    return vault
