"""Derives a simulation's stakes, Byzantine nodes and fault schedule from its seed. Performs no I/O."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from hashlib import sha256
from itertools import count
from random import Random


class FaultKind(Enum):
    """All kinds of faults, each with a description."""

    AGENT_KILLED = "an agent is killed and restarted"
    AGGREGATOR_KILLED = "an aggregator is killed and restarted, losing all in-memory state"
    ALL_KILLED = "all agents and aggregators are killed at once and restarted"
    KILLED_IN_A_STEP = "a node is killed in the middle of a write, a publish, an ack or a transaction"
    CRASH_LOOP = "every agent crashes repeatedly, right after signing"
    BUS_DOWN = "the message bus is temporarily unavailable"
    BUS_EMPTIED = "the message bus loses all streams, messages and consumers"
    STREAM_DELETED = "a stream is deleted from the message bus"
    CONSUMER_DELETED = "a node's durable bus consumer is deleted"
    MESSAGES_LOST = "messages are dropped in transit"
    MESSAGES_REPEATED = "messages arrive twice"
    MESSAGES_DELAYED = "messages are delayed and reordered"
    CANNOT_SEND = "a node can receive messages but cannot send"
    CANNOT_HEAR = "a node can send messages but cannot receive"
    BUS_DISK_FULL = "the message bus runs out of disk space"
    JOURNAL_RESTORED = "an operator restarts from a stale backup of its journal"
    JOURNAL_LOST = "an operator loses its journal and restarts with an empty disk"
    ALL_REPLACED = "all nodes restart with empty disks and nondeterministic handlers"
    JOURNAL_DISK_FULL = "an operator's journal runs out of disk space"
    ENDPOINT_FAILS = "a node's RPC endpoint returns errors"
    ENDPOINT_STALLS = "a node's RPC endpoint times out"
    ENDPOINT_LAGS = "a node's RPC endpoint lags behind the head block"
    FAILOVER = "a node's first RPC endpoint fails at times, and its second lags"
    REORG = "a reorg replaces recent blocks"
    PROGRESS_UNDONE = "a reorg removes the block in which a phase completed"
    NEW_TABLE = "a new operator table is published for an operator set"
    OPERATOR_LEAVES = (
        "an operator leaves an operator set and joins it again, which changes the others' positions"
    )
    TRANSACTIONS_DROPPED = "the mempool accepts transactions and then drops them"
    FEES_SPIKE = "the base fee rises tenfold"
    NONCE_TAKEN = "another program uses a nonce of an aggregator's account"
    CONTRACT_REFUSES = "a consumer contract temporarily reverts"
    CONTRACT_MISSING = "a consumer contract temporarily has no code"
    SLOW_HANDLER = "an operator's handler is slow"
    CLOCK_WRONG = "a node's clock is skewed by up to an hour"
    HANDLER_WAVERS = "operators' handlers return a different result on each call"
    BURST = "a burst of executions starts, and the aggregators must queue phases and shed ticks"
    OPERATOR_LIES = "Byzantine operators with less than a third of the stake send arbitrary messages"
    AGGREGATOR_LIES = "a Byzantine aggregator sends arbitrary requests, proposals and transactions"
    OWN_SETTINGS = "in a third of the seeds, each node has its own timing settings and confirmations"
    SCHEDULES = "timed and event-driven schedules start additional executions"
    WORKLOADS = (
        "the creator and a third party start streams, keepers, watches, tasks, and triggered executions"
    )
    TICK_RACES = "nodes have unequal latencies, and Byzantine nodes race them in a stream and an alarm"
    FALSE_START = "a third party starts an execution for an event that never happened"
    EARLY_START = "a third party starts an execution for an event before it happens"
    STRANGERS_RESULTS = "a third party executes a workflow and delivers results in reverse order"
    OWNER_CHEATS = "a schedule owner withdraws deposits and changes limits to avoid reimbursing starts"
    INSURED_CHEATS = "an insurance buyer tries to force a payout"


PERMANENT_FAULTS = frozenset(
    {
        FaultKind.OPERATOR_LIES,
        FaultKind.AGGREGATOR_LIES,
        FaultKind.OWN_SETTINGS,
        FaultKind.SCHEDULES,
        FaultKind.WORKLOADS,
        FaultKind.TICK_RACES,
    }
)
"""Fault types that belong to the whole simulation, and are never scheduled."""
JOURNAL_LOSS_FAULTS = frozenset({FaultKind.JOURNAL_RESTORED, FaultKind.JOURNAL_LOST, FaultKind.ALL_REPLACED})
REORG_FAULTS = frozenset({FaultKind.REORG, FaultKind.PROGRESS_UNDONE})
ECONOMIC_ATTACKS = frozenset(
    {
        FaultKind.EARLY_START,
        FaultKind.STRANGERS_RESULTS,
        FaultKind.OWNER_CHEATS,
        FaultKind.INSURED_CHEATS,
    }
)
"""Economic attacks. They run only if schedules are enabled."""
TRANSIENT_FAULTS = frozenset(
    {
        FaultKind.AGENT_KILLED,
        FaultKind.AGGREGATOR_KILLED,
        FaultKind.ALL_KILLED,
        FaultKind.BUS_DOWN,
        FaultKind.BUS_EMPTIED,
        FaultKind.STREAM_DELETED,
        FaultKind.CONSUMER_DELETED,
        FaultKind.MESSAGES_LOST,
        FaultKind.ENDPOINT_STALLS,
        FaultKind.TRANSACTIONS_DROPPED,
        FaultKind.REORG,
        FaultKind.PROGRESS_UNDONE,
        FaultKind.FALSE_START,
        FaultKind.NEW_TABLE,
        *(ECONOMIC_ATTACKS - {FaultKind.EARLY_START}),
    }
)
"""Fault types that must not prevent a phase from completing, provided that they are brief."""
ALL = frozenset(FaultKind)
NONE: frozenset[FaultKind] = frozenset()
OWN_TABLE_FAULTS = (ALL - ECONOMIC_ATTACKS) - {
    FaultKind.SCHEDULES,
    FaultKind.FALSE_START,
    FaultKind.WORKLOADS,
    FaultKind.TICK_RACES,
    FaultKind.BURST,
    FaultKind.HANDLER_WAVERS,
    FaultKind.ALL_REPLACED,
}
"""The fault types of a plan with own tables. The others add unrelated work, or assume fixed stakes."""

WEIGHTS = (1, 10, 25, 40, 100)
FAULT_EVERY_S = 4.0
MAX_FAULT_DURATION_S = 40.0
REORG_DEPTHS = (1, 1, 2, 2, 8, 64)
"""Depths of reorgs, in blocks."""
SHALLOW_REORG_FORCE = 0.6
"""The fault intensity (`force`) below which a reorg is shallow. A shallow reorg replaces at most two blocks."""
BRIEF_FAULT_DURATION_S = 1.0
BRIEF_FAULT_INTERVAL_S = (4.0, 20.0)


@dataclass(frozen=True, slots=True)
class Plan:
    """The size and the faults of a simulated network."""

    operators: int = 5
    aggregators: int = 2
    phases: int = 10
    """Minimum number of phases to run."""
    faults: frozenset[FaultKind] = ALL
    fault_every_s: float = FAULT_EVERY_S
    other_chain: bool = False
    """If True, results are also delivered to a destination chain that is intermittently unavailable."""
    settings: tuple[tuple[str, float], ...] = ()
    """Values that a scenario needs instead of the shipped ones, under names such as `agent.chain.confirmations`."""
    own_tables: bool = False
    """If True, the AVS keeps the tables of two operator sets, and hands them over to two destination chains."""

    def __post_init__(self) -> None:
        if self.operators < 1 or self.aggregators < 1 or self.phases < 1:
            raise ValueError("the numbers of operators, aggregators and phases must each be at least 1")
        if self.own_tables and not self.faults <= OWN_TABLE_FAULTS:
            raise ValueError("a plan with own tables supports only the faults in OWN_TABLE_FAULTS")


@dataclass(frozen=True, slots=True)
class InjectedFault:
    """A fault in one simulation."""

    number: int
    """The fault's position in the schedule, as used by `--only`."""
    at_s: float
    kind: FaultKind
    lasts_s: float
    target: int
    """Selects the node that the fault affects. The node's index is this value modulo the number of nodes."""
    force: float
    """The fault's intensity, from 0 to 1."""

    def __str__(self) -> str:
        return (
            f"{self.number:3} at {self.at_s:6.1f} s for {self.lasts_s:4.1f} s, node {self.target}, "
            f"force {self.force:.2f}: {self.kind.value}"
        )


