"""Aggregators move a watcher or a stream to a new operator table once its own has lost its quorum."""

import asyncio
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock, Mock

import pytest
from simulation.keeper_network import CONSUMER, POOL, QUORUM, Run, keeper, now, simulate
from simulation.unequal_network import SET

from agent.signer.signer import OperatorKeys
from aggregator import node as aggregator_node
from aggregator.extensions.schedules.jobs.renewals import RenewalWork
from aggregator.extensions.schedules.metrics import schedule_metric_families
from hourglass import Context, Workflow
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.calls import CallContract, RegisterWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.acceptance import TableId
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.port import StartRejection
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.reasons import Reason
from hourglass.records.stream_health import describe_problems
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.fakes.chain.chain import read_memory_table
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.schedule_state import RENEWALS, renewal_account_address
from hourglass.testing.memory_settings import operator_table_rows
from hourglass.workflow.identifiers import OperatorSetId


async def change_operators(run: Run, *, removed: int, stopped: int) -> None:
    """Publish a table without the first operators, and stop the first agents."""
    await asyncio.sleep(30)
    ledger = run.network.ledger
    ledger.publish_table(SET, ledger.latest_block.state.tables[SET][-1].operators[removed:], after_s=1)
    for agent in run.network.agents[:stopped]:
        await agent.stop()


def fund_renewals(run: Run) -> None:
    ledger, admin = run.network.ledger, run.network.admin
    create = load_contract("Renewals").encode_call("create", (2**63, 2**63, 1))
    trust = load_contract("Deliveries").encode_call(
        "setStarter", renewal_account_address(admin.address), True
    )
    ledger.send(CallContract(RENEWALS, create, 2**63), admin)
    ledger.send(CallContract(MemoryDeliveries(run.network.aggregator.chain).address, trust), admin)


def statuses(run: Run) -> list[str]:
    return [execution.status.name for execution in run.executions]


@pytest.mark.parametrize("removed", [2, 1], ids=["two leave", "one leaves and one is down"])
def test_a_watcher_acts_once_under_the_new_table_and_continues(removed: int) -> None:
    workflow = keeper(lambda: [7] if 48 <= now() < 132 else [], is_scheduled=True)
    run = simulate(workflow, 160, lambda run: change_operators(run, removed=removed, stopped=2))
    assert statuses(run) == ["CANCELLED", "COMPLETED", "RUNNING"]
    assert len(run.times("Delivered")) == 1


def test_an_hourly_watcher_moves_before_it_stalls() -> None:
    workflow = keeper(list, is_scheduled=True, interval="1h", timeout="1d")
    run = simulate(workflow, 110, lambda run: change_operators(run, removed=2, stopped=2))
    assert statuses(run) == ["CANCELLED", "RUNNING"]


@pytest.mark.parametrize(("removed", "stopped"), [(1, 1), (0, 2)], ids=["quorum left", "no quorum in either"])
def test_a_table_that_would_not_help_costs_no_restart(removed: int, stopped: int) -> None:
    workflow = keeper(list, is_scheduled=True)
    run = simulate(workflow, 110, lambda run: change_operators(run, removed=removed, stopped=stopped))
    assert statuses(run) == ["RUNNING"]


@pytest.mark.parametrize(
    ("is_trusted", "stopped", "expected"),
    [(False, 0, "RUNNING"), (True, 0, "CANCELLED"), (False, 2, "CANCELLED")],
)
def test_a_working_watcher_moves_only_to_a_trusted_version(
    is_trusted: bool, stopped: int, expected: str
) -> None:
    latest = keeper(list, timeout="2h").compile()

    async def script(run: Run) -> None:
        ledger = run.network.ledger
        policy = Mock(call=lambda data: (is_trusted or data[4:] != definition_hash(latest)).to_bytes(32))
        ledger.contracts = {
            **build_mock_contracts({CONSUMER: {"policy()(address)": str(POOL)}}),
            POOL: policy,
        }
        await change_operators(run, removed=2, stopped=stopped)
        ledger.send(RegisterWorkflow(latest), run.network.admin)

    assert statuses(simulate(keeper(list, is_scheduled=True), 130, script))[0] == expected


@pytest.mark.usefixtures("no_confirmations")
def test_a_stalled_stream_is_replaced_by_the_renewal_account_and_its_alert_ends() -> None:
    ticker = Workflow("ticker")

    @ticker.continuous(**QUORUM, interval="12s", timeout="1h", keep="latest")
    async def price(ctx: Context) -> int:
        return 7

    async def script(run: Run) -> None:
        fund_renewals(run)
        await change_operators(run, removed=2, stopped=2)
        await asyncio.sleep(60)
        await run.record_alerts(130)

    run = simulate(ticker, 130, script)
    assert statuses(run) == ["RUNNING", "RUNNING"]
    assert run.tick_times[-1] >= 120
    assert not run.alerts


