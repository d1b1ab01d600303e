"""The chains of an AVS that keeps its own operator tables, the changes of those tables, and the faults that hit them.

Two operator sets start with the same operators, keys and timestamps, so that only the set's ID separates their
certificates. The second destination chain has a higher threshold and minimum stake than the first.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from random import Random

from aggregator.extensions.tables.extension import TablesExtension
from hourglass.certificate.operator_table import Operator
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.stored import HandoverTerms, StoredTable
from hourglass.chain.transactions.account import Account
from hourglass.devtools.simulator.destination_chain import DESTINATION_CHAIN_ID
from hourglass.devtools.simulator.endpoints import EndpointFaults
from hourglass.devtools.simulator.node import SimulatedNode
from hourglass.devtools.simulator.oracle.handovers import DestinationOracle, FalseTable
from hourglass.devtools.simulator.plan import REORG_DEPTHS, WEIGHTS, FaultKind, InjectedFault
from hourglass.testing.fakes.chain.chain import FINALITY_BLOCKS
from hourglass.testing.fakes.chain.handover_rules import LOWEST_THRESHOLD
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.own_verifier import (
    build_refresh_call,
    build_reset_call,
    deploy_on_destination,
    set_members,
    set_verifier_balance,
)
from hourglass.testing.fakes.chain.report_rules import REPORTS
from hourglass.testing.fakes.chain.verifier_state import StoredSet
from hourglass.workflow.identifiers import Address, BasisPoints, ChainId, OperatorSetId, StakeWeight

SECOND_SET = 3
"""The number of the second operator set with own tables. No workflow uses it."""
DESTINATION_CHAIN_IDS = DESTINATION_CHAIN_ID, ChainId(10)
HIGHEST_THRESHOLD = 9_000
VERIFIER_BALANCE_WEI = 100 * 10**18
CHANGE_INTERVAL_RANGE_S = (10.0, 50.0)
OWN_REFRESH_PROBABILITY = 0.5
"""The share of changes after which a third party refreshes the table at once. Aggregators send the other refreshes."""
MAX_LAG_BLOCKS = 20
DEEP_LAG_BLOCKS = 2 * FINALITY_BLOCKS
DEEP_LAG_S = 40.0
"""A lag that hides finalized tables, for longer than the audit's interval. True tables must raise no alarm then."""
ALARM_METRIC = "hourglass_aggregator_false_tables"


