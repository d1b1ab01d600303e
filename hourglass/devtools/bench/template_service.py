"""Sends the transactions of a template's service on a local chain, in place of its aggregators and operators.

The workflow, its handlers, the contracts and the schedule are those of a new project. No node runs, because a month of
ticks would take a month: the benchmark signs only the ticks that reach the chain.
"""

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, NamedTuple

from agent.reading.chain_reads import ChainReads
from agent.reading.read_point import ReadBlock, ReadPoint
from aggregator.extensions.fees.calls import PayOut
from aggregator.extensions.fees.payout_rule import PayoutDecision, is_worth_finishing, judge_payout
from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.phase_certificates import CertifiedTick, encode_bitmap
from hourglass.certificate.slots import Slot
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.ticks import encode_final_result
from hourglass.chain.calls import Call, Receipt, SubmitPhaseResult
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees import gas_deposits
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.pools import PAGE_SIZE, Pools, PoolTable
from hourglass.chain.port import PhaseView
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits as SenderLimits
from hourglass.devtools.bench.gas import ETHER, FIRST_PHASE, ROUND_0, read_new_slots
from hourglass.devtools.bench.own_tables import CURVES, OPERATOR_SETS
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.forwarder import OVERHEAD_GAS
from hourglass.extensions.delivery.contracts.port import DeliverResult, DeliveryArguments
from hourglass.extensions.delivery.contracts.reimbursement import ReimbursedFeedUpdate
from hourglass.extensions.delivery.contracts.stream_feed import omit_stored_proofs
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits
from hourglass.extensions.schedules.contracts.port import Occurrence, StartOccurrence
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import (
    Deployment,
    OperatorRegistration,
    deploy_local,
    republish_operator_table,
)
from hourglass.localnet.own_tables import Member, OwnTableContracts, deploy_with_own_tables
from hourglass.localnet.project.feeds import register_with_feeds
from hourglass.operations.declared.feed import with_feeds
from hourglass.operations.gas_deposits import DEFAULT_MAX_GAS
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.project.contracts import deploy_contracts
from hourglass.operations.project.templates import write_project
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules
from hourglass.project.workflow_files import load_file, load_workflow
from hourglass.testing.chain_under_test import KEYS, SET, WEIGHTS
from hourglass.testing.handlers import context_for
from hourglass.testing.story import LocalChain
from hourglass.workflow.authoring.action_streams import complete_value
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.handler.chain_reads import ChainReader
from hourglass.workflow.identifiers import Address, CurveType, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.latest import StreamFormat, StreamValue
from hourglass.workflow.streams.series import TickSchedule, depth_of, sends_calls, tick_schedule_of
from hourglass.workflow.streams.tick_depth import read_delay_s

PROTOCOL_RECIPIENT = Address(b"\x7e" * 20)
FEES = FeesConfig.model_validate(DEFAULT_FEES | {"protocol_recipient": str(PROTOCOL_RECIPIENT)})
GWEI = 10**9
WEEK_S = 7 * DAY_S
DEPOSIT_WEI = 100 * ETHER
MAX_GAS_PRICE_WEI = 10**12
MIN_UPDATE_INTERVAL_S = 12
PRICE = 2_500 * 10**8
PRICE_STEP = 15 * 10**8


class Step(Enum):
    """The kinds of a service's transactions."""

    START = auto()
    STREAM_RESULT = auto()
    ACTION_RESULT = auto()
    DELIVERY = auto()
    FEED_UPDATE = auto()
    FORWARDED_CALL = auto()
    PAYOUT = auto()


