"""The simulated network: chain, bus and nodes."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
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
from aggregator.config import AggregatorConfig
from hourglass.bls.signatures import LocalBlsSigner, SecretKey, default_backend
from hourglass.certificate.digests import workflow_id
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import (
    Account,
    Call,
    CallContract,
    ExecuteWorkflow,
    RegisterWorkflow,
    StoreHashesOnly,
)
from hourglass.chain.tasks.values import TaskHash, TaskStatus
from hourglass.devtools.simulator.adversary.aggregator import ByzantineAggregator
from hourglass.devtools.simulator.adversary.coalition import Coalition
from hourglass.devtools.simulator.adversary.moves import Mutator
from hourglass.devtools.simulator.adversary.operators import ByzantineOperator
from hourglass.devtools.simulator.cached_pairings import CachingBackend
from hourglass.devtools.simulator.consumers import Consumers, naming
from hourglass.devtools.simulator.crashes import (
    AGENT_STEPS,
    AGGREGATOR_STEPS,
    CrashableBus,
    CrashableJournal,
    Disk,
    NodeRun,
    OutgoingMessages,
)
from hourglass.devtools.simulator.invariants import InvariantChecker
from hourglass.devtools.simulator.node import CrashableChain, EndpointFaults, Live, SimulatedNode, Trace
from hourglass.devtools.simulator.opponents import Opponents
from hourglass.devtools.simulator.plan import (
    OPPOSING,
    FaultKind,
    Plan,
    draw,
    liars,
    lying_aggregators,
    stakes,
)
from hourglass.devtools.simulator.schedules import Services
from hourglass.devtools.simulator.second_chain import LyingCaller, SecondChain, consumers_there
from hourglass.devtools.simulator.slow_performer import SlowPerformer
from hourglass.devtools.simulator.workflows import (
    BN254_SET,
    ECDSA_SET,
    covered,
    every_work,
    service,
    works,
)
from hourglass.devtools.simulator.workloads import Workloads
from hourglass.errors import ChainError
from hourglass.extensions.delivery.extension import OtherChain
from hourglass.extensions.registry import aggregator_extensions
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.mailbox import MemoryMailbox
from hourglass.testing.fakes.chain.report_rules import REPORTS
from hourglass.testing.fakes.chain.reports import MemoryReports
from hourglass.testing.fakes.chain.rules import MachineSettings
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.memory_settings import agent_settings, aggregator_settings, members_of, memory_chain
from hourglass.workflow.execution import ExecutionStatus
from hourglass.workflow.identifiers import (
    Address,
    ChainId,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    WorkflowId,
)
from messages.wire import TABLES

BLOCK_S = 2.0
CHAIN_ID = ChainId(31_337)
STATE_MACHINE = Address(b"\xaa" * 20)
AVS = Address(b"\xbb" * 20)
PACE = {"solicit_s": 2.0, "turn_s": 6.0, "resubmit_s": 3.0, "recall_s": 5.0}
POLL_S = 2.0
BACKUP_S = 15.0
MAX_TASKS_PER_NODE = 300
"""Maximum average number of asyncio tasks per node. Each in-flight job needs only a few, so more indicates a leak."""


@cache
def account(name: str) -> Account:
    """Derive a deterministic secp256k1 account from a name."""
    secret = sha256(f"account of {name}".encode()).digest()
    return Account(address_of(secret), secret)


@cache
def bls_key(number: int) -> LocalBlsSigner:
    """Derive a deterministic BN254 key from an operator's number."""
    # The keys must be unrelated: with consecutive secrets, two wrong signatures could add up to two right ones.
    entropy = sha384(f"key of operator {number}".encode()).digest()
    return LocalBlsSigner(SecretKey.from_entropy(entropy), default_backend())


ADMIN, RELAYER = account("admin"), account("relayer of the adversary")


