"""`release publish` plans and applies the whole difference between a project and the chain."""

import asyncio
import json
import random
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from support.chain.real_safe import RealSafe
from support.chain.shared_chain import SharedChain
from support.projects.edited_projects import EMITTER, ETHER, Editor, Interrupted, every, on_event, open_editor
from typer.testing import CliRunner, Result

from hourglass import Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.contracts.schedule_marks import ScheduleMark
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.client import Client
from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts import budget
from hourglass.extensions.schedules.contracts.budget import DEFAULT_DEPOSIT_DAYS
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits, StartOccurrence, is_held
from hourglass.operations.cancelling import cancel_if_running
from hourglass.operations.closing.service import close_workflows
from hourglass.operations.declared.plan import describe_limits
from hourglass.operations.pay.credit import find_vaults
from hourglass.operations.pay.locks import find_locks, send_refund
from hourglass.operations.releases.rollback import roll_back
from hourglass.operations.releases.switching import SwitchOptions
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules
from hourglass.operations.schedules.owned import is_closed
from hourglass.operations.starting import start
from hourglass.workflow.release import release_of
from hourglass.workflow.schedules.terms import build_schedule, estimate_starts_per_day
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload, encode_event_payload

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("cached_reads")]

HOUR_S = 3_600
LIMITS = SpendingLimits(ETHER, 500 * 10**9)
LOGGER_CODE = "0x6040600060003760005160206020a100"
"""Logs the first word of its calldata as the topic, and the second as the data."""


@pytest.fixture
async def editor(
    fixed_hour_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Editor]:
    async with open_editor(fixed_hour_chain, tmp_path, monkeypatch) as opened:
        yield opened


async def run(editor: Editor, *words: str) -> Result:
    arguments = [*words, "-n", str(editor.folder / "network.yaml")]
    return await asyncio.to_thread(CliRunner().invoke, app, arguments, catch_exceptions=False)


async def create_by_hand(editor: Editor, name: str) -> None:
    creator = ScheduleCreator(editor.account, editor.account.address, name, LIMITS, ETHER)
    await creator.create(WorkflowStartRules((build_schedule("9h"),)))


async def test_a_dry_run_sends_nothing_and_shows_the_plan_of_a_switch(
    editor: Editor, monkeypatch: pytest.MonkeyPatch
) -> None:
    await editor.publish({"stream": [every(1)]})
    monkeypatch.chdir(editor.write({"stream": [every(1)]}, code=1))
    publish = "release", "publish", "--force", "--mirror", *editor.mirrors, "-o", "json"
    dry = await run(editor, *publish, "--dry-run")
    planned = json.loads(dry.stdout)
    assert (dry.exit_code, editor.sent, planned["dry run"], planned["registered"]) == (0, [], True, False)
    assert [step["step"].split()[0] for step in planned["plan"]] == ["Upload", "Register", "Hand"]
    async with Client.from_network(editor.folder / "network.yaml") as client:
        rollout = await client.publish(dry_run=True)
    assert (list(rollout.plan), editor.sent) == ([(31_337, step["step"]) for step in planned["plan"]], [])

    assert json.loads((await run(editor, *publish)).stdout)["plan"] == planned["plan"]
    assert editor.sent == ["announce", "registerWorkflow", "startNow", "cancel"]


async def test_without_declarations_a_script_needs_yes_only_to_end_something(
    editor: Editor, monkeypatch: pytest.MonkeyPatch
) -> None:
    editor.funding = "none"
    publish = "release", "publish", "--force", "--mirror", *editor.mirrors
    monkeypatch.chdir(editor.write({"job": [on_event(100), on_event(200)]}))
    with monkeypatch.context() as terminal:
        stdin = SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True), stdout=None, stderr=None)
        for module in ("release.app", "common.confirmation"):
            terminal.setattr(f"hourglass.cli.{module}.sys", stdin)
        terminal.setattr("typer.confirm", lambda *_, **__: False)
        assert ((await run(editor, *publish)).exit_code, editor.sent) == (1, [])
    assert (await run(editor, *publish, "--deposit", "1")).exit_code == 0
    rows = json.loads((await run(editor, "schedule", "list", "-o", "json")).stdout)
    assert sorted(row["filter"].split()[-1] for row in rows) == ["100", "200"]
    editor.write({"job": [on_event(100)]})
    assert ((await run(editor, *publish)).exit_code, editor.sent) == (2, [])


