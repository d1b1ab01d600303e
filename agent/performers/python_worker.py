"""The child process that loads the AVS's workflows and runs their handlers.

It is started as a script, not as a module of `agent`: nothing of `agent`, `aggregator` or `messages` is imported
here, so the author's own modules of those names are found, and are his. Requests come and answers go as msgpack maps
on two pipes of their own; what handlers print goes to the agent's log. It ends when its pipe closes.
"""

import asyncio
import faulthandler
import io
import os
import select
import signal
import sys
import threading
import time
import traceback
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import msgpack

from hourglass.certificate.digests import definition_hash
from hourglass.certificate.slots import MAX_TASK_BYTES
from hourglass.errors import HandlerError, HourglassError
from hourglass.project.handler_sources import exception_text, mistake, note_sources, variable_hint
from hourglass.project.workflow_files import load_for_handlers
from hourglass.reasons import Reason
from hourglass.workflow.authored_phase import LatestConditions, condition_from_code
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.chain_reads import (
    ChainReader,
    ChainReadError,
    ChainSource,
    RemoteChainSource,
    unpack_event,
)
from hourglass.workflow.compiling import check_given
from hourglass.workflow.context import Context, ContextAhead, EarlyStop, TaskContext
from hourglass.workflow.identifiers import Address, StakeWeight
from hourglass.workflow.phases import PLANS
from hourglass.workflow.series import TickValue, decode_observations
from hourglass.workflow.trigger_conditions import Condition
from hourglass.workflow.trigger_encoding import encode_filtered, filtered_event
from hourglass.workflow.value_codecs import BYTES, INT, type_name

READ_BYTES = 65_536
"""What a pipe holds."""
EVENT_NUMBER_BYTES = 4
THREADS = 128
"""Python's own default goes by the processors: on a small machine six slow answers would hold up all other phases."""
GRACE_S = 1.0
"""The time that handlers have to clean up, once the agent is gone."""
MAX_WORDS = 20_000
"""The most characters of an exception that are sent to the agent. Only the agent knows the secrets, so this exceeds
what it keeps by more than `redaction.LOOKAHEAD`: a secret that is cut here is in the part that it drops."""
CANCEL_AGAIN_S = 2.0
"""What a handler does to clean up is rarely longer."""
GIVEN = LatestConditions()
Message = dict[str, Any]


