"""Plans one simulation: its size, its faults and their times, all from the seed. Pure."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from enum import Enum
from hashlib import sha256
from itertools import count
from random import Random


class FaultKind(Enum):
    """All kinds of faults, each with a description."""

    AGENT_KILLED = "an agent is killed and started again"
    AGGREGATOR_KILLED = "an aggregator is killed and started again, with nothing of what it knew"
    ALL_KILLED = "all agents are killed at once, and all aggregators, and started again"
    KILLED_IN_A_STEP = "a node is killed in the middle of a write, a publish, an ack or a transaction"
    CRASH_LOOP = "every agent dies as soon as it has signed something, again and again"
    BUS_DOWN = "the bus is down for a while"
    BUS_EMPTIED = "the bus comes back empty: streams, messages and consumers are gone"
    STREAM_DELETED = "a stream is deleted"
    CONSUMER_DELETED = "a node's consumer is deleted"
    MESSAGES_LOST = "messages are lost on the way"
    MESSAGES_REPEATED = "messages arrive twice"
    MESSAGES_DELAYED = "messages arrive late, and in another order"
    CANNOT_SEND = "a node hears and is not heard"
    CANNOT_HEAR = "a node is heard and does not hear"
    BUS_DISK_FULL = "the bus has no room for another message"
    JOURNAL_RESTORED = "an operator is started from a copy of its disk that is older than it trusts"
    JOURNAL_LOST = "an operator's disk is lost, and it starts with an empty one"
    ALL_REPLACED = "all nodes start again with empty disks, and with handlers that give other results"
    JOURNAL_DISK_FULL = "an operator's disk has no room for another signature"
    ENDPOINT_FAILS = "a node's chain endpoint answers with errors"
    ENDPOINT_STALLS = "a node's chain endpoint does not answer"
    ENDPOINT_LAGS = "a node's chain endpoint is behind the others"
    REORG = "blocks are replaced by others"
    PROGRESS_UNDONE = "a phase completes, and then its block is replaced by one without it"
    NEW_TABLE = "an operator set gets a new stake table"
    TRANSACTIONS_DROPPED = "the pool takes transactions and forgets them"
    FEES_SPIKE = "a block costs ten times as much as before"
    NONCE_TAKEN = "somebody else uses an aggregator's account"
    CONTRACT_REFUSES = "a consumer contract reverts for a while"
    CONTRACT_MISSING = "a consumer contract is not there for a while"
    SLOW_HANDLER = "an operator's handler takes long"
    CLOCK_WRONG = "a node's clock is wrong by seconds or an hour"
    HANDLER_WAVERS = "every operator's handler gives another result each time that it is called"
    BURST = "twice as many executions start at once as are rated"
    OPERATOR_LIES = "operators with less than a third of the stake send whatever they like"
    AGGREGATOR_LIES = "an aggregator proposes, asks for and submits whatever it likes"
    SCHEDULES = "schedules start executions beside people's, at certain times and for bursts of events"
    WORKLOADS = "the creator and a third party start streams, tasks, and executions for events and results"
    FALSE_START = "somebody starts an execution for an event that never happened"
    EARLY_START = "somebody starts an execution for an event before it happens"
    STRANGERS_RESULTS = "a stranger executes a workflow, and has results delivered with the newest first"
    OWNER_CHEATS = "an owner of schedules takes out deposits and changes limits while others start for them"
    INSURED_CHEATS = "somebody buys cover, and does all that could have it paid out"


STANDING = frozenset(
    {FaultKind.OPERATOR_LIES, FaultKind.AGGREGATOR_LIES, FaultKind.SCHEDULES, FaultKind.WORKLOADS}
)
"""Kinds that last for the whole simulation."""
FORGETFUL = frozenset({FaultKind.JOURNAL_RESTORED, FaultKind.JOURNAL_LOST, FaultKind.ALL_REPLACED})
REWRITING = frozenset({FaultKind.REORG, FaultKind.PROGRESS_UNDONE})
OPPOSING = frozenset(
    {
        FaultKind.EARLY_START,
        FaultKind.STRANGERS_RESULTS,
        FaultKind.OWNER_CHEATS,
        FaultKind.INSURED_CHEATS,
    }
)
"""What people do for their own gain. Without schedules there is nothing to gain."""
PASSING = frozenset(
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
        *(OPPOSING - {FaultKind.EARLY_START}),
    }
)
"""Faults that, if short, do not keep a phase from completing."""
ALL = frozenset(FaultKind)
NONE: frozenset[FaultKind] = frozenset()

WEIGHTS = (1, 10, 25, 40, 100)
FAULT_EVERY_S = 4.0
LONGEST_S = 40.0
DEPTHS = (1, 1, 2, 2, 8, 64)
"""Depths of reorgs, in blocks."""
SHALLOW = 0.6
"""A reorg with less force replaces at most two blocks."""
MOMENT_S = 1.0
BETWEEN_PINPRICKS_S = (4.0, 20.0)


@dataclass(frozen=True, slots=True)
class Plan:
    """The size and the faults of a simulated network."""

    operators: int = 5
    aggregators: int = 2
    phases: int = 10
    """The least number of phase attempts."""
    faults: frozenset[FaultKind] = ALL
    fault_every_s: float = FAULT_EVERY_S
    other_chain: bool = False
    """Whether results take effect on a second chain, too, which is down now and then."""

    def __post_init__(self) -> None:
        if self.operators < 1 or self.aggregators < 1 or self.phases < 1:
            raise ValueError("a simulation needs at least one operator, aggregator and phase")


@dataclass(frozen=True, slots=True)
class InjectedFault:
    """A fault in one simulation."""

    number: int
    """Its number in the plan, for `--only`."""
    at_s: float
    kind: FaultKind
    lasts_s: float
    target: int
    """The node's index, modulo the number of nodes."""
    force: float
    """The strength, from 0 to 1."""

    def __str__(self) -> str:
        return (
            f"{self.number:3} at {self.at_s:6.1f} s for {self.lasts_s:4.1f} s, node {self.target}, "
            f"force {self.force:.2f}: {self.kind.value}"
        )