@pytest.mark.parametrize("is_scheduled", [False, True])
def test_a_workflow_with_only_an_until_stream_completes_once_for_one_alarm(is_scheduled: bool) -> None:
    solo = Workflow("solo")

    @solo.continuous(**QUORUM, interval="12s", timeout="1h", until=True)
    async def scan(ctx: Context) -> bool:
        return 220 < now() < 250

    if is_scheduled:
        solo.every("12s")

    async def script(run: Run) -> None:
        fund_renewals(run)
        await change_operators(run, removed=1, stopped=1)
        await run.reboot(1, 90, True)

    assert len(simulate(solo, 290, script).times("WorkflowCompleted")) == 1


@pytest.mark.parametrize(
    ("rejecting", "expected"), [(31_337, ["CANCELLED", "RUNNING"]), (8_453, ["RUNNING"])]
)
def test_only_the_source_chains_rejection_restarts_a_watcher(
    rejecting: int, expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def script(run: Run) -> None:
        async def read(chain_id: int, table: TableId) -> TableFacts:
            facts = await read_memory_table(run.network.aggregator.chain, table)
            facts = replace(facts, resumed_at=facts.latest)  # A guard's resume is no rejection.
            return replace(facts, is_disabled=chain_id == rejecting and facts.timestamp < facts.latest)

        checks = {chain_id: partial(read, chain_id) for chain_id in (31_337, 8_453)}
        monkeypatch.setattr(
            aggregator_node, "Contracts", partial(aggregator_node.Contracts, table_checks=checks)
        )
        await run.network.aggregator.stop()
        run.start_aggregator()
        await change_operators(run, removed=0, stopped=0)
        await asyncio.sleep(50)
        await run.record_alerts(110)

    run = simulate(keeper(list, is_scheduled=True), 110, script)
    assert statuses(run) == expected
    assert not run.alerts


def test_an_alarm_during_a_restarts_simulation_prevents_the_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    prepare, alarm = MemoryRenewals.prepare_restart, []

    async def script(run: Run) -> None:
        async def prepare_until_alarm(*arguments: object) -> object:
            ready = await prepare(*arguments)
            alarm.append(7)
            while not any("alarm" in stream["health"] for stream in run.node.report.streams()):
                await asyncio.sleep(0.01)
            return ready

        monkeypatch.setattr(MemoryRenewals, "prepare_restart", prepare_until_alarm)
        await change_operators(run, removed=2, stopped=0)

    assert statuses(simulate(keeper(alarm.copy, is_scheduled=True), 140, script))[0] == "COMPLETED"


async def admit(run: Run, *stakes: int) -> list[OperatorKeys]:
    """Publish a table with further operators, whose agents do not run yet."""
    await asyncio.sleep(30)
    newcomers = [operator_keys(new_account(), [SET], ()) for _ in stakes]
    rows = operator_table_rows(SET, [*[20] * 5, *stakes], [keys for _, keys in run.signers] + newcomers)
    run.network.ledger.publish_table(SET, rows, after_s=1)
    return newcomers


def test_watcher_is_disarmed_until_a_required_new_operator_responds() -> None:
    async def script(run: Run) -> None:
        (newcomer,) = await admit(run, 60)
        await run.record_alerts(150)
        assert run.alerts.keys() == {"HourglassStreamDisarmed"}
        health = run.node.report.streams()[0]["health"]
        (silent,) = health["action_lacks"]
        assert "an answer from Nora." in describe_problems(health, {silent: "Nora"})[0].summary
        run.start_agent(newcomer, run.workflow, 0.05)
        await asyncio.sleep(30)
        assert not describe_problems(run.node.report.streams()[0]["health"], {})

    assert simulate(keeper(lambda: [7] if now() > 200 else [], is_scheduled=True), 260, script).times(
        "Delivered"
    )


@pytest.mark.parametrize("interval_s", [12, 120])
def test_newcomers_whose_agents_run_raise_no_alert_even_after_an_aggregators_restart(interval_s: int) -> None:
    async def script(run: Run) -> None:
        for newcomer in await admit(run, 34, 34):
            run.start_agent(newcomer, run.workflow, 0.05)
        await run.record_alerts(150 + 3 * interval_s)
        await run.network.aggregator.stop()
        run.start_aggregator()
        await run.record_alerts(250 + 6 * interval_s)

    run = simulate(keeper(list, is_scheduled=True, interval=interval_s, timeout="1h"), 0, script)
    assert statuses(run) == ["RUNNING"]
    assert not run.alerts


def test_a_reboot_beside_a_silent_newcomer_alerts_and_the_watcher_acts_once_it_answers() -> None:
    async def script(run: Run) -> None:
        (newcomer,) = await admit(run, 60)
        await asyncio.gather(run.reboot(0, 90, True), run.reboot(1, 90, True))
        await asyncio.sleep(30)
        await run.record_alerts(240)
        assert run.alerts.keys() & {"HourglassStreamDisarmed", "HourglassStreamNotStarted"}
        run.start_agent(newcomer, run.workflow, 0.05)

    assert simulate(keeper(lambda: [7] if now() > 280 else [], is_scheduled=True), 350, script).times(
        "Delivered"
    )


@pytest.mark.parametrize(("answers", "expected"), [(False, ["RUNNING"]), (True, ["CANCELLED", "RUNNING"])])
def test_a_reboot_moves_a_watcher_only_if_the_newcomer_answers(answers: bool, expected: list[str]) -> None:
    async def script(run: Run) -> None:
        (newcomer,) = await admit(run, 60)
        if answers:
            run.start_agent(newcomer, run.workflow, 0.05)
        await asyncio.gather(run.reboot(0, 90, True), run.reboot(1, 90, True))

    run = simulate(keeper(list, is_scheduled=True), 260, script)
    assert statuses(run) == expected
    assert run.tick_times[-1] > 240


def test_a_rejected_renewal_exports_its_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    jobs = []

    async def reject(job: RenewalWork, item: object) -> StartRejection:
        jobs.append(job)
        return StartRejection(Reason.SCHEDULE_UNPAID, "DailyLimitReached(1, 2)")

    monkeypatch.setattr(RenewalWork, "_prepare", reject)
    simulate(keeper(list, is_scheduled=True), 110, lambda run: change_operators(run, removed=2, stopped=2))
    due = next(schedule_metric_families(None, jobs[0].pending_items()))
    assert [each.labels for each in due.samples if each.value] == [
        {"state": "failing", "reason": "daily_limit"}
    ]


def test_a_renewal_that_cannot_be_sent_counts_as_failing_during_retries() -> None:
    failing = []

    async def script(run: Run) -> None:
        await change_operators(run, removed=2, stopped=2)
        (job,) = (job for job in run.node.jobs if isinstance(job, RenewalWork))

        async def fail(call: object) -> None:
            due = next(schedule_metric_families(None, job.pending_items()))
            failing.append([sample.labels for sample in due.samples if sample.value])
            raise ChainError(Reason.CHAIN_UNREACHABLE)

        job.send = fail

    simulate(keeper(list, is_scheduled=True), 130, script)
    assert failing[:2] == [[], [{"state": "failing", "reason": "transaction"}]]


def test_a_lost_race_pauses_only_that_schedules_renewals(monkeypatch: pytest.MonkeyPatch) -> None:
    process, tried = RenewalWork.process_item, []

    async def lose(call: object) -> None:
        error = RevertedError(Reason.NOT_DUE, "NotWatching")
        error.was_mined = True
        raise error

    async def race(job: RenewalWork, item: object) -> None:
        job.send = lose
        tried.append((job, item))
        await process(job, item)

    monkeypatch.setattr(RenewalWork, "process_item", race)
    simulate(keeper(list, is_scheduled=True), 110, lambda run: change_operators(run, removed=2, stopped=2))
    ((job, item),) = tried
    other = replace(item, stream=item.stream._replace(starter=new_account().address))
    assert job.earliest_start_time(other) < 110 < job.earliest_start_time(item)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"until": True}, ["renewed", "NoNewerTable"] * 2),
        ({"keep": "latest"}, ["NotWatching"] * 4),
        ({"updates": 100}, ["NotWatching"] * 4),
    ],
)
def test_a_schedule_renews_only_a_watcher_and_once_for_each_sets_table(
    options: dict[str, object], expected: list[str]
) -> None:
    workflow, other_set, outcomes = Workflow("keeper"), OperatorSetId(SET.avs, 2), []

    @workflow.continuous(**QUORUM, interval="12s", timeout="1h", until=True)
    async def scan(ctx: Context) -> int:
        return 0

    @workflow.continuous(**QUORUM | {"operator_set": 2}, interval="12s", timeout="1h", **options)
    async def other(ctx: Context) -> int:
        return 0

    async def script(run: Run) -> None:
        ledger, admin, contract = run.network.ledger, run.network.admin, load_contract("TimedSchedule")
        (schedule,), (table,) = ledger.latest_block.state.schedules, ledger.latest_block.state.tables[SET]
        ledger.publish_table(other_set, table.operators)
        ledger.send(RegisterWorkflow(workflow.compile()), admin)
        ledger.send(CallContract(schedule, contract.encode_call("startNow")), admin)
        ledger.mine(12)
        for operator_set in (SET, other_set):
            ledger.publish_table(operator_set, table.operators)
            for _ in range(2):
                call = CallContract(schedule, contract.encode_call("renew", run.executions[-1].execution_id))
                try:
                    ledger.simulate(call, admin.address, ledger.latest_block)
                except RevertedError as error:
                    outcomes.append(error.error_name)
                else:
                    outcomes.append("renewed")
                    ledger.send(call, admin)
                    ledger.mine(12)

    simulate(keeper(list, is_scheduled=True), 0, script)
    assert outcomes == expected


def test_a_watcher_causes_no_read_of_a_renewal_account(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MemoryRenewals, "account_of", read := AsyncMock())
    assert simulate(keeper(list, is_scheduled=True), 70).tick_times
    read.assert_not_called()
