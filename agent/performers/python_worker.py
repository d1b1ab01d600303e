"""The child process that loads the AVS's workflows and runs their handlers.

It runs as a script and imports nothing from `agent`, `aggregator` or `messages`, so workflow authors can use these
names for their own modules. Requests and responses are msgpack maps on two dedicated pipes. Handler output goes to the
agent's log. The process exits when its request pipe closes.
"""

import asyncio
import faulthandler
import io
import json
import logging
import os
import select
import signal
import sys
import threading
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from importlib import import_module
from importlib.machinery import PathFinder
from itertools import count
from pathlib import Path
from typing import Any

import msgpack

from hourglass.certificate.digests import definition_hash
from hourglass.certificate.slots import MAX_TASK_BYTES
from hourglass.errors import HandlerError, HourglassError, PermanentError
from hourglass.project.handler_sources import (
    describe_load_error,
    exception_text,
    missing_env_variable_hint,
    track_source_hashes,
)
from hourglass.project.provided_modules import hide_other_modules
from hourglass.project.sandbox_errors import explain_denials
from hourglass.project.shadowed_modules import ShadowGuard
from hourglass.project.tracebacks import (
    LOAD_ERROR_PREFIX,
    first_leaf,
    format_frames,
    format_traceback,
    own_frames,
)
from hourglass.project.workflow_files import load_for_handlers
from hourglass.reasons import Fault, Reason
from hourglass.runtime.remote_reads import RemoteChainSource
from hourglass.workflow.authoring.action_streams import complete_value, forwarders_of
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.call_expiry import add_call_terms
from hourglass.workflow.authoring.compiling import run_when_function, validate_dynamic_condition
from hourglass.workflow.authoring.computed_conditions import ConditionCache
from hourglass.workflow.authoring.waits import find_waiting_branch
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_conditions import Always, Condition
from hourglass.workflow.conditions.trigger_encoding import encode_filtered_condition, filtered_event_at
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import read_dependency_of
from hourglass.workflow.encoding.return_values import checking_tested_tuples
from hourglass.workflow.encoding.scaled_integers import is_plain_integer
from hourglass.workflow.encoding.value_codecs import BYTES, INT, type_name
from hourglass.workflow.handler.chain_reads import (
    ChainReader,
    ChainReadError,
    ChainSource,
    only_declared,
    open_no_chain,
    unpack_event,
)
from hourglass.workflow.handler.context import Context, EarlyStop, SpeculativeContext, TaskContext
from hourglass.workflow.handler.http import HttpRefusedError
from hourglass.workflow.handler.http_access import HttpSession
from hourglass.workflow.identifiers import Address, StakeWeight
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers.fields import reduce_remaining, require_lengths
from hourglass.workflow.release import with_release
from hourglass.workflow.rules import Rules, pin_rules
from hourglass.workflow.starting_event import EventPosition
from hourglass.workflow.streams.actions import ACTION, as_calls, require_room_in_result
from hourglass.workflow.streams.decimals import scale_items, scale_result
from hourglass.workflow.streams.keyed.observations import KEYED, drop_invalid_items
from hourglass.workflow.streams.series import TickValue, decode_observations, depth_of

READ_BYTES = 65_536
"""Bytes read at a time, equal to the default capacity of a pipe."""
EVENT_NUMBER_BYTES = 4
THREADS = 128
"""Size of the thread pool. Python's default depends on the CPU count: on a small machine, six slow calls would block
all other phases.
"""
GRACE_S = 1.0
"""Time that handlers get to clean up after the agent exits. On Linux, the kernel kills the worker at once instead."""
PARENT_POLL_MS = 1_000
MAX_ERROR_LENGTH = 20_000
"""Maximum length of an exception message sent to the agent. Truncating a message can cut a secret in two, and the agent
would not recognize the remaining part. This limit therefore exceeds the agent's own limit by more than
`redaction.LOOKAHEAD`, so the agent always discards that part.
"""
MAX_REPORTED_KEYS = 3
"""The number of dropped keys or omitted calls that one line in the log explains."""
MAX_MESSAGE_BYTES = 4 * 2**20
"""The largest message to the agent, as in `python_messages`. The agent kills a worker that exceeds it."""
MAX_LIST_ITEMS = 1_024
"""The most items of a list in such a message, which the agent enforces in the same way."""
CANCEL_AGAIN_S = 2.0
"""Interval at which a handler is cancelled again until it ends. Cleanup code rarely takes longer."""
MAX_CANCELLATIONS = 5
"""The number of cancellations that a handler may catch before the process ends itself."""
CONDITION_CACHE = ConditionCache()
DROPPED_KEYS = ContextVar("dropped_keys", default="")
"""The explanation of the items that were dropped from the current task's value."""
LIBRARIES: list[str] = []
"""The folders of a release's installed packages, whose frames are not the author's."""
Message = dict[str, Any]
CallAgent = Callable[[str, Any], Awaitable[Message]]
"""Calls one of the agent's services by name, with msgpack arguments. A failed call's answer has `reason` and `detail`.
"""


