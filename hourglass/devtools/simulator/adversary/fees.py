"""A Byzantine aggregator's attacks on the operators' pay in the at-cost vault."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from random import Random

from hourglass.chain.calls import CallContract
from hourglass.chain.fees.pools import DAY_S, PAYOUT_DAYS, Pools, PoolTable
from hourglass.chain.fees.vault_reader import VaultReader
from hourglass.chain.transactions.account import Account
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT, BPS
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.identifiers import OperatorSetId, ReferenceTimestamp

FEE_ATTACK_PROBABILITY = 0.7


@dataclass(slots=True)
class FeeAttacker:
    """Claims that a stream had no certified tick, and that every operator was absent from a pool's work."""

    ledger: Ledger
    account: Account
    random: Random
    trace: Callable[[str], None]
    _seen: set[object] = field(default_factory=set)

    def attack(self) -> None:
        """Attack most streams and pools as soon as the vault accepts the call, which is before any honest node."""
        for tactic, call in self._find_attacks():
            if self.random.random() < FEE_ATTACK_PROBABILITY:
                self.trace(tactic)
                self.ledger.try_send(call, self.account)

    def _find_attacks(self) -> Iterator[tuple[str, CallContract]]:
        state = self.ledger.latest_block.state
        vault = VaultReader(MemoryChain(self.ledger), AT_COST_VAULT)
        for execution, escrow in state.at_cost.escrows.items():
            for index in escrow.result_times:
                started = state.executions[execution].phase(index).started
                if started is not None and self._is_new(stream := (execution, index, started.attempt)):
                    yield "FALSE_RECOUNT", vault.build_call("recount", stream, [])
        for table, pool in state.at_cost.pools.items():
            if self.ledger.head.timestamp >= (pool.since_day + PAYOUT_DAYS) * DAY_S and self._is_new(table):
                timestamp = ReferenceTimestamp(table.reference_timestamp)
                members = state.table(OperatorSetId(table.avs, table.operator_set), timestamp)
                assert members is not None
                missed = dict.fromkeys(range(len(members.operators)), BPS)
                pool_table = PoolTable(table.avs, table.operator_set, timestamp, table.curve)
                yield "FALSE_ABSENCES", Pools(vault).build_payout_call(pool_table, members, 0, missed)

    def _is_new(self, target: object) -> bool:
        is_new = target not in self._seen
        self._seen.add(target)
        return is_new