@pytest.mark.parametrize(
    ("funding", "is_aggregator_up"),
    [
        pytest.param("balance", True, id="served-balance"),
        pytest.param("none", False, id="unserved-none"),
        pytest.param("none", True, id="served-none", marks=pytest.mark.soak),
        pytest.param("balance", False, id="unserved-balance", marks=pytest.mark.soak),
    ],
)
async def test_each_event_starts_once_while_an_interrupted_publish_replaces_its_schedule(
    editor: Editor, funding: str, is_aggregator_up: bool
) -> None:
    account, emitted, editor.funding = editor.account, list[bytes](), funding
    other = TransactionSender(account.chain, editor.anvil.accounts[5])
    listing = account.chain.machine.encode_call("setAggregators", [str(other.account.address)])
    await account.send(CallContract(account.chain.state_machine, listing))
    await editor.anvil.request("anvil_setCode", str(EMITTER), LOGGER_CODE)
    await editor.publish({"job": [on_event(100)]}, deposit="1" if funding == "none" else None)

    async def serve() -> None:
        """Start events as an aggregator does."""
        for overview in await editor.schedules():
            assert overview.awaits is not None
            for event in (await account.schedules.scan_events((overview.awaits,), None)).occurrences:
                call = await account.schedules.prepare_start(event, other.account.address)
                if isinstance(call, StartOccurrence):
                    await other.send(call)

    async def emit_and_interrupt() -> None:
        call = CallContract(EMITTER, keccak(b"Requested(uint256)") + (300).to_bytes(32, "big"))
        emitted.append((await other.send(call)).tx_hash)
        if is_aggregator_up:
            await serve()
        if editor.sent[-1] in ("setLimits", "createForEventsFrom", "start"):
            raise Interrupted

    editor.after_transaction, switch = emit_and_interrupt, None
    while switch is None:
        assert len(emitted) < 20
        with suppress(Interrupted):
            switch = await editor.publish({"job": [on_event(200)]})
    await serve()

    events = [decode_event_payload(payload) for _, payload, _ in await editor.running("job")]
    assert Counter(event.transaction_hash for event in events if event) == Counter(emitted)
    old, new = await editor.schedules()
    assert await editor.active() == {("job", 200): 1}
    assert (old.balance_wei, old.sponsor, new.sponsor is not None) == (0, None, funding == "balance")


async def test_an_edit_that_is_undone_after_an_interruption_ends_the_hold(editor: Editor) -> None:
    address = (await editor.publish({"job": [every(1)]})).schedules[0].address
    await editor.account.send_owner_call(address, "setLimits", LIMITS.as_tuple())

    async def stop_at_the_hold() -> None:
        if editor.sent[-1] == "setLimits":
            raise Interrupted

    editor.after_transaction = stop_at_the_hold
    with pytest.raises(Interrupted):
        await editor.publish({"job": [every(2)]})
    editor.after_transaction = None
    shown = json.loads((await run(editor, "schedule", "show", str(address), "-o", "json")).stdout)
    assert (shown["state"], shown["lasts until"], "is on hold" in shown["why"]) == ("on hold", "", True)
    await editor.publish({"job": [every(1)]})
    (schedule,) = await editor.schedules()
    assert (schedule.is_active, schedule.limits) == (True, LIMITS)


