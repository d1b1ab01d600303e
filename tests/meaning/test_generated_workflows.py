"""Generated workflows are refused at load, or run exactly the phases that the reference interpreter names.

`EFFORT=1` checks 22,000 workflows on the in-memory chain, and 600 on the real contract.
"""

import asyncio

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from meaning.comparison import compare
from meaning.execution import MemoryMachine
from meaning.generators import any_workflows, ordinary_workflows, waiting_workflows
from support.effort import EFFORT, share
from twins.pair import open_pair

from hourglass.workflow.rules import Rules

SEEDS = st.integers(0, 2**32)
WORKFLOWS = {
    "ordinary": ordinary_workflows(),
    "any": st.tuples(any_workflows(), st.none()),
    "waiting": st.tuples(waiting_workflows(), st.none()),
}


def check_generated(kind, rules, examples, run):
    @settings(max_examples=examples, deadline=None, suppress_health_check=list(HealthCheck))
    @given(WORKFLOWS[kind], SEEDS)
    def check(workflow, seed):
        steps, paths = workflow
        run(lambda machine: compare(machine, steps, rules, seed, paths))

    check()


@pytest.mark.timeout(300 + 3_600 * EFFORT)
@pytest.mark.parametrize(
    ("kind", "rules", "whole"),
    [
        ("ordinary", Rules.CHECKED, 5_000),
        ("any", Rules.CHECKED, 8_000),
        ("waiting", Rules.CHECKED, 2_000),
        ("ordinary", Rules.UNSTATED, 2_000),
        ("any", Rules.UNSTATED, 5_000),
    ],
)
def test_a_workflow_runs_as_the_interpreter_says_on_the_in_memory_chain(kind, rules, whole):
    with asyncio.Runner() as runner:
        check_generated(kind, rules, share(whole), lambda check: runner.run(check(MemoryMachine())))


@pytest.mark.processes
@pytest.mark.timeout(300 + 3_600 * EFFORT)
@pytest.mark.parametrize("kind", WORKFLOWS)
def test_a_workflow_runs_as_the_interpreter_says_on_the_real_contract(kind):
    async def check_on_new_chains(check):
        await pair.reset()
        await check(pair)

    with asyncio.Runner() as runner:
        opened = open_pair()
        pair = runner.run(opened.__aenter__())
        try:
            check_generated(
                kind, Rules.CHECKED, share(200), lambda check: runner.run(check_on_new_chains(check))
            )
        finally:
            runner.run(opened.__aexit__(None, None, None))
