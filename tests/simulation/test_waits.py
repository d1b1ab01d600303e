"""Branches that wait, on production nodes that reboot."""

import asyncio

import pytest
from meaning.comparison import following
from simulation.keeper_network import CONSUMER, POOL, QUORUM, now, simulate

from hourglass import Context, Workflow, at_time, call_returns_true, chain_event, delivered
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, MemoryConsumer
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.rules import Rules

APPROVED = chain_event(POOL, "Approved(uint256)")
LAUNCH = {"confirmations": 2, "is_committed": True}


@pytest.fixture(autouse=True)
def _rules_2():
    with following(Rules.CHECKED):
        yield


def review(when=APPROVED, timeout="10m"):
    workflow = Workflow("review", **QUORUM)

    @workflow.when(when, timeout=timeout)
    async def pay(ctx: Context) -> list[int]:
        return [ctx.awaited.args("Approved(uint256)")[0], ctx.chain.block - ctx.awaited.block]

    @workflow.otherwise(pay)
    async def reject(ctx: Context) -> bool:
        return True

    return workflow


def approve(run, amount=7):
    run.network.ledger.emit_log(POOL, APPROVED.topics, amount.to_bytes(32))


def results(run):
    states = {phase: run.executions[0].phase(phase.index) for phase in run.workflow.phases}
    return {
        phase.name: "placeholder"
        if state.completed.result == SKIPPED_RESULT
        else phase.result_type.decode(state.completed.result)
        for phase, state in states.items()
        if state.completed
    }


def attempts(run):
    return [
        state.started.attempt if (state := run.executions[0].phase(phase.index)).started else 0
        for phase in run.workflow.phases
    ]


async def at(time_s, action, *arguments):
    await asyncio.sleep(time_s - now())
    action(*arguments)


async def reboot_two_in_turn(run):
    await asyncio.sleep(140)
    for operator in (0, 1):
        await run.reboot(operator, 90, keeps_disk=False)


async def lose_the_quorum(run, from_s, until_s):
    await asyncio.sleep(from_s - now())
    await asyncio.gather(*(run.reboot(operator, until_s - from_s, True) for operator in (0, 1)))


def test_an_approval_counts_at_once_after_two_operators_have_lost_their_journals():
    async def script(run):
        await reboot_two_in_turn(run)
        await at(360, approve, run)

    run = simulate(review(timeout="1d"), 480, script, **LAUNCH)
    assert (results(run), attempts(run)) == ({"pay_wait": True, "pay": [7, 0]}, [1, 1, 0])


def test_the_alternative_runs_once_the_time_has_passed_and_a_later_event_does_not_count():
    run = simulate(review(timeout="2m"), 260, lambda run: at(140, approve, run), **LAUNCH)
    assert (results(run), attempts(run)) == ({"pay_wait": False, "reject": True}, [1, 0, 1])


def test_operators_that_may_have_signed_true_sign_false_only_in_the_next_attempt():
    run = simulate(review(timeout="6m"), 820, reboot_two_in_turn, confirmations=2)
    assert (results(run), attempts(run)) == ({"pay_wait": False, "reject": True}, [2, 0, 1])


@pytest.mark.parametrize(
    ("approved_at", "expected"),
    [(50, {"pay_wait", "pay"}), (100, {"pay_wait", "reject"})],
    ids=["within the window", "after the window"],
)
def test_an_outage_over_the_deadline_does_not_change_how_a_wait_ends(approved_at, expected):
    async def script(run):
        await asyncio.gather(lose_the_quorum(run, 40, 330), at(approved_at, approve, run))

    run = simulate(review(lambda ctx: APPROVED, timeout="1m"), 520, script, confirmations=2)
    assert (results(run).keys(), attempts(run)[0]) == (expected, 2)
    if "pay" in expected:
        amount, blocks_later = results(run)["pay"]
        assert (amount, blocks_later > 25) == (7, True), "an old event is seen, but not its block's state"


def test_a_function_that_raises_fails_the_execution_instead_of_skipping_its_branch():
    workflow = Workflow("broken", **QUORUM)

    @workflow.when(lambda ctx: at_time(1 // len(ctx.payload)), timeout="10s", attempts=1)
    async def pay(ctx: Context) -> bool:
        return True

    assert simulate(workflow, 360, **LAUNCH).statuses == ["FAILED", "TIMED_OUT", "PENDING"]


@pytest.mark.parametrize(
    ("is_delivered", "expected"),
    [(True, {"confirm": False, "close": 1}), (False, {"confirm": "placeholder", "alert": 2})],
)
def test_a_branch_that_waits_for_a_delivery_needs_no_further_phase(is_delivered, expected):
    workflow = Workflow("guard", **QUORUM)

    @workflow.immediate(timeout="1m", deliver_to=CONSUMER)
    async def pause(ctx: Context) -> bool:
        return True

    @workflow.when(delivered(pause), timeout="90s")
    async def confirm(ctx: Context) -> bool:
        return False

    @workflow.immediate(after=[confirm], timeout="1m")
    async def close(ctx: Context) -> int:
        return 1

    @workflow.otherwise(confirm)
    async def alert(ctx: Context) -> int:
        return 0 if ctx.has_result(confirm) else 2

    def revert(_result, _before):
        raise ConsumerReverted(b"")

    async def script(run):
        if not is_delivered:
            run.network.ledger.code[CONSUMER] = MemoryConsumer(revert)

    run = simulate(workflow, 260, script, **LAUNCH)
    assert (run.statuses[0], results(run)) == ("COMPLETED", {"pause": True, **expected})


@pytest.mark.parametrize("moment", ["before the wait", "after the wait"])
def test_a_watcher_acts_once_although_its_next_window_began_before_its_response_was_delivered(moment):
    workflow = Workflow("keeper", **QUORUM)
    workflow.every("12s")

    @workflow.when(call_returns_true(POOL, "isDue()(bool)"), timeout="1h", deliver_to=CONSUMER)
    async def act(ctx: Context) -> int:
        return 7

    async def script(run):
        ledger = run.network.ledger

        def pool_at(number):
            (block,) = ledger.stored_blocks(number, number)
            return {"isDue()(bool)": not block.state.processed_results}

        def has_result(number, index):
            return len(run.executions) > number and run.executions[number].phase(index).completed

        def accept_late(*_):
            if len(run.executions) < 2 or (moment == "after the wait" and not has_result(1, 0)):
                raise ConsumerReverted(b"")

        ledger.contracts = build_mock_contracts({POOL: pool_at})
        ledger.code[CONSUMER] = MemoryConsumer(judge=accept_late)
        awaited, down_s = ((0, act.index), 60) if moment == "before the wait" else ((1, 0), 305)
        while not has_result(*awaited):
            await asyncio.sleep(0.1)
        await lose_the_quorum(run, now(), now() + down_s)
        await asyncio.sleep(120)

    run = simulate(workflow, 0, script, confirmations=2)
    assert len(run.executions) > 1
    assert len(run.network.ledger.latest_block.state.processed_results[CONSUMER]) == 1