@dataclass(slots=True)
class SimulatedNetwork:
    """The complete state of one simulation: chain, bus, nodes, adversary, invariant checker and event trace."""

    plan: Plan
    seed: int
    ledger: Ledger
    hub: MemoryHub
    trace: Trace
    witness: InvariantChecker
    workflows: tuple[WorkflowId, ...]
    coalition: Coalition
    attacker: ByzantineAggregator | None = None
    """The Byzantine aggregator, or None if all aggregators are honest."""
    workloads: Workloads | None = None
    agents: list[SimulatedNode] = field(default_factory=list)
    aggregators: list[SimulatedNode] = field(default_factory=list)
    consumers: Consumers = field(init=False)
    services: Services | None = None
    """The simulated schedules, or None if schedules are disabled."""
    second: SecondChain | None = None
    """The destination chain, or None if cross-chain delivery is disabled."""
    opponents: Opponents | None = None
    """The economic attackers, or None if their fault types are disabled."""
    final_block: int = 0
    """Reorgs never replace this block or earlier ones."""
    began: ChainTime = ChainTime(0)
    """The time at which nodes start."""
    _executions: int = 0

    def __post_init__(self) -> None:
        self.consumers = Consumers(self.ledger)

    @classmethod
    def build(cls, plan: Plan, seed: int, keep_trace: bool = False) -> "SimulatedNetwork":
        """Build the network for a seed, without starting its nodes."""
        submitters = tuple(account(f"aggregator {index}") for index in range(plan.aggregators))
        machine_settings = MachineSettings(
            CHAIN_ID, STATE_MACHINE, AVS, ADMIN.address, CachingBackend(default_backend())
        )
        ledger = Ledger(
            machine_settings, tuple(submitter.address for submitter in submitters), auto_mine=False
        )
        weights = stakes(plan, seed)
        byzantine_indexes = liars(plan, seed, weights)
        keys = tuple(_keys(index) for index in range(plan.operators))
        for operator_set in operator_sets():
            ledger.publish_table(operator_set, members_of(operator_set, weights, keys))
        disks = {operator_keys.account.address: Disk() for operator_keys in keys}
        honest = {
            operator_keys.account.address: disks[operator_keys.account.address]
            for i, operator_keys in enumerate(keys)
            if i not in byzantine_indexes
        }
        byzantine_aggregator_indexes = lying_aggregators(plan, seed)
        checker = InvariantChecker(
            ledger,
            honest,
            frozenset(keys[index].account.address for index in byzantine_indexes),
            frozenset(
                {RELAYER.address, *(submitters[index].address for index in byzantine_aggregator_indexes)}
            ),
        )
        hub = MemoryHub(draw(seed, "bus"))
        coalition = Coalition(
            ledger,
            {keys[index].account.address: keys[index] for index in sorted(byzantine_indexes)},
            next((submitters[index] for index in byzantine_aggregator_indexes), None),
            Mutator(TABLES, draw(seed, "moves"), checker.counts.played),
            draw(seed, "coalition"),
        )
        world = cls(plan, seed, ledger, hub, Trace(keep_trace), checker, _register(ledger), coalition)
        if plan.other_chain:
            on_bn254, _ = operator_sets()
            ledger.remote_consumers = consumers_there(world.workflows)
            world.second = SecondChain(ledger, on_bn254, draw(seed, "second chain"), checker)
        if FaultKind.SCHEDULES in plan.faults:
            world.services = _opened(ledger, seed)
            if plan.faults & OPPOSING:
                world.opponents = _opposed(world.services, seed)
        if FaultKind.WORKLOADS in plan.faults:
            third_party = account("third party")
            world.workloads = Workloads(ledger, draw(seed, "workloads"), ADMIN, third_party, operator_sets())
            world.workloads.open()
            ledger.mine()
        world.final_block, world.began = ledger.head.number, ledger.head.timestamp
        checker.oracle.epoch = world.began
        for index, operator_keys in enumerate(keys):
            world.agents.append(
                world._agent(
                    index, operator_keys, disks[operator_keys.account.address], index in byzantine_indexes
                )
            )
        for index, submitter in enumerate(submitters):
            world.aggregators.append(
                world._aggregator(index, submitter, index in byzantine_aggregator_indexes)
            )
        return world

    @property
    def nodes(self) -> list[SimulatedNode]:
        """All nodes, agents first."""
        return [*self.agents, *self.aggregators]

    # ── The chain ─────────────────────────────────────────────────────────────────────────────────────

    async def mine_for_ever(self) -> None:
        """Mine a block at a fixed interval, timestamped with the simulation's clock."""
        while True:
            await asyncio.sleep(BLOCK_S)
            self.ledger.mine(max(1, int(self.now) - self.ledger.head.timestamp))
            self.looked("block")

    @property
    def now(self) -> float:
        """The true Unix time of the simulation, without any node's clock skew."""
        return self.began + asyncio.get_running_loop().time()

    def looked(self, change: str) -> None:
        """Trace a change to the chain, run all invariant checks, and let the attacker react."""
        head = self.ledger.head
        self.trace.note(change, head.number, head.hash)
        self.witness.look()
        self.check_bounds()
        if self.attacker is not None:
            self.attacker.attack()

    async def execute(self) -> ExecutionId:
        """Start an execution, resending until it is mined, since users' transactions can also be dropped."""
        number, self._executions = self._executions, self._executions + 1
        chosen_workflow = self.workflows[(self.seed + number) % len(self.workflows)]
        payload = f"execution {number}".encode()
        while True:
            self.ledger.send(ExecuteWorkflow(chosen_workflow, payload), ADMIN)
            for _ in range(5):
                await asyncio.sleep(BLOCK_S)
                found = self._found(payload)
                if found is not None:
                    return found

    def _found(self, payload: bytes) -> ExecutionId | None:
        executions = self.ledger.newest.state.executions
        return next(
            (execution_id for execution_id, execution in executions.items() if execution.payload == payload),
            None,
        )

    def take_nonce(self, index: int) -> None:
        """Use a nonce of an aggregator's account, as another program would."""
        aggregator_account = account(f"aggregator {index % self.plan.aggregators}")
        with suppress(ChainError):
            self.ledger.send(CallContract(aggregator_account.address, b""), aggregator_account)

    async def back_up_for_ever(self) -> None:
        """Back up each operator's disk regularly."""
        while True:
            for node in self.agents:
                node.disk.back_up(asyncio.get_running_loop().time())
            await asyncio.sleep(BACKUP_S)

    def check_bounds(self) -> None:
        """Check that duty and task counts stay bounded, and that no honest operator is accused of equivocation."""
        for node in self.agents:
            if node.inner is not None and len(node.inner.duties) > MAX_DUTIES:
                self.witness.broken(
                    f"{node.name} has {len(node.inner.duties)} duties, which exceeds the limit."
                )
        for node in self.aggregators:
            for accused, _ in [] if node.inner is None else node.inner.accusations.found:
                if accused in self.witness.honest:
                    self.witness.broken(
                        f"{node.name} has slashing evidence against honest operator {accused}."
                    )
        tasks = len(asyncio.all_tasks())
        if tasks > MAX_TASKS_PER_NODE * len(self.nodes):
            self.witness.broken(
                f"There are {tasks} tasks in {len(self.nodes)} nodes, which suggests an asyncio task leak."
            )

    def running(self) -> list[ExecutionId]:
        """List the executions that have not ended."""
        state = self.ledger.newest.state
        return [
            execution_id
            for execution_id, execution in state.executions.items()
            if execution.status is ExecutionStatus.RUNNING
        ]

    def open_tasks(self) -> list[TaskHash]:
        """List the mailbox's tasks that have neither a result nor expired."""
        tasks, now = self.ledger.newest.state.tasks, self.ledger.head.timestamp
        return [task_hash for task_hash, task in tasks.items() if task.status_at(now) is TaskStatus.CREATED]

    # ── Nodes ─────────────────────────────────────────────────────────────────────────────────────────

    def _agent(self, index: int, keys: OperatorKeys, disk: Disk, is_byzantine: bool) -> SimulatedNode:
        name, is_committed = f"agent {index}", _is_committed(self.seed, index)
        if is_committed:
            self.witness.oracle.committed.add(keys.account.address)
        adversary = None
        if is_byzantine:
            random = draw(self.seed, f"lies of {name}")
            adversary = ByzantineOperator(index, self.coalition, random, partial(self._lied, name))

        async def live(node: SimulatedNode, life: NodeRun) -> None:
            inner = MemoryBus(self.hub, link=node.link)
            bus = CrashableBus(
                inner, life, self._honestly(node, judged=True) if adversary is None else adversary.says
            )
            chain = self._chain(node, life)
            journal = (
                CrashableJournal(disk, life)
                if is_byzantine
                else CrashableJournal(disk, life, self.witness.signed)
            )
            signer = Signer(journal, keys)
            performer = SlowPerformer(
                {compiled.definition_hash: compiled.workflow for compiled in every_work()}, node
            )
            config = _agent_config(self.second is not None, is_committed)
            handlers = Handlers(performer, config.handler_timeout_s)
            connections = Connections(
                chain, bus, signer, handlers, MemoryMailbox(chain), initiators=MemoryInitiators(chain)
            )
            await agent_node.run(config, connections, lambda up: setattr(node, "inner", up))

        node = self._node(name, live, disk)
        self.witness.oracle.excuses[keys.account.address] = node.excuses
        return node

    def _lied(self, name: str, tactic: str) -> None:
        self.trace.note(name, "lies", tactic)

    def _aggregator(self, index: int, submitter: Account, is_byzantine: bool) -> SimulatedNode:
        name = f"aggregator {index}"
        adversary = caller = None
        if is_byzantine:
            random = draw(self.seed, f"lies of {name}")
            if self.second is not None:
                caller = LyingCaller(self.second, draw(self.seed, f"reports of {name}"))
            adversary = self.attacker = ByzantineAggregator(
                submitter,
                RELAYER,
                self.coalition,
                self.hub,
                random,
                partial(self._lied, name),
                lambda: self.now,
                report_request=(lambda _: None) if caller is None else caller.report_request,
            )

        async def live(node: SimulatedNode, life: NodeRun) -> None:
            inner = MemoryBus(self.hub, link=node.link)
            bus = CrashableBus(
                inner, life, self._honestly(node, judged=False) if adversary is None else adversary.says
            )
            chain = self._chain(node, life, None if adversary is None else adversary.submits)
            async with asyncio.TaskGroup() as group:
                if adversary is not None:
                    group.create_task(adversary.attack_forever())
                deliveries = MemoryDeliveries(chain)
                other_chains = []
                if self.second is not None:
                    send = (caller or self.second).send
                    sender = SimpleNamespace(chain=self.second, account=submitter, send=send)
                    other_chains.append(OtherChain(self.second, cast("Any", sender)))
                extensions = aggregator_extensions(
                    deliveries=deliveries,
                    reports=MemoryReports(chain) if other_chains else None,
                    other_chains=other_chains,
                    schedules=MemorySchedules(chain) if self.services or self.workloads else None,
                )
                await aggregator_node.run(
                    _aggregator_config(tuple(PACE.items())),
                    chain,
                    bus,
                    submitter,
                    lambda up: setattr(node, "inner", up),
                    aggregator_node.Contracts(mailbox=MemoryMailbox(chain), number_of=deliveries.number_of),
                    extensions=extensions,
                )

        return self._node(name, live, Disk())

    def _chain(
        self, node: SimulatedNode, life: NodeRun, submits: Callable[[Call], Call] | None = None
    ) -> CrashableChain:
        def clock() -> float:
            if node.clock_ahead_s:
                node.excuses.wrong_clock_at = asyncio.get_running_loop().time()
            return self.now + node.clock_ahead_s

        return CrashableChain(
            self.ledger, wire=node.wire, life=life, own_clock=clock, excuses=node.excuses, submits=submits
        )

    def _node(self, name: str, live: Live, disk: Disk) -> SimulatedNode:
        return SimulatedNode(
            name,
            live,
            EndpointFaults(draw(self.seed, f"wire of {name}")),
            self.trace,
            self.witness.broken,
            AGENT_STEPS if name.startswith("agent") else AGGREGATOR_STEPS,
            disk=disk,
        )

    def _honestly(self, node: SimulatedNode, judged: bool) -> OutgoingMessages:
        def says(subject: str, data: bytes) -> list[tuple[str, bytes]]:
            self.trace.note(node.name, subject, data)
            if judged:
                self.witness.heard(data)
            if self.coalition.operators or self.attacker is not None:
                self.coalition.overhear(data)
            if self.attacker is not None and not judged:
                self.attacker.front_run(subject, data)
            return [(subject, data)]

        return says