class HandlerThreadPool(ThreadPoolExecutor):
    """The thread pool behind `asyncio.to_thread`, which tracks threads that outlive their handlers.

    Python cannot kill a thread, so a hanging thread stays occupied after its handler is cancelled. Such threads can
    exhaust the pool.
    """

    def __init__(self, threads: int = THREADS) -> None:
        super().__init__(threads)
        self._owners: dict[Future[Any], asyncio.Task[Any] | None] = {}

    def submit(self, call: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Submit a call, and record which asyncio task submitted it."""
        future = super().submit(call, *args, **kwargs)
        try:
            self._owners[future] = asyncio.current_task()
        except RuntimeError:  # called from a thread, not from a handler's task
            return future
        future.add_done_callback(lambda done: self._owners.pop(done, None))
        return future

    @property
    def is_exhausted(self) -> bool:
        """True if all threads are occupied by calls whose handlers have already ended."""
        lost = [
            future
            for future, task in [*self._owners.items()]
            if task is not None and task.done() and future.running()
        ]
        return len(lost) >= self._max_workers


def describe_workflow(workflow: Workflow, release: bytes | None = None) -> Message:
    """Describe a loaded workflow for the agent. A workflow that has only a task handler has no definition hash."""
    definition = plain = None if workflow.has_only_tasks else workflow.compile()
    if definition is not None and release is not None:
        definition = with_release(definition, release)
    return {
        "takes_tasks": workflow.task_handler is not None,
        "definition": None if definition is None else definition_hash(definition),
        "plain_definition": None if plain is None else definition_hash(plain),
        "has_stream": definition is not None and any(phase.is_stream for phase in definition.phases),
        "read_depth": max(
            (
                depth_of(phase)
                for phase in (definition.phases if definition else ())
                if depth_of(phase) or not PLANS[phase.phase_type].observes
            ),
            default=None,
        ),
        "hosts": workflow.hosts,
        "secrets": workflow.secrets,
        "chains": workflow.chains,
        "look_every": [
            (phase.index, phase.look_every_s) for phase in workflow.phases if phase.look_every_s is not None
        ],
    }


@contextmanager
def _as_handler_error(code: Any, context: Context | TaskContext | None = None) -> Iterator[None]:
    """Convert any exception from workflow code to a HandlerError, so that other handlers are unaffected.

    Only a handler may give up, and only its caller passes `context`.
    """
    try:
        with checking_tested_tuples():
            yield
    except BaseException as error:  # includes non-Exception errors, such as panics in Rust extensions
        task = asyncio.current_task()
        if isinstance(error, asyncio.CancelledError) and task is not None and task.cancelling():
            raise  # the worker cancelled this task; the error did not originate in the handler
        if isinstance(error, ChainReadError | HttpRefusedError):
            if error.reason.fault is not Fault.NOBODY:
                error.frames = format_frames(error, code, LIBRARIES)
            raise
        if context is None or not isinstance(first_leaf(error), PermanentError):
            raise _code_error(Reason.HANDLER_FAILED, error, code) from error
        if isinstance(context, Context):
            _reraise_failed_chain_read(context)  # a retry may cure an endpoint's failure
        raise _code_error(Reason.PERMANENT_ERROR, error, code) from error


class CodeError(HandlerError):
    """Raised from an exception in workflow code."""


def _code_error(reason: Reason, error: BaseException, code: Any) -> CodeError:
    """Describe an exception for a refusal, with the innermost line of the author's code."""
    frames = own_frames(error, code, LIBRARIES)
    leaf = first_leaf(error)
    location = f" ({frames[-1].file}, line {frames[-1].line})" if frames else ""
    text = (exception_text(leaf) + missing_env_variable_hint(leaf))[:MAX_ERROR_LENGTH]
    failure = CodeError(reason, text + location)
    failure.frames = format_frames(error, code, LIBRARIES)
    return failure


async def perform(workflow: Workflow, request: Message, chain: ChainSource | None = None) -> bytes:
    """Run a phase's handler and return its encoded value. For a CONTINUOUS phase, return one tick's observation."""
    phase = workflow.phases[request["phase"]]
    if phase._gate is not None and not evaluate_from_results(phase._gate, request["results"]):
        return SKIPPED_RESULT
    stop = False
    context = _build_context(workflow, request, chain)
    with _as_handler_error(phase.handler, context):
        try:
            value = await phase.handler(context)
        except EarlyStop as early_stop:
            stop = True
            value = early_stop.value
    return await encode_result(phase, context, value, stop)


async def encode_result(phase: Phase[Any], context: Context, value: Any, stop: bool) -> bytes:
    """Check and encode what a handler returned, or passed to EarlyStop if `stop` is True. Raises HandlerError."""
    # In a `watch`, a failed read that the handler caught would look like "nothing to do".
    if not PLANS[phase.phase_type].observes or phase.value_type is ACTION:
        _reraise_failed_chain_read(context)
    if context.reader is not None and (omitted := context.reader._omitted):
        DROPPED_KEYS.set(f"Omitted {len(omitted)} of the calls: {'; '.join(omitted[:MAX_REPORTED_KEYS])}.")
    value = await complete_value(phase, context, value)
    if phase.settings.calls_expire_s is not None:
        require_room_in_result(as_calls(value), has_terms=True)
    if phase.value_type is KEYED:
        encoded = _encode_keyed(value, phase.decimals)
    else:
        encoded = phase.value_type.encode(
            value if phase.decimals is None else scale_result(value, phase.decimals)
        )
    encoded = add_call_terms(phase, context, encoded)
    if PLANS[phase.phase_type].observes:
        _require_reducible(phase, encoded)
    if PLANS[phase.phase_type].ticks:
        return TickValue(stop, encoded).encode()
    if stop:
        raise HandlerError(
            Reason.HANDLER_FAILED, "The handler raised EarlyStop, which is only for CONTINUOUS phases."
        )
    return encoded


def _encode_keyed(values: Any, decimals: int | None) -> bytes:
    """Encode a keyed stream's values. An invalid item is left out and reported, unless no valid item remains."""
    scaled, problems = (values, []) if decimals is None else scale_items(values, decimals)
    try:
        encoded = KEYED.encode(scaled)
    except HandlerError as error:
        if error.reason is not Reason.HANDLER_WRONG_TYPE or not isinstance(scaled, dict):
            raise
        kept, invalid = drop_invalid_items(scaled)
        if not kept:
            raise
        encoded = KEYED.encode(kept)
        problems = problems + invalid
    if problems:
        DROPPED_KEYS.set(
            f"Left out {len(problems)} of {len(values)} keys: {' '.join(problems[:MAX_REPORTED_KEYS])}"
        )
    return encoded


def _require_reducible(phase: Phase[Any], encoded: bytes) -> None:
    """Refuse an observation that the reducer would ignore.

    Such an observation would add stake to the quorum without affecting the result.
    """
    try:
        value = phase.value_type.decode(encoded)
    except ValueError as error:
        # Do not quote the error: the detail is published on the bus, and `__post_init__` may quote a secret.
        raise HandlerError(
            Reason.HANDLER_WRONG_TYPE,
            f"The observation does not decode as {phase.value_type.name}: `__post_init__` must accept the fields of "
            "an existing instance, and leave them unchanged.",
        ) from error
    if phase.reducer is not None:
        require_lengths(phase.reducer, value)


def _reraise_failed_chain_read(context: Context) -> None:
    """Re-raise a chain read error that the handler caught. Otherwise this operator could compute a different result."""
    denied = context.denied_reads if isinstance(context, SpeculativeContext) else []
    if failures := denied or context._failed_reads:
        raise failures[0]


async def perform_task(workflow: Workflow, request: Message) -> bytes:
    """Run the handler for TaskMailbox tasks."""
    if workflow.task_handler is None:
        raise HandlerError(Reason.UNKNOWN_WORKFLOW, f"Workflow {workflow.name!r} has no task handler.")
    context = TaskContext(
        task_hash=request["execution"],
        payload=request["payload"],
        operator=Address(request["operator"]),
        deadline=request["deadline"],
        http_session=_http_session(request),
    )
    with _as_handler_error(workflow.task_handler, context):
        value = await workflow.task_handler(context)
    return BYTES.encode(value)


async def watch(workflow: Workflow, request: Message, chain: ChainSource | None = None) -> list[bytes] | None:
    """Run the phase's `watch` function, and return its encoded value or its MULTI_SIG approvals."""
    phase = workflow.phases[request["phase"]]
    if phase.watch is None:
        return None
    with _as_handler_error(phase.watch):
        seen = await phase.watch(_build_context(workflow, request, chain))
    listed = seen if isinstance(seen, list) else [seen]
    if all(isinstance(item, bytes) for item in listed):
        return [bytes(item) for item in listed]
    if is_plain_integer(seen):
        return [INT.encode(seen)]
    invalid_type = next(type_name(item) for item in listed if not isinstance(item, bytes))
    given = f"a list of {invalid_type}" if isinstance(seen, list) else invalid_type
    raise HandlerError(
        Reason.HANDLER_WRONG_TYPE,
        f'`watch` returned {given}: it must return int, bytes, or a list of signatures, or b"" while there is no '
        "value.",
    )


async def compute_condition(
    workflow: Workflow, request: Message, chain: ChainSource | None = None
) -> Condition:
    """Run the workflow function that computes the phase's condition."""
    phase = find_waiting_branch(workflow.phases[request["phase"]], workflow.phases)
    context = _build_context(workflow, request, chain)
    cache: ConditionCache = request.get("conditions", CONDITION_CACHE)
    state_block = request.get("state_block")
    if (known := cache.get_cached(phase, context, state_block)) is not None:
        return known
    if phase.when is None:
        return Always()  # The agent only checks that this process has the workflow.
    with _as_handler_error(phase.when):
        given = await run_when_function(phase.when, phase, workflow.phases, context, workflow._rules)
    _reraise_failed_chain_read(context)
    condition = validate_dynamic_condition(given, phase, workflow.compile())
    return cache.store(phase, context, condition, state_block)


async def first_accepted_event(
    workflow: Workflow, request: Message, chain: ChainSource | None = None
) -> int | None:
    """Return the index of the first event that the condition's `where` filter accepts, or None."""
    wanted = filtered_event_at(await compute_condition(workflow, request, chain), request["place"])
    with _as_handler_error(wanted.where):
        return wanted.find_first_accepted_event(map(unpack_event, request["events"]))


def _build_context(workflow: Workflow, request: Message, chain: ChainSource | None) -> Context:
    at = request.get("chain")
    others = only_declared(workflow.chains, request.get("open_chain", open_no_chain))
    reader = None
    if at is not None and chain is not None:
        forwarders = forwarders_of(find_waiting_branch(workflow.phases[request["phase"]], workflow.phases))
        reader = ChainReader(at[0], at[1], chain, [], others, _forwarders=forwarders)
    kind: Callable[..., Context] = Context
    if request.get("ahead"):
        reads_early = read_dependency_of(workflow.phases[request["phase"]].metadata) is not None
        kind = partial(SpeculativeContext, can_read_chain=reads_early)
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
        reader=reader,
        http_session=_http_session(request),
        _event_position=EventPosition(*position) if (position := request.get("event_position")) else None,
    )