async def test_streams_and_watchers_follow_their_schedules_successor(editor: Editor) -> None:
    first = await editor.publish({"stream": [every(1)], "keeper": [every(1, overlap="skip")]})
    await editor.account.send_owner_call(first.schedules[1].address, "startNow")
    second = await editor.publish({"stream": [every(2)], "keeper": [every(2, overlap="skip")]})
    for name, schedule in zip(("stream", "keeper"), second.schedules, strict=True):
        assert await editor.running(name) == [(schedule.address, b"", True)]

    third = await editor.publish({"stream": [every(2, b"eth")], "keeper": [every(2, b"eth", "skip")]})
    for name, schedule in zip(("stream", "keeper"), third.schedules, strict=True):
        assert await editor.running(name) == [(schedule.address, b"eth", True)]

    await editor.publish({"stream": [every(2, b"eth")], "keeper": []})
    assert await editor.running("keeper") == []
    await roll_back(editor.account, None, None, SwitchOptions(force=True))
    assert any("schedules of keeper were ended" in text for text in editor.notes.texts)


async def test_an_unmarked_schedule_is_claimed_only_for_an_event_in_a_changed_release(editor: Editor) -> None:
    account, editor.funding = editor.account, "none"
    project = {"job": [every(24), on_event(200)]}
    await editor.publish(project)
    terms, now = (account.address, "job"), (await account.chain.head()).timestamp
    earlier = Workflow("job")
    earlier.on_event(str(EMITTER), "Requested(uint256)", at_least=100)
    (event,) = earlier.awaited
    for call in (
        build_create_call(account.schedules.address, *terms, build_schedule("1h"), LIMITS, now, ETHER),
        build_create_for_events_call(account.schedules.address, *terms, event, LIMITS, ETHER),
    ):
        await account.send(call)
    await editor.publish(project)
    assert editor.sent == []
    assert sum("twice" in text and "hourglass schedule delete" in text for text in editor.notes.texts) == 2
    await editor.publish(project, code=1)
    assert await editor.active() == {("job", HOUR_S, b""): 1, ("job", 200): 1}

    for each in await editor.schedules():
        await account.send_owner_call(each.schedule, "setPaused", True)
    editor.funding = "own deposits"
    await editor.publish(project, code=1)
    assert (await editor.active(), len(await editor.schedules())) == ({}, 4)


SLOW_FUNDINGS = [pytest.param(each, marks=pytest.mark.soak) for each in ("own deposits", "--deposit", "none")]