# ── Network setup ──


def operator_sets() -> tuple[OperatorSetId, ...]:
    """Return the BN254 and the ECDSA operator set. Every operator belongs to both."""
    return OperatorSetId(AVS, BN254_SET), OperatorSetId(AVS, ECDSA_SET)


@cache
def _keys(index: int) -> OperatorKeys:
    on_bn254, on_ecdsa = operator_sets()
    return OperatorKeys(
        account(f"operator {index}"), {on_bn254: bls_key(index)}, {on_ecdsa: account(f"ecdsa {index}")}
    )


def _is_committed(seed: int, index: int) -> bool:
    """Return True if this operator enables `committed_to_judge`, as two in three operators do."""
    return (seed + index) % 3 != 0


def _register(ledger: Ledger) -> tuple[WorkflowId, ...]:
    machine_settings = ledger.home
    for work in works():
        definition = work.definition
        registered = workflow_id(
            machine_settings.chain_id, machine_settings.state_machine, ADMIN.address, definition.name, 1
        )
        calls: tuple[Call, ...] = (
            RegisterWorkflow(definition),
            StoreHashesOnly(registered, definition.hash_only_phases),
            *(naming(registered, phase, consumer) for phase, consumer in definition.consumers.items()),
        )
        for call in calls:
            ledger.send(call, ADMIN)
    ledger.mine()
    return tuple(ledger.newest.state.workflows)