def _http_session(request: Message) -> HttpSession | None:
    return HttpSession(request["http"]) if "http" in request else None


def _is_skipped_by_quorum(stakes: list[tuple[bytes, StakeWeight]], quorum: int) -> bool:
    """Return True if a quorum has skipped the phase, and False if one has observed. Otherwise raise HandlerError.

    All honest operators agree on this, so a vote within the proposal would let a minority decide.
    """
    skipping = sum(weight for raw, weight in stakes if raw == SKIPPED_RESULT)
    observing = sum(weight for _, weight in stakes) - skipping
    if skipping and observing and max(skipping, observing) < quorum:
        raise HandlerError(
            Reason.REDUCER_FAILED,
            "The operators disagree on whether the phase's branch was taken, and neither side is a quorum.",
        )
    return skipping > observing


def reduce(workflow: Workflow, request: Message) -> bytes:
    """Run one reducer."""
    phase = workflow.phases[request["phase"]]
    if phase.reducer is None:
        raise HandlerError(Reason.REDUCER_FAILED, f"Phase {phase.name!r} has no reducer.")
    stakes = [(raw, StakeWeight(int(weight))) for raw, weight in request["observations"]]
    if phase._gate is not None and _is_skipped_by_quorum(stakes, int(request["quorum"])):
        return SKIPPED_RESULT
    observed = [(raw, weight) for raw, weight in stakes if not phase._is_placeholder(raw)]
    observations = decode_observations(observed, phase.phase_type, phase.value_type)
    try:
        reduced = reduce_remaining(phase.reducer, observations, sum(weight for _, weight in stakes))
    except BaseException as error:
        raise _code_error(Reason.REDUCER_FAILED, error, None) from error
    try:
        encoded: bytes = phase.value_type.encode(reduced)
    except HandlerError as error:
        if error.reason is not Reason.HANDLER_WRONG_TYPE:
            raise
        raise HandlerError(Reason.REDUCER_FAILED, f"{phase.reducer.name!r}: {error.detail}") from error
    return encoded