@pytest.mark.parametrize("funding", ["balance", *SLOW_FUNDINGS])
async def test_replacing_a_paused_schedule_keeps_its_settings_and_starts_nothing(
    editor: Editor, funding: str
) -> None:
    account, deposit = editor.account, "2" if funding == "--deposit" else None
    editor.funding = "none" if deposit else funding
    first = await editor.publish(
        {"stream": ['every("1h", runs=3)']}, deposit="2" if editor.funding == "none" else None
    )
    old, chosen = first.schedules[0].address, SpendingLimits(ETHER // 2, 70 * 10**9, 1)
    await account.send_owner_call(old, "setLimits", chosen.as_tuple())
    await account.send_owner_call(old, "setPaused", True)
    await account.cancel_executions(old)

    async def check_and_interrupt() -> None:
        assert await editor.active() == {}
        if editor.sent[-1] in ("create", "setPaused", "setLimits"):
            raise Interrupted

    edited = {"stream": ['every("2h", runs=3)']}
    steps = (await editor.publish(edited, deposit=deposit, dry_run=True)).declared.steps
    hold, creation = (
        step.description for step in steps if step.description.startswith(("Put", "Create a sch"))
    )
    assert ("on hold" in hold, "for 1 remaining run" in creation, "It is paused" in creation) == (True,) * 3
    editor.after_transaction = check_and_interrupt
    for _ in range(10):
        with suppress(Interrupted):
            await editor.publish(edited, deposit=deposit)
            break
    editor.after_transaction = None
    assert editor.sent == []
    await editor.publish({"stream": ['every("3h", runs=3)']}, deposit=deposit)
    *ended, new = await editor.schedules()
    assert [is_closed(each.limits) for each in ended] == [True, True]
    assert (new.is_paused, new.limits, await editor.running("stream")) == (True, chosen, [])
    assert (new.balance_wei > 0) != (new.sponsor is not None)


async def test_an_edit_keeps_the_remaining_runs_unless_it_changes_them_and_revives_no_deleted_schedule(
    editor: Editor,
) -> None:
    async def publish(trigger: str) -> tuple[bool, int]:
        await editor.publish({"job": [trigger]})
        newest = (await editor.schedules())[-1]
        assert newest.limits is not None
        return newest.is_paused, newest.limits.runs

    await publish('every("1h", runs=3)')
    (first,) = await editor.schedules()
    await editor.anvil.mine_at(first.next_at)
    await editor.account.send_owner_call(first.schedule, "start")
    assert await publish('every("2h", runs=3)') == (False, 2)
    assert await publish('every("3h", runs=5)') == (False, 5)
    await run(editor, "schedule", "delete", str((await editor.schedules())[-1].schedule))
    assert await publish('every("4h", runs=5)') == (True, 5)
    assert any("was deleted" in text for text in editor.notes.texts)
    await publish('every("4h", runs=5)')
    assert editor.sent == []

    await run(editor, "schedule", "delete", str((await editor.schedules())[-1].schedule))
    await close_workflows(editor.account, ["job"])
    assert await publish('every("4h", runs=5)') == (False, 5)


async def test_removing_a_distant_start_replaces_the_schedule(editor: Editor) -> None:
    later = 'every("1h", starts=__import__("datetime").datetime.fromisoformat("2100-01-01T00:00Z"))'
    await editor.publish({"job": [later]})
    await editor.publish({"job": ['every("1h")']})
    old, new = await editor.schedules()
    assert is_closed(old.limits)
    assert new.next_at <= (await editor.account.chain.head()).timestamp + HOUR_S


async def test_waiting_events_start_only_if_they_match_the_new_trigger(editor: Editor) -> None:
    other = TransactionSender(editor.account.chain, editor.anvil.accounts[5])
    await editor.anvil.request("anvil_setCode", str(EMITTER), LOGGER_CODE)
    await editor.publish({"job": [on_event(100)]})

    async def emit(amount: int) -> None:
        await other.send(CallContract(EMITTER, keccak(b"Requested(uint256)") + amount.to_bytes(32, "big")))

    for trigger, starts in (
        (on_event(1_000), 1),
        (on_event(1_000).replace(str(EMITTER), "0x" + "71" * 20), 0),
    ):
        await emit(300)
        await emit(2_000)
        await editor.publish({"job": [trigger]})
        assert editor.sent.count("start") == starts
        assert sum(text.startswith("! 1 of the events") for text in editor.notes.texts) == 1


async def test_a_default_limit_that_follows_the_gas_price_needs_one_consent(editor: Editor) -> None:
    await editor.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(100 * 10**9))
    await editor.anvil.request("evm_mine")
    confirmations: list[bool] = []
    await editor.publish({"job": [every(1)]}, confirm=confirmations.append)
    (schedule,) = await editor.schedules()
    assert schedule.limits is not None
    assert schedule.limits.per_day_wei > 2 * ETHER // DEFAULT_DEPOSIT_DAYS
    shown = describe_limits(schedule.limits.per_day_wei, schedule.limits.max_gas_price_wei)
    assert (len(confirmations), sum(shown in text for text in editor.notes.texts)) == (1, 1)


async def test_a_schedule_with_the_earlier_default_limit_keeps_its_address_and_limit(
    editor: Editor, monkeypatch: pytest.MonkeyPatch
) -> None:
    await editor.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(20 * 10**9))
    await editor.anvil.request("evm_mine")
    project = {"job": ['every("*/5 * 1 * *")']}
    with monkeypatch.context() as earlier:
        # The default of 0.9.0 paid for an average day.
        earlier.setattr(budget, "count_peak_day_starts", estimate_starts_per_day)
        await editor.publish(project)
    (deployed,) = await editor.schedules()

    await editor.publish(project, code=1)
    assert editor.sent == ["announce", "registerWorkflow"]
    (kept,) = await editor.schedules()
    assert (kept.schedule, kept.limits, kept.is_active) == (deployed.schedule, deployed.limits, True)
    assert any("funding.schedules.per_day" in text for text in editor.notes.texts)


