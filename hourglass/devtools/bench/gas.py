"""Measures the gas used and the storage slots created by individual transactions on a local chain."""

from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Any

from hourglass.bls.curve import FIELD_MODULUS, hash_to_g1
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import Contract, load_contract, read_contract
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import read_storage_prices
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.gas_meter import (
    ETHER,
    FIRST_PHASE,
    KEYS,
    MAJOR_OPERATOR_COUNT,
    PHASE_FEE_WEI,
    ROUND_0,
    DeliveryMeter,
    GasMeter,
)
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.extensions.delivery.contracts.trust_policy import (
    PolicyAccounts,
    PolicyRules,
    policy_creation_code,
)
from hourglass.extensions.schedules.contracts.calls import build_create_call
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
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, Attempt, ChainTime, Tick
from hourglass.workflow.schedules.terms import build_schedule
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

TREE_KEYS, FURTHER_KEYS = 1_000, 10
PRICE = 9_512_345_000_000
BOUNDS = (3_600, 0, 1_000, 3_600, False)
"""A maximum age of one hour, and at most 10% of change per hour."""


async def measure_keyed_feed(meter: GasMeter, chain: DevelopmentChain, deployed: Deployment) -> None:
    """Add rows for an update of one key, and for each further key in the same update."""
    workflow = await meter.chain.workflow(await meter.register_workflow("keyed"))
    assert workflow is not None
    operator_set = workflow.operator_set(FIRST_PHASE)
    table = (await operator_set_state(meter.chain, operator_set)).table
    assert isinstance(table, OperatorTable)
    home = meter.chain.chain_id, meter.chain.state_machine
    source = StreamSource(*home, workflow.creator, workflow.definition.name, FIRST_PHASE, b"", operator_set)
    feed = _Feed(await _deploy(chain, deployed, workflow), source, table, workflow.definition_hash)
    now = (await meter.chain.head()).timestamp
    await meter.submitter.send(feed.build_update(now, 1 + FURTHER_KEYS))  # allocates the keys' storage
    await meter.measure("update of a keyed feed, first key", feed.build_update(now + 1, 1))
    await meter.measure("", feed.build_update(now + 2, 1 + FURTHER_KEYS))
    whole, first = meter.rows.pop(), meter.rows[-1]
    meter.add_row("for each further key", (whole["gas"] - first["gas"]) // FURTHER_KEYS, whole["new slots"])


@dataclass(frozen=True, slots=True)
class _Feed:
    address: Address
    source: StreamSource
    table: OperatorTable
    definition_hash: bytes

    def build_update(self, time: int, keys: int) -> CallContract:
        """Build an update that all operators have signed, with the average cost of hashing to the curve.

        See `GasMeter.build_submission`.
        """
        tree = KeyedTree.from_mapping(
            {f"T{number}/USD": (PRICE + time, 10**6) for number in range(TREE_KEYS)}
        )
        for tick in count(1):
            signed = StreamValue(ChainTime(time), tick, tree.root, self.definition_hash, StreamFormat.KEYED)
            proof = StreamProof(
                1, 1, self.source.creator, Attempt(1), Tick(tick), ROUND_0, signed, b"", tree=tree
            )
            message = proof.message_hash(self.source)
            digest = certificate_digest(self.table.reference_timestamp, message)
            if (hash_to_g1(digest).x - int.from_bytes(digest, "big")) % FIELD_MODULUS == 1:
                break
        backend = default_backend()
        signatures = {operator: sign(key, digest, backend) for operator, key in KEYS.items()}
        proof = replace(proof, certificate=certify(self.table, message, signatures, backend).encode())
        return build_update_call(self.address, proof.with_keys(tree.keys.ids[:keys]))


async def _deploy(chain: DevelopmentChain, deployed: Deployment, workflow: RegisteredWorkflow) -> Address:
    """Deploy a feed with a policy that is pinned to the workflow."""
    assert deployed.guard is not None
    definition, operator_set = workflow.definition, workflow.operator_set(FIRST_PHASE)
    threshold = definition.phases[FIRST_PHASE].consensus_threshold
    script = await DeploymentScript.for_account(chain, deployed.admin)
    accounts = PolicyAccounts(deployed.guard, deployed.admin.address, ZERO_ADDRESS)
    rules = PolicyRules(workflow.avs, (operator_set,), threshold, 0, 0, 0)
    policy = script.create("TrustPolicy", policy_creation_code(accounts, rules, definition), DEPLOY_GAS)
    source = (
        *(chain.chain_id, str(deployed.state_machine), str(workflow.creator)),
        *(keccak(definition.name.encode()), FIRST_PHASE, keccak(b"")),
        *((str(operator_set.avs), operator_set.number), str(deployed.operator_table), False, threshold, 0),
    )
    arguments = source, (1, DEFAULT_TABLE_AGE_S), str(policy), BOUNDS, 8, 1
    feed = script.create("KeyedFeed", load_contract("KeyedFeed").encode_creation_code(*arguments), DEPLOY_GAS)
    await script.run()
    return feed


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
    schedules = EvmSchedules(meter.chain, contract)
    owner = meter.admin.account
    starter = meter.submitter.account
    now, hourly = (await meter.chain.head()).timestamp, build_schedule("1h", overlap="start")
    limits = SpendingLimits(ETHER, ETHER // 10**6)
    await meter.admin.send(
        build_create_call(schedules.address, owner.address, "results", hourly, limits, now, ETHER)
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
        code = _load_compiled_contract(name, folder).encode_creation_code(*arguments)
        return str(script.create(name, code, DEPLOY_GAS))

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
