"""The performer's own process: fine handlers, and every way in which they are not."""

import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from eth_hash.auto import keccak
from structlog.testing import capture_logs
from support import samples
from support.effort import PATIENCE
from support.pacing import skip_time, until_more
from support.waiting import TIMEOUT_S, eventually

from agent.performers.port import PerformerCall, Reduction
from agent.performers.python import PythonPerformer
from agent.performers.python_worker import THREADS
from hourglass.cli.common.exit_codes import Exit, exit_code
from hourglass.devtools.bench.console import measure_loop_stalls
from hourglass.errors import ConfigError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.authoring.triggers import any_of, at_time
from hourglass.workflow.conditions.trigger_conditions import FilteredEvent
from hourglass.workflow.handler.chain_reads import SeenEvent
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ChainTime,
    PhaseIndex,
    StakeWeight,
    Tick,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import TickValue

pytestmark = pytest.mark.processes


WORKFLOW = """
import asyncio, os, time
from hourglass import (
    Context, EarlyStop, Workflow, Weighed, Reducer, always, any_of, at_time, chain_event, price_above,
    stake_weighted_median,
)

wf = Workflow("tried")
common = dict(operator_set=1, threshold="66.67%", timeout=60)

@wf.coordination(reduce=stake_weighted_median, **common)
async def observe(ctx: Context) -> int:
    return int(os.environ.get("OBSERVES", "7"))

@wf.immediate(after=[observe], **common)
async def twice(ctx: Context) -> int:
    print("computing", flush=True)
    return 2 * ctx.result(observe) + len(ctx.payload)

@wf.immediate(**common)
async def raises(ctx: Context) -> int:
    raise RuntimeError("down")

@wf.immediate(**common)
async def wrong(ctx: Context) -> int:
    return "seven"

@wf.immediate(**common)
async def dies(ctx: Context) -> int:
    os._exit(3)

@wf.immediate(**common)
async def sleeps(ctx: Context) -> int:
    await asyncio.sleep(3600)
    return 1

@wf.immediate(**common)
async def spins(ctx: Context) -> int:
    print("spinning", flush=True)
    time.sleep(3600)
    return 1

@wf.coordination(reduce=Reducer("broken", lambda seen: 1 // 0), **common)
async def unreducible(ctx: Context) -> int:
    return 1

@wf.immediate(**common)
async def secrets(ctx: Context) -> str:
    return ",".join(sorted(os.environ))

@wf.continuous(interval=5, updates=3, **common)
async def ticks(ctx: Context) -> int:
    if ctx.tick == 2:
        raise EarlyStop(20)
    return 10 * ctx.tick

async def see(ctx: Context) -> int:
    return 5_001

async def sign(ctx: Context) -> list[bytes]:
    return [b"first", b"second"]

@wf.conditional(when=price_above(5_000), watch=see, look_every="5s", **common)
async def watched(ctx: Context) -> bytes:
    return ctx.trigger_data or b"nothing"

@wf.conditional(when=always(), watch=sign, **common)
async def approved(ctx: Context) -> int:
    return 1

@wf.immediate(**common)
async def stops(ctx: Context) -> int:
    raise EarlyStop(1)

@wf.conditional(after=[observe], when=lambda ctx: at_time(ctx.result(observe)), **common)
async def later(ctx: Context) -> int:
    return 1

@wf.conditional(
    when=any_of(at_time(5), chain_event("0x" + "70" * 20, "Paid(uint256)", where=lambda amount: amount > 5)),
    **common
)
async def large(ctx: Context) -> int:
    return 1

asked = []

def once(ctx: Context):
    asked.append(ctx.attempt)
    return chain_event("0x" + "70" * 20, "Paid(uint256)", where=lambda amount: amount == len(asked))

@wf.conditional(when=once, **common)
async def remembered(ctx: Context) -> int:
    return 1

@wf.conditional(when=chain_event("0x" + "70" * 20, "Paid(uint256)"), **common)
async def paid(ctx: Context) -> str:
    return f"{ctx.awaited.args('Paid(uint256)')} by {ctx.awaited.emitter} in {ctx.awaited.block}"
"""
PHASES = (
    "observe",
    "twice",
    "raises",
    "wrong",
    "dies",
    "sleeps",
    "spins",
    "unreducible",
    "secrets",
    "ticks",
    "watched",
    "approved",
    "stops",
    "later",
    "large",
    "remembered",
    "paid",
)
Start = Callable[..., Any]


