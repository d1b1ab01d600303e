"""The state of a running simulation, and the steps that advance it. `network_setup.py` builds it."""

import asyncio
from dataclasses import dataclass, field
from functools import partial

from aggregator.admission.control import Admission
from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.tasks.values import TaskHash, TaskStatus
from hourglass.devtools.simulator.adversary.actions import ActionRelayer
from hourglass.devtools.simulator.adversary.aggregator import ByzantineAggregator
from hourglass.devtools.simulator.adversary.coalition import Coalition
from hourglass.devtools.simulator.adversary.handovers import HandoverAdversary
from hourglass.devtools.simulator.adversary.ticks import TickAdversary
from hourglass.devtools.simulator.consumers import CONSUMER_CODE
from hourglass.devtools.simulator.destination_chain import SimulatedDestinationChain
from hourglass.devtools.simulator.economic_attackers import EconomicAttackers
from hourglass.devtools.simulator.identities import ADMIN, derive_account
from hourglass.devtools.simulator.invariants import InvariantChecker
from hourglass.devtools.simulator.node import SimulatedNode, Trace
from hourglass.devtools.simulator.node_invariants import check_nodes
from hourglass.devtools.simulator.own_tables import OwnTables
from hourglass.devtools.simulator.paid_streams import PaidStreams
from hourglass.devtools.simulator.plan import Plan, seeded_random
from hourglass.devtools.simulator.schedules import SPARE_GAS_WEI, Keeper, SimulatedSchedules
from hourglass.devtools.simulator.workflows import WATCH_TIMEOUT_S
from hourglass.devtools.simulator.workloads import STARTS_FOR_S, Watch, Workloads
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.fakes.chain.fee_rules import quote_start
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ChainTime, ExecutionId, WorkflowId

BLOCK_S = 2.0
BACKUP_S = 15.0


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
        check_nodes(self.checker, self.agents, self.aggregators)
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

    def running_executions(self) -> list[ExecutionId]:
        """List the executions that have not ended."""
        executions = self.ledger.latest_block.state.executions
        return [key for key, execution in executions.items() if execution.status is ExecutionStatus.RUNNING]

    def open_tasks(self) -> list[TaskHash]:
        """List the TaskMailbox tasks that are still waiting for a result and have not expired."""
        tasks = self.ledger.latest_block.state.tasks
        now = self.ledger.head.timestamp
        return [task_hash for task_hash, task in tasks.items() if task.status_at(now) is TaskStatus.CREATED]

    # ── The adversary ─────────────────────────────────────────────────────────────────────────────────

    def activate_tick_adversary(self, only_watches: bool = False) -> None:
        """Let the Byzantine nodes race the honest ones in every tick from now on."""
        self.tick_adversary = TickAdversary(
            self.coalition,
            self.hub,
            tuple(agent.name for agent in self.agents),
            seeded_random(self.seed, "lies in ticks"),
            partial(self.trace_tactic, "coalition"),
            only_watches,
        )

    async def attack_watch(self) -> None:
        """Attack the `watch`. In half of the seeds, the relayer stops early, so that only aggregators send calls."""
        self.activate_tick_adversary(only_watches=True)
        random = seeded_random(self.seed, "relayer")
        trace = partial(self.trace_tactic, "relayer")
        relayer = ActionRelayer(derive_account("relayer of ticks"), self.coalition, random, trace)
        await relayer.relay_for(random.choice((STARTS_FOR_S // 2, STARTS_FOR_S + WATCH_TIMEOUT_S)))

    def trace_tactic(self, name: str, tactic: str) -> None:
        """Record in the trace that a Byzantine party has used a tactic."""
        self.trace.record(name, "lies", tactic)