async def test_a_successors_equal_deposit_includes_the_old_schedules_refunds(editor: Editor) -> None:
    account, editor.funding = editor.account, "none"
    old = (await editor.publish({"job": [every(1)]}, deposit="2")).schedules[0].address
    await account.send_owner_call(old, "startNow")
    await account.cancel_executions(old)
    (vault,) = await find_vaults(account.chain)
    for lock in await find_locks([vault], [old]):
        await send_refund(account, lock)
    balance, credit = await account.chain.balance(old), await vault.credit(None, old)
    assert credit > 0
    await editor.publish({"job": [every(2)]})
    assert [each.balance_wei for each in await editor.schedules()] == [0, balance + credit]


async def test_a_trigger_keeps_one_schedule(editor: Editor) -> None:
    account, editor.funding, project = editor.account, "none", {"job": [every(9)]}
    first = (await editor.publish(project, deposit="1")).schedules[0].address
    await account.send_owner_call(first, "setPaused", True)
    await editor.publish(project, deposit="1")
    assert editor.sent == []

    await account.send_owner_call(first, "setPaused", False)
    creator = ScheduleCreator(account, account.address, "job", LIMITS, ETHER)
    timing = build_schedule("9h", overlap="start")
    for mark in ScheduleMark:
        await creator.create(WorkflowStartRules((timing,), mark=mark), again=True)
    await editor.publish(project)
    kept, surplus, manual = await editor.schedules()
    assert (kept.is_active, is_closed(surplus.limits), manual.is_active) == (True, True, True)
    assert any("twice" in text and f"delete {manual.schedule}" in text for text in editor.notes.texts)


async def test_a_workflow_that_is_started_on_demand_after_its_schedule_keeps_the_shared_money(
    editor: Editor,
) -> None:
    account, editor.funding = editor.account, "balance"

    async def start_on_demand() -> None:
        latest = await account.chain.latest_workflow(account.address, "job_x")
        assert latest is not None
        await cancel_if_running(account, await start(account.chain, account.sender, latest, b""))

    await editor.publish({"job_x": [every(1)]})
    await start_on_demand()
    await editor.publish({"job_x": []})
    await editor.publish({"job_y": [every(1)]}, project="job_x")
    assert (await close_workflows(account, ["job_y"], dry_run=True)).kept == ()
    assert any("count as unused" in text and "job_x" in text for text in editor.notes.texts)
    await start_on_demand()
    # The label alone does not make job_x a former workflow of this project.
    (kept,) = (await close_workflows(account, folder=editor.folder / "project")).kept
    assert "job_x (started within 30 days)" in kept.reason


async def test_a_safe_replaces_a_schedule_atomically_and_cancels_in_a_later_part(editor: Editor) -> None:
    chain, safe = editor.account.chain, await RealSafe.deploy(editor.anvil)
    allow = chain.machine.encode_call("authorizeWorkflowCreator", str(safe.address), True)
    await editor.account.send(CallContract(chain.state_machine, allow))
    async with Client.from_network(editor.folder / "network.yaml") as client:

        async def publish(workflows: dict[str, list[str]]) -> list[list[str]]:
            async with client.as_safe(safe.address, editor.folder) as batches:
                await client.publish(editor.write(workflows), force=True, mirrors=editor.mirrors)
            for batch in batches:
                await safe.execute_file(batch.file)
            return [[call.function for call in batch.calls] for batch in batches]

        await publish({"keeper": [every(1, overlap="skip")], "stream": [every(1)]})
        watching = editor.account.schedules.build_owner_call(
            (await editor.schedules())[0].schedule, "startNow"
        )
        await safe.execute([(watching.to, 0, watching.data)])
        first, *later = await publish({"keeper": [every(2, overlap="skip")]})
        assert (first.count("create"), first.count("setLimits"), "cancel" in first) == (1, 2, False)
        assert [part.count("cancel") for part in later] == [1, 1]
        assert await publish({"keeper": [every(2, overlap="skip")]}) == []
    assert await editor.active() == {("keeper", 2 * HOUR_S, b""): 1}
    assert await editor.running("keeper", safe.address) == [
        ((await editor.schedules())[-1].schedule, b"", True)
    ]
    assert await editor.running("stream", safe.address) == []