class Threads(ThreadPoolExecutor):
    """The threads in which `asyncio.to_thread` runs what blocks.

    No thread can be ended, so one that hangs stays when its handler was given up. Once all do, nobody else gets one.
    """

    def __init__(self) -> None:
        super().__init__(THREADS)
        self._for: dict[Future[Any], asyncio.Task[Any] | None] = {}

    def submit(self, call: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Like any pool's, but remembers for whom."""
        future = super().submit(call, *args, **kwargs)
        try:
            self._for[future] = asyncio.current_task()
        except RuntimeError:  # from a thread, which is no handler
            return future
        future.add_done_callback(lambda done: self._for.pop(done, None))
        return future

    @property
    def all_lost(self) -> bool:
        """Is each of them at work for somebody who has given up?"""
        lost = [
            one for one, task in [*self._for.items()] if task is not None and task.done() and one.running()
        ]
        return len(lost) >= self._max_workers


def describe(workflow: Workflow) -> Message:
    """What the agent has to know of a workflow. One with only plain tasks has no definition."""
    return {
        "takes_tasks": workflow.task_handler is not None,
        "definition": None if workflow.has_only_tasks else definition_hash(workflow.compile()),
        "look_every": [
            (phase.index, phase.look_every_s) for phase in workflow.phases if phase.look_every_s is not None
        ],
    }


@contextmanager
def _told(code: Any) -> Iterator[None]:
    """Whatever the author's code raises becomes this one call's failure: other handlers run in the same process."""
    try:
        yield
    except BaseException as error:  # also what is no Exception: panics of extensions written in Rust are none
        task = asyncio.current_task()
        if isinstance(error, asyncio.CancelledError) and task is not None and task.cancelling():
            raise  # it is we who cancel, and not something within the handler
        if isinstance(error, ChainReadError):
            raise
        _print_traceback()
        raise HandlerError(Reason.HANDLER_FAILED, _words(error, code)) from error


def _print_traceback() -> None:
    # The output may be closed: whoever puts another stream in its place easily closes both.
    with suppress(OSError, ValueError):
        traceback.print_exc()


def _words(error: BaseException, code: Any) -> str:
    """The exception, and the last line in the author's file that led to it: others than he see it, too."""
    file = getattr(getattr(code, "__code__", None), "co_filename", "")
    lines = [frame.lineno for frame in traceback.extract_tb(error.__traceback__) if frame.filename == file]
    place = f" ({Path(file).name}, line {lines[-1]})" if lines else ""
    return (exception_text(error) + variable_hint(error))[:MAX_WORDS] + place


async def perform(workflow: Workflow, request: Message, chain: ChainSource | None = None) -> bytes:
    """Run one handler; of a CONTINUOUS phase, its observation of one tick."""
    phase = workflow.phases[request["phase"]]
    stop, context = False, _context(workflow, request, chain)
    with _told(phase.handler):
        try:
            value = await phase.handler(context)
        except EarlyStop as wish:
            stop, value = True, wish.value
    if not PLANS[phase.phase_type].observes:
        _require_reads(context)
    encoded: bytes = phase.value_type.encode(value)
    if PLANS[phase.phase_type].ticks:
        return TickValue(stop, encoded).encode()
    if stop:
        raise HandlerError(Reason.HANDLER_FAILED, "It raised EarlyStop, which is for CONTINUOUS phases.")
    return encoded


def _require_reads(context: Context) -> None:
    """The code may have gone on without what others have read: it would give something else than theirs."""
    if isinstance(context, ContextAhead):
        if context.wanted:
            raise context.wanted[0]
    elif context.reader is not None and context.reader.failures:
        raise context.reader.failures[0]


async def perform_task(workflow: Workflow, request: Message) -> bytes:
    """Run the handler of plain tasks."""
    if workflow.task_handler is None:
        raise HandlerError(Reason.UNKNOWN_WORKFLOW, f"Workflow {workflow.name!r} has no handler of tasks.")
    context = TaskContext(
        task_hash=request["execution"],
        payload=request["payload"],
        operator=Address(request["operator"]),
        deadline=request["deadline"],
    )
    with _told(workflow.task_handler):
        value = await workflow.task_handler(context)
    return BYTES.encode(value)


async def watch(workflow: Workflow, request: Message, chain: ChainSource | None = None) -> list[bytes] | None:
    """Run what the author gave to watch the phase's condition with: one value, or a MULTI_SIG's approvals."""
    phase = workflow.phases[request["phase"]]
    if phase.watch is None:
        return None
    with _told(phase.watch):
        seen = await phase.watch(_context(workflow, request, chain))
    listed = seen if isinstance(seen, list) else [seen]
    if all(isinstance(one, bytes) for one in listed):
        return [bytes(one) for one in listed]
    if type(seen) is int:
        return [INT.encode(seen)]
    odd = next(type_name(item) for item in listed if not isinstance(item, bytes))
    given = f"a list of {odd}" if isinstance(seen, list) else odd
    raise HandlerError(
        Reason.HANDLER_WRONG_TYPE,
        f'Its `watch` returned {given}: it gives int, bytes, or a list of signatures; b"" while there is no value.',
    )


async def condition(workflow: Workflow, request: Message, chain: ChainSource | None = None) -> Condition:
    """Ask the author's function for the phase's condition."""
    phase, context = workflow.phases[request["phase"]], _context(workflow, request, chain)
    if (known := GIVEN.last(phase, context)) is not None:
        return known
    with _told(phase.when):
        given = await condition_from_code(phase, context)
    _require_reads(context)
    return GIVEN.keep(phase, context, check_given(given, phase, workflow.compile()))


async def accept(workflow: Workflow, request: Message, chain: ChainSource | None = None) -> int | None:
    """Which of some events the `where` of the phase's condition accepts first."""
    wanted = filtered_event(await condition(workflow, request, chain), request["place"])
    with _told(wanted.where):
        return wanted.first_accepted(map(unpack_event, request["events"]))


def _context(workflow: Workflow, request: Message, chain: ChainSource | None) -> Context:
    at = request.get("chain")
    kind = ContextAhead if request.get("ahead") else Context
    return kind(
        workflow_name=workflow.name,
        execution_id=request["execution"],
        phase_index=request["phase"],
        attempt=request["attempt"],
        tick=request["tick"],
        payload=request["payload"],
        results=dict(request["results"]),
        trigger_data=request["trigger_data"],
        operator=Address(request["operator"]),
        deadline=request["deadline"],
        awaited_event=None if request["awaited"] is None else unpack_event(request["awaited"]),
        phases=workflow.phases,
        reader=None if at is None or chain is None else ChainReader(at[0], at[1], chain),
    )


def reduce(workflow: Workflow, request: Message) -> bytes:
    """Run one reducer."""
    phase = workflow.phases[request["phase"]]
    if phase.reducer is None:
        raise HandlerError(Reason.REDUCER_FAILED, f"Phase {phase.name!r} has no reducer.")
    stakes = [(raw, StakeWeight(int(weight))) for raw, weight in request["observations"]]
    observations = decode_observations(stakes, phase.phase_type, phase.value_type)
    try:
        reduced = phase.reducer.reduce(observations)
    except BaseException as error:
        raise HandlerError(Reason.REDUCER_FAILED, exception_text(error)[:MAX_WORDS]) from error
    try:
        encoded: bytes = phase.value_type.encode(reduced)
    except HandlerError as error:
        if error.reason is not Reason.HANDLER_WRONG_TYPE:
            raise
        raise HandlerError(Reason.REDUCER_FAILED, f"{phase.reducer.name!r}: {error.detail}") from error
    return encoded


async def answer(workflows: list[Workflow], request: Message, chain: ChainSource) -> Message:
    """One request's answer; never raises."""
    try:
        workflow = workflows[request["workflow"]]
        match request["kind"]:
            case "reduce":
                value: bytes | list[bytes] | None = reduce(workflow, request)
            case "watch":
                value = await watch(workflow, request, chain)
            case "condition":
                value = [*encode_filtered(await condition(workflow, request, chain))]
            case "accept":
                accepted = await accept(workflow, request, chain)
                value = b"" if accepted is None else accepted.to_bytes(EVENT_NUMBER_BYTES, "big")
            case "task":
                value = await perform_task(workflow, request)
            case _:
                value = await perform(workflow, request, chain)
        _check_size(value)
    except HourglassError as error:
        return {"id": request["id"], "reason": error.reason.code, "detail": error.detail}
    except Exception as error:
        # One handler's odd value must not take the others' process along.
        _print_traceback()
        detail = f"{type(error).__name__}: {error}"[:MAX_WORDS]
        return {"id": request["id"], "reason": Reason.HANDLER_FAILED.code, "detail": ascii(detail)}
    return {"id": request["id"], "value": value}


def _check_size(value: bytes | list[bytes] | None) -> None:
    """Each kind of value has a limit of its own, which the agent knows. Beyond the highest no value leaves: no other
    handler would get a turn meanwhile, and the agent has to hold it all."""
    size = sum(map(len, value)) if isinstance(value, list) else len(value or b"")
    if size > MAX_TASK_BYTES:
        raise HandlerError(
            Reason.RESULT_TOO_LARGE, f"It has {size} bytes; {MAX_TASK_BYTES} are the most allowed."
        )


async def serve(requests: int, answers: int, specs: list[str]) -> None:
    """Load, say what was loaded, and answer requests side by side until the pipe closes."""
    loop, threads = asyncio.get_running_loop(), Threads()
    reads: dict[int, asyncio.Future[Message]] = {}
    numbers = count()
    loop.set_default_executor(threads)
    reader = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(requests, "rb", 0))

    def send(message: Message) -> None:
        # An error may quote a file's name or a reply that is no Unicode.
        data: bytes = msgpack.packb(message, use_bin_type=True, unicode_errors="backslashreplace")
        while data:
            data = data[os.write(answers, data) :]

    async def work(request: Message) -> None:
        answered = await answer(workflows, request, RemoteChainSource(partial(ask, request["id"])))
        _end_without_threads(threads)
        send(answered)

    async def ask(which: int, question: list[Any]) -> Message:
        """What the handler of this request wants to read from the chain."""
        number = next(numbers)
        reads[number] = loop.create_future()
        try:
            send({"id": which, "read": number, "asked": question})
            return await reads[number]
        finally:
            del reads[number]

    async def confirm(which: int) -> None:
        """In the turn after a handler was cancelled: by then it is known whether its thread is lost."""
        _end_without_threads(threads)
        send({"id": which, "value": None})

    sources = note_sources(specs)
    try:
        workflows = [load_for_handlers(spec) for spec in specs]
        send({"loaded": [describe(workflow) for workflow in workflows], "sources": sources})
    except Exception as error:
        reason = error.reason if isinstance(error, HourglassError) else Reason.CODE_DOES_NOT_LOAD
        if not isinstance(error, HourglassError):
            traceback.print_exc()
        send({"failed": mistake(error, sources), "reason": reason.code, "sources": sources})
        return
    async with asyncio.TaskGroup() as group:
        tasks: dict[int, asyncio.Task[None]] = {}
        async for request in _requests(reader):
            if request["kind"] == "read":
                if (read := reads.get(request["read"])) is not None and not read.done():
                    read.set_result(request["answer"])
                continue
            if request["kind"] == "cancel":
                task = tasks.pop(request["cancelled"], None)
                if task is not None:
                    _cancel(task)
                group.create_task(confirm(request["id"]))
                continue
            task = group.create_task(work(request))
            tasks[request["id"]] = task
            task.add_done_callback(partial(_forget, tasks, request["id"], threads))
        for task in tasks.values():
            task.cancel()


