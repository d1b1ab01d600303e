"""`status` and an aggregator's health advise a handover or a reset on a destination chain, and never a refresh."""

import pytest

from aggregator.tables.outlook import TableNeed, TableOutlook
from hourglass.certificate.table_rule import Remedy, TableFacts, TableLimits
from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.chain.quorum_limits import DAY_S, OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.extensions.services.facts import TableUse
from hourglass.extensions.services.health import ServiceState
from hourglass.extensions.services.rules.starts import judge_table_use
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainId, OperatorSetId

BASE = ChainId(8_453)


@pytest.mark.parametrize(
    ("age_s", "reason", "remedy"),
    [
        (4 * DAY_S, Reason.TABLE_OVERDUE, Remedy.HAND_OVER),
        (OWN_TABLE_LIFETIME_S, Reason.TABLE_OVERDUE, Remedy.HAND_OVER),
        (OWN_TABLE_LIFETIME_S + 1, Reason.TABLE_STALE, Remedy.RESET),
    ],
)
async def test_a_late_table_needs_a_handover_until_it_expires_and_then_a_reset(age_s, reason, remedy):
    facts = TableFacts(
        as_of=1 + age_s,
        timestamp=1,
        latest=1,
        total_stake=1,
        staleness_s=OWN_TABLE_LIFETIME_S,
        interval_s=REFRESH_INTERVAL_S,
        is_own=True,
        is_handed_over=True,
    )

    async def read_table(_table):
        return facts

    async def list_needs():
        return [TableNeed(OperatorSetId(LOCAL_AVS, 1), "A feed", chain_id=BASE)]

    outlook = TableOutlook({BASE: read_table}, [list_needs])
    await outlook.refresh()
    use = TableUse("A feed", facts, TableLimits())
    problems = [*outlook.warnings(), *judge_table_use(use, ServiceState.UNHEALTHY)]
    assert [(problem.reason, problem.advice) for problem in problems] == [(reason, remedy.value)] * 2


def test_a_chain_without_a_table_needs_a_reset():
    use = TableUse("A feed", None, TableLimits(), is_handed_over=True)
    (problem,) = judge_table_use(use, ServiceState.UNHEALTHY)
    assert (problem.reason, problem.advice) == (Reason.TABLE_UNAVAILABLE, Remedy.RESET.value)
