"""A short storm of real faults over a network of real processes. `make chaos` is the long one."""

import pytest
from e2e.chaos.plan import ALL, Plan
from e2e.chaos.run import run

pytestmark = pytest.mark.network


STORM_S = 30.0
LONGEST_S = 4.0


@pytest.mark.timeout(400)
async def test_chaos_run_with_every_fault_kind_violates_no_invariant() -> None:
    diary: list[str] = []
    plan = Plan(1, STORM_S, ALL, STORM_S / len(ALL), LONGEST_S)
    outcome = await run(plan, diary.append)
    told = "\n".join((*diary, *outcome.broken, str(outcome.logs)))
    assert not outcome.broken, told
    assert {strike.fault.kind for strike in outcome.struck} == ALL
    assert outcome.counts.completed == outcome.counts.executions, told