def word(value: int) -> bytes:
    return value.to_bytes(32, "big", signed=True)


def work(performer: PythonPerformer, phase: str, **results: int) -> PerformerCall:
    (definition,) = performer.definition_hashes
    return PerformerCall(
        definition_hash=definition,
        execution_id=samples.EXECUTION,
        phase_index=PhaseIndex(PHASES.index(phase)),
        attempt=Attempt(1),
        tick=Tick(0),
        phase_name=phase,
        phase_type=PhaseType.IMMEDIATE,
        metadata=b"",
        payload=b"abc",
        results=tuple((PhaseIndex(PHASES.index(name)), word(value)) for name, value in results.items()),
        trigger_data=None,
        operator=samples.OPERATORS[0],
        deadline=ChainTime(0),
    )


@pytest.fixture
async def start(tmp_path: Path) -> AsyncIterator[Start]:
    async with AsyncExitStack() as stack:

        async def begin(
            source: str = WORKFLOW, name: str = "tried.py", **environment: str
        ) -> PythonPerformer:
            (tmp_path / name).write_text(source)
            spec = f"{tmp_path / name}:wf"
            return await stack.enter_async_context(PythonPerformer.start((spec,), environment))

        yield begin


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A process that hangs is killed after a second."""
    monkeypatch.setattr("agent.performers.python.CANCEL_TIMEOUT_S", 1.0)


async def reason_and_detail(
    performer: PythonPerformer, phase: str, timeout_s: float = 10.0
) -> tuple[Reason, str]:
    with pytest.raises(HandlerError) as caught:
        await performer.perform(work(performer, phase), timeout_s)
    return caught.value.reason, caught.value.detail


async def reason_of(performer: PythonPerformer, phase: str, timeout_s: float = 10.0) -> Reason:
    return (await reason_and_detail(performer, phase, timeout_s))[0]


async def test_handlers_compute_from_their_inputs_side_by_side(start: Start) -> None:
    performer = await start(OBSERVES="41")
    async with asyncio.TaskGroup() as group:
        seen = group.create_task(performer.perform(work(performer, "observe"), TIMEOUT_S))
        double = group.create_task(performer.perform(work(performer, "twice", observe=20), TIMEOUT_S))
    assert seen.result() == word(41)
    assert double.result() == word(43)


async def test_reducers_run_there_too_and_weigh(start: Start) -> None:
    performer = await start()
    (definition,) = performer.definition_hashes
    seen = [(word(1), StakeWeight(10)), (word(5), StakeWeight(3)), (b"no integer", StakeWeight(12))]
    assert await performer.reduce(
        Reduction(definition, PhaseIndex(0), samples.phase(), seen), TIMEOUT_S
    ) == word(1)
    with pytest.raises(HandlerError) as caught:
        await performer.reduce(Reduction(definition, PhaseIndex(7), samples.phase(), seen), TIMEOUT_S)
    assert caught.value.reason is Reason.REDUCER_FAILED


@pytest.mark.parametrize(
    ("phase", "reason"),
    [
        ("raises", Reason.HANDLER_FAILED),
        ("wrong", Reason.HANDLER_WRONG_TYPE),
        ("dies", Reason.PERFORMER_CRASHED),
        ("twice", Reason.HANDLER_FAILED),
    ],
)
async def test_a_failure_has_its_reason_and_the_next_call_works(
    start: Start, phase: str, reason: Reason
) -> None:
    performer = await start()
    assert await reason_of(performer, phase) is reason
    assert await performer.perform(work(performer, "observe"), TIMEOUT_S) == word(7)


@pytest.mark.usefixtures("impatient")
@pytest.mark.parametrize(
    ("does", "said"),
    [
        ("os.kill(os.getpid(), 9)", "The process was ended by SIGKILL."),
        ("os._exit(3)", "The process ended with exit code 3."),
        (
            "time.sleep(60)",
            "The worker process was killed because another handler hung and could not be cancelled.",
        ),
    ],
)
async def test_calls_in_flight_get_the_cause_of_the_process_exit(
    start: Start, does: str, said: str, tmp_path: Path
) -> None:
    """Who is killed for want of memory has no last words."""
    gate, begun = tmp_path / "gate", tmp_path / "begun"
    ends = handler("observe", mark(begun), does)
    performer = await start(HEADER + "import time\n" + ends + held_handler("twice", gate))
    async with asyncio.TaskGroup() as group:
        beside = group.create_task(reason_and_detail(performer, "twice", 3 * TIMEOUT_S))
        await eventually(gate.exists)
        group.create_task(reason_and_detail(performer, "observe", TIMEOUT_S))
        if "sleep" in does:
            await eventually(begun.exists)
            skip_time(TIMEOUT_S)
    assert beside.result() == (Reason.PERFORMER_CRASHED, said)


@pytest.mark.usefixtures("impatient")
@pytest.mark.parametrize("phase", ["sleeps", "spins"])
async def test_a_handler_that_hangs_is_ended_and_the_next_call_works(start: Start, phase: str) -> None:
    performer = await start()
    assert await reason_of(performer, phase, timeout_s=0.3) is Reason.HANDLER_TIMED_OUT
    assert await performer.perform(work(performer, "observe"), TIMEOUT_S) == word(7)


async def test_a_handler_that_tries_again_whatever_it_catches_ends_some_time_after_it_was_given_up(
    start: Start,
) -> None:
    again = ("while True:", "    try:", "        await asyncio.sleep(60)", "    except:")
    performer = await start(
        HEADER
        + handler("observe", *again, "        await asyncio.sleep(30)")
        + handler("twice", "return str(len(asyncio.all_tasks()))")
    )
    alone = await performer.perform(work(performer, "twice"), TIMEOUT_S)
    assert await reason_of(performer, "observe", 0.3) is Reason.HANDLER_TIMED_OUT

    async def has_ended() -> bool:
        return await performer.perform(work(performer, "twice"), TIMEOUT_S) == alone

    await eventually(has_ended)


@pytest.mark.usefixtures("impatient")
@pytest.mark.parametrize(
    "resists",
    [
        ("time.sleep(3600)",),
        ("while True:", "    try: await asyncio.sleep(60)", "    except BaseException: pass"),
    ],
    ids=["blocks", "swallows"],
)
async def test_cancelled_handler_that_does_not_stop_loses_its_process(
    start: Start, tmp_path: Path, resists: tuple[str, ...]
) -> None:
    hurry = "import time\nsys.modules['__main__'].CANCEL_AGAIN_S = 0.01\n"
    performer = await start(HEADER + hurry + handler("observe", mark(begun := tmp_path / "begun"), *resists))
    worker = performer._worker
    call = asyncio.create_task(performer.perform(work(performer, "observe"), 3_600))
    await eventually(begun.exists)
    call.cancel()
    with pytest.raises(asyncio.CancelledError):
        await call
    await eventually(lambda: worker.process.returncode == -signal.SIGKILL)


async def test_a_definition_that_was_not_loaded_is_an_unknown_workflow(start: Start) -> None:
    performer = await start()
    with pytest.raises(HandlerError) as caught:
        await performer.reduce(Reduction(bytes(32), PhaseIndex(0), samples.phase(), []), TIMEOUT_S)
    assert caught.value.reason is Reason.UNKNOWN_WORKFLOW


async def test_the_agents_environment_does_not_reach_the_handlers(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OPERATOR_PASSWORD", "hidden")
    performer = await start(GIVEN="1")
    names = (await performer.perform(work(performer, "secrets"), TIMEOUT_S)).decode().split(",")
    assert "GIVEN" in names
    assert "OPERATOR_PASSWORD" not in names


@pytest.mark.parametrize(
    ("source", "reason", "words"),
    [
        ("wf = 1", Reason.UNKNOWN_NAME, "no workflow 'wf'; it has none"),
        ("import nothing_of_that_name", Reason.CODE_DOES_NOT_LOAD, "nothing_of_that_name"),
        ("from hourglass import Workflow\nwf = Workflow('')", Reason.INVALID_DEFINITION, "name"),
    ],
)
async def test_a_workflow_that_does_not_load_is_told_at_the_start(
    start: Start, source: str, reason: Reason, words: str
) -> None:
    with pytest.raises((ConfigError, ExceptionGroup)) as caught:
        await start(source)
    told = _first(caught.value)
    assert isinstance(told, ConfigError)
    assert told.reason is reason
    assert words in told.detail


@pytest.mark.parametrize(
    ("source", "limit_s", "words"),
    [
        ("import time; time.sleep(60)", 3.0, "not loaded within 3 s"),
        ("import os; os.kill(os.getpid(), 9)", TIMEOUT_S / 2, "exited"),
    ],
)
async def test_a_start_that_may_go_better_the_next_time_is_tried_again_by_a_supervisor(
    start: Start, source: str, limit_s: float, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A machine that has just come up is slow, or short of memory for a moment."""
    monkeypatch.setattr("agent.performers.python.START_TIMEOUT_S", limit_s)
    with pytest.raises((ConfigError, ExceptionGroup)) as caught:
        await start(source)
    told = _first(caught.value)
    assert isinstance(told, ConfigError)
    assert words in told.detail
    assert exit_code(told) is Exit.UNREACHABLE