def _cancel(task: asyncio.Task[None]) -> None:
    """Until it has ended: a handler that tries again whatever it catches has caught the first one, too. It would go on
    for ever, beside those that are asked for after it."""
    if not task.done():
        task.cancel()
        task.get_loop().call_later(CANCEL_AGAIN_S, _cancel, task)


def _forget(
    tasks: dict[int, asyncio.Task[None]], which: int, threads: Threads, _: asyncio.Task[None]
) -> None:
    tasks.pop(which, None)
    _end_without_threads(threads)


def _end_without_threads(threads: Threads) -> None:
    """The agent starts another process for the next request: this one has no more use."""
    if threads.all_lost:
        sys.stdout.write(
            "every thread hangs in what a handler had it do, long given up: the process is ended\n"
        )
        faulthandler.dump_traceback(sys.stdout)
        os.killpg(0, signal.SIGKILL)


async def _requests(reader: asyncio.StreamReader) -> AsyncIterator[Message]:
    unpacker = msgpack.Unpacker(max_buffer_size=0)
    while data := await reader.read(READ_BYTES):
        unpacker.feed(data)
        for request in unpacker:
            yield request


def _run(served: Coroutine[Any, Any, None]) -> None:
    """Until it is done. asyncio stops where any task ends the interpreter, and a handler may have tasks of its own."""
    with asyncio.Runner() as runner:
        task = runner.get_loop().create_task(served)
        while not task.done():
            with suppress(SystemExit, KeyboardInterrupt):
                runner.get_loop().run_until_complete(task)
        task.result()


