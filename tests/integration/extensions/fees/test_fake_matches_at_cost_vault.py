"""The in-memory `AtCostVault` logs the same events, returns the same views and reverts like the contract.

Each script runs on both chains, and their transcripts are compared. Fees are so high that the tolerance for the fake's
fixed gas hides no error in them.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import astuple, dataclass, field, replace
from functools import partial
from typing import Any

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain, open_memory_chain
from support.chain.consumer_contracts import deploy_receiver, set_consumer
from support.chain.shared_chain import SharedChain, evm

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest, phase_message_hash
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import Call, CallContract, CancelExecution, ExecuteWorkflow
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.pools import AbsenceReport, Pools, PoolTable
from hourglass.chain.fees.recounts import Recounts, StreamId
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.vault_reader import VaultReader
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.port import DeliverResult
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.chain_under_test import (
    FIRST,
    KEYS,
    OPERATORS,
    SECOND,
    THIRD_PARTY,
    build_phase_definition,
)
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT
from hourglass.testing.fakes.chain.consumers import MemoryConsumer
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.schedules.terms import Overlap, Schedule
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata

ETHER, GWEI, HOUR, DAY, INTERVAL_S = 10**18, 10**9, 3_600, 86_400, 600
AGGREGATOR, OTHER = THIRD_PARTY, Account(address_of(b"\x22" * 32), b"\x22" * 32)
OUTSIDER, AVS = Account(address_of(b"\x23" * 32), b"\x23" * 32), Address(b"\x7e" * 20)
CONSUMER = Address(b"\xc1" * 20)
PRICE = GWEI // 10
"""The cap is below the base fee, so both chains reimburse the same price."""
TERMS = Terms(ETHER // 10, ETHER // 50, 10**13, PRICE, 1_250, HOUR, ZERO_ADDRESS, ETHER // 100, AVS)
TOLERANCE_WEI = 600_000 * PRICE
"""For amounts that include the gas of several calls. Each reimbursement is also compared by itself."""
METADATA = encode_continuous_metadata(INTERVAL_S, 0, "stake_weighted_median", keeps_latest=True)
WATCH = build_phase_definition("watch", kind=PhaseType.CONTINUOUS, metadata=METADATA, timeout_s=2 * HOUR)
KEEPER = WorkflowDefinition("keeper", (WATCH, build_phase_definition("act", 0)))
RETRIED = WorkflowDefinition("retried", (replace(WATCH, options=replace(WATCH.options, max_attempts=2)),))
TIMES = {"dueAt", "until", "sinceDay", "table", "earnings", "report", "terms"}
"""The fields that contain a time or an address of one chain."""


@dataclass(slots=True)
class Scene:
    """A chain with the vault. The admin is the creator and the payer."""

    world: ChainUnderTest
    vault: VaultReader
    schedules: Address
    deliveries: Address
    consumer: Address
    before_send: Callable[[], Awaitable[object]]
    transcript: list[tuple[Any, ...]] = field(default_factory=list)
    reimbursed_gas: list[int] = field(default_factory=list)
    report: AbsenceReport | None = None

    @property
    def payer(self) -> Address:
        return self.world.admin.address

    def call(self, function: str, *arguments: object, value: int = 0) -> CallContract:
        return replace(self.vault.build_call(function, *arguments), value_wei=value)

    async def install(self) -> None:
        chain = self.world.chain
        await self.world.advance(DAY - (await chain.head()).timestamp % DAY + HOUR)
        await self.reverts("TermsOutOfRange", self.call("setTerms", astuple(replace(TERMS, window_s=1))))
        await self.send(self.call("setTerms", TERMS.as_struct()))
        await self.send(
            CallContract(chain.state_machine, chain.machine.encode_call("setFeeVault", self.vault.address))
        )

    async def send(self, call: Call, account: Account | None = None) -> Any:
        """Send a call, and record the vault's events and the payer's account."""
        await self.before_send()
        receipt = await self.world.send(call, account)
        for log in await self.world.chain.transaction_logs(receipt.tx_hash):
            if log.emitter == self.vault.address:
                name, fields = self.vault.contract.event(list(log.topics), log.data)
                self.transcript.append(
                    (name, *(self._label(fields[key]) for key in fields if key not in TIMES))
                )
                if name == "AbsencesReported":
                    self.report = AbsenceReport.decode(fields["report"])
        if account in (AGGREGATOR, OTHER):
            assert receipt.credited_wei <= receipt.gas_used * PRICE
            self.reimbursed_gas.append(receipt.credited_wei // PRICE)
        await self.read("accountOf", self.payer)
        return receipt

    async def reverts(self, error: str, call: Call, account: Account | None = None) -> None:
        await self.before_send()
        with pytest.raises(RevertedError) as revert:
            await self.world.send(call, account)
        assert (self.vault.contract.decode_error(revert.value.data)[0] or revert.value.error_name) == error

    async def read(self, function: str, *arguments: object) -> None:
        self.transcript.append((function, *self._label(await self.vault.read(function, *arguments))))

    async def start(self, workflow: bytes, value: int = 0, payer: Account | None = None) -> StreamId:
        return stream_of(await self.send(ExecuteWorkflow(workflow, b"", value), payer))

    async def submit(self, stream: StreamId, phase: int, signers: Sequence[int] | None = None) -> None:
        call = await self.world.build_result_submission(stream.execution, phase, b"done", signers)
        await self.send(call, AGGREGATOR)
        await self.read("coverOf", stream.execution)
        await self.read("escrowOf", stream.execution)

    async def recount(self, stream: StreamId, counts: Mapping[int, int]) -> CallContract:
        """Build a recount from the certified count of each tick."""
        chain, view = self.world.chain, await self.world.view(stream.execution, stream.phase)
        table, ticks = await chain.operator_table(view.operator_set, view.reference_timestamp), []
        for tick, count in counts.items():
            value = StreamValue(view.started_at, count, bytes(32)).encode()
            slot = Slot(chain.chain_id, chain.state_machine, *astuple(stream), tick, 0)
            message = phase_message_hash(slot, view.operator_set, view.inputs_hash, value)
            digest = certificate_digest(view.reference_timestamp, message)
            signatures = {
                OPERATORS[index]: sign(key, digest, default_backend()) for index, key in enumerate(KEYS)
            }
            ticks.append((tick, 0, value, certify(table, message, signatures, default_backend()).encode()))
        return Recounts(self.vault).build_recount_call(stream, ticks)

    async def read_charge(self, stream: StreamId) -> None:
        charge = await Recounts(self.vault).charge(stream)
        self.transcript.append(("chargeOf", str(replace(charge, lower_until=bool(charge.lower_until)))))

    def _label(self, value: Any) -> Any:
        """Replace the values that differ between chains. Small numbers become text, so that they must be equal."""
        if isinstance(value, tuple | list):
            return tuple(map(self._label, value))
        if isinstance(value, bytes):
            is_shared = value in (AGGREGATOR.address, OTHER.address, OUTSIDER.address, AVS, *OPERATORS)
            return "payer" if value == self.payer else value.hex() if is_shared else "an ID"
        return value if abs(value) > GWEI else str(value)


def stream_of(receipt: Any) -> StreamId:
    return StreamId(ExecutionId(receipt.events[0].event.execution_id), FIRST, 1)


async def create_schedule(scene: Scene) -> CallContract:
    """Create a schedule of the keeper, and return its start, which is due."""
    world = scene.world
    now, limits = (await world.chain.head()).timestamp, SpendingLimits(ETHER, PRICE)
    timing = Schedule("1m", 60, None, overlap=Overlap.WAIT)
    created = await scene.send(
        build_create_call(scene.schedules, scene.payer, KEEPER.name, timing, limits, now, 0)
    )
    logs = await world.chain.transaction_logs(created.tx_hash)
    schedule = Address(next(log for log in logs if log.emitter == scene.schedules).topics[1][-20:])
    start = CallContract(schedule, load_contract("TimedSchedule").encode_call("start"))
    await world.advance(90)
    return start


async def a_sponsored_keeper_is_paid_out_with_absences(scene: Scene) -> None:
    world, pools = scene.world, Pools(scene.vault)
    workflow = await world.register_workflow(KEEPER)
    await set_consumer(world.chain, scene.deliveries, world.admin, workflow, SECOND, scene.consumer)
    start = await create_schedule(scene)
    schedule = start.to
    await scene.reverts("DepositTooSmall", start, AGGREGATOR)
    await scene.send(scene.call("sponsor", [schedule, scene.deliveries]))
    await scene.reverts("BalanceTooLow", start, AGGREGATOR)
    await scene.send(scene.call("setBudget", 1, value=2 * ETHER))
    await scene.reverts("BudgetSpent", start, AGGREGATOR)
    await scene.send(scene.call("setBudget", ETHER // 10))
    await scene.reverts("TooManyRunning", start, AGGREGATOR)
    await scene.send(scene.call("setBudget", ETHER))
    await scene.read("checkStart", scene.payer, workflow, schedule, b"", 2, GWEI)
    await scene.read("allowanceOf", scene.payer, schedule)
    stream = stream_of(await scene.send(start, AGGREGATOR))
    await scene.reverts("TooManyRunning", ExecuteWorkflow(workflow, b""))
    await world.advance(3 * INTERVAL_S + 100)
    await scene.submit(stream, FIRST)
    await scene.submit(stream, SECOND, signers=(1, 2, 3, 4))
    deliveries = load_contract("Deliveries")
    await scene.send(CallContract(scene.deliveries, deliveries.encode_call("setStarter", schedule, True)))
    deliver = deliveries.encode_call("deliver", stream.execution, SECOND, 1, b"done")
    await scene.send(DeliverResult(scene.deliveries, deliver, min_gas=600_000), AGGREGATOR)

    view = await world.view(stream.execution, FIRST)
    members = await world.chain.operator_table(view.operator_set, view.reference_timestamp)
    table = PoolTable(
        view.operator_set.avs, view.operator_set.number, view.reference_timestamp, members.curve
    )
    payout = pools.build_payout_call(table, members, missed_bps={0: 10_000, 1: 5_000})
    await scene.reverts("PayoutNotDue", payout, AGGREGATOR)
    await world.advance(7 * DAY)
    await scene.reverts("NotAnAggregator", payout, OUTSIDER)
    await scene.reverts("OtherPage", pools.build_payout_call(table, members, first=1), AGGREGATOR)
    await scene.send(pools.build_seal_call(table), AGGREGATOR)
    scene.transcript.append(("earningsOf", *astuple((await pools.earnings(table)).set_aside)[:3]))
    await scene.send(payout, AGGREGATOR)
    await scene.reverts("PayoutNotDue", payout, AGGREGATOR)

    report = scene.report
    await scene.reverts("ReportNotOpen", pools.build_forfeit_call(report), OTHER)
    await scene.reverts("NothingReleased", pools.build_correct_call(report, {0: 10_000, 1: 6_000}), OTHER)
    await scene.send(pools.build_correct_call(report, {0: 10_000, 1: 1_000}), OTHER)
    await scene.read("absencesOf", astuple(report))
    await world.advance(3 * DAY + 100)
    await scene.reverts("ReportNotOpen", pools.build_correct_call(report, {}), OTHER)
    await scene.send(pools.build_forfeit_call(report), OTHER)
    await scene.submit(await scene.start(workflow), FIRST)
    await scene.read("sharedFunds")
    await scene.send(scene.call("withdraw", ZERO_ADDRESS))


async def streams_are_recounted_and_refunded(scene: Scene) -> None:
    world, recounts = scene.world, Recounts(scene.vault)
    keeper, retried = await world.register_workflow(KEEPER), await world.register_workflow(RETRIED)
    await scene.send(scene.call("setBudget", 5 * ETHER, value=5 * ETHER))
    stream = await scene.start(keeper)
    await world.advance(7 * INTERVAL_S + 100)
    await scene.reverts("StreamNotOver", await scene.recount(stream, {8: 3}), AGGREGATOR)
    await scene.submit(stream, FIRST)
    await scene.read_charge(stream)
    await scene.reverts("NotAnAggregator", await scene.recount(stream, {8: 3}), OUTSIDER)
    await scene.reverts("TicksOutOfOrder", await scene.recount(stream, {8: 3, 4: 4}), AGGREGATOR)
    await scene.send(await scene.recount(stream, {}), OTHER)
    await scene.send(await scene.recount(stream, {4: 4, 6: 1, 8: 3}), AGGREGATOR)
    await scene.reverts("NothingToRecount", await scene.recount(stream, {8: 3}), OTHER)
    await scene.read_charge(stream)
    await world.advance(INTERVAL_S + 100)
    await scene.send(scene.vault.build_call("timeOut", stream.execution, SECOND), AGGREGATOR)
    await scene.reverts("RefundNotDue", recounts.build_refund_call(stream.execution), AGGREGATOR)

    lossy = await scene.start(retried)
    await world.advance(2 * HOUR + 100)
    await scene.send(scene.vault.build_call("timeOut", lossy.execution, FIRST), AGGREGATOR)
    await scene.send(await scene.recount(lossy, {12: 11}), OTHER)
    await world.advance(2 * INTERVAL_S + 100)
    await scene.submit(lossy, FIRST)
    await scene.send(await scene.recount(replace(lossy, attempt=2), {3: 2}), AGGREGATOR)

    await scene.reverts("FeeNotPaid", ExecuteWorkflow(keeper, b""), OUTSIDER)
    await scene.read("quote", keeper, OUTSIDER.address, b"", 2)
    cancelled = await scene.start(keeper, TERMS.quote(KEEPER), OUTSIDER)
    await world.advance(INTERVAL_S + 100)
    await scene.send(CancelExecution(cancelled.execution), OUTSIDER)
    await world.advance(HOUR + 100)
    await scene.send(await scene.recount(cancelled, {5: 5}), OUTSIDER)
    for ended in (stream, lossy, cancelled):
        await scene.send(recounts.build_refund_call(ended.execution), OTHER)
        await scene.read("refundDueAt", ended.execution)


async def a_recount_returns_rebated_fees_to_the_rebate(scene: Scene) -> None:
    world, pools = scene.world, Pools(scene.vault)
    workflow = await world.register_workflow(WorkflowDefinition("watch", (WATCH,)))
    await scene.send(scene.call("setBudget", 5 * ETHER, value=5 * ETHER))
    earning = await scene.start(workflow)
    await world.advance(7 * INTERVAL_S + 100)
    await scene.submit(earning, FIRST)
    view = await world.view(earning.execution, FIRST)
    members = await world.chain.operator_table(view.operator_set, view.reference_timestamp)
    table = PoolTable(
        view.operator_set.avs, view.operator_set.number, view.reference_timestamp, members.curve
    )
    await world.advance(7 * DAY)
    absent = dict.fromkeys(range(len(OPERATORS)), 10_000)
    await scene.send(pools.build_payout_call(table, members, missed_bps=absent), AGGREGATOR)
    await world.advance(3 * DAY + 100)
    await scene.send(pools.build_forfeit_call(scene.report), OTHER)
    stream = await scene.start(workflow)
    await world.advance(7 * INTERVAL_S + 100)
    await scene.submit(stream, FIRST)
    await scene.send(await scene.recount(stream, {}), OTHER)
    await scene.read("escrowOf", stream.execution)
    await world.advance(HOUR + 100)
    await scene.send(Recounts(scene.vault).build_refund_call(stream.execution), OUTSIDER)
    assert [entry[0] for entry in scene.transcript[-3:]] == ["RebateReturned", "EscrowReturned", "accountOf"]
    await scene.read("sharedFunds")


async def a_quiet_schedule_starts_and_delivers_from_the_overdraft(scene: Scene) -> None:
    world, deliveries = scene.world, load_contract("Deliveries")
    workflow = await world.register_workflow(KEEPER)
    await set_consumer(world.chain, scene.deliveries, world.admin, workflow, SECOND, scene.consumer)
    start = await create_schedule(scene)
    await scene.send(scene.call("sponsor", [start.to, scene.deliveries]))
    await scene.send(CallContract(scene.deliveries, deliveries.encode_call("setStarter", start.to, True)))
    await scene.send(scene.call("setBudget", 5 * ETHER, value=5 * ETHER))
    for _ in range(3):
        noisy = await scene.start(workflow)
        await scene.submit(noisy, FIRST)
        await scene.submit(noisy, SECOND)
    await scene.send(scene.call("setBudget", 6 * ETHER // 10))
    await scene.reverts("BudgetSpent", ExecuteWorkflow(workflow, b""))
    await scene.read("checkStart", scene.payer, workflow, start.to, b"", 2, GWEI)
    stream = stream_of(await scene.send(start, AGGREGATOR))
    await scene.submit(stream, FIRST)
    await scene.submit(stream, SECOND)
    deliver = deliveries.encode_call("deliver", stream.execution, SECOND, 4, b"done")
    receipt = await scene.send(DeliverResult(scene.deliveries, deliver, min_gas=600_000), AGGREGATOR)
    assert receipt.credited_wei
    await world.advance(90)
    await scene.reverts("BudgetSpent", start, AGGREGATOR)


async def locks_stay_within_three_budgets_and_each_recounter_is_repaid(scene: Scene) -> None:
    world = scene.world
    twins = await world.register_workflow(WorkflowDefinition("twins", (WATCH, replace(WATCH, name="other"))))
    await scene.send(scene.call("setBudget", ETHER, value=9 * ETHER))
    stream = await scene.start(twins)
    await world.advance(7 * INTERVAL_S + 100)
    await scene.submit(stream, FIRST)
    await scene.send(CancelExecution(stream.execution))
    await scene.send(await scene.recount(stream, {}), OTHER)
    for count in (1, 2):
        await scene.send(await scene.recount(replace(stream, phase=SECOND), {count: count}), OUTSIDER)
    for _ in range(2):
        await scene.send(CancelExecution((await scene.start(twins)).execution))
    await scene.send(scene.call("deposit", value=ETHER))
    await scene.reverts("BudgetSpent", ExecuteWorkflow(twins, b""))
    await scene.read("coverOf", stream.execution)
    await world.advance(HOUR + 100)
    await scene.send(Recounts(scene.vault).build_refund_call(stream.execution), OUTSIDER)
    assert ("GasPaid", "an ID", OTHER.address.hex()) in [entry[:3] for entry in scene.transcript[-5:]]
    await scene.start(twins)


@pytest.mark.parametrize(
    "script",
    [
        a_sponsored_keeper_is_paid_out_with_absences,
        streams_are_recounted_and_refunded,
        a_recount_returns_rebated_fees_to_the_rebate,
        a_quiet_schedule_starts_and_delivers_from_the_overdraft,
        locks_stay_within_three_budgets_and_each_recounter_is_repaid,
    ],
)
async def test_the_fake_and_the_contract_have_the_same_transcript(
    script: Any, shared_chain: SharedChain
) -> None:
    def new_ledger(home: Any, listed: Sequence[Address]) -> Ledger:
        return Ledger(home, (*listed, OTHER.address), code={CONSUMER: MemoryConsumer()})

    async with open_memory_chain(new_ledger) as world:
        fake = Scene(
            world, VaultReader(world.chain, AT_COST_VAULT), SCHEDULES, DELIVERIES, CONSUMER, world.chain.head
        )
        await fake.install()
        await script(fake)
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        chain = evm(world)

        async def deploy(name: str, *arguments: Address) -> Address:
            code = load_contract(name).encode_creation_code(chain.state_machine, *arguments)
            await deploy_if_missing(chain, TransactionSender(chain, world.admin), code)
            return compute_create2_address(code)

        modules = [await deploy("VaultStarts"), await deploy("VaultRecounts")]
        vault = await deploy("AtCostVault", *modules, await deploy("VaultPayouts", deployed.operator_table))
        for account in (AGGREGATOR, OTHER, OUTSIDER):
            await anvil.fund(account.address, 10 * ETHER)
        listing = chain.machine.encode_call("setAggregators", [AGGREGATOR.address, OTHER.address])
        await world.send(CallContract(chain.state_machine, listing))
        keep_base_fee = partial(anvil.request, "anvil_setNextBlockBaseFeePerGas", hex(GWEI))
        contracts = deployed.schedules, deployed.deliveries, await deploy_receiver(chain, world.admin)
        real = Scene(world, VaultReader(chain, vault), *contracts, keep_base_fee)
        await real.install()
        await script(real)
    for number, (found, expected) in enumerate(zip(fake.transcript, real.transcript, strict=True)):
        assert flatten(found) == pytest.approx(flatten(expected), abs=TOLERANCE_WEI), real.transcript[
            : number + 1
        ][-5:]
    assert fake.reimbursed_gas == pytest.approx(real.reimbursed_gas, rel=0.3, abs=30_000)


def flatten(entry: Any) -> list[Any]:
    return [value for part in entry for value in flatten(part)] if isinstance(entry, tuple) else [entry]