def seeded_random(seed: int, name: str) -> Random:
    """Return a random generator for one part of the simulation. Each part has its own generator, so the parts do not
    change each other's random numbers.
    """
    return Random(int.from_bytes(sha256(f"{seed}/{name}".encode()).digest()[:8], "big"))


def schedule_faults(plan: Plan, seed: int, length_s: float) -> tuple[InjectedFault, ...]:
    """Return the seed's faults in time order.

    Each fault has its own random generator, so omitting one fault does not change the others.
    """
    kinds = sorted(plan.faults - PERMANENT_FAULTS - _excluded_faults(plan, seed), key=lambda kind: kind.name)
    if not kinds:
        return ()
    count = max(1, round(length_s / plan.fault_every_s))
    drawn = []
    for number in range(count):
        random = seeded_random(seed, f"fault {number}")
        drawn.append(
            (
                random.uniform(0.0, length_s),
                random.choice(kinds),
                random.uniform(0.5, MAX_FAULT_DURATION_S) * random.random(),
                random.randrange(1_000),
                random.random(),
            )
        )
    return tuple(
        InjectedFault(number, *fault_fields)
        for number, fault_fields in enumerate(sorted(drawn, key=lambda fault_fields: fault_fields[0]))
    )


def generate_brief_faults(plan: Plan, seed: int) -> Iterator[InjectedFault]:
    """Yield brief faults endlessly, for the calm period that follows the heavy faults. Each fault's `at_s` is the time
    to wait before injecting it.
    """
    kinds = sorted(
        (plan.faults & TRANSIENT_FAULTS) - _excluded_faults(plan, seed), key=lambda kind: kind.name
    )
    for number in count() if kinds else ():
        random = seeded_random(seed, f"pinprick {number}")
        yield InjectedFault(
            number,
            random.uniform(*BRIEF_FAULT_INTERVAL_S),
            random.choice(kinds),
            BRIEF_FAULT_DURATION_S,
            random.randrange(1_000),
            SHALLOW_REORG_FORCE * random.random(),
        )