async def test_the_authors_modules_may_be_named_like_this_projects(start: Start, tmp_path: Path) -> None:
    for name in ("agent", "messages", "aggregator", "workflow", "python"):
        (tmp_path / f"{name}.py").write_text(f"WHO = 'the author\\'s {name}'")
    performer = await start(
        """
import agent, messages, aggregator, workflow, python
from hourglass import Context, Workflow

wf = Workflow("shadows")

@wf.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def whose(ctx: Context) -> str:
    return "; ".join(module.WHO for module in (agent, messages, aggregator, workflow, python))
""",
        "mine.py",
    )
    import agent
    import messages

    (definition,) = performer.definition_hashes
    said = await performer.perform(work(performer, "observe"), TIMEOUT_S)
    assert said.decode().startswith("the author's agent; the author's messages")
    assert agent.__doc__ is not None, "ours is ours"
    assert "The operator's node" in agent.__doc__
    assert messages.__doc__ is not None
    assert definition


def _first(error: BaseException) -> BaseException:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


async def test_a_ticks_observation_carries_the_wish_to_stop(start: Start) -> None:
    performer = await start()
    for tick, expected in ((1, TickValue(False, word(10))), (2, TickValue(True, word(20)))):
        asked = replace(work(performer, "ticks"), tick=Tick(tick))
        assert TickValue.decode(await performer.perform(asked, TIMEOUT_S)) == expected


