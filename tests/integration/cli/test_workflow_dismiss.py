"""`hourglass status` accounts for events on the real contracts, and `workflow cancel --dismiss` gives them up."""

import asyncio
import json
from dataclasses import replace

from integration.cli.test_workflow_retry import Author, Service, author, call, newcomer
from support.chain.real_safe import RealSafe
from support.chain.released_schedules import FIRST, deploy_schedules_build
from support.chain.resumes import DESK, EXPIRING, OWED, break_off, calling, new_workflow
from support.chain.retries import CONSUMER, EMITTER, LIMITS, OPENED, PAY, PAYOUT, RAINFALL, cover
from support.chain.safe_commands import SafeUser, functions
from support.chain.shared_chain import evm
from support.providers.loopback import serve_provider
from support.providers.profiles import ALCHEMY_FREE, UNLIMITED
from support.providers.provider import Provider

from hourglass.chain.calls import CallContract, RegisterWorkflow
from hourglass.chain.encoding.calldata import encode_calldata
from hourglass.chain.endpoints import one_reading
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.cli.workflow import dismiss as command
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.operations.services import dismissing
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.starting_event import MAX_DATA_BYTES, AwaitedResult

__all__ = ["author", "newcomer"]

OUTCOMES = "acted", "not_needed", "in_progress", "lost", "dismissed"
SAFE_TO_SERVE = "Nothing has acted"
ANY_CONSUMER = "0x5f3560e01c6301ffc9a71460043560e01c63ffffffff1415165f5260205ff3"
"""Code that accepts every result, and returns true only from `supportsInterface`, for all but 0xffffffff."""


async def read_account(author: Author, *options: str):
    ran = await author.run("status", "--check", "--workflow", "cover", *options)
    (health,) = json.loads(ran.stdout)
    assert health["events"]["complete"], health["problems"]
    return [health["events"][outcome] for outcome in OUTCOMES], health["events"]["unsettled"]


async def run_printed(author: Author, command: str, *options: str):
    ran = await author.run(*command.split()[1:], *options)
    assert ran.exit_code == 0, (ran.output, ran.exception)
    return ran


async def test_status_gives_each_event_one_outcome_and_prints_the_commands_that_dismiss_it(author: Author):
    insurer, chain = author.insurer, author.insurer.world.chain
    deliveries = insurer.accounts.deliveries
    await insurer.world.send(deliveries.build_set_starter_call(insurer.schedule))
    await author.anvil.request("anvil_setCode", str(CONSUMER), ANY_CONSUMER)
    await insurer.complete(acted := await insurer.start(await insurer.emit()), RAINFALL, PAYOUT, b"")
    number = await deliveries.get_execution_number(acted)
    await insurer.world.send(deliveries.build_call("deliver", acted, PAY, number, PAYOUT))
    await insurer.complete(await insurer.start(await insurer.emit()), RAINFALL, b"", b"")
    await insurer.emit(bytes(MAX_DATA_BYTES + 1))
    await insurer.emit(b"cut off by the pause")
    await insurer.call("setPaused", True)
    await insurer.emit(b"during the pause")
    await insurer.call("setPaused", False)
    failed = await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL)
    owing = await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL, PAYOUT)
    await insurer.complete(running := await insurer.start(await insurer.emit()), RAINFALL)

    counts, (*lost, waiting) = await read_account(author)
    assert counts == [1, 1, 1, 4, 0]
    assert [each["reason"] for each in lost] == [
        "event_too_long",
        "service_stopped",
        *["quorum_not_reached"] * 2,
    ]
    assert lost[3]["dismiss"] is None
    assert lost[2]["retry"] == f"hourglass workflow retry 0x{failed.hex()}"

    before = await chain.head()
    unconfirmed = await author.run(*waiting["dismiss"].split()[1:])
    assert (unconfirmed.exit_code, "will be cancelled" in unconfirmed.stderr) == (2, True)
    assert SAFE_TO_SERVE not in unconfirmed.stderr
    refusals = (acted, None, "has acted"), (failed, THIRD_PARTY, "creator"), (owing, None, "can still act")
    for execution, account, text in refusals:
        refused = await author.run(
            "workflow", "cancel", "--dismiss", f"0x{execution.hex()}", "-y", account=account
        )
        assert (refused.exception.reason, text in str(refused.exception)) == (Reason.INVALID_CONFIG, True)
    assert await chain.head() == before

    dismissed = await run_printed(author, waiting["dismiss"], "--yes")
    (row,) = json.loads(dismissed.stdout)
    assert (row["acted"], row["can still act"], SAFE_TO_SERVE in dismissed.stderr) == ("", "", True)
    assert (await chain.execution(running)).status is ExecutionStatus.CANCELLED
    await run_printed(author, lost[0]["dismiss"], "--yes")
    assert (await read_account(author))[0] == [1, 1, 0, 3, 2]
    all_lost = "hourglass workflow cancel --dismiss --workflow cover --lost --yes"
    assert (await author.run(*all_lost.split()[1:])).exit_code == 1
    assert (await read_account(author))[0] == [1, 1, 0, 1, 4]
    number = await deliveries.get_execution_number(owing)
    await insurer.world.send(deliveries.build_call("deliver", owing, PAY, number, PAYOUT))
    (row,) = json.loads((await run_printed(author, all_lost)).stdout)
    assert "'pay'" in row["acted"]
    assert await read_account(author) == ([1, 1, 0, 0, 5], [])

    before = await chain.head()
    await run_printed(author, lost[2]["dismiss"], "--yes")
    assert await chain.head() == before
    starters = json.loads((await run_printed(author, "hourglass admin starters")).stdout)
    assert [each["starter"] for each in starters] == [str(insurer.schedule)]