async def handle_request(workflows: list[Workflow], request: Message, call_agent: CallAgent) -> Message:
    """Handle one request and return its response. Failures become error responses."""
    chain = RemoteChainSource(partial(call_agent, "chain"))
    request["http"] = partial(call_agent, "http")
    request["open_chain"] = chain.open_chain
    try:
        workflow = workflows[request["workflow"]]
        match request["kind"]:
            case "reduce":
                value: bytes | list[bytes] | None = reduce(workflow, request)
            case "watch":
                value = await watch(workflow, request, chain)
            case "condition":
                value = [*encode_filtered_condition(await compute_condition(workflow, request, chain))]
            case "accept":
                accepted = await first_accepted_event(workflow, request, chain)
                value = b"" if accepted is None else accepted.to_bytes(EVENT_NUMBER_BYTES, "big")
            case "task":
                value = await perform_task(workflow, request)
            case _:
                value = await perform(workflow, request, chain)
        _check_size(value)
    except HandlerError as error:
        cause = error.__cause__ if isinstance(error, CodeError) else None
        return {
            "id": request["id"],
            "reason": error.reason.code,
            "detail": error.detail[: 2 * MAX_ERROR_LENGTH],
            "frames": error.frames[:MAX_ERROR_LENGTH],
            "traceback": "" if cause is None else format_traceback(cause)[:MAX_ERROR_LENGTH],
        }
    except HourglassError as error:
        return {
            "id": request["id"],
            "reason": error.reason.code,
            "detail": error.detail[: 2 * MAX_ERROR_LENGTH],
        }
    except Exception as error:
        # An unexpected value from one handler must not crash the process that other handlers share.
        return {
            "id": request["id"],
            "reason": Reason.HANDLER_FAILED.code,
            "detail": ascii(f"{type(error).__name__}: {error}"[:MAX_ERROR_LENGTH]),
            "frames": "",
            "traceback": format_traceback(error)[:MAX_ERROR_LENGTH],
        }
    if dropped := DROPPED_KEYS.get():
        return {"id": request["id"], "value": value, "dropped": dropped[:MAX_ERROR_LENGTH]}
    return {"id": request["id"], "value": value}


