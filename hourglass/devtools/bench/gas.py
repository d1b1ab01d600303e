"""Measures the gas used and the storage slots created by individual transactions on a local chain."""

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from typing import Any

from hourglass.bls.curve import count_hash_iterations
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.slots import Slot
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.calls import (
    Call,
    CallContract,
    ExecuteWorkflow,
    Receipt,
    StoreHashesOnly,
    SubmitPhaseResult,
)
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.registration import register
from hourglass.chain.encoding.codec import Contract, load_contract, read_contract
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import read_storage_prices
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call
from hourglass.extensions.delivery.contracts.port import DeliverResult, DeliveryArguments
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
from hourglass.testing.chain_under_test import SET, build_phase_definition
from hourglass.workflow.definition import Consumer, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    Attempt,
    ChainTime,
    ExecutionId,
    MessageHash,
    PhaseIndex,
    Round,
    Tick,
    WorkflowId,
)
from hourglass.workflow.schedules.terms import build_schedule
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

MAJOR_OPERATOR_COUNT = 4
"""Number of operators that hold nearly all of the stake. They have the lowest indexes."""
ONE_NON_SIGNER = range(MAJOR_OPERATOR_COUNT, MAJOR_OPERATOR_COUNT + 1)
TEN_NON_SIGNERS = range(MAJOR_OPERATOR_COUNT + 1, MAJOR_OPERATOR_COUNT + 11)
"""The indexes of the operators that do not sign: one operator in one measurement, and ten in another.

The verifier caches each non-signer, which makes later calls cheaper. The two measurements therefore use different
operators.
"""
KEYS = {
    Address(bytes([0x11, number]) * 10): SecretKey(50_000 + number) for number in range(TEN_NON_SIGNERS.stop)
}
MAX_STORED_RESULT_BYTES = 4_096
"""Size of the largest result that the contract stores in full."""
HASH, PRICE, TEXT = 0xA5 << 248, 5_008, int.from_bytes(b"\x07" * MAX_STORED_RESULT_BYTES, "big")
"""The results that the benchmark submits, as integers: a 32-byte hash, a small price, and the longest result that is
stored in full.
"""
FIRST_PHASE = PhaseIndex(0)
ROUND_0 = Round(0)
BATCH_SIZE = 8
ETHER = 10**18
PHASE_FEE_WEI = ETHER // 10
"""A phase fee that exceeds the cost of every measured submission."""
CONSUMER_GAS = 2_000_000
"""Gas limit for consumer calls: enough for every measured consumer, even on chains with expensive storage."""
NO_OP_CONSUMER_BYTECODE = bytes.fromhex(
    "602780600b6000396000f3"  # constructor that deploys the runtime code below
    "60003560e01c6301ffc9a714601057005b60043560e01c63ffffffff18151560005260206000f3"
)
"""The bytecode of a consumer contract that does nothing with a result. It only declares the consumer interface through
ERC-165.
"""
NO_OP_CONSUMER_LABEL = "a bare consumer"
CREDIT_WEI = ETHER


def count_new_slots(trace: dict[str, Any]) -> int:
    """Count the storage slots that a transaction created, from the state diff of `prestateTracer`."""
    before = {address: state.get("storage", {}) for address, state in trace["pre"].items()}
    return sum(
        int(value, 16) != 0 and int(before.get(address, {}).get(slot, "0x0"), 16) == 0
        for address, state in trace["post"].items()
        for slot, value in state.get("storage", {}).items()
    )


async def read_new_slots(chain: EvmChain, receipt: Receipt) -> int:
    """Trace a mined transaction, and count the storage slots that it created."""
    tracer = {"tracer": "prestateTracer", "tracerConfig": {"diffMode": True}}
    return count_new_slots(
        await chain.rpc.request("debug_traceTransaction", "0x" + receipt.tx_hash.hex(), tracer)
    )


def _certify_at_average_cost(
    table: OperatorTable, message: MessageHash, missing: Collection[int] = ()
) -> Certificate | None:
    """Return the certificate of all operators but `missing`, or None unless hashing it takes two iterations.

    The contract hashes the signed digest to the curve in a loop, at about 5,000 gas per iteration. The number of
    iterations depends on the message. To keep measurements comparable, callers look for the average, which is two.
    """
    digest = table.digest(message)
    backend = default_backend()
    if count_hash_iterations(digest) != 2:
        return None
    signatures = {
        operator: sign(key, digest, backend)
        for index, (operator, key) in enumerate(KEYS.items())
        if index not in missing
    }
    return certify(table, message, signatures, backend)