def _excluded_faults(plan: Plan, seed: int) -> frozenset[FaultKind]:
    """Return the fault types that this seed excludes.

    A seed never combines reorgs with journal loss, because the protocol is unsafe under both. A reorg can restart a
    signed attempt with different inputs. An operator without its journal would then sign the same attempt twice.
    Production nodes prevent this by setting `chain.confirmations` to cover the deepest reorg.
    """
    if not (plan.faults & REORG_FAULTS and plan.faults & JOURNAL_LOSS_FAULTS):
        return frozenset()
    return JOURNAL_LOSS_FAULTS if seeded_random(seed, "finality").random() < 0.5 else REORG_FAULTS


def generate_stakes(plan: Plan, seed: int) -> tuple[int, ...]:
    """Return each operator's stake weight."""
    random = seeded_random(seed, "stakes")
    return tuple(random.choice(WEIGHTS) for _ in range(plan.operators))


def choose_byzantine_operators(plan: Plan, seed: int, weights: Collection[int]) -> frozenset[int]:
    """Choose the Byzantine operators' indexes. They hold under a third of the stake, so an honest quorum remains."""
    if FaultKind.OPERATOR_LIES not in plan.faults:
        return frozenset()
    random = seeded_random(seed, "liars")
    total = sum(weights)
    order = list(enumerate(weights))
    random.shuffle(order)
    chosen: set[int] = set()
    byzantine_stake = 0
    for index, weight in order:
        if (byzantine_stake + weight) * 3 < total and random.random() < 0.8:
            chosen.add(index)
            byzantine_stake += weight
    return frozenset(chosen)


def choose_leaving_operator(plan: Plan, seed: int, weights: Sequence[int]) -> int | None:
    """Choose the operator that leaves at times. Without it, the Byzantine ones still hold under a third."""
    if FaultKind.OPERATOR_LEAVES not in plan.faults:
        return None
    byzantine = choose_byzantine_operators(plan, seed, weights)
    candidates = [
        index
        for index, weight in enumerate(weights)
        if 3 * sum(weights[other] for other in byzantine - {index}) < sum(weights) - weight
    ]
    return seeded_random(seed, "leaving operator").choice(candidates) if candidates else None


def has_second_endpoint(plan: Plan, seed: int, node: str) -> bool:
    """Return True if the node with this name has two RPC endpoints. That is so for a third of the nodes."""
    return FaultKind.FAILOVER in plan.faults and seeded_random(seed, f"endpoints of {node}").random() < 1 / 3


def choose_byzantine_aggregators(plan: Plan, seed: int) -> frozenset[int]:
    """Choose the indexes of the Byzantine aggregators: at most one, and only if an honest one remains."""
    if FaultKind.AGGREGATOR_LIES not in plan.faults or plan.aggregators < 2:
        return frozenset()
    random = seeded_random(seed, "lying aggregators")
    return frozenset({random.randrange(plan.aggregators)}) if random.random() < 0.75 else frozenset()