def draw(seed: int, name: str) -> Random:
    """A separate random generator per purpose, so that one does not influence the others."""
    return Random(int.from_bytes(sha256(f"{seed}/{name}".encode()).digest()[:8], "big"))


def schedule(plan: Plan, seed: int, length_s: float) -> tuple[InjectedFault, ...]:
    """All faults in order. Each has its own random numbers, so leaving one out changes no other."""
    kinds = sorted(plan.faults - STANDING - _left_out(plan, seed), key=lambda kind: kind.name)
    if not kinds:
        return ()
    count = max(1, round(length_s / plan.fault_every_s))
    drawn = []
    for number in range(count):
        random = draw(seed, f"fault {number}")
        drawn.append(
            (
                random.uniform(0.0, length_s),
                random.choice(kinds),
                random.uniform(0.5, LONGEST_S) * random.random(),
                random.randrange(1_000),
                random.random(),
            )
        )
    return tuple(
        InjectedFault(number, *one) for number, one in enumerate(sorted(drawn, key=lambda one: one[0]))
    )


def pinpricks(plan: Plan, seed: int) -> Iterator[InjectedFault]:
    """An endless series of short faults, also in calm times. The first follows the storm directly."""
    kinds = sorted((plan.faults & PASSING) - _left_out(plan, seed), key=lambda kind: kind.name)
    for number in count() if kinds else ():
        random = draw(seed, f"pinprick {number}")
        yield InjectedFault(
            number,
            random.uniform(*BETWEEN_PINPRICKS_S),
            random.choice(kinds),
            MOMENT_S,
            random.randrange(1_000),
            SHALLOW * random.random(),
        )


def _left_out(plan: Plan, seed: int) -> frozenset[FaultKind]:
    """The kinds of faults that this seed leaves out.

    A journal that has lost a signature is only safe if its subject is final: a reorg may start the same attempt again
    later, with other inputs. With reorgs, `chain.confirmations` must cover them before anything is signed. So a seed
    has only one of the two.
    """
    if not (plan.faults & REWRITING and plan.faults & FORGETFUL):
        return frozenset()
    return FORGETFUL if draw(seed, "finality").random() < 0.5 else REWRITING


def stakes(plan: Plan, seed: int) -> tuple[int, ...]:
    """Each operator's weight."""
    random = draw(seed, "stakes")
    return tuple(random.choice(WEIGHTS) for _ in range(plan.operators))


def liars(plan: Plan, seed: int, weights: Collection[int]) -> frozenset[int]:
    """The indexes of lying operators: always less than a third of the stake, so that an honest quorum remains."""
    if FaultKind.OPERATOR_LIES not in plan.faults:
        return frozenset()
    random, total = draw(seed, "liars"), sum(weights)
    order = list(enumerate(weights))
    random.shuffle(order)
    chosen: set[int] = set()
    lying = 0
    for index, weight in order:
        if (lying + weight) * 3 < total and random.random() < 0.8:
            chosen.add(index)
            lying += weight
    return frozenset(chosen)


def lying_aggregators(plan: Plan, seed: int) -> frozenset[int]:
    """The indexes of lying aggregators: at most one, and only if an honest one remains."""
    if FaultKind.AGGREGATOR_LIES not in plan.faults or plan.aggregators < 2:
        return frozenset()
    random = draw(seed, "lying aggregators")
    return frozenset({random.randrange(plan.aggregators)}) if random.random() < 0.75 else frozenset()