@dataclass(frozen=True, slots=True)
class GasMeter:
    """Measures the gas of state machine transactions.

    Each workflow has two phases. The first phase is measured, and its completion starts the second.
    """

    chain: EvmChain
    admin: TransactionSender
    submitter: TransactionSender
    rows: list[dict[str, Any]] = field(default_factory=list)

    def add_row(self, name: str, gas: int, slots: int, paid_back: str = "") -> None:
        """Append a row to the results."""
        self.rows.append({"transaction": name, "gas": gas, "new slots": slots, "paid back": paid_back})

    async def measure_results(self) -> WorkflowId:
        """Measure execution starts and result submissions without fees. Return the ID of the workflow used."""
        workflow = await self.register_workflow("results")
        await self.start_execution(workflow)  # the first execution of a workflow costs more
        await self.measure("executeWorkflow", ExecuteWorkflow(workflow, b""))
        for name, result, size, missing in (
            ("a hash", HASH, WORD_BYTES, ()),
            ("a price", PRICE, WORD_BYTES, ()),
            ("a hash, 1 operator missing", HASH, WORD_BYTES, ONE_NON_SIGNER),
            ("a hash, 10 operators missing", HASH, WORD_BYTES, TEN_NON_SIGNERS),
            (f"{MAX_STORED_RESULT_BYTES:,} bytes", TEXT, MAX_STORED_RESULT_BYTES, ()),
        ):
            execution = await self.start_execution(workflow)
            call = await self.build_submission(execution, result, size, missing)
            await self.measure(f"submitPhaseResult, {name}", call)
        return workflow

    async def measure_batch(self, workflow: WorkflowId) -> None:
        """Measure a batch of submissions. Adds no rows if the contracts do not support batches."""
        calls = [
            await self.build_submission(await self.start_execution(workflow), HASH) for _ in range(BATCH_SIZE)
        ]
        batch = await self.chain.build_batch(calls, self.submitter.account.address)
        if batch is None:
            return
        await self.measure(f"batch of {BATCH_SIZE} submissions of a hash", batch)
        whole = self.rows[-1]
        self.add_row(
            "for each submission in the batch", whole["gas"] // BATCH_SIZE, whole["new slots"] // BATCH_SIZE
        )

    async def measure_hash_only(self) -> None:
        """Measure a result that is stored only as a hash. Adds no rows if the contracts do not support that."""
        workflow = await self.register_workflow("hashes")
        if await self.chain.hash_only_phases(workflow) is None:
            return
        await self.measure(
            "storeHashesOnly", StoreHashesOnly(workflow, frozenset({FIRST_PHASE})), by=self.admin
        )
        submission = await self.build_submission(
            await self.start_execution(workflow), TEXT, MAX_STORED_RESULT_BYTES
        )
        await self.measure(f"submitPhaseResult, {MAX_STORED_RESULT_BYTES:,} bytes by their hash", submission)

    async def measure_refund(self, workflow: WorkflowId, vault: FeeVault) -> None:
        """Measure a result submission whose gas the fee vault reimburses.

        A warm-up submission first allocates the storage slot for the submitter's credit.
        """
        warm_up = await self.start_execution(workflow, 2 * PHASE_FEE_WEI)
        await self.submitter.send(await self.build_submission(warm_up, HASH))
        call = await self.build_submission(await self.start_execution(workflow, 2 * PHASE_FEE_WEI), HASH)
        await self.measure("submitPhaseResult, a hash, with fees", call, vault)

    async def measure(
        self, name: str, call: Call, vault: FeeVault | None = None, by: TransactionSender | None = None
    ) -> int:
        """Send a transaction and add its gas usage to the results table. Return the cost in wei.

        The cost is computed at the gas price that reimbursements use. If `vault` is given, the table also shows the
        share that the vault reimburses.
        """
        receipt = await (by or self.submitter).send(call)
        block = await self.chain.rpc.request("eth_getBlockByNumber", hex(receipt.block), False)
        base_fee_wei = int(block["baseFeePerGas"], 16)
        # An idle chain's base fee is almost zero, so the default priority fee far exceeds the reimbursed one.
        price_wei = min(receipt.effective_gas_price_wei, base_fee_wei + refunded_tip(base_fee_wei))
        paid_back = ""
        cost_wei = receipt.gas_used * price_wei
        if vault:
            paid_back = f"{100 * receipt.credited_wei / cost_wei:.0f} %"
        self.add_row(name, receipt.gas_used, await read_new_slots(self.chain, receipt), paid_back)
        return cost_wei

    async def register_workflow(self, name: str) -> WorkflowId:
        """Register a new two-phase workflow and return its ID."""
        definition = WorkflowDefinition(
            name, (build_phase_definition("first"), build_phase_definition("second", 0))
        )
        return (await register(self.admin, definition)).event.workflow_id

    async def start_execution(self, workflow: WorkflowId, value_wei: int = 0) -> ExecutionId:
        """Start an execution and return its ID."""
        return (await self.submitter.send(ExecuteWorkflow(workflow, b"", value_wei))).started_executions[0]

    async def build_submission(
        self, execution: ExecutionId, result: int, size: int = WORD_BYTES, missing: Collection[int] = ()
    ) -> SubmitPhaseResult:
        """Build a call that submits a certified result. All operators sign, except those in `missing`.

        `result` is changed slightly until hashing it to the curve has the average cost.
        """
        chain = self.chain
        view = await self.chain.phase(execution, FIRST_PHASE)
        assert view is not None
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        assert isinstance(table, OperatorTable)
        slot = Slot(
            chain.chain_id, chain.state_machine, execution, FIRST_PHASE, view.attempt, Tick(0), ROUND_0
        )
        while True:
            encoded = result.to_bytes(size, "big")
            message = phase_message_hash(slot, view.operator_set, view.inputs_hash, encoded)
            if certificate := _certify_at_average_cost(table, message, missing):
                return SubmitPhaseResult(execution, FIRST_PHASE, ROUND_0, encoded, certificate)
            result += 1