def _opened(ledger: Ledger, seed: int) -> Services:
    """Register the workflow that schedules execute, and create the schedules."""
    services = Services(ledger, draw(seed, "services"), ADMIN, account("user"), account("stranger"))
    ledger.send(RegisterWorkflow(service().definition), ADMIN)
    services.open(service().definition.name)
    ledger.mine()
    return services


def _opposed(services: Services, seed: int) -> Opponents:
    """Register the insurable workflow, and set up the economic attackers and the insurance offer."""
    ledger, definition = services.ledger, covered().definition
    ledger.send(RegisterWorkflow(definition), ADMIN)
    ledger.mine()
    machine_settings = ledger.home
    insurable = workflow_id(
        machine_settings.chain_id, machine_settings.state_machine, ADMIN.address, definition.name, 1
    )
    accounts = map(account, ("culprit", "owner of schedules", "underwriter", "insured"))
    opponents = Opponents(ledger, draw(seed, "opponents"), services, insurable, *accounts)
    opponents.open()
    ledger.mine()
    return opponents


@cache
def _agent_config(reports: bool, is_committed: bool) -> AgentConfig:
    chain = memory_chain(CHAIN_ID, STATE_MACHINE, POLL_S)
    settings = agent_settings(chain | ({"reports": str(REPORTS)} if reports else {}), operator_sets())
    return settings.model_copy(update={"committed_to_judge": is_committed})


@cache
def _aggregator_config(pace: tuple[tuple[str, float], ...]) -> AggregatorConfig:
    chain = memory_chain(CHAIN_ID, STATE_MACHINE, POLL_S)
    return aggregator_settings(chain, pace=dict(pace), tasks={"avss": [str(AVS)]})