async def test_ticks_are_reduced_by_their_values_and_rubbish_is_left_out(start: Start) -> None:
    performer = await start()
    observations = [
        (TickValue(False, word(1)).encode(), StakeWeight(1)),
        (TickValue(True, word(3)).encode(), StakeWeight(5)),
        (b"\x07", StakeWeight(2)),
        (word(9), StakeWeight(3)),
    ]
    (definition,) = performer.definition_hashes
    ticks = PhaseIndex(PHASES.index("ticks"))
    reduction = Reduction(definition, ticks, samples.phase(), observations)
    assert await performer.reduce(reduction, 10) == word(3)


async def test_a_handler_that_raises_is_told_with_the_authors_line(start: Start) -> None:
    performer = await start()
    with pytest.raises(HandlerError) as caught:
        await performer.perform(work(performer, "raises"), TIMEOUT_S)
    line = WORKFLOW.splitlines().index('    raise RuntimeError("down")') + 1
    assert caught.value.detail == f"RuntimeError: down (tried.py, line {line})"


async def test_only_a_series_can_be_stopped_early(start: Start) -> None:
    assert await reason_of(await start(), "stops") is Reason.HANDLER_FAILED


async def test_a_handler_sees_the_event_that_its_phase_waited_for(start: Start) -> None:
    performer = await start()
    token = Address(b"\x70" * 20)
    event = SeenEvent(token, (keccak(b"Paid(uint256)"),), word(5), BlockNumber(9), 1, bytes(32))
    asked = work(performer, "paid")
    assert (
        await performer.perform(replace(asked, awaited=event), TIMEOUT_S) == f"(5,) by {token} in 9".encode()
    )
    with pytest.raises(HandlerError, match="held without an event"):
        await performer.perform(asked, TIMEOUT_S)