@dataclass(frozen=True, slots=True)
class DeliveryMeter:
    """Measures the gas of `Deliveries` with each bundled consumer contract and with a no-op consumer."""

    meter: GasMeter
    chain: DevelopmentChain
    deliveries: Address

    async def measure(self) -> None:
        """Measure the gas of two deliveries to each consumer.

        The first delivery costs more, because it allocates a storage slot that 256 executions share.
        """
        bare = await create_bare_consumer(self.chain)
        following = await self.meter.register_workflow("following")
        machine = str(self.meter.chain.state_machine)
        creator = str(self.meter.admin.account.address)
        await self._measure(NO_OP_CONSUMER_LABEL, await self.meter.register_workflow("bare"), bare)
        for contract, arguments in (
            ("PriceFeed", (2, "ETH / USD")),
            ("FixedCall", (str(bare), b"")),
            ("WorkflowStarter", (machine, following, 0)),
        ):
            workflow = await self.meter.register_workflow(contract)
            code = load_contract(contract).encode_creation_code(
                str(self.deliveries), creator, contract, *arguments
            )
            await self._measure(contract, workflow, await _deploy_bytecode(self.chain, code))

    async def measure_refund(self, vault: FeeVault, fee_wei: int) -> None:
        """Measure the gas of a delivery whose cost the workflow's creator reimburses. An unmeasured delivery runs
        first, to allocate storage.
        """
        admin = self.meter.admin
        submitter = self.meter.submitter
        await admin.send(vault.build_deposit_call(CREDIT_WEI, admin.account.address))
        await admin.send(vault.build_allow_call(self.deliveries, CREDIT_WEI))
        workflow = await self.meter.register_workflow("paid")
        await admin.send(self._set_consumer_call(workflow, await create_bare_consumer(self.chain)))
        await submitter.send(await self._prepare_delivery(workflow, fee_wei))
        call = await self._prepare_delivery(workflow, fee_wei)
        await self.meter.measure(f"deliver, to {NO_OP_CONSUMER_LABEL}, paid for", call, vault)

    async def _measure(self, name: str, workflow: WorkflowId, consumer: Address) -> None:
        named = self._set_consumer_call(workflow, consumer)
        if name == NO_OP_CONSUMER_LABEL:
            await self.meter.measure("setConsumer", named, by=self.meter.admin)
        else:
            await self.meter.admin.send(named)
        await self.meter.measure(f"deliver, to {name}, first of 256", await self._prepare_delivery(workflow))
        await self.meter.measure(f"deliver, to {name}", await self._prepare_delivery(workflow))

    def _set_consumer_call(self, workflow: WorkflowId, consumer: Address) -> CallContract:
        return build_set_consumer_call(
            self.deliveries, workflow, FIRST_PHASE, Consumer(consumer, CONSUMER_GAS)
        )

    async def _prepare_delivery(self, workflow: WorkflowId, fee_wei: int = 0) -> DeliverResult:
        """Start and certify a new execution, and return the call that delivers its result.

        The consumers ignore executions that third parties start. The execution is therefore started from the account of
        the workflow's creator.
        """
        (execution,) = (
            await self.meter.admin.send(ExecuteWorkflow(workflow, b"", fee_wei))
        ).started_executions
        certified = await self.meter.build_submission(execution, PRICE)
        await self.meter.submitter.send(certified)
        deliveries = EvmDeliveries(self.meter.chain, self.deliveries)
        number = await deliveries.get_execution_number(execution)
        arguments = DeliveryArguments(execution, FIRST_PHASE, number, certified.result)
        ready = await deliveries.prepare_delivery(arguments, self.meter.submitter.account.address)
        assert isinstance(ready, DeliverResult), ready.error
        return ready