def _check_size(value: bytes | list[bytes] | None) -> None:
    """Reject a value above the largest size limit. The agent enforces the exact limit for each kind of value.

    Sending a huge value would block other handlers, and the agent would have to buffer all of it.
    """
    if isinstance(value, list) and len(value) > MAX_LIST_ITEMS:
        raise HandlerError(
            Reason.RESULT_TOO_LARGE, f"The list has {len(value)} items; the limit is {MAX_LIST_ITEMS}."
        )
    size = sum(map(len, value)) if isinstance(value, list) else len(value or b"")
    if size > MAX_TASK_BYTES:
        raise HandlerError(
            Reason.RESULT_TOO_LARGE, f"The value has {size} bytes; the limit is {MAX_TASK_BYTES}."
        )


async def serve(requests: int, responses: int, options: Message, specs: list[str]) -> None:
    """Load the workflows, report them to the agent, and handle requests concurrently until the pipe closes."""
    loop = asyncio.get_running_loop()
    threads = HandlerThreadPool(options.get("threads", THREADS))
    calls: dict[int, asyncio.Future[Message]] = {}
    numbers = count()
    loop.set_default_executor(threads)
    reader = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(requests, "rb", 0))

    def send(message: Message) -> None:
        # An error message can contain a file name or other text that is not valid Unicode.
        data: bytes = msgpack.packb(message, use_bin_type=True, unicode_errors="backslashreplace")
        if len(data) > MAX_MESSAGE_BYTES:
            raise ValueError(
                f"a message to the agent has {len(data)} bytes; the limit is {MAX_MESSAGE_BYTES}"
            )
        while data:
            data = data[os.write(responses, data) :]

    async def work(request: Message) -> None:
        response = await handle_request(workflows, request, partial(call_agent, request["id"]))
        _exit_if_threads_exhausted(threads)
        send(response)

    async def call_agent(request_id: int, service: str, arguments: Any) -> Message:
        """Forward a handler's call to one of the agent's services, and wait for the answer."""
        number = next(numbers)
        calls[number] = loop.create_future()
        try:
            send({"id": request_id, "call": number, "service": service, "arguments": arguments})
            return await calls[number]
        finally:
            del calls[number]

    async def confirm(request_id: int) -> None:
        """Tell the agent that a handler was cancelled. Runs one event loop iteration later, to detect threads left
        hanging.
        """
        _exit_if_threads_exhausted(threads)
        send({"id": request_id, "value": None})

    if options.get("confined"):
        explain_denials()
    release = None if options["release"] is None else bytes.fromhex(options["release"])
    sys.path[:0] = import_paths = options.get("import_paths", [])
    if release is not None:
        pin_rules(Rules(options["rules"]))
        sys.path[:0] = _standard_library_paths()
        _unload_locked_packages(import_paths)
        _guard_bundled_modules(specs, import_paths)
        if options.get("provided") is not None:
            hide_other_modules(options["provided"])
    sources = track_source_hashes(specs, import_paths)
    LIBRARIES[:] = _library_paths(specs, import_paths)
    try:
        workflows = [load_for_handlers(spec) for spec in specs]
        if any(workflow.hosts for workflow in workflows):
            # Import httpx now rather than during the first call, which may be a one-second tick.
            import_module("hourglass.workflow.handler.http_client")
        send({"loaded": [describe_workflow(workflow, release) for workflow in workflows], "sources": sources})
    except Exception as error:
        reason = error.reason if isinstance(error, HourglassError) else Reason.CODE_DOES_NOT_LOAD
        if not isinstance(error, HourglassError):
            for line in traceback.format_exc().splitlines():
                sys.stderr.write(f"{LOAD_ERROR_PREFIX} {line}\n")
        failed = describe_load_error(error, sources)[:MAX_ERROR_LENGTH]
        send({"failed": failed, "reason": reason.code, "sources": sources})
        return
    async with asyncio.TaskGroup() as group:
        tasks: dict[int, asyncio.Task[None]] = {}
        async for request in _read_requests(reader):
            if request["kind"] == "answer":
                if (call := calls.get(request["call"])) is not None and not call.done():
                    call.set_result(request["answer"])
                continue
            if request["kind"] == "cancel":
                task = tasks.pop(request["cancelled"], None)
                if task is not None:
                    _cancel_until_done(task)
                group.create_task(confirm(request["id"]))
                continue
            task = group.create_task(work(request))
            tasks[request["id"]] = task
            task.add_done_callback(partial(_on_task_done, tasks, request["id"], threads))
        for task in tasks.values():
            task.cancel()