async def test_the_code_says_how_often_a_condition_is_looked_at(start: Start) -> None:
    performer = await start()
    (definition,) = performer.definition_hashes
    found = {name: performer.poll_interval_s(definition, PhaseIndex(PHASES.index(name))) for name in PHASES}
    assert found == dict.fromkeys(PHASES) | {"watched": 5}


async def test_the_code_is_asked_for_the_condition(start: Start) -> None:
    performer = await start()
    assert await performer.compute_condition(work(performer, "later", observe=500), TIMEOUT_S) == at_time(500)
    with pytest.raises(HandlerError, match="a time is -1") as failed:
        await performer.compute_condition(work(performer, "later", observe=-1), TIMEOUT_S)
    assert failed.value.reason is Reason.HANDLER_FAILED


async def test_awaited_event_is_obtained_from_the_workflow_code(start: Start) -> None:
    performer = await start()
    asked, token, topics = work(performer, "large"), Address(b"\x70" * 20), (keccak(b"Paid(uint256)"),)
    assert await performer.compute_condition(asked, TIMEOUT_S) == any_of(
        at_time(5), FilteredEvent(token, topics, place=1)
    )

    def paid(amount: int) -> SeenEvent:
        return SeenEvent(token, topics, word(amount), BlockNumber(9), 1, bytes(32))

    assert await performer.find_first_accepted_event(asked, 1, [paid(5), paid(6), paid(7)], TIMEOUT_S) == 1
    assert await performer.find_first_accepted_event(asked, 1, [paid(6)], TIMEOUT_S) == 0
    assert await performer.find_first_accepted_event(asked, 1, [paid(5)], TIMEOUT_S) is None

    # A function may have read what is no more by the time that an event comes: it is not called again for that.
    again = work(performer, "remembered")
    await performer.compute_condition(again, TIMEOUT_S)
    for _ in range(2):
        assert await performer.find_first_accepted_event(again, 0, [paid(2), paid(1)], TIMEOUT_S) == 1


async def test_a_watch_gives_a_value_approvals_or_nothing(start: Start) -> None:
    performer = await start()
    assert await performer.watch(work(performer, "watched"), TIMEOUT_S) == [word(5_001)]
    assert await performer.watch(work(performer, "approved"), TIMEOUT_S) == [b"first", b"second"]
    assert await performer.watch(work(performer, "twice"), TIMEOUT_S) is None


async def test_trigger_data_reaches_the_handler(start: Start) -> None:
    performer = await start()
    asked = replace(work(performer, "watched"), trigger_data=b"key")
    assert await performer.perform(asked, TIMEOUT_S) == b"key"


# ── Handlers that do what handlers should not ─────────────────────────────────────────────────────────

HEADER = """
import asyncio, multiprocessing, os, subprocess, sys
from concurrent.futures import ProcessPoolExecutor
from hourglass import Context, Workflow

wf = Workflow("odd")
common = dict(operator_set=1, threshold="66.67%", timeout=60)
"""
POOL = "POOL = ProcessPoolExecutor(1, mp_context=multiprocessing.get_context('fork'))\n"
FORK = "await asyncio.get_running_loop().run_in_executor(POOL, os.getpid)"


def handler(name: str, *lines: str) -> str:
    body = "\n    ".join(lines)
    return f"\n@wf.immediate(**common)\nasync def {name}(ctx: Context) -> str:\n    {body}\n"


def mark(file: Path) -> str:
    """Return a handler's statement that appends one byte to a file."""
    return f"with open({str(file)!r}, 'a') as file: file.write('x')"


def held_handler(name: str, gate: Path) -> str:
    """Return a handler that creates a file, and runs until the test has deleted the file."""
    waits = f"while os.path.exists({str(gate)!r}): await asyncio.sleep(0.01)"
    return handler(name, mark(gate), waits, "return 'well'")


async def test_handler_output_is_logged_immediately(start: Start) -> None:
    performer = await start(HEADER + handler("observe", "print('seen 4999')", "return 'done'"))
    with capture_logs() as logs:
        await performer.perform(work(performer, "observe"), TIMEOUT_S)
        await eventually(lambda: any(entry.get("line") == "seen 4999" for entry in logs))


