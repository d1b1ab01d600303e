"""What `status` and `release publish` say about timers, on a real chain."""

from datetime import UTC, datetime

import pytest
from support.projects.edited_projects import HANDLERS, every, open_editor

from hourglass.extensions.services.facts import DeclaredService
from hourglass.operations.cancelling import cancel
from hourglass.operations.services.monitor import open_service_reader
from hourglass.reasons import Reason

pytestmark = [pytest.mark.processes]
HOUR_S = 3_600


@pytest.fixture
async def editor(fixed_hour_chain, tmp_path, monkeypatch):
    async with open_editor(fixed_hour_chain, tmp_path, monkeypatch) as opened:
        yield opened


async def pass_hours(editor, hours):
    for _ in range(round(hours * 2)):
        await editor.anvil.request("evm_increaseTime", HOUR_S // 2)
        await editor.anvil.request("evm_mine")


@pytest.mark.parametrize(
    ("running_hours", "stopped_hours"),
    [(0.5, 0), (1.5, 0), (2.5, 0), (0.5, 10), (1.5, 10)],
    ids=["no skip", "one skip", "two skips", "no skip, then unserved", "one skip, then unserved"],
)
async def test_status_reports_a_missing_stream(editor, running_hours, stopped_hours):
    account = editor.account
    await editor.publish({"stream": [every(1, overlap="skip")]})
    (overview,) = await editor.schedules()
    execution = await account.schedules.last_execution(overview.schedule)
    assert execution is not None
    await pass_hours(editor, running_hours)
    await cancel(account.chain, account.sender, execution)
    await editor.anvil.request("evm_mine")
    await pass_hours(editor, stopped_hours)
    assert await editor.running("stream") == []

    async with open_service_reader(account.chain, account.network) as reader:
        health = await reader.read_health(account.address, DeclaredService("stream"))
    reasons = {problem.reason for problem in health.problems}
    assert reasons & {Reason.SERVICE_STOPPED, Reason.SCHEDULE_UNSERVED}, (
        health.state,
        [problem.detail for problem in health.problems],
    )


async def test_a_start_after_skipped_occurrences_is_not_late_while_it_has_only_just_become_due(editor):
    account = editor.account
    await editor.publish({"stream": [every(1, overlap="skip")]})
    (overview,) = await editor.schedules()
    await pass_hours(editor, 2.5)
    await cancel(account.chain, account.sender, await account.schedules.last_execution(overview.schedule))

    async def reasons_at(seconds_after_due):
        await editor.anvil.request("evm_mine", overview.next_at + 2 * HOUR_S + seconds_after_due)
        async with open_service_reader(account.chain, account.network) as reader:
            health = await reader.read_health(account.address, DeclaredService("stream"))
        return {problem.reason for problem in health.problems}

    assert Reason.SCHEDULE_UNSERVED not in await reasons_at(10)
    assert Reason.SCHEDULE_UNSERVED in await reasons_at(900)


def spell_time(timestamp):
    """Return an expression for the time, which a workflow's source can use without an import."""
    return f'__import__("datetime").datetime.fromisoformat("{datetime.fromtimestamp(timestamp, UTC)}")'


async def problems(editor, reason, name="stream"):
    account = editor.account
    async with open_service_reader(account.chain, account.network) as reader:
        health = await reader.read_health(account.address, DeclaredService(name))
    return [(problem.state, problem.detail) for problem in health.problems if problem.reason is reason]


async def test_following_the_advice_run_now_leaves_no_unserved_start(editor):
    """Aggregators send nothing while the schedule's latest stream runs (`StreamSkips`)."""
    account = editor.account
    await editor.publish({"stream": [every(1, overlap="skip")]})
    (overview,) = await editor.schedules()
    await pass_hours(editor, 1.5)
    await cancel(account.chain, account.sender, await account.schedules.last_execution(overview.schedule))
    await account.send_owner_call(overview.schedule, "startNow")
    await editor.anvil.request("evm_increaseTime", 150)
    await editor.anvil.request("evm_mine")
    assert len(await editor.running("stream")) == 1
    assert await problems(editor, Reason.SCHEDULE_UNSERVED) == []


async def test_the_last_occurrence_is_not_late_ten_seconds_after_it_is_due(editor):
    now = (await editor.account.chain.head()).timestamp
    ends = spell_time(now + 3 * HOUR_S + 1800)
    await editor.publish({"stream": [f'every("1h", ends={ends})']})
    (overview,) = await editor.schedules()
    await pass_hours(editor, 2.5)
    assert await problems(editor, Reason.SCHEDULE_UNSERVED) == []
    await editor.anvil.request("evm_mine", overview.next_at + 2 * HOUR_S + 10)
    assert await problems(editor, Reason.SCHEDULE_UNSERVED) == []


async def test_an_uneven_cron_that_has_not_begun_needs_no_stream(editor):
    now = (await editor.account.chain.head()).timestamp
    hour = datetime.fromtimestamp(now, UTC).hour
    # The gap before the first occurrence is 4 hours, as long as a stream. The average gap is 69 minutes.
    hours = ",".join(str(other) for other in range(24) if (other - hour) % 24 not in (1, 2, 3))
    starts = spell_time(now + 2 * HOUR_S)
    await editor.publish({"stream": [f'every("0 {hours} * * *", starts={starts})']})
    assert await editor.running("stream") == [], "publish respects `starts`"
    assert await problems(editor, Reason.SERVICE_STOPPED) == []


WATCHER = """from hourglass import price_above, result_above
async def price(ctx: Context) -> int:
    return {1}
@{0}.conditional(**TERMS, when=price_above(5), watch=price, timeout="2m", skip_if_unmet=True)
async def crossed(ctx: Context) -> int:
    return 1
@{0}.conditional(**TERMS, when=found(crossed), timeout="1h")
async def act(ctx: Context) -> int:
    return 1"""


async def test_publish_warns_if_a_watchers_limit_cannot_pay_for_its_idle_day(editor, monkeypatch):
    """An idle execution ends after two minutes, so all 288 occurrences start."""
    monkeypatch.setitem(HANDLERS, "watcher", WATCHER)
    await editor.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(20 * 10**9))
    await editor.anvil.request("evm_mine")
    await editor.publish({"watcher": ['every("5m")']})
    (overview,) = await editor.schedules()
    warnings = [text for text in editor.notes.texts if "funding.schedules.per_day" in text]
    executions = set()
    for _ in range(3):
        await editor.anvil.request("evm_increaseTime", 300)
        await editor.anvil.request("evm_mine")
        await editor.account.send_owner_call(overview.schedule, "start")
        executions.add(await editor.account.schedules.last_execution(overview.schedule))
    assert len(executions) == 3, "each occurrence starts"
    assert overview.starts_per_day >= 288 or warnings, overview.starts_per_day