def _cancel_until_done(task: asyncio.Task[None], left: int = MAX_CANCELLATIONS) -> None:
    """Cancel the task repeatedly until it ends. A handler that catches all exceptions could otherwise run forever."""
    if not task.done():
        if not left:
            _terminate("a handler ignores its cancellation")
        task.cancel()
        task.get_loop().call_later(CANCEL_AGAIN_S, _cancel_until_done, task, left - 1)


def _on_task_done(
    tasks: dict[int, asyncio.Task[None]], request_id: int, threads: HandlerThreadPool, _: asyncio.Task[None]
) -> None:
    tasks.pop(request_id, None)
    _exit_if_threads_exhausted(threads)


def _exit_if_threads_exhausted(threads: HandlerThreadPool) -> None:
    """Kill this process if cancelled calls occupy all threads. The agent starts a new worker for the next request."""
    if threads.is_exhausted:
        _terminate("every thread hangs in a blocking call from a cancelled handler")


def _terminate(cause: str) -> None:
    sys.stdout.write(f"{cause}: terminating the worker process\n")
    faulthandler.dump_traceback(sys.stdout)
    os.killpg(0, signal.SIGKILL)


def _library_paths(specs: list[str], import_paths: list[str]) -> list[str]:
    return [
        path for path in import_paths if not any(Path(spec).absolute().is_relative_to(path) for spec in specs)
    ]