async def test_a_handler_that_prints_without_end_does_not_hold_up_the_agent(start: Start) -> None:
    floods = "await asyncio.to_thread(os.write, 1, b'\\n' * 60_000)"
    performer = await start(HEADER + handler("observe", floods, "return 'well'"))
    with measure_loop_stalls() as stalls_s:
        await performer.perform(work(performer, "observe"), TIMEOUT_S)
        await until_more(stalls_s, 1)
    assert max(stalls_s) < 1.0 * PATIENCE


@pytest.mark.usefixtures("impatient")
async def test_code_that_blocks_is_named_with_its_line_before_its_process_is_killed(start: Start) -> None:
    performer = await start()
    with capture_logs() as logs:
        spinning = asyncio.create_task(reason_of(performer, "spins", TIMEOUT_S))
        await eventually(lambda: any(entry.get("line") == "spinning" for entry in logs))
        skip_time(TIMEOUT_S)
        assert await spinning is Reason.HANDLER_TIMED_OUT
        line = WORKFLOW.splitlines().index("    time.sleep(3600)") + 1
        await eventually(
            lambda: any(f'tried.py", line {line} in spins' in entry.get("line", "") for entry in logs)
        )


async def test_a_process_that_is_busy_is_not_taken_for_one_that_hangs(start: Start) -> None:
    computes = ("for _ in range(3):", "    time.sleep(0.05)", "    await asyncio.sleep(0)", "return 'well'")
    performer = await start(
        HEADER + "import time\n" + handler("observe", *computes) + handler("twice", "await asyncio.sleep(60)")
    )
    async with asyncio.TaskGroup() as group:
        given_up = group.create_task(reason_of(performer, "twice", 0.5))
        busy = [
            group.create_task(performer.perform(work(performer, "observe"), TIMEOUT_S)) for _ in range(30)
        ]
    assert given_up.result() is Reason.HANDLER_TIMED_OUT
    assert {result.result() for result in busy} == {b"well"}


async def test_fifty_calls_that_block_do_not_hold_up_another_handlers(start: Start, tmp_path: Path) -> None:
    (begun := tmp_path / "begun").touch()
    blocks = handler("observe", mark(begun), "await asyncio.to_thread(RELEASED.wait)", "return 'well'")
    releases = handler("twice", "return await asyncio.to_thread(lambda: RELEASED.set() or '7')")
    performer = await start(HEADER + "import threading\nRELEASED = threading.Event()\n" + blocks + releases)
    async with asyncio.TaskGroup() as group:
        for _ in range(50):
            group.create_task(performer.perform(work(performer, "observe"), 3 * TIMEOUT_S))
        await eventually(lambda: begun.stat().st_size == 50)
        assert await performer.perform(work(performer, "twice"), TIMEOUT_S) == b"7"


async def test_hung_threads_do_not_block_later_handlers(start: Start) -> None:
    hangs = handler("observe", "await asyncio.to_thread(time.sleep, 3600)", "return 'never'")
    asks = handler("twice", "return await asyncio.to_thread(str, 7)")
    performer = await start(HEADER + "import time\n" + hangs + asks)
    for _ in range(2):
        # As many as there are threads, and one more that waits for one.
        lost = THREADS + 1
        given_up = [performer.perform(work(performer, "observe"), 0.5) for _ in range(lost)]
        for error in await asyncio.gather(*given_up, return_exceptions=True):
            assert isinstance(error, HandlerError)
        assert await performer.perform(work(performer, "twice"), TIMEOUT_S) == b"7"


@pytest.mark.parametrize(
    "starts",
    [
        "subprocess.Popen(['sleep', '60'])",
        FORK,
    ],
)
async def test_processes_that_a_handler_has_started_end_with_the_performer(
    tmp_path: Path, starts: str
) -> None:
    (tmp_path / "forks.py").write_text(HEADER + POOL + handler("observe", starts, "return str(os.getpid())"))
    # Real time: `sleep` must not have ended by itself.
    async with asyncio.timeout(TIMEOUT_S / 3):
        async with PythonPerformer.start((f"{tmp_path / 'forks.py'}:wf",), {}) as performer:
            group = int(await performer.perform(work(performer, "observe"), TIMEOUT_S))
            os.killpg(group, 0)
        await eventually(lambda: not _is_there(group))