def _end_with_the_agent(requests: int) -> None:
    """However the agent ends, its end of the pipe closes: nothing that handlers do or have started goes on for long."""
    pipe = select.poll()
    pipe.register(requests, 0)  # that it was hung up is told without being asked for
    pipe.poll()
    time.sleep(GRACE_S)
    os.killpg(0, signal.SIGKILL)


if __name__ == "__main__":
    # The folder of this very script holds the agent's own modules: the author's code must not find them.
    sys.path[:] = [
        entry for entry in sys.path if Path(entry or ".").resolve() != Path(__file__).resolve().parent
    ]
    if isinstance(sys.stdout, io.TextIOWrapper):
        # A pipe's would come in blocks of 8 KiB: what a handler has printed is in the log when it is looked for.
        sys.stdout.reconfigure(line_buffering=True)
    # The agent asks for it before it kills a process that is stuck: so its log says in which line.
    faulthandler.register(signal.SIGUSR1, sys.stdout, all_threads=False)
    # What handlers fork or start would hold the answers open, and the agent wait for them after this process has died.
    os.register_at_fork(after_in_child=partial(os.dup2, 0, int(sys.argv[2])))
    os.set_inheritable(int(sys.argv[2]), False)
    threading.Thread(target=_end_with_the_agent, args=(int(sys.argv[1]),), daemon=True).start()
    _run(serve(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]))
    os.killpg(0, signal.SIGKILL)