async def test_a_payout_that_is_made_while_the_prompt_waits_fails_the_command(author: Author, monkeypatch):
    insurer, loop = author.insurer, asyncio.get_running_loop()
    deliveries = insurer.accounts.deliveries
    await insurer.world.send(deliveries.build_set_starter_call(insurer.schedule))
    await author.anvil.request("anvil_setCode", str(CONSUMER), ANY_CONSUMER)
    await insurer.complete(running := await insurer.start(await insurer.emit()), RAINFALL)

    async def pay():
        await insurer.world.send(await insurer.world.build_result_submission(running, PAY, PAYOUT))
        number = await deliveries.get_execution_number(running)
        await insurer.world.send(deliveries.build_call("deliver", running, PAY, number, PAYOUT))

    monkeypatch.setattr(
        command, "require_consent", lambda *_: asyncio.run_coroutine_threadsafe(pay(), loop).result()
    )
    ran = await author.run("workflow", "cancel", "--dismiss", f"0x{running.hex()}")
    assert (ran.exit_code, SAFE_TO_SERVE in ran.stderr) == (1, False)
    assert "'pay'" in json.loads(ran.stdout)[0]["acted"]


async def test_a_reading_after_the_dismissal_that_is_incomplete_or_stale_fails_the_command(
    author: Author, monkeypatch
):
    insurer, read_truly = author.insurer, dismissing._read_account
    failed = await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL)

    def change_histories(**fields):
        return lambda reading: reading._replace(
            histories={log: replace(history, **fields) for log, history in reading.histories.items()}
        )

    for spoil in (
        change_histories(is_unread=True),
        change_histories(dismissed_at=None),
        lambda reading: reading._replace(histories={}),
        lambda reading: reading._replace(blind_spots=("An endpoint lags.",)),
    ):
        changes = [spoil, lambda reading: reading]

        async def read(*arguments, changes=changes):
            return changes.pop()(await read_truly(*arguments))

        monkeypatch.setattr(dismissing, "_read_account", read)
        ran = await author.run("workflow", "cancel", "--dismiss", f"0x{failed.hex()}", "--yes")
        assert (ran.exit_code, "may have acted" in ran.stderr, SAFE_TO_SERVE in ran.stderr) == (
            1,
            True,
            False,
        )


async def test_a_dismissal_of_all_lost_events_fails_if_the_account_has_a_gap(author: Author, monkeypatch):
    read_truly = dismissing._read_account

    async def read(*arguments):
        return (await read_truly(*arguments))._replace(gaps=("The search reached its limit.",))

    monkeypatch.setattr(dismissing, "_read_account", read)
    ran = await author.run("workflow", "cancel", "--dismiss", "--workflow", "cover", "--lost", "--yes")
    assert ran.exit_code == 1


async def test_the_dismissal_of_an_event_names_the_workflow_that_its_result_starts(author: Author):
    insurer, world = author.insurer, author.insurer.world
    await world.register_workflow(replace(cover(), name="payout"))
    awaited = AwaitedResult("cover", "rain").event(owner := world.admin.address, world.chain.state_machine)
    await world.send(
        build_create_for_events_call(insurer.schedules.address, owner, "payout", awaited, LIMITS, 10**18)
    )
    failed = await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL)
    ran = await run_printed(author, f"hourglass workflow cancel --dismiss 0x{failed.hex()} --yes")
    assert ("'payout'" in json.loads(ran.stdout)[0]["acted"], SAFE_TO_SERVE in ran.stderr) == (True, False)


