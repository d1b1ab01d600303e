"""The simulated network: chain, bus and nodes."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, partial
from hashlib import sha256, sha384
from types import SimpleNamespace
from typing import Any, cast

from agent import node as agent_node
from agent.config import AgentConfig
from agent.handlers import Handlers
from agent.node import MAX_DUTIES
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.admission.control import Admission
from aggregator.config import AggregatorConfig
from aggregator.extensions.delivery.extension import DestinationChain
from aggregator.extensions.fees.record_store import MemoryStore
from aggregator.extensions.registry import aggregator_extensions
from hourglass.bls.signatures import LocalBlsSigner, SecretKey, default_backend
from hourglass.certificate.digests import workflow_id
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.operator_table import Operator
from hourglass.chain.calls import Call, CallContract, ExecuteWorkflow, Receipt, RegisterWorkflow
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.covers import VaultCovers
from hourglass.chain.tasks.values import TaskHash, TaskStatus
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.devtools.simulator.adversary.actions import ActionRelayer
from hourglass.devtools.simulator.adversary.aggregator import ByzantineAggregator
from hourglass.devtools.simulator.adversary.coalition import Coalition, Outgoing
from hourglass.devtools.simulator.adversary.handovers import HandoverAdversary
from hourglass.devtools.simulator.adversary.moves import Mutator
from hourglass.devtools.simulator.adversary.operators import ByzantineOperator
from hourglass.devtools.simulator.adversary.ticks import TickAdversary, attack_admission
from hourglass.devtools.simulator.cached_pairings import CachingBackend
from hourglass.devtools.simulator.consumers import CONSUMER_CODE, registration_calls
from hourglass.devtools.simulator.crashes import (
    AGENT_CRASH_POINTS,
    AGGREGATOR_CRASH_POINTS,
    CrashableBus,
    CrashableJournal,
    Disk,
    NodeRun,
    OutgoingMessages,
)
from hourglass.devtools.simulator.destination_chain import (
    ByzantineRelayer,
    SimulatedDestinationChain,
    destination_consumers,
)
from hourglass.devtools.simulator.economic_attackers import EconomicAttackers
from hourglass.devtools.simulator.endpoints import EndpointFaults, NodeEndpoints
from hourglass.devtools.simulator.invariants import InvariantChecker
from hourglass.devtools.simulator.node import CrashableChain, NodeRunner, SimulatedNode, Trace
from hourglass.devtools.simulator.node_settings import choose_settings
from hourglass.devtools.simulator.oracle.money import AggregatorRun
from hourglass.devtools.simulator.own_tables import SECOND_SET, OwnTables
from hourglass.devtools.simulator.paid_streams import PAID_STREAM_PROBABILITY, PaidStreams, Script
from hourglass.devtools.simulator.plan import (
    ECONOMIC_ATTACKS,
    FaultKind,
    Plan,
    choose_byzantine_aggregators,
    choose_byzantine_operators,
    generate_stakes,
    has_second_endpoint,
    seeded_random,
)
from hourglass.devtools.simulator.schedules import (
    KEEPER_PROBABILITY,
    SPARE_GAS_WEI,
    Keeper,
    SimulatedSchedules,
)
from hourglass.devtools.simulator.slow_performer import SlowPerformer
from hourglass.devtools.simulator.workflows import (
    BN254_SET,
    ECDSA_SET,
    WATCH_TIMEOUT_S,
    all_workflows,
    insurable_workflow,
    main_workflows,
    scheduled_workflow,
)
from hourglass.devtools.simulator.workloads import STARTS_FOR_S, WATCH_PROBABILITY, Watch, Workloads
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.fee_rules import quote_start
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.mailbox import MemoryMailbox
from hourglass.testing.fakes.chain.meters import MemoryMeters
from hourglass.testing.fakes.chain.own_verifier import MemoryVerifier
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.report_rules import REPORTS
from hourglass.testing.fakes.chain.reports import MemoryReports
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.memory_settings import (
    agent_settings,
    aggregator_settings,
    memory_chain_settings,
    operator_table_rows,
)
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ChainId, ChainTime, ExecutionId, OperatorSetId, WorkflowId
from messages.wire import MESSAGE_CODECS

BLOCK_S = 2.0
CHAIN_ID = ChainId(31_337)
STATE_MACHINE = Address(b"\xaa" * 20)
AVS = Address(b"\xbb" * 20)
BACKUP_S = 15.0
MAX_TASKS_PER_NODE = 300
"""The maximum number of asyncio tasks per node, averaged over all nodes. A higher number indicates that tasks are
leaking.
"""


@cache
def derive_account(name: str) -> Account:
    """Derive a deterministic secp256k1 account from a name."""
    secret = sha256(f"account of {name}".encode()).digest()
    return Account(address_of(secret), secret)


@cache
def derive_bls_key(number: int) -> LocalBlsSigner:
    """Derive a deterministic BN254 key from an operator's number."""
    # The keys must be unrelated: with consecutive secrets, two wrong signatures could add up to two right ones.
    entropy = sha384(f"key of operator {number}".encode()).digest()
    return LocalBlsSigner(SecretKey.from_entropy(entropy), default_backend())