async def test_a_performer_ends_at_once_whatever_a_handler_has_left_in_a_session_of_its_own(
    tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    """As a browser that it reads prices with."""
    (hold := tmp_path / "hold").touch()
    request.addfinalizer(hold.unlink)
    leaves = f"subprocess.Popen('while [ -e {hold} ]; do sleep 1; done', shell=True, start_new_session=True)"
    (tmp_path / "leaves.py").write_text(HEADER + handler("observe", leaves, "return 'well'"))
    async with asyncio.timeout(TIMEOUT_S):
        async with PythonPerformer.start((f"{tmp_path / 'leaves.py'}:wf",), {}) as performer:
            assert await performer.perform(work(performer, "observe"), TIMEOUT_S) == b"well"


@pytest.mark.parametrize("starts", [FORK, "os.system('sleep 60 &')"])
async def test_a_performer_that_is_killed_is_missed_at_once_whatever_it_has_started(
    start: Start, starts: str
) -> None:
    performer = await start(HEADER + POOL + handler("observe", starts, "os.kill(os.getpid(), 9)"))
    # Real time: `sleep` must not have ended by itself.
    async with asyncio.timeout(TIMEOUT_S / 2):
        assert await reason_of(performer, "observe") is Reason.PERFORMER_CRASHED


AGENT = """
import asyncio, sys
from agent.performers.port import Reduction
from agent.performers.python import PythonPerformer
from hourglass.workflow.identifiers import PhaseIndex

async def main():
    async with PythonPerformer.start(sys.argv[1:], {}) as performer:
        (definition,) = performer.definition_hashes
        await performer.reduce(Reduction(definition, PhaseIndex(0), None, []), 60)

asyncio.run(main())
"""


async def test_code_that_spins_ends_also_when_its_agent_is_killed(tmp_path: Path) -> None:
    pid = tmp_path / "pid"
    spin = f"""
def spin(seen):
    subprocess.Popen(["sleep", "600"])
    open({str(pid)!r}, "w").write(f"{{os.getpid()}}\\n")
    __import__("re").fullmatch("(a+)+b", "a" * 64)  # never releases the interpreter lock

@wf.coordination(reduce=Reducer("spin", spin), **common)
async def observe(ctx: Context) -> int:
    return 1
"""
    (tmp_path / "spins.py").write_text(HEADER + "from hourglass import Reducer\n" + spin)
    agent = await asyncio.create_subprocess_exec(sys.executable, "-c", AGENT, f"{tmp_path / 'spins.py'}:wf")
    async with asyncio.timeout(TIMEOUT_S):
        await eventually(lambda: pid.exists() and pid.read_text().endswith("\n"))
        group = int(pid.read_text())
        agent.kill()
        await agent.wait()
        try:
            await eventually(lambda: not _is_there(group))
        finally:
            with suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)