async def test_a_stuck_call_can_be_dismissed_once_its_forwarder_has_dropped_it(newcomer: Author):
    workflow, insurer = new_workflow(), newcomer.insurer
    workflow.immediate(name="pay", **OWED)(calling("pay"))
    office = (await Service.deploy(newcomer, workflow.compile())).office
    await insurer.world.send(insurer.accounts.deliveries.build_set_starter_call(insurer.schedule))
    await newcomer.anvil.request("anvil_setCode", str(DESK), "0x60205ffd")
    execution, _ = await break_off(office, workflow, delivers=False)
    dismissal = f"hourglass workflow cancel --dismiss 0x{execution.hex()} --yes"
    assert "can still act" in str((await newcomer.run(*dismissal.split()[1:])).exception)
    await call(office, office.forwarder, "ResultForwarder", "ignoreEarlier")
    assert SAFE_TO_SERVE in (await run_printed(newcomer, dismissal)).stderr
    assert await read_account(newcomer) == ([0, 0, 0, 0, 1], [])


async def test_a_failure_is_lost_at_once_on_a_schedule_of_the_first_release(newcomer: Author):
    insurer, world = newcomer.insurer, newcomer.insurer.world
    address = await deploy_schedules_build(newcomer.anvil, world.chain.state_machine, FIRST)
    insurer.schedules, newcomer.settings["schedules"] = EvmSchedules(evm(world), address), str(address)
    await insurer.create_schedule()
    await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL)
    await insurer.fail(await insurer.start(await insurer.emit()))
    await insurer.emit()
    counts, (*lost, _) = await read_account(newcomer)
    assert counts == [0, 0, 1, 2, 0]
    assert [each["retry"].split()[:3] for each in lost] == [["hourglass", "workflow", "execute"]] * 2


async def test_a_safe_dismisses_its_events_in_one_batch(author: Author):
    insurer, safe = author.insurer, await RealSafe.deploy(author.anvil)
    chain, awaited = insurer.world.chain, ChainEvent(EMITTER, (OPENED,))
    await insurer.world.send(
        CallContract(
            chain.state_machine,
            chain.machine.encode_call("authorizeWorkflowCreator", str(safe.address), True),
        )
    )
    registration = encode_calldata(chain.machine, RegisterWorkflow(cover()))
    creation = build_create_for_events_call(
        insurer.schedules.address, safe.address, "cover", awaited, LIMITS, 10**18
    )
    await safe.execute([(chain.state_machine, 0, registration), (creation.to, 10**18, creation.data)])
    events = [await insurer.emit(bytes(MAX_DATA_BYTES + 1)) for _ in range(2)]
    user = SafeUser(safe, author.folder, {"chain": author.settings})
    (batch,) = (await user.do("workflow", "cancel", "--dismiss", "--workflow", "cover", "--lost"))["batches"]
    assert len(functions(batch)) == 2
    for event in events:
        assert await insurer.accounts.is_trusted(
            safe.address, dismissal_address("cover", event.transaction_hash, 0)
        )
    assert (await read_account(author, "--creator", str(safe.address)))[0] == [0, 0, 0, 0, 2]


async def test_a_real_forwarder_tells_a_void_call_from_one_that_has_expired_unserved(newcomer: Author):
    workflow, insurer = new_workflow(), newcomer.insurer
    workflow.immediate(name="pause", **EXPIRING)(calling("pause"))
    office = (await Service.deploy(newcomer, workflow.compile())).office
    await insurer.world.send(insurer.accounts.deliveries.build_set_starter_call(insurer.schedule))
    await break_off(office, workflow, delivers=False)
    assert (await read_account(newcomer))[0] == [0, 0, 1, 0, 0]
    await insurer.world.advance(400)
    counts, (lost,) = await read_account(newcomer)
    assert (counts, lost["reason"]) == ([0, 0, 0, 1, 0], "call_expired")
    await office.run(await insurer.start(await insurer.emit()))
    assert await read_account(newcomer) == ([1, 1, 0, 0, 0], [])


async def test_on_an_endpoint_with_narrow_ranges_the_account_is_unknown_until_further_runs_complete_it(
    author: Author, monkeypatch
):
    monkeypatch.setattr(one_reading, "MAX_QUERIES", 20)
    insurer, provider = author.insurer, Provider(replace(ALCHEMY_FREE, rate=UNLIMITED), lagging_share=0)
    await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL)
    await author.anvil.request("anvil_mine", 300, 12)
    async with serve_provider(provider, author.anvil.rpc_url) as url:
        author.settings["rpc_url"], accounts = url, []
        while not (accounts and accounts[-1]["complete"]) and len(accounts) < 6:
            (health,) = json.loads((await author.run("status", "--check", "--workflow", "cover")).stdout)
            accounts.append(health["events"])
            is_gap_stated = any("search for events" in each["detail"] for each in health["problems"])
            assert is_gap_stated is not health["events"]["complete"]
    assert [(each["complete"], each["lost"]) for each in (accounts[0], accounts[-1])] == [
        (False, 0),
        (True, 1),
    ]