ADMIN = derive_account("admin")
RELAYER = derive_account("relayer of the adversary")


@dataclass(slots=True)
class SimulatedNetwork:
    """The complete state of one simulation: chain, bus, nodes, adversary, invariant checker and event trace."""

    plan: Plan
    seed: int
    ledger: Ledger
    hub: MemoryHub
    trace: Trace
    checker: InvariantChecker
    workflows: tuple[WorkflowId, ...]
    coalition: Coalition
    attacker: ByzantineAggregator | None = None
    """The Byzantine aggregator, or None if all aggregators are honest."""
    tick_adversary: TickAdversary | None = None
    """The adversary of a `watch` or of the tick races, or None until either begins."""
    workloads: Workloads | None = None
    paid_streams: PaidStreams | None = None
    """The paid streams, or None if this seed has no fee vault."""
    keeper: Keeper | None = None
    watch: Watch | None = None
    agents: list[SimulatedNode] = field(default_factory=list)
    aggregators: list[SimulatedNode] = field(default_factory=list)
    services: SimulatedSchedules | None = None
    """The simulated schedules, or None if schedules are disabled."""
    destination_chain: SimulatedDestinationChain | None = None
    """The destination chain, or None if cross-chain delivery is disabled."""
    own_tables: OwnTables | None = None
    """The AVS's own tables and their destination chains, or None if all tables are EigenLayer's."""
    handover_attacker: HandoverAdversary | None = None
    opponents: EconomicAttackers | None = None
    """The economic attackers, or None if their fault types are disabled."""
    final_block: int = 0
    """The number of the latest block that is safe from simulated reorgs."""
    started_at: ChainTime = ChainTime(0)
    """The time at which nodes start."""
    is_overloaded: bool = False
    """True from a burst until the faults are cleared. The adversary attacks admission control meanwhile."""
    _executions: int = 0

    def __post_init__(self) -> None:
        self.ledger.code.update(CONSUMER_CODE)

    @classmethod
    def build(cls, plan: Plan, seed: int, keep_trace: bool = False) -> "SimulatedNetwork":
        """Build the network for a seed, without starting its nodes."""
        submitters = tuple(derive_account(f"aggregator {index}") for index in range(plan.aggregators))
        machine_settings = StateMachineSettings(
            CHAIN_ID, STATE_MACHINE, AVS, ADMIN.address, CachingBackend(default_backend())
        )
        ledger = Ledger(machine_settings, tuple(each.address for each in submitters), auto_mine=False)
        weights = generate_stakes(plan, seed)
        byzantine_indexes = choose_byzantine_operators(plan, seed, weights)
        keys = tuple(_derive_operator_keys(index, plan.own_tables) for index in range(plan.operators))
        disks = [Disk() for _ in keys]
        honest = {each.operator: disks[i] for i, each in enumerate(keys) if i not in byzantine_indexes}
        script = None
        if FaultKind.WORKLOADS in plan.faults and has_paid_streams(seed):
            script = Script.draw(seeded_random(seed, "paid streams"))
        # The absent operator is one of the Byzantine ones, so that an honest quorum remains.
        absent_indexes = sorted(byzantine_indexes)[: script is not None and script.has_absentee]
        byzantine_aggregator_indexes = choose_byzantine_aggregators(plan, seed)
        checker = InvariantChecker(
            ledger,
            honest,
            frozenset(keys[index].operator for index in byzantine_indexes),
            frozenset(
                {RELAYER.address, *(submitters[index].address for index in byzantine_aggregator_indexes)}
            ),
        )
        own_tables = _set_up_tables(plan, seed, checker, weights, keys)
        checker.vault.absentees = frozenset(keys[index].operator for index in absent_indexes)
        hub = MemoryHub(seeded_random(seed, "bus"))
        coalition = Coalition(
            ledger,
            {
                keys[index].operator: keys[index]
                for index in sorted(byzantine_indexes.difference(absent_indexes))
            },
            next((submitters[index] for index in byzantine_aggregator_indexes), None),
            Mutator(MESSAGE_CODECS, seeded_random(seed, "moves"), checker.counts.mutations),
            seeded_random(seed, "coalition"),
        )
        world = cls(
            plan, seed, ledger, hub, Trace(keep_trace), checker, _register_workflows(ledger), coalition
        )
        world.own_tables = own_tables
        if plan.other_chain or plan.own_tables:
            on_bn254, _ = operator_sets()
            ledger.remote_consumers = destination_consumers(world.workflows)
            world.destination_chain = SimulatedDestinationChain(
                ledger, on_bn254, seeded_random(seed, "second chain"), checker
            )
            if own_tables is not None:
                own_tables.aggregators = world.aggregators
                world.destination_chain.own_ledger = own_tables.destinations[0]
        if FaultKind.SCHEDULES in plan.faults:
            world.services = _set_up_schedules(ledger, seed)
            if plan.faults & ECONOMIC_ATTACKS:
                world.opponents = _set_up_economic_attackers(world.services, seed)
        if FaultKind.WORKLOADS in plan.faults:
            third_party = derive_account("third party")
            world.workloads = Workloads(
                ledger, seeded_random(seed, "workloads"), ADMIN, third_party, operator_sets()
            )
            world.workloads.set_up()
            if script is not None:
                world.paid_streams = PaidStreams(ledger, script, ADMIN, third_party, checker.stream_fees)
                world.paid_streams.set_up()
            if has_keeper(seed):
                world.keeper = Keeper(ledger, seeded_random(seed, "alarms"), ADMIN)
                world.keeper.set_up()
            if has_watch(seed):
                world.watch = Watch(ledger, seeded_random(seed, "needs"), ADMIN)
                world.watch.set_up()
            ledger.mine()
            if world.paid_streams is not None:
                world.paid_streams.sponsor_schedules()
        world.final_block = ledger.head.number
        world.started_at = ledger.head.timestamp
        checker.oracle.epoch = world.started_at
        for index, (own_keys, disk) in enumerate(zip(keys, disks, strict=True)):
            world.agents.append(world._build_agent(index, own_keys, disk, index in byzantine_indexes))
        for index, submitter in enumerate(submitters):
            world.aggregators.append(
                world._build_aggregator(index, submitter, index in byzantine_aggregator_indexes)
            )
        return world

    @property
    def nodes(self) -> list[SimulatedNode]:
        """All nodes, agents first."""
        return [*self.agents, *self.aggregators]

    @property
    def admissions(self) -> list[Admission]:
        """The admission control of each honest aggregator that has started."""
        honest = (node.inner for node in self.aggregators if not node.is_byzantine)
        return [node.turns.pace.load.admission for node in honest if node is not None]

    # ── The chain ─────────────────────────────────────────────────────────────────────────────────────

    async def mine_forever(self) -> None:
        """Mine a block at a fixed interval, timestamped with the simulation's clock."""
        while True:
            await asyncio.sleep(BLOCK_S)
            self.ledger.mine(max(1, int(self.now) - self.ledger.head.timestamp))
            if self.own_tables is not None:
                self.own_tables.mine(int(self.now))
            self.on_chain_changed("block")

    @property
    def now(self) -> float:
        """The true Unix time of the simulation, without any node's clock skew."""
        return self.started_at + asyncio.get_running_loop().time()

    def on_chain_changed(self, change: str) -> None:
        """Trace a change to the chain, run all invariant checks, and let the attacker react."""
        head = self.ledger.head
        self.trace.record(change, head.number, head.hash)
        self.checker.check_new_blocks()
        self.check_resource_bounds()
        self._check_named_aggregators()
        if self.own_tables is not None:
            self.trace.record("destinations", *(ledger.head.hash for ledger in self.own_tables.destinations))
            self.own_tables.check()
        if self.attacker is not None:
            self.attacker.attack()

    async def execute(self) -> ExecutionId:
        """Start an execution of the next main workflow."""
        number = self._executions
        self._executions = self._executions + 1
        chosen_workflow = self.workflows[(self.seed + number) % len(self.workflows)]
        return await self.execute_workflow(chosen_workflow, f"execution {number}".encode())

    async def execute_workflow(self, workflow: WorkflowId, payload: bytes) -> ExecutionId:
        """Start an execution with a unique payload. The simulation can drop the transaction, so it is sent again until
        it is mined.
        """
        while True:
            state = self.ledger.latest_block.state
            fee = quote_start(state, state.workflows[workflow].definition)
            fee += SPARE_GAS_WEI * state.at_cost.is_installed
            self.ledger.send(ExecuteWorkflow(workflow, payload, fee), ADMIN)
            for _ in range(5):
                await asyncio.sleep(BLOCK_S)
                execution = self._find_execution(payload)
                if execution is not None:
                    return execution

    def _find_execution(self, payload: bytes) -> ExecutionId | None:
        executions = self.ledger.latest_block.state.executions
        return next((key for key, execution in executions.items() if execution.payload == payload), None)

    def consume_nonce_externally(self, index: int) -> None:
        """Use a nonce of an aggregator's account, as another program would."""
        aggregator_account = derive_account(f"aggregator {index % self.plan.aggregators}")
        self.ledger.try_send(CallContract(aggregator_account.address, b""), aggregator_account)

    async def back_up_forever(self) -> None:
        """Back up each operator's disk regularly."""
        while True:
            for node in self.agents:
                node.disk.back_up(asyncio.get_running_loop().time())
            await asyncio.sleep(BACKUP_S)

    def check_resource_bounds(self) -> None:
        """Check that the nodes' pending work and asyncio tasks stay within limits. Also check that no honest operator
        is accused of signing conflicting results.
        """
        for node in self.agents:
            if node.inner is not None and len(node.inner.duties) > MAX_DUTIES:
                self.checker.report_violation(
                    f"{node.name} has {len(node.inner.duties)} duties, which exceeds the limit."
                )
        for node in self.aggregators:
            for accused, _ in [] if node.inner is None else node.inner.accusations.equivocations:
                if accused in self.checker.honest:
                    self.checker.report_violation(
                        f"{node.name} has slashing evidence against honest operator {accused}."
                    )
        tasks = len(asyncio.all_tasks())
        if tasks > MAX_TASKS_PER_NODE * len(self.nodes):
            self.checker.report_violation(
                f"There are {tasks} tasks in {len(self.nodes)} nodes, which suggests an asyncio task leak."
            )

    def _check_named_aggregators(self) -> None:
        """Check that no agent's alert names an honest aggregator."""
        for node in self.agents:
            for named in () if node.inner is None else node.inner.conflicts.named_at:
                if named not in self.checker.byzantine_aggregators:
                    self.checker.report_violation(f"{node.name} names honest aggregator {named} in an alert.")

    def running_executions(self) -> list[ExecutionId]:
        """List the executions that have not ended."""
        executions = self.ledger.latest_block.state.executions
        return [key for key, execution in executions.items() if execution.status is ExecutionStatus.RUNNING]

    def open_tasks(self) -> list[TaskHash]:
        """List the TaskMailbox tasks that are still waiting for a result and have not expired."""
        tasks = self.ledger.latest_block.state.tasks
        now = self.ledger.head.timestamp
        return [task_hash for task_hash, task in tasks.items() if task.status_at(now) is TaskStatus.CREATED]

    # ── Nodes ─────────────────────────────────────────────────────────────────────────────────────────

    def activate_tick_adversary(self, only_watches: bool = False) -> None:
        """Let the Byzantine nodes race the honest ones in every tick from now on."""
        self.tick_adversary = TickAdversary(
            self.coalition,
            self.hub,
            tuple(agent.name for agent in self.agents),
            seeded_random(self.seed, "lies in ticks"),
            partial(self._trace_tactic, "coalition"),
            only_watches,
        )

    async def attack_watch(self) -> None:
        """Attack the `watch`. In half of the seeds, the relayer stops early, so that only aggregators send calls."""
        self.activate_tick_adversary(only_watches=True)
        random = seeded_random(self.seed, "relayer")
        trace = partial(self._trace_tactic, "relayer")
        relayer = ActionRelayer(derive_account("relayer of ticks"), self.coalition, random, trace)
        await relayer.relay_for(random.choice((STARTS_FOR_S // 2, STARTS_FOR_S + WATCH_TIMEOUT_S)))

    def _build_agent(self, index: int, keys: OperatorKeys, disk: Disk, is_byzantine: bool) -> SimulatedNode:
        name = f"agent {index}"
        is_committed = _is_committed_to_judge(self.seed, index)
        if is_committed:
            self.checker.oracle.committed.add(keys.operator)
        shipped = _agent_config(self.destination_chain is not None, is_committed, self.plan.own_tables)
        config = choose_settings(shipped, self.plan, self.seed, name)
        adversary = None
        if is_byzantine:
            random = seeded_random(self.seed, f"lies of {name}")
            adversary = ByzantineOperator(index, self.coalition, random, partial(self._trace_tactic, name))
        else:
            self.checker.ticks.operator_confirmations[keys.operator] = config.chain.confirmations

        async def live(node: SimulatedNode, life: NodeRun) -> None:
            if keys.operator in self.checker.vault.absentees:
                await asyncio.Event().wait()
            bus = CrashableBus(
                self.hub,
                link=node.link,
                process=life,
                outgoing_hook=self._honest_outgoing_hook(node, judged=True)
                if adversary is None
                else partial(self._tamper_with_response, adversary),
                is_withheld=lambda data: (
                    self.tick_adversary is not None and self.tick_adversary.is_withheld(name, data)
                ),
            )
            chain = self._build_chain_client(node, life, config.chain)
            journal = (
                CrashableJournal(disk, life)
                if is_byzantine
                else CrashableJournal(disk, life, self.checker.check_signature)
            )
            signer = Signer(journal, keys)
            performer = SlowPerformer(
                {compiled.definition_hash: compiled.workflow for compiled in all_workflows()}, node
            )
            handlers = Handlers(performer, config.handler_timeout_s)
            self.checker.oracle.attach_values[keys.operator] = handlers.keyed_ticks.attach_values
            connections = Connections(
                chain, bus, signer, handlers, MemoryMailbox(chain), initiators=MemoryInitiators(chain)
            )
            await agent_node.run(config, connections, lambda up: setattr(node, "inner", up))

        node = self._build_node(name, live, disk, is_byzantine)
        self.checker.oracle.fault_exposure[keys.operator] = node.fault_exposure
        return node

    def _tamper_with_response(self, operator: ByzantineOperator, subject: str, data: bytes) -> Outgoing:
        racing = (
            None if self.tick_adversary is None else self.tick_adversary.tamper_with_response(subject, data)
        )
        return operator.tamper_with_message(subject, data) if racing is None else racing

    def _trace_tactic(self, name: str, tactic: str) -> None:
        self.trace.record(name, "lies", tactic)

    def _build_aggregator(self, index: int, submitter: Account, is_byzantine: bool) -> SimulatedNode:
        name = f"aggregator {index}"
        config = choose_settings(_aggregator_config(), self.plan, self.seed, name)
        adversary = caller = None
        fee_records = MemoryStore()
        if is_byzantine:
            random = seeded_random(self.seed, f"lies of {name}")
            if self.destination_chain is not None:
                caller = ByzantineRelayer(
                    self.destination_chain, seeded_random(self.seed, f"reports of {name}")
                )
            adversary = self.attacker = ByzantineAggregator(
                submitter,
                RELAYER,
                self.coalition,
                self.hub,
                random,
                partial(self._trace_tactic, name),
                lambda: self.now,
                report_request=(lambda _: None) if caller is None else caller.build_report_request,
            )
            self.handover_attacker = self._build_handover_attacker(name, withholds=adversary.withholds)
        else:
            self.checker.ticks.aggregator_confirmations[submitter.address] = config.chain.confirmations

        if self.own_tables is not None:
            for ledger in self.own_tables.destinations:
                random = seeded_random(self.seed, f"wire of {name} to {ledger.home.chain_id}")
                self.own_tables.endpoint_faults[name, ledger.home.chain_id] = EndpointFaults(random)

        async def live(node: SimulatedNode, life: NodeRun) -> None:
            honest_hook = self._honest_outgoing_hook(node, judged=False)
            hook = honest_hook if adversary is None else adversary.tamper_with_message
            bus = CrashableBus(self.hub, link=node.link, process=life, outgoing_hook=hook)
            chain = self._build_chain_client(
                node, life, config.chain, None if adversary is None else adversary.tamper_with_call
            )
            certified = AggregatorRun(submitter.address, self.now)
            if adversary is None:
                self.checker.stream_fees.runs.append(certified)

            def ready(up: aggregator_node.AggregatorNode) -> None:
                node.inner = up
                up.streams.decided.connect(
                    lambda terms, decision: certified.record_tick(
                        decision.slot,
                        terms.started_at,
                        terms.started.reference_timestamp,
                        decision.result,
                        frozenset(decision.signers),
                    )
                )

            async with asyncio.TaskGroup() as group:
                if adversary is not None:
                    group.create_task(adversary.attack_forever())
                    if self.handover_attacker is not None:
                        group.create_task(self.handover_attacker.attack_forever())
                deliveries = MemoryDeliveries(chain)
                other_chains = []
                if self.own_tables is not None:
                    other_chains = [
                        self._connect_destination(ledger, node, life, submitter, config.chain, caller)
                        for ledger in self.own_tables.destinations
                    ]
                elif self.destination_chain is not None:
                    send = (caller or self.destination_chain).send
                    sender = SimpleNamespace(chain=self.destination_chain, account=submitter, send=send)
                    other_chains.append(DestinationChain(self.destination_chain, cast("Any", sender)))
                extensions = aggregator_extensions(
                    deliveries=deliveries,
                    reports=MemoryReports(chain) if other_chains else None,
                    other_chains=other_chains,
                    schedules=MemorySchedules(chain) if self.services or self.workloads else None,
                    renewals=MemoryRenewals(chain) if self.paid_streams else None,
                    meters=MemoryMeters(chain) if self.paid_streams else None,
                    fee_records=fee_records,
                    verifiers=MemoryVerifier(chain).open_all if self.own_tables else None,
                )
                contracts = aggregator_node.Contracts(
                    mailbox=MemoryMailbox(chain), get_execution_number=deliveries.get_execution_number
                )
                if self.paid_streams or self.keeper or self.watch:
                    contracts = replace(contracts, initiators=MemoryInitiators(chain))
                if self.paid_streams is not None:
                    checks = self.paid_streams.table_checks(chain)
                    contracts = replace(contracts, table_checks=checks, covers=VaultCovers(chain))
                try:
                    await aggregator_node.run(
                        config, chain, bus, submitter, ready, contracts, extensions=extensions
                    )
                finally:
                    certified.ended_at = self.now

        return self._build_node(name, live, Disk(), is_byzantine)

    def _build_handover_attacker(self, name: str, *, withholds: bool) -> HandoverAdversary | None:
        if self.own_tables is None or self.destination_chain is None:
            return None
        return HandoverAdversary(
            self.own_tables,
            self.coalition,
            self.hub,
            self.destination_chain,
            RELAYER,
            seeded_random(self.seed, f"handovers of {name}"),
            partial(self._trace_tactic, name),
            self.checker.counts.handover_attacks,
            withholds,
        )

    def _connect_destination(
        self,
        ledger: Ledger,
        node: SimulatedNode,
        life: NodeRun,
        submitter: Account,
        config: ChainConfig,
        relayer: ByzantineRelayer | None,
    ) -> DestinationChain:
        """Connect an aggregator to a chain that has handed-over tables. Only the first such chain has consumers."""
        remote = self.destination_chain
        assert remote is not None
        assert self.own_tables is not None
        chain_id = ledger.home.chain_id
        if chain_id != remote.chain_id:
            remote = replace(remote, chain_id=chain_id, own_ledger=ledger, failure_rate=0.0, delivered={})
        faults = self.own_tables.endpoint_faults[node.name, chain_id]
        attacker = self.handover_attacker if node.is_byzantine else None
        chain = CrashableChain(
            ledger,
            endpoints=NodeEndpoints([faults], ledger, config, node.fault_exposure),
            process=life,
            own_clock=lambda: self.now + node.clock_ahead_s,
            call_hook=None if attacker is None else attacker.tamper_with_call,
        )
        transactions = TransactionSender.from_config(chain, submitter, config)
        deliver = (relayer or remote).send

        async def send(call: Call, *cause: Any) -> Receipt:
            return await (
                deliver(call) if isinstance(call, DeliverReport) else transactions.send(call, *cause)
            )

        return DestinationChain(
            remote, cast("Any", SimpleNamespace(chain=chain, account=submitter, send=send))
        )

    def _build_chain_client(
        self,
        node: SimulatedNode,
        life: NodeRun,
        config: ChainConfig,
        submits: Callable[[Call], Call] | None = None,
    ) -> CrashableChain:
        def clock() -> float:
            if node.clock_ahead_s:
                node.fault_exposure.wrong_clock_at = asyncio.get_running_loop().time()
            return self.now + node.clock_ahead_s

        return CrashableChain(
            self.ledger,
            endpoints=NodeEndpoints(node.all_endpoint_faults, self.ledger, config, node.fault_exposure),
            process=life,
            own_clock=clock,
            call_hook=submits,
        )

    def _build_node(self, name: str, live: NodeRunner, disk: Disk, is_byzantine: bool) -> SimulatedNode:
        fallback = EndpointFaults(seeded_random(self.seed, f"fallback of {name}"))
        return SimulatedNode(
            name,
            live,
            EndpointFaults(seeded_random(self.seed, f"wire of {name}")),
            self.trace,
            self.checker.report_violation,
            AGENT_CRASH_POINTS if name.startswith("agent") else AGGREGATOR_CRASH_POINTS,
            fallback_faults=fallback if has_second_endpoint(self.plan, self.seed, name) else None,
            disk=disk,
            is_byzantine=is_byzantine,
        )

    def _honest_outgoing_hook(self, node: SimulatedNode, judged: bool) -> OutgoingMessages:
        def says(subject: str, data: bytes) -> list[tuple[str, bytes]]:
            self.trace.record(node.name, subject, data)
            if judged:
                self.checker.check_message(data)
            else:
                self.checker.record_aggregator_message(data)
            if self.coalition.operators or self.attacker is not None or self.watch is not None:
                self.coalition.record_message(data)
            if self.attacker is not None and not judged:
                self.attacker.front_run(subject, data)
            if self.handover_attacker is not None and not judged:
                self.handover_attacker.record_message(data)
            if self.tick_adversary is not None and judged:
                self.tick_adversary.on_honest_message(data)
            if self.is_overloaded:
                attack_admission(self.coalition, self.hub, data)
            return [(subject, data)]

        return says


# ── Network setup ──


def has_paid_streams(seed: int) -> bool:
    """Return True if this seed's extra workloads include a fee vault and paid streams."""
    return seeded_random(seed, "fee vault").random() < PAID_STREAM_PROBABILITY


def has_keeper(seed: int) -> bool:
    """Return True if this seed's extra workloads include a keeper."""
    return not has_paid_streams(seed) and seeded_random(seed, "keeper").random() < KEEPER_PROBABILITY


def has_watch(seed: int) -> bool:
    """Return True if this seed's extra workloads include a `watch`."""
    has_other = has_paid_streams(seed) or has_keeper(seed)
    return not has_other and seeded_random(seed, "actions").random() < WATCH_PROBABILITY


def operator_sets() -> tuple[OperatorSetId, ...]:
    """Return the BN254 and the ECDSA operator set. Every operator belongs to both."""
    return OperatorSetId(AVS, BN254_SET), OperatorSetId(AVS, ECDSA_SET)


def _bn254_sets(has_own_tables: bool) -> tuple[OperatorSetId, ...]:
    first, _ = operator_sets()
    return (first, OperatorSetId(AVS, SECOND_SET)) if has_own_tables else (first,)


def _set_up_tables(
    plan: Plan, seed: int, checker: InvariantChecker, weights: Sequence[int], keys: Sequence[OperatorKeys]
) -> OwnTables | None:
    """Give every set its first table. The ECDSA set's are always EigenLayer's."""
    ledger = checker.ledger
    tables = None
    if plan.own_tables:
        sets = _bn254_sets(has_own_tables=True)
        tables = OwnTables(
            ledger,
            sets,
            cast("list[Operator]", operator_table_rows(sets[0], weights, keys)),
            checker.byzantine_operators,
            ADMIN,
            derive_account("third party"),
            seeded_random(seed, "own tables"),
            checker.counts.handovers,
        )
        tables.set_up(checker.report_violation)
    for operator_set in operator_sets():
        if tables is None or operator_set not in tables.sets:
            ledger.publish_table(operator_set, operator_table_rows(operator_set, weights, keys))
    return tables


@cache
def _derive_operator_keys(index: int, has_own_tables: bool = False) -> OperatorKeys:
    _, on_ecdsa = operator_sets()
    account = derive_account(f"operator {index}")
    return OperatorKeys(
        account if index % 2 else account.address,  # Every second operator keeps its account cold.
        dict.fromkeys(_bn254_sets(has_own_tables), derive_bls_key(index)),
        {on_ecdsa: derive_account(f"ecdsa {index}")},
    )


def _is_committed_to_judge(seed: int, index: int) -> bool:
    """Return True if this simulated operator enables the `committed_to_judge` setting. The setting is enabled for two
    thirds of the simulated operators.
    """
    return (seed + index) % 3 != 0


def _register_workflows(ledger: Ledger) -> tuple[WorkflowId, ...]:
    for work in main_workflows():
        for call in registration_calls(ledger, ADMIN.address, work.definition, 1):
            ledger.send(call, ADMIN)
    ledger.mine()
    return tuple(ledger.latest_block.state.workflows)


def _set_up_schedules(ledger: Ledger, seed: int) -> SimulatedSchedules:
    services = SimulatedSchedules(
        ledger, seeded_random(seed, "services"), ADMIN, derive_account("user"), derive_account("stranger")
    )
    ledger.send(RegisterWorkflow(scheduled_workflow().definition), ADMIN)
    services.create_schedules(scheduled_workflow().definition.name)
    ledger.mine()
    return services


def _set_up_economic_attackers(services: SimulatedSchedules, seed: int) -> EconomicAttackers:
    """Register the insurable workflow, and set up the economic attackers and the insurance offer."""
    ledger = services.ledger
    definition = insurable_workflow().definition
    ledger.send(RegisterWorkflow(definition), ADMIN)
    ledger.mine()
    insurable = workflow_id(CHAIN_ID, STATE_MACHINE, ADMIN.address, definition.name, 1)
    accounts = map(derive_account, ("culprit", "owner of schedules", "underwriter", "insured"))
    opponents = EconomicAttackers(ledger, seeded_random(seed, "opponents"), services, insurable, *accounts)
    opponents.offer_insurance()
    ledger.mine()
    return opponents


@cache
def _agent_config(reports: bool, is_committed: bool, has_own_tables: bool = False) -> AgentConfig:
    chain = memory_chain_settings(CHAIN_ID, STATE_MACHINE)
    sets = sorted({*operator_sets(), *_bn254_sets(has_own_tables)})
    settings = agent_settings(chain | ({"reports": str(REPORTS)} if reports else {}), sets)
    return settings.model_copy(update={"committed_to_judge": is_committed})


@cache
def _aggregator_config() -> AggregatorConfig:
    chain = memory_chain_settings(CHAIN_ID, STATE_MACHINE)
    return aggregator_settings(chain, tasks={"avss": [str(AVS)]})