def _is_there(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except ProcessLookupError:
        return False
    return True


@pytest.mark.parametrize(
    "does",
    [
        "sys.exit('no configuration')",
        "async def part():\n        sys.exit('no configuration')\n    await asyncio.gather(part())",
        "raise asyncio.CancelledError",
        r"raise ValueError('caf\udce9')",
        "raise BaseException('as an extension in Rust panics')",
        "raise KeyboardInterrupt",
        "sys.stderr.close(); raise ValueError('said to nobody')",
    ],
)
async def test_how_ever_a_handler_fails_those_beside_it_go_on(
    start: Start, does: str, tmp_path: Path
) -> None:
    gate = tmp_path / "gate"
    performer = await start(HEADER + held_handler("observe", gate) + handler("twice", does))
    async with asyncio.TaskGroup() as group:
        beside = group.create_task(performer.perform(work(performer, "observe"), TIMEOUT_S))
        await eventually(gate.exists)
        assert await reason_of(performer, "twice") is Reason.HANDLER_FAILED
        gate.unlink()
    assert beside.result() == b"well"


async def test_a_result_of_many_megabytes_is_rejected_and_holds_up_nobody(start: Start) -> None:
    large = handler("observe", "return 'x' * 200_000_000")
    performer = await start(HEADER + large + handler("twice", "return 'well'"))
    async with asyncio.TaskGroup() as group:
        refused = group.create_task(reason_of(performer, "observe", TIMEOUT_S))
        assert await performer.perform(work(performer, "twice"), TIMEOUT_S) == b"well"
    assert refused.result() is Reason.RESULT_TOO_LARGE


async def test_how_ever_a_reducer_fails_the_handlers_beside_it_go_on(start: Start, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    leaves = "\n@wf.coordination(reduce=Reducer('leaves', lambda seen: sys.exit('no quorum')), **common)\n"
    performer = await start(
        HEADER
        + "from hourglass import Reducer\n"
        + leaves
        + "async def observe(ctx: Context) -> int:\n    return 1\n"
        + held_handler("twice", gate)
    )
    (definition,) = performer.definition_hashes
    async with asyncio.TaskGroup() as group:
        beside = group.create_task(performer.perform(work(performer, "twice"), TIMEOUT_S))
        await eventually(gate.exists)
        with pytest.raises(HandlerError) as caught:
            await performer.reduce(Reduction(definition, PhaseIndex(0), samples.phase(), []), TIMEOUT_S)
        gate.unlink()
    assert caught.value.reason is Reason.REDUCER_FAILED
    assert beside.result() == b"well"


async def test_code_that_takes_longer_to_load_than_anybody_waits_comes_up_all_the_same(
    start: Start, tmp_path: Path
) -> None:
    starts = tmp_path / "starts"
    loads = f"""
import time
with open({str(starts)!r}, "a+") as file:
    file.write("x")
    file.flush()
    time.sleep(2 if file.tell() > 1 else 0)
"""
    performer = await start(
        HEADER + loads + handler("observe", "return 'well'") + handler("dies", "os._exit(3)")
    )
    assert await reason_of(performer, "twice") is Reason.PERFORMER_CRASHED
    assert await reason_of(performer, "observe", 0.2) is Reason.PERFORMER_CRASHED
    async with asyncio.timeout(TIMEOUT_S):
        value = None
        while value is None:
            # As `hourglass performer serve` does when its caller has no more time.
            with suppress(TimeoutError):
                async with asyncio.timeout(0.5):
                    value = await performer.perform(work(performer, "observe"), TIMEOUT_S)
    assert value == b"well"
    assert len(starts.read_text()) == 2


async def test_failed_process_start_is_reported_and_retried(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As while another release of Python, or of this project, is being installed."""
    performer = await start()
    with monkeypatch.context() as without_python:
        without_python.setattr(sys, "executable", "/nowhere/python")
        assert await reason_of(performer, "dies") is Reason.PERFORMER_CRASHED
        assert await reason_of(performer, "observe") is Reason.PERFORMER_CRASHED
        held = len(os.listdir("/proc/self/fd"))
        for _ in range(3):
            with pytest.raises(HandlerError, match="No such file") as caught:
                await performer.perform(work(performer, "observe"), TIMEOUT_S)
            assert caught.value.reason is Reason.PERFORMER_CRASHED
        assert len(os.listdir("/proc/self/fd")) == held
    assert await performer.perform(work(performer, "observe"), TIMEOUT_S) == word(7)


async def test_a_file_that_changes_while_the_agent_runs_gives_no_phase_another_handler(
    start: Start, tmp_path: Path
) -> None:
    pay, end = handler("pay", "return 'the seller'"), handler("dies", "os._exit(3)")
    performer = await start(HEADER + pay + end)
    asked = work(performer, "observe")
    (tmp_path / "tried.py").write_text(HEADER + handler("refund", "return 'the buyer'") + pay + end)
    assert await performer.perform(asked, TIMEOUT_S) == b"the seller"
    assert await reason_of(performer, "twice") is Reason.PERFORMER_CRASHED
    with pytest.raises(HandlerError, match="has changed since the agent started") as caught:
        await performer.perform(asked, TIMEOUT_S)
    assert caught.value.reason is Reason.UNKNOWN_WORKFLOW


async def test_an_exception_has_its_frames_and_one_log_record(start: Start) -> None:
    performer = await start()
    call = work(performer, "raises")
    with capture_logs() as logs, pytest.raises(HandlerError) as caught:
        await performer.perform(call, TIMEOUT_S)
    line = WORKFLOW.splitlines().index('    raise RuntimeError("down")') + 1
    assert caught.value.frames == f"tried.py, line {line}, in raises"
    (record,) = [record for record in logs if "traceback" in record]
    assert record["execution"] == call.execution_id.hex()
    assert record["traceback"].endswith("RuntimeError: down")