async def create_bare_consumer(chain: DevelopmentChain) -> Address:
    """Deploy a no-op consumer contract and return its address."""
    return await _deploy_bytecode(chain, NO_OP_CONSUMER_BYTECODE)


async def _deploy_bytecode(chain: DevelopmentChain, code: bytes) -> Address:
    script = await DeploymentScript.for_account(chain, chain.accounts[0])
    created = script.create("a consumer", code, DEPLOY_GAS)
    await script.run()
    return created


TREE_KEYS = 1_000
FURTHER_KEYS = 10
KEYED_PRICE = 9_512_345_000_000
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
    feed = await _deploy(chain, deployed, workflow)

    def build_update(time: int, keys: int) -> CallContract:
        """Build an update that all operators have signed, with the average cost of hashing to the curve."""
        tree = KeyedTree.from_mapping(
            {f"T{number}/USD": (KEYED_PRICE + time, 10**6) for number in range(TREE_KEYS)}
        )
        for tick in count(1):
            signed = StreamValue(
                ChainTime(time), tick, tree.root, workflow.definition_hash, StreamFormat.KEYED
            )
            proof = StreamProof(1, 1, source.creator, Attempt(1), Tick(tick), ROUND_0, signed, b"", tree=tree)
            if certificate := _certify_at_average_cost(table, proof.message_hash(source)):
                proof = replace(proof, certificate=certificate.encode())
                break
        return build_update_call(feed, proof.with_keys(tree.keys.ids[:keys]))

    now = (await meter.chain.head()).timestamp
    await meter.submitter.send(build_update(now, 1 + FURTHER_KEYS))  # allocates the keys' storage
    await meter.measure("update of a keyed feed, first key", build_update(now + 1, 1))
    await meter.measure("", build_update(now + 2, 1 + FURTHER_KEYS))
    whole = meter.rows.pop()
    first = meter.rows[-1]
    meter.add_row("for each further key", (whole["gas"] - first["gas"]) // FURTHER_KEYS, whole["new slots"])


async def _deploy(chain: DevelopmentChain, deployed: Deployment, workflow: RegisteredWorkflow) -> Address:
    assert deployed.guard is not None
    definition = workflow.definition
    operator_set = workflow.operator_set(FIRST_PHASE)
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
    now = (await meter.chain.head()).timestamp
    hourly = build_schedule("1h", overlap="start")
    limits = SpendingLimits(ETHER, ETHER // 10**6)
    receipt = await meter.admin.send(
        build_create_call(schedules.address, owner.address, "results", hourly, limits, now, ETHER)
    )
    schedule_address = await schedules.created_schedule_address(receipt.tx_hash)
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
    zero_address = str(ZERO_ADDRESS)
    machine = deployed.state_machine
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