def _standard_library_paths() -> list[str]:
    """Return the standard library's entries of the import path. They precede packages, as in a virtual environment."""
    library = Path(os.__file__).parent
    return [entry for entry in sys.path if Path(entry) == library or Path(entry).name == "lib-dynload"]


def _unload_locked_packages(import_paths: list[str]) -> None:
    """Unload the worker's own packages, such as msgpack, so that a release imports the versions in its lock file.

    The worker keeps using the copies that it has already imported.
    """
    loaded = {name.partition(".")[0] for name in sys.modules} - sys.stdlib_module_names
    locked = {name for name in loaded - {"hourglass", "__main__"} if PathFinder.find_spec(name, import_paths)}
    for name in [name for name in sys.modules if name.partition(".")[0] in locked]:
        del sys.modules[name]


def _guard_bundled_modules(specs: list[str], import_paths: list[str]) -> None:
    """Keep a release's dependencies from replacing the files of its bundle, which is the working directory."""
    files = [Path(spec.rpartition(".py")[0] + ".py").resolve() for spec in specs]
    ShadowGuard(Path.cwd(), files, import_paths).install()


async def _read_requests(reader: asyncio.StreamReader) -> AsyncIterator[Message]:
    unpacker = msgpack.Unpacker(max_buffer_size=0)
    while data := await reader.read(READ_BYTES):
        unpacker.feed(data)
        for request in unpacker:
            yield request


def _run(served: Coroutine[Any, Any, None]) -> None:
    """Run the coroutine to completion, even if a task that a handler spawned raises SystemExit or KeyboardInterrupt."""
    with asyncio.Runner() as runner:
        task = runner.get_loop().create_task(served)
        while not task.done():
            with suppress(SystemExit, KeyboardInterrupt):
                runner.get_loop().run_until_complete(task)
        task.result()


def _enable_info_logs() -> None:
    """Let `logging.info` reach the agent's log. No handler is added, so the author's `basicConfig` still applies."""
    logging.root.setLevel(logging.INFO)
    if logging.lastResort is not None:
        logging.lastResort.setLevel(logging.NOTSET)
        logging.lastResort.setFormatter(logging.Formatter(logging.BASIC_FORMAT))
    for name in ("httpx", "httpx2"):  # they log every request's URL
        logging.getLogger(name).setLevel(logging.WARNING)


def _exit_with_agent(requests: int) -> None:
    """Wait until the agent exits or closes its pipe, then kill this process group after a grace period."""
    pipe = select.poll()
    agent = os.getppid()
    pipe.register(requests, 0)
    # Linux reports a hang-up even with an empty event mask. macOS does not, so also watch for a new parent.
    while not pipe.poll(PARENT_POLL_MS) and os.getppid() == agent:
        pass
    time.sleep(GRACE_S)
    os.killpg(0, signal.SIGKILL)


if __name__ == "__main__":
    # Remove this script's folder from the import path, so that workflow code cannot import the agent's modules.
    sys.path[:] = [
        entry for entry in sys.path if Path(entry or ".").resolve() != Path(__file__).resolve().parent
    ]
    if isinstance(sys.stdout, io.TextIOWrapper):
        # Output to a pipe is block-buffered by default. Use line buffering, so that prints reach the log promptly.
        sys.stdout.reconfigure(line_buffering=True)
    _enable_info_logs()
    # The agent sends SIGUSR1 before it kills a stuck worker, so that the log shows the stack trace.
    faulthandler.register(signal.SIGUSR1, sys.stdout, all_threads=False)
    # Keep the response pipe from child processes. They would hold it open and hide this process's death from the agent.
    os.register_at_fork(after_in_child=partial(os.dup2, 0, int(sys.argv[2])))
    os.set_inheritable(int(sys.argv[2]), False)
    threading.Thread(target=_exit_with_agent, args=(int(sys.argv[1]),), daemon=True).start()
    _run(serve(int(sys.argv[1]), int(sys.argv[2]), json.loads(sys.argv[3]), sys.argv[4:]))
    os.killpg(0, signal.SIGKILL)