class GasMarket(NamedTuple):
    """The chain's base fee, and the most that a sender pays for gas. Within that, senders choose tips as nodes do."""

    base_fee_wei: int
    max_price_wei: int = MAX_GAS_PRICE_WEI

    @classmethod
    def at_price(cls, price_wei: int) -> GasMarket:
        """Return a market in which every transaction pays this price, of which a twentieth is the tip."""
        return cls(price_wei * 95 // 100, price_wei)


DEFAULT_MARKET = GasMarket.at_price(GWEI)


class Sent(NamedTuple):
    """A mined transaction."""

    gas: int
    new_slots: int
    cost_wei: int
    net_wei: int
    """The change in the sender's ether and credit: what it was paid, less its gas."""

    @property
    def price_wei(self) -> int:
        """The gas price."""
        return self.cost_wei // self.gas


@dataclass(slots=True)
class TemplateService:
    """A deployed project whose first phase is a stream. Its ticks act, or its other phases act on its alarm."""

    anvil: Anvil
    deployment: Deployment
    chain: EvmChain
    workflow: Workflow
    stream: PhaseDefinition
    """The first phase, with its declared feed or its forwarder as its consumer."""
    registered: RegisteredWorkflow
    contracts: Mapping[str, Address]
    schedules: EvmSchedules
    schedule: Address
    deliveries: EvmDeliveries
    vault: AtCostVault
    market: GasMarket
    aggregators: Sequence[Account]
    """The second one sends only the first result. It then shares all earnings, and the first bears all gas."""
    operators: Sequence[Address]
    sent: dict[Step, list[Sent]] = field(default_factory=lambda: {step: [] for step in Step})
    tables: dict[PoolTable, OperatorTable] = field(default_factory=dict)
    """The tables that have earned something."""
    refresh_at: int | None = None
    """The time of the next regular refresh of the AVS's own table, or None if nobody refreshes it."""
    refreshes: list[Sent] = field(default_factory=list)
    """The AVS pays for these transactions, and needs them once for all of its services."""

    @property
    def local(self) -> LocalChain:
        """The chain, for transactions that are not the service's."""
        return LocalChain.from_anvil(self.anvil, lambda _: None)

    async def send(self, step: Step, call: Call) -> Receipt:
        """Send a transaction as an aggregator, and record its cost."""
        account = self.aggregators[step is Step.STREAM_RESULT and not self.sent[step]]
        return await self._send_and_record(account, call, self.sent[step])

    async def _send_and_record(self, account: Account, call: Call, records: list[Sent]) -> Receipt:
        await self.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(self.market.base_fee_wei))
        before = await self.funds_of(account.address)
        limits = SenderLimits(max_fee_gwei=self.market.max_price_wei / GWEI)
        receipt = await TransactionSender(self.chain, account, spending=limits).send(call)
        net_wei = await self.funds_of(account.address) - before
        cost_wei = receipt.gas_used * receipt.effective_gas_price_wei
        records.append(Sent(receipt.gas_used, await read_new_slots(self.chain, receipt), cost_wei, net_wei))
        # Senders derive their fees from the latest block.
        await self.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(self.market.base_fee_wei))
        return receipt

    async def funds_of(self, account: Address) -> int:
        """Return an account's ether and its credit in the fee vault, in wei."""
        return await self.chain.balance(account) + await self.vault.credit(None, account)

    async def authors_funds(self) -> int:
        """Return the wei of the creator, its schedule and its gas deposit."""
        creator = self.registered.creator
        deposit = await (await gas_deposits.GasDeposits.of_sponsor(self.chain, creator)).account(creator)
        return await self.funds_of(creator) + await self.funds_of(self.schedule) + deposit.balance

    async def advance_to(self, time: int) -> None:
        """Mine a block at this time, unless the chain has passed it. Send each refresh that is due until then."""
        while self.refresh_at is not None and self.refresh_at <= time:
            await self._mine_at(self.refresh_at)
            verifier = OwnVerifier.at(self.chain, self.deployment.operator_table)
            call = await verifier.build_refresh_call(self.deployment.operator_set_id(SET))
            await self._send_and_record(self.aggregators[0], call, self.refreshes)
            await self.schedule_refresh()
        await self._mine_at(time)

    async def schedule_refresh(self) -> None:
        """Make the next refresh due when the AVS's own latest table reaches the regular age."""
        verifier = OwnVerifier.at(self.chain, self.deployment.operator_table)
        latest = await verifier.latest_timestamp(self.deployment.operator_set_id(SET))
        self.refresh_at = latest + REFRESH_INTERVAL_S

    async def _mine_at(self, time: int) -> None:
        if time > (await self.chain.head()).timestamp:
            await self.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(self.market.base_fee_wei))
            await self.anvil.mine_at(time)

    async def start(self) -> Execution:
        """Start the schedule's next execution as soon as it is due."""
        (overview,) = await self.schedules.list_timed_overviews()
        assert overview.next_at is not None
        await self.advance_to(overview.next_at)
        ready = await self.schedules.prepare_start(Occurrence(self.schedule, 0), self.aggregators[0].address)
        assert isinstance(ready, StartOccurrence), ready
        (execution,) = (await self.send(Step.START, ready)).started_executions
        view = await self.chain.phase(execution, FIRST_PHASE)
        assert view is not None
        ticks = tick_schedule_of(self.stream.metadata, view.started_at, view.deadline)
        return Execution(self, execution, view, await self.read_table(view), ticks)

    async def read_table(self, view: PhaseView) -> OperatorTable:
        """Return the table of a running phase, and remember it for the payouts."""
        operator_set = view.operator_set
        timestamp = view.reference_timestamp
        table = await self.chain.operator_table(operator_set, timestamp)
        assert isinstance(table, OperatorTable)
        self.tables[PoolTable(operator_set.avs, operator_set.number, timestamp, CurveType.BN254)] = table
        return table

    async def renew_weekly_table(self) -> None:
        """Publish a new table in the local verifier if the latest is a week old, as EigenLayer's transporter does."""
        latest = max((table.reference_timestamp for table in self.tables), default=None)
        if latest is None or (await self.chain.head()).timestamp < latest + WEEK_S:
            return
        admin = self.deployment.admin.address
        balance = await self.chain.balance(admin)
        await self.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(GWEI))
        await republish_operator_table(self.anvil, self.deployment, self.deployment.operator_set_id(SET), {})
        await self.anvil.fund(admin, balance)  # the admin is also the author, who does not pay for tables
        await self.advance_to((await self.chain.head()).timestamp + 1)

    async def pay_out(self) -> None:
        """Pay every pool that an aggregator would pay now."""
        for table, members in self.tables.items():
            while call := await self._prepare_page(table, members):
                await self.send(Step.PAYOUT, call)

    async def _prepare_page(self, table: PoolTable, members: OperatorTable) -> PayOut | None:
        """Return the next page of the table's payout, if an aggregator would send it now."""
        pools = Pools(self.vault)
        now = (await self.chain.head()).timestamp
        earnings = await pools.earnings(table)
        size = len(members.operators)
        pool = earnings.set_aside or earnings.open
        first = earnings.next_operator
        if not pool.total or now < max(pool.due_at, pool.held_until):
            return None
        call = PayOut.of(pools.build_payout_call(table, members, first))
        try:
            call = await call.simulated(self.chain, self.aggregators[0].address)
        except RevertedError as error:
            if error.error_name != "PoolTooSmall":
                raise
            return None
        shared = await pools.shared_earnings()
        gas = call.used_gas * max(size - first, PAGE_SIZE) // PAGE_SIZE
        price = min(self.sent[Step.START][-1].price_wei, self.market.max_price_wei)
        if first:
            return call if is_worth_finishing(pool, gas * price, shared) else None
        decision = judge_payout(pool, size, gas, price, now, shared_wei=shared)
        return call if decision is PayoutDecision.PAY else None

    async def unpaid_wei(self) -> int:
        """Return the earnings that no payout has paid."""
        pools = [await Pools(self.vault).earnings(table) for table in self.tables]
        begun = sum(pool.set_aside.total - pool.paid for pool in pools if pool.set_aside)
        return sum(pool.open.total for pool in pools) + begun + int(sum(await self.vault.read("sharedFunds")))