def choose_trigger(chance: random.Random, name: str) -> tuple[str, tuple[Any, ...]]:
    """Return a trigger's code, and the terms that `Editor.active` must find for it."""
    kind = chance.choice(["time", "event", "result"]) if name.startswith("job") else "time"
    if kind == "event":
        return on_event(at_least := chance.choice([0, 100, 200])), (at_least,)
    if kind == "result":
        return 'after("job_other", "job_other_run")', ("result of job_other: job_other_run",)
    hours, payload = chance.choice([1, 2, 3]), chance.choice([b"", b"a"])
    return every(hours, payload, "skip" if name.startswith("keeper") else "start"), (hours * HOUR_S, payload)


def edit(chance: random.Random, project: dict[str, dict[str, tuple[Any, ...]]]) -> None:
    """Add, remove or rename a workflow, or add, remove or change a trigger. The first workflow stays."""
    name = f"{chance.choice(['job', 'stream', 'keeper'])}_{chance.randrange(2)}"
    if name in project and chance.random() < 0.5:
        triggers = project.pop(name)
        if chance.random() < 0.5:
            project.setdefault(f"{name[:-1]}{1 - int(name[-1])}", triggers)
        return
    name = name if chance.random() < 0.4 else chance.choice(list(project))
    triggers = project.setdefault(name, {})
    if triggers and chance.random() < 0.7:
        del triggers[chance.choice(list(triggers))]
    if chance.random() < 0.8:
        triggers.update([choose_trigger(chance, name)])


async def require_match(
    editor: Editor, project: dict[str, dict[str, tuple[Any, ...]]], digest: bytes
) -> None:
    """Check that the chain runs what the project declares, and that the account's other schedules are untouched."""
    account = editor.account
    declared = Counter((name, *terms) for name, triggers in project.items() for terms in triggers.values())
    others = Counter([("job_other", HOUR_S, b""), ("job_first", 9 * HOUR_S, b"")])
    assert await editor.active() == declared + others
    for each in await editor.schedules():
        is_funded = each.balance_wei > 0 or each.sponsor is not None
        assert is_funded == each.is_active
        assert not (each.is_active and is_held(each.limits))
    for name in project:
        latest = await account.chain.latest_workflow(account.address, name)
        assert latest is not None
        assert release_of(latest.definition) == digest
    for name in ("stream_0", "stream_1", "keeper_0", "keeper_1"):
        payloads = {payload for _, payload in project.get(name, {}).values()}
        running = await editor.running(name)
        assert all(is_latest and payload in payloads for _, payload, is_latest in running), (name, running)
        if name.startswith("stream") and editor.funding != "none":
            assert sorted(payload for _, payload, _ in running) == sorted(payloads), name


SOAK = [pytest.mark.soak, pytest.mark.timeout(900)]


