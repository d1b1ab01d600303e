"""Follows a life on two chains, and adds the judgement of the destination chain's gas to that of `real/`."""

from contextlib import closing, contextmanager
from unittest.mock import patch

from aggregator.extensions.tables.audit import TableAuditWork
from aggregator.extensions.tables.refresh_rule import REPAID_PERCENT
from hourglass.testing.life.chain.evm import Evm
from hourglass.testing.life.faults import KINDS
from hourglass.testing.life.running import start_anvil
from life.bill import LEAST_REIMBURSED
from life.chain import now
from life.launch import BLOCK_S, MINUTE
from life.real.judge import Judge
from life.two_chains import handovers
from life.two_chains.destination import DELIVERY, DESTINATION_ID, HANDOVER, WASTED, Destination
from life.two_chains.faults import list_kinds

AFTERMATH_S = 10 * MINUTE
"""The time after an obstacle in which both aggregators may find the same work overdue."""


class TwoChainJudge(Judge):
    def __init__(self, evm, seed, trace):
        super().__init__(handovers.HandedOverTables, seed, trace)
        self.destination = Destination(evm, self.log)

    async def deploy_destinations(self, world):
        await self.destination.deploy(world)

    def list_destinations(self, rpc_url):
        return (self.destination.connect(rpc_url),)

    def record_skip(self, seconds):
        super().record_skip(seconds)
        # A skip can interrupt an audit's poll, which would then seem to have taken the whole time.
        nodes = (machine.node for machine in self.world.aggregators if machine.node is not None)
        for job in (job for node in nodes for job in node.jobs if isinstance(job, TableAuditWork)):
            if job.incomplete_since is not None and now() - job.incomplete_since < BLOCK_S:
                job.incomplete_since += seconds

    def finish(self):
        self.tables.read_latest()
        super().finish()
        for relayed in self.destination.relayed:
            self.verdict.counts.update(
                {"transactions": len(relayed.kinds), "reverted": relayed.kinds.count(WASTED)}
            )
            if text := self._find_wrong_bill(relayed):
                self.verdict.add_fault("wrong bill", relayed.time, text)

    def _find_wrong_bill(self, relayed):
        costs_wei = relayed.costs_wei
        if not self._excuses_waste(relayed):
            return "a transaction on the destination chain was wasted"
        least_wei = costs_wei[DELIVERY] * LEAST_REIMBURSED
        if not self._follows(relayed.time, handovers.DESTINATION_VERIFIER_LOW):
            least_wei += costs_wei[HANDOVER] * REPAID_PERCENT / 100
        if least_wei <= relayed.repaid_wei <= costs_wei[DELIVERY] + costs_wei[HANDOVER]:
            return None
        return f"the destination chain repaid {relayed.repaid_wei:,} wei for gas that cost {dict(costs_wei)}"

    def _excuses_waste(self, relayed):
        """A dropped transaction leaves a gap in its sender's nonces, which the sender fills when it next sends."""
        if self._follows(relayed.time, *handovers.OBSTACLES, handovers.DESTINATION_LAGS):
            return True
        dropped = self.destination.dropped
        gaps = [
            (time, sender) for time, sender in dropped if time < relayed.time and sender == relayed.sender
        ]
        wasted = relayed.kinds.count(WASTED)
        for gap in gaps[:wasted]:
            dropped.remove(gap)
        return wasted <= len(gaps)

    def _follows(self, time, *causes):
        periods = (period for period in self.truth.periods if period.cause in causes)
        return any(period.start <= time <= period.end + AFTERMATH_S for period in periods)


@contextmanager
def open_two_chain_judge(tables, seed, trace):
    """Start the destination chain, replace the faults in `KINDS`, and yield the judge."""
    assert tables == "own", "only an AVS's own tables are handed over"
    with (
        start_anvil(DESTINATION_ID) as anvil,
        closing(Evm(anvil.rpc_url)) as evm,
        patch.dict(KINDS, list_kinds(), clear=True),
    ):
        yield TwoChainJudge(evm, seed, trace)