@dataclass(slots=True)
class Execution:
    """An execution in which all operators sign every tick, unless `absent` lists them."""

    service: TemplateService
    id: ExecutionId
    view: PhaseView
    """The stream's phase."""
    table: OperatorTable
    ticks: TickSchedule
    absent: Collection[Address] = ()
    """The operators that do not sign the ticks for a feed or a forwarder."""

    async def update_feed(self, updates: int) -> None:
        """Send this many updates to the stream's feed within one day, each reimbursed by the gas deposit."""
        for update in range(1, updates + 1):
            tick = Tick(update * DAY_S // updates // self.ticks.interval_s)
            proof = await self._prove(tick, INT.encode(PRICE + update % 2 * PRICE_STEP))
            await self.relay(Step.FEED_UPDATE, proof)

    async def certify_calls(self, after_s: int) -> StreamProof:
        """Run the `watch` at the first tick after this many seconds, and return the proof of its calls."""
        service = self.service
        tick = Tick(1 + after_s // self.ticks.interval_s)
        await service.advance_to(self.ticks.due_time(tick) - read_delay_s(depth_of(service.stream)))
        if not (value := await self._run_handler(service.workflow.phases[FIRST_PHASE], {})):
            raise RuntimeError(
                f"`{service.stream.name}` returned no call, although the scenario made one due"
            )
        return await self._prove(tick, value)

    async def forward_calls(self, after_s: int) -> None:
        """Send the calls of the first tick after this many seconds, reimbursed by the gas deposit."""
        await self.relay(Step.FORWARDED_CALL, await self.certify_calls(after_s))

    async def _prove(self, tick: Tick, value: bytes) -> StreamProof:
        service = self.service
        signed = self._tick_value(tick, value)
        await service.advance_to(self.ticks.due_time(tick))
        number = await service.deliveries.get_execution_number(self.id)
        certificate = self._certify(FIRST_PHASE, self.view, signed.encode(), tick, self.absent).encode()
        return StreamProof(1, number, service.schedule, self.view.attempt, tick, ROUND_0, signed, certificate)

    async def relay(self, step: Step, proof: StreamProof) -> None:
        """Send a tick to the stream's consumer through the gas deposit."""
        service = self.service
        consumer = self.service.stream.consumer
        assert consumer is not None
        lean = await omit_stored_proofs(service.chain, consumer.account, proof.certificate)
        arguments = service.registered.creator, consumer.account, replace(proof, certificate=lean).encode()
        call = gas_deposits.build_call(gas_deposits.GAS_DEPOSITS, "updateFeed", *arguments)
        min_gas = consumer.gas_limit + OVERHEAD_GAS if self.ticks.sends_calls else 0
        await service.send(step, ReimbursedFeedUpdate(call.to, call.data, min_gas=min_gas))

    async def finish(self, alarm_after_s: int | None) -> None:
        """Run to the stream's last tick, or to an alarm after this many seconds, and act on the alarm."""
        service = self.service
        (stream, *actions) = self.service.workflow.phases
        last = Tick(
            self.ticks.tick_count if alarm_after_s is None else 1 + alarm_after_s // self.ticks.interval_s
        )
        await service.advance_to(self.ticks.due_time(last))
        await service.pay_out()
        is_checking = self.ticks.until or self.ticks.sends_calls
        quiet = b"" if self.ticks.sends_calls else INT.encode(0 if self.ticks.until else PRICE)
        value = await self._run_handler(stream, {}) if is_checking else quiet
        if (value != quiet) != (alarm_after_s is not None):
            raise RuntimeError(
                f"`{stream.name}` returned 0x{value.hex()}, which the scenario does not expect"
            )

        result = encode_final_result(self.ticks, [self._certify_tick(last, value)], last)
        await self._submit(Step.STREAM_RESULT, FIRST_PHASE, result)
        for action in actions if alarm_after_s is not None else ():
            await self._act(
                action, await self._run_handler(action, {stream: stream.result_type.decode(result)})
            )

    async def _run_handler(self, phase: Phase[Any], results: Mapping[Phase[Any], Any]) -> bytes:
        chain = self.service.chain
        head = await chain.head()
        at = ReadBlock(head.number, head.timestamp)
        reader = ChainReader(
            head.number, head.timestamp, ChainReads(ReadPoint(chain, at, known_header=head), inf)
        )
        context = replace(context_for(phase, results=results), reader=reader)
        return phase.value_type.encode(await complete_value(phase, context, await phase.handler(context)))

    async def _act(self, phase: Phase[Any], result: bytes) -> None:
        service = self.service
        await self._submit(Step.ACTION_RESULT, phase.index, result)
        if phase.settings.consumer is None:
            return
        number = await service.deliveries.get_execution_number(self.id)
        arguments = DeliveryArguments(self.id, phase.index, number, result)
        ready = await service.deliveries.prepare_delivery(arguments, service.aggregators[0].address)
        assert isinstance(ready, DeliverResult), ready.error
        await service.send(Step.DELIVERY, ready)

    async def _submit(self, step: Step, phase: PhaseIndex, result: bytes) -> None:
        view = await self.service.chain.phase(self.id, phase)
        assert view is not None
        # A phase that starts after a refresh has a later table than the stream.
        certificate = replace(self, table=await self.service.read_table(view))._certify(phase, view, result)
        await self.service.send(
            step, SubmitPhaseResult(self.id, phase, ROUND_0, result, certificate, is_paid_at_cost=True)
        )

    def _tick_value(self, tick: Tick, value: bytes) -> StreamValue:
        format = self.ticks.format
        definition = b"" if format is StreamFormat.PLAIN else self.service.registered.definition_hash
        return StreamValue(self.ticks.due_time(tick), tick, value, definition, format)

    def _certify_tick(self, tick: Tick, value: bytes) -> CertifiedTick:
        signed = self._tick_value(tick, value).encode()
        size = len(self.table.operators)
        signature = self._certify(FIRST_PHASE, self.view, signed, tick).signature_bytes
        return CertifiedTick(tick, ROUND_0, signed, encode_bitmap(range(size), size), signature)

    def _certify(
        self,
        phase: PhaseIndex,
        view: PhaseView,
        result: bytes,
        tick: int = 0,
        absent: Collection[Address] = (),
    ) -> Certificate:
        chain = self.service.chain
        backend = default_backend()
        slot = Slot(chain.chain_id, chain.state_machine, self.id, phase, view.attempt, Tick(tick), ROUND_0)
        message = phase_message_hash(slot, view.operator_set, view.inputs_hash, result)
        signatures = {
            operator: sign(key, self.table.digest(message), backend)
            for operator, key in zip(self.service.operators, KEYS, strict=True)
            if operator not in absent
        }
        return certify(self.table, message, signatures, backend)


@asynccontextmanager
async def open_template_service(
    folder: Path, template: str, market: GasMarket = DEFAULT_MARKET, *, has_own_tables: bool = False
) -> AsyncIterator[TemplateService]:
    """Create a project in `folder`, and set up its contracts, schedule and funds on a new chain.

    With `has_own_tables`, the chain has an AVS's own verifier, as after `hourglass avs init`. Otherwise it has the
    verifier of `hourglass dev`, which stores non-signers as EigenLayer's does.
    """
    write_project(folder, template)
    async with Anvil.start() as anvil:
        senders = (anvil.accounts[1], anvil.accounts[3])
        operators = anvil.accounts[-len(KEYS) :]
        deployed = await _deploy_network(anvil, operators, senders, has_own_tables=has_own_tables)
        config = ChainConfig(**deployed.settings(anvil.rpc_url, anvil.chain_id), poll_interval_s=0.05)
        async with EvmChain.connect(config) as chain:
            creator = ReportingSender.from_config(chain, deployed.admin, config)
            contracts = await deploy_contracts(folder, chain, creator, deployed.deliveries)
            if (prepare := getattr(load_file(folder / "story.py"), "prepare", None)) is not None:
                await prepare(LocalChain.from_anvil(anvil, lambda _: None))
            workflow = load_workflow(str(folder / "workflow.py"))
            payer = Payer(NetworkConfig(chain=config), chain, creator, project=folder)
            feeds = await register_with_feeds(payer, workflow, folder)
            registered = await chain.latest_workflow(payer.address, workflow.name)
            vault = await AtCostVault.current(chain)
            assert registered is not None
            assert vault is not None
            service = TemplateService(
                anvil,
                deployed,
                chain,
                workflow,
                with_feeds(workflow.compile(), feeds).phases[FIRST_PHASE],
                registered,
                {contract.name: contract.address for contract in contracts}
                | {feed.name: feed.consumer.account for feed in feeds},
                EvmSchedules(chain, deployed.schedules),
                await create_schedule(payer, workflow),
                EvmDeliveries(chain, deployed.deliveries),
                vault,
                market,
                senders,
                [account.address for account in operators],
            )
            if has_own_tables:
                await service.schedule_refresh()
            await _reimburse_aggregators(payer, service)
            await anvil.fund(PROTOCOL_RECIPIENT, 1)  # the AVS's account exists already
            await service.advance_to((await chain.head()).timestamp + 1)
            yield service


async def _deploy_network(
    anvil: Anvil, operators: Sequence[Account], senders: Sequence[Account], *, has_own_tables: bool
) -> Deployment:
    aggregators = [account.address for account in senders]
    members = [Member(*row) for row in zip(operators, KEYS, WEIGHTS, strict=True)]
    if has_own_tables:
        contracts = await OwnTableContracts.deploy(anvil, CURVES)
        await contracts.admit({OPERATOR_SETS["bn254"]: members})
        return await deploy_with_own_tables(contracts, aggregators, FEES)
    registrations = [
        OperatorRegistration(account.address, key, {SET: (weight,)}) for account, key, weight in members
    ]
    return await deploy_local(anvil, registrations, aggregators, with_fees=FEES)


async def create_schedule(payer: Payer, workflow: Workflow) -> Address:
    """Create the workflow's only schedule, let the creator's balance pay for it, and return its address."""
    account = await open_schedule_account(payer)
    limits = SpendingLimits(DEPOSIT_WEI // 10, MAX_GAS_PRICE_WEI)
    creator = ScheduleCreator(account, payer.address, workflow.name, limits, 0)
    (created,) = await creator.create(WorkflowStartRules.from_workflow(workflow))
    vault = await AtCostVault.current(payer.chain)
    assert vault is not None
    await payer.send(vault.build_set_budget_call(DEPOSIT_WEI // 10, DEPOSIT_WEI))
    await payer.send(vault.build_sponsor_call([created.address]))
    return created.address


async def _reimburse_aggregators(payer: Payer, service: TemplateService) -> None:
    """Pay for deliveries, feed updates and forwarded calls as the guides advise. The reimbursements take gas too."""
    await payer.send(service.vault.build_sponsor_call([service.deliveries.address]))
    if service.stream.consumer is not None:
        await cover_consumer(payer, service.stream)


async def cover_consumer(payer: Payer, stream: PhaseDefinition) -> None:
    """Open a gas deposit that pays the aggregators for the stream's feed or forwarder."""
    assert stream.consumer is not None
    await deploy_if_missing(payer.chain, payer.sender, load_contract(gas_deposits.CONTRACT).bytecode)
    build = partial(gas_deposits.build_call, gas_deposits.GAS_DEPOSITS)
    await payer.send(build("deposit", payer.address, value_wei=DEPOSIT_WEI))
    terms = DEPOSIT_WEI, MAX_GAS_PRICE_WEI, (), payer.chain.state_machine
    await payer.send(build("setTermsWithAggregators", *terms))
    interval_s = 0 if sends_calls(stream) else MIN_UPDATE_INTERVAL_S
    await payer.send(build("setTarget", stream.consumer.account, DEFAULT_MAX_GAS, interval_s))