@pytest.mark.parametrize(
    ("seed", "rounds"), [(2, 3), *(pytest.param(seed, 12, marks=SOAK) for seed in range(3, 15))]
)
async def test_after_any_edits_the_chain_runs_what_is_declared_and_closing_leaves_no_money(
    editor: Editor, seed: int, rounds: int
) -> None:
    chance, account = random.Random(seed), editor.account
    editor.funding = ("none", "own deposits", "balance")[seed % 3]
    deposit = "2" if editor.funding == "none" else None
    await editor.publish({"job_other": [every(1)]}, deposit=deposit)
    await editor.publish({"job_first": []})
    await create_by_hand(editor, "job_first")
    project: dict[str, dict[str, tuple[Any, ...]]] = {"job_first": {}}

    async def interrupt_sometimes() -> None:
        if chance.random() < 0.15:
            raise Interrupted

    for code in range(rounds):
        for _ in range(chance.randint(1, 5)):
            edit(chance, project)
        workflows, switch = {name: list(triggers) for name, triggers in project.items()}, None
        editor.after_transaction = interrupt_sometimes
        while switch is None:
            with suppress(Interrupted):
                switch = await editor.publish(workflows, code, deposit=deposit)
        editor.after_transaction = None
        await require_match(editor, project, switch.digest)
        again = await editor.publish(workflows, code, deposit=deposit)
        assert (again.declared.steps, editor.sent) == ([], [])
        for each in await editor.schedules():
            if (
                each.is_active
                and each.workflow.startswith("keeper")
                and not await editor.running(each.workflow)
            ):
                await account.send_owner_call(each.schedule, "startNow")

    closer = replace(account, project=editor.folder / "project")
    await close_workflows(closer, folder=closer.project)
    assert await editor.active() == {("job_other", HOUR_S, b""): 1}
    closing = await close_workflows(closer, ["job_other"])
    for _ in range(3):
        if closing.pending:
            await editor.anvil.mine_at((closing.collect_at or (await account.chain.head()).timestamp) + 1)
            closing = await close_workflows(closer, folder=closer.project)
    assert (closing.pending, closing.kept, closing.failures) == ((), (), ())
    vault = await AtCostVault.current(account.chain)
    assert vault is not None
    standing = await vault.account(account.address)
    assert (standing.balance, standing.running, await vault.credit(None, account.address)) == (0, 0, 0)
    for each in await editor.schedules():
        assert (each.is_active, each.balance_wei, await vault.credit(None, each.schedule)) == (False, 0, 0)


async def test_a_revived_schedule_starts_no_event_from_the_time_when_it_had_ended(
    editor: Editor, monkeypatch: pytest.MonkeyPatch
) -> None:
    account, editor.funding = editor.account, "none"
    await editor.anvil.request("anvil_setCode", str(EMITTER), LOGGER_CODE)
    address = (await editor.publish({"job": [on_event(100)]}, deposit="1")).schedules[0].address
    monkeypatch.chdir(editor.folder)
    emitted = []
    for runs in ("0", "5"):
        assert (await run(editor, "schedule", "limit", str(address), "--runs", runs)).exit_code == 0
        call = CallContract(EMITTER, keccak(b"Requested(uint256)") + (300).to_bytes(32, "big"))
        emitted.append((await account.send(call)).tx_hash)
    (overview,) = await editor.schedules()
    scan = await account.schedules.scan_events((overview.awaits,), None)
    assert overview.is_active
    assert [each.event.transaction_hash for each in scan.occurrences] == emitted[1:]


async def test_a_changed_trigger_starts_the_waiting_events_that_an_aggregator_would(editor: Editor) -> None:
    account, other = editor.account, TransactionSender(editor.account.chain, editor.anvil.accounts[5])
    await editor.anvil.request("anvil_setCode", str(EMITTER), LOGGER_CODE)
    await editor.publish({"job": [on_event(100)]})
    (old,) = await editor.schedules()

    async def emit(age_s: int = 0) -> StartingEvent:
        await other.send(CallContract(EMITTER, keccak(b"Requested(uint256)") + (2_000).to_bytes(32, "big")))
        scan = await account.schedules.scan_events((old.awaits,), (await account.chain.head()).number)
        await editor.anvil.request("evm_increaseTime", age_s)
        await editor.anvil.request("evm_mine")
        return scan.occurrences[-1].event

    too_old, waiting, by_hand = await emit(17 * HOUR_S), await emit(8 * HOUR_S), await emit()
    version = await account.chain.latest_workflow(account.address, "job")
    await start(account.chain, account.sender, version, encode_event_payload(by_hand))
    await editor.publish({"job": [on_event(1_000)]})
    initiators = EvmInitiators(account.chain)
    starters = [await initiators.event_starter(old.schedule, each) for each in (too_old, waiting, by_hand)]
    assert list(map(any, starters)) == [False, True, False]