@dataclass(slots=True, repr=False)
class OwnTables:
    """The stake chain's verifier and the destination chains of one simulation."""

    source: Ledger
    sets: tuple[OperatorSetId, ...]
    operators: Sequence[Operator]
    """Every operator's row in the first tables."""
    byzantine: frozenset[Address]
    owner: Account
    third_party: Account
    random: Random
    counts: Counter[str]
    destinations: list[Ledger] = field(default_factory=list)
    endpoint_faults: dict[tuple[str, ChainId], EndpointFaults] = field(default_factory=dict)
    """The faults of each aggregator's endpoint for each destination chain."""
    aggregators: Sequence[SimulatedNode] = ()
    is_calm: bool = False
    oracle: DestinationOracle = field(init=False)
    _threshold: int = field(init=False)
    """The second chain's threshold. The honest operators hold this share of every table."""

    def set_up(self, report_violation: Callable[[str], None]) -> None:
        """Give each set an expired table and a valid one, and seed the destination chains with the latter."""
        self._threshold = min(HIGHEST_THRESHOLD, self._honest_share(self.operators))
        set_verifier_balance(self.source, VERIFIER_BALANCE_WEI)
        for after_s in (1, OWN_TABLE_LIFETIME_S + 1):
            for operator_set in self.sets:
                set_members(self.source, operator_set, self.operators)
                self.source.send(build_refresh_call(operator_set), self.third_party)
            self.source.mine(after_s)
        total = sum(row.weights[0] for row in self.operators)
        lenient = HandoverTerms(REPORTS, BasisPoints(LOWEST_THRESHOLD), 1)
        strict = HandoverTerms(REPORTS, BasisPoints(self._threshold), 1 + total // 2)
        for chain_id, terms in zip(DESTINATION_CHAIN_IDS, (lenient, strict), strict=True):
            home = replace(self.source.home, chain_id=chain_id)
            ledger = Ledger(home, (), auto_mine=False, genesis_time=self.source.head.timestamp)
            deploy_on_destination(ledger, self.source.home.chain_id, VERIFIER_BALANCE_WEI)
            for operator_set in self.sets:
                seed = latest_table(self.source, operator_set)
                ledger.send(build_reset_call(operator_set, seed.snapshot, terms), self.owner)
            ledger.mine()
            self.destinations.append(ledger)
        self.oracle = DestinationOracle(self.source, self.destinations, report_violation)

    def mine(self, now: int) -> None:
        """Mine a block on each destination chain."""
        for ledger in self.destinations:
            ledger.mine(max(1, now - ledger.head.timestamp))

    def check(self) -> None:
        """Check the destination chains' tables, and the honest aggregators' alarms."""
        self.oracle.check_tables()
        for node in self.aggregators:
            if not node.is_byzantine:
                self.oracle.check_alarms(node.name, read_alarms(node))

    # ── Changes of the tables ─────────────────────────────────────────────────────────────────────────

    async def change_tables(self) -> None:
        """Change the sets at irregular times until the faults end."""
        while not self.is_calm:
            sets = self.random.sample(self.sets, self.random.randint(1, len(self.sets)))
            is_refreshed = self.random.random() < OWN_REFRESH_PROBABILITY
            for operator_set in sets:
                self._change_set(operator_set, self.random)
                if is_refreshed:
                    self.source.try_send(build_refresh_call(operator_set), self.third_party)
            await asyncio.sleep(self.random.uniform(*CHANGE_INTERVAL_RANGE_S))

    def slash_and_refresh(self, operator_set: OperatorSetId) -> None:
        """Restore a set's first members, which have every chain's minimum stake, and force a refresh."""
        verifier = self.source.latest_block.state.own_verifier
        stored = verifier.sets[operator_set]
        sets = {
            **verifier.sets,
            operator_set: replace(stored, members=tuple(self.operators), slashes=stored.slashes + 1),
        }
        self.source.change_state(own_verifier=replace(verifier, sets=sets))
        self.source.send(build_refresh_call(operator_set), self.third_party)

    def _change_set(self, operator_set: OperatorSetId, random: Random) -> None:
        """Let an operator join, leave or move its stake, so that the honest operators remain a quorum."""
        members = stored_set(self.source, operator_set).members
        changes: dict[str, list[list[Operator]]] = {}
        for label, rows in self._list_changes(members, random):
            if rows and self._honest_share(rows) >= self._threshold:
                changes.setdefault(label, []).append(rows)
        if changes:
            label = random.choice(sorted(changes))
            set_members(self.source, operator_set, random.choice(changes[label]))
            self.counts[label] += 1

    def _list_changes(
        self, members: Sequence[Operator], random: Random
    ) -> Iterator[tuple[str, list[Operator]]]:
        for operator in self.operators:
            changed = replace(operator, weights=(StakeWeight(random.choice(WEIGHTS)),))
            others = [row for row in members if row.address != operator.address]
            if len(others) == len(members):
                yield "joins", [*members, changed]
                continue
            yield "exits", others
            if changed not in members:
                yield (
                    "moves of stake",
                    [changed if row.address == operator.address else row for row in members],
                )

    def _honest_share(self, rows: Sequence[Operator]) -> int:
        honest = sum(row.weights[0] for row in rows if row.address not in self.byzantine)
        return FULL_BASIS_POINTS * honest // sum(row.weights[0] for row in rows)

    # ── Faults ────────────────────────────────────────────────────────────────────────────────────────

    async def inject_fault(
        self, fault: InjectedFault, final_block: int, on_reorg: Callable[[], None]
    ) -> bool:
        """Apply a fault that concerns the tables or a destination chain. Return False for any other.

        Every second fault of an endpoint, the mempool or the chain hits a destination chain instead of the stake chain.
        """
        ledger = self.destinations[fault.target % len(self.destinations)]
        endpoint = list(self.endpoint_faults.values())[fault.target % len(self.endpoint_faults)]
        match fault.kind:
            case FaultKind.NEW_TABLE | FaultKind.OPERATOR_LEAVES:
                self._change_set(self.sets[fault.target % len(self.sets)], Random(fault.target))
            case FaultKind.PROGRESS_UNDONE if not self.is_calm:
                self._undo_refresh(fault, final_block)
                on_reorg()
            case FaultKind.ENDPOINT_LAGS if fault.target % 3 == 0:
                node = self.aggregators[fault.target % len(self.aggregators)]
                await _set_for(DEEP_LAG_S, node.endpoint_faults, "lag", DEEP_LAG_BLOCKS, 0)
            case _ if self.is_calm or fault.number % 2:
                return False
            case FaultKind.REORG:
                depth = REORG_DEPTHS[int(fault.force * len(REORG_DEPTHS))]
                # The first block has the seeds.
                if depth < ledger.head.number:
                    ledger.reorg(depth, keep_transactions=fault.number % 4 == 0)
                    on_reorg()
            case FaultKind.TRANSACTIONS_DROPPED:
                await _set_for(fault.lasts_s, ledger, "drop_transactions", True, False)
            case FaultKind.ENDPOINT_FAILS:
                await _set_for(fault.lasts_s, endpoint, "failure_rate", fault.force, 0.0)
            case FaultKind.ENDPOINT_STALLS:
                await _set_for(fault.lasts_s, endpoint, "stalls", True, False)
            case FaultKind.ENDPOINT_LAGS:
                await _set_for(fault.lasts_s, endpoint, "lag", 1 + int(MAX_LAG_BLOCKS * fault.force), 0)
            case _:
                return False
        return True

    def clear_faults(self) -> None:
        """End the destination chains' faults and the regular changes of the tables."""
        self.is_calm = True
        for ledger in self.destinations:
            ledger.drop_transactions = False
        for faults in self.endpoint_faults.values():
            faults.clear()

    def _undo_refresh(self, fault: InjectedFault, final_block: int) -> None:
        """Remove a set's latest refresh with a reorg, unless it is finalized."""
        block = latest_table(self.source, self.sets[fault.target % len(self.sets)]).block
        depth = self.source.head.number - block + 1
        if block > final_block and depth <= FINALITY_BLOCKS:
            self.source.reorg(depth, keep_transactions=fault.force < 0.5)
            self.counts["refreshes undone by a reorg"] += 1


async def _set_for(seconds: float, target: object, attribute: str, faulty: object, normal: object) -> None:
    setattr(target, attribute, faulty)
    await asyncio.sleep(seconds)
    setattr(target, attribute, normal)


def stored_set(ledger: Ledger, operator_set: OperatorSetId) -> StoredSet:
    """Return what a chain's verifier has stored for a set in the head block."""
    return ledger.latest_block.state.own_verifier.sets[operator_set]


def latest_table(ledger: Ledger, operator_set: OperatorSetId) -> StoredTable:
    """Return a set's latest table on a chain."""
    stored = stored_set(ledger, operator_set)
    return stored.tables[stored.latest]


def read_alarms(aggregator: SimulatedNode) -> set[FalseTable]:
    """Return the false tables in an aggregator's metrics."""
    extensions = () if aggregator.inner is None else aggregator.inner.extensions
    return {
        FalseTable(**sample.labels)
        for extension in extensions
        if isinstance(extension, TablesExtension)
        for family in extension.metrics()
        for sample in family.samples
        if sample.name == ALARM_METRIC and sample.value
    }
