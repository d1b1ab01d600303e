"""Runs Python workflows in a child process.

A handler is the AVS's code, and can block the event loop, exhaust memory or exit the interpreter. In its own process it
can be killed without affecting the agent, and it has no access to the agent's keys. The worker process is restarted on
demand after it dies. A handler that times out is cancelled, and a worker that does not confirm the cancellation is
killed.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import count
from typing import Any

import structlog

from agent.performers.port import PerformerCall, Reduction
from agent.performers.python_process import PythonProcess, start_process
from hourglass.certificate.slots import ContractKind
from hourglass.errors import ConfigError, HandlerError
from hourglass.reasons import Reason, reason_by_code
from hourglass.runtime.timeouts import SharedTimeouts
from hourglass.secrets.redaction import redact, truncate
from hourglass.workflow.chain_reads import ChainReader, SeenEvent, pack_event
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.trigger_conditions import Condition
from hourglass.workflow.trigger_encoding import decode_filtered

START_TIMEOUT_S = 30.0
CANCEL_TIMEOUT_S = 10.0
"""Time for the worker to confirm a cancellation. A responsive worker may first run other CPU-bound handlers; a worker
that takes longer is considered stuck.
"""
MAX_ERROR_CHARACTERS = 2_000
"""Maximum length of an exception message in the agent's log. Refusals on the bus are truncated further."""
CODE_LOCATION = re.compile(r" \([^()\n]{1,255}, line \d+\)\Z")

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class PythonPerformer:
    """Runs Python workflows in a worker process. Create it with `start`, which fails if a workflow does not load."""

    specs: tuple[str, ...]
    environment: Mapping[str, str]
    _tasks: asyncio.TaskGroup
    _workflow_indices: dict[bytes, int | None] = field(default_factory=dict)
    """The worker's workflow index for each definition hash. None if a reload or restart no longer provides the
    definition.
    """
    files: dict[str, str] = field(default_factory=dict)
    """The SHA-256 of each source file from which the running code was loaded."""
    files_tried: dict[str, str] = field(default_factory=dict)
    """The source file hashes from the most recent load attempt, which may have failed."""
    definitions: dict[str, bytes] = field(default_factory=dict)
    """The definition hash of each workflow spec. Workflows that have only a task handler are omitted."""
    _poll_intervals: dict[tuple[bytes, int], int] = field(default_factory=dict)
    """The condition polling intervals that workflows specify, by definition hash and phase index."""
    _task_workflow_index: int | None = None
    """The index of the workflow that handles TaskMailbox tasks, if any."""
    _worker: PythonProcess | None = None
    _draining: set[PythonProcess] = field(default_factory=set)
    """Workers with outdated code that are still finishing calls after a reload."""
    _starting: asyncio.Task[PythonProcess | ConfigError] | None = None
    _ids: Iterator[int] = field(default_factory=count)
    _time_limits: SharedTimeouts = field(default_factory=SharedTimeouts)

    @classmethod
    @asynccontextmanager
    async def start(
        cls, specs: Sequence[str], environment: Mapping[str, str]
    ) -> AsyncIterator["PythonPerformer"]:
        """Start the worker process, and stop it on exit.

        Raises ConfigError with CODE_DOES_NOT_LOAD if a workflow fails to load, PERFORMER_CRASHED if the worker dies or
        times out while loading, or UNKNOWN_NAME if two workflows have a task handler.
        """
        async with asyncio.TaskGroup() as tasks:
            performer = cls(tuple(specs), environment, tasks)
            try:
                await performer._start()
                yield performer
            finally:
                if performer._starting is not None:
                    performer._starting.cancel()
                for worker in (*performer._draining, performer._worker):
                    if worker is not None:
                        await worker.close()

    @property
    def definition_hashes(self) -> frozenset[bytes]:
        """The hashes of all workflow definitions that this performer has loaded."""
        return frozenset(self._workflow_indices)

    @property
    def has_task_handler(self) -> bool:
        """True if one of the workflows has a handler for TaskMailbox tasks."""
        return self._task_workflow_index is not None

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Run the handler of a phase or task and return its encoded value."""
        kind = "task" if work.kind is ContractKind.TASK else "perform"
        value: bytes = await self._request_for_call(work, timeout_s, kind=kind)
        return value

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Run the phase's `watch` function, if it has one."""
        seen: list[bytes] | None = await self._request_for_call(work, timeout_s, kind="watch")
        return seen

    def poll_interval_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """Return the condition's polling interval from the loaded workflow, or None."""
        return self._poll_intervals.get((definition, phase_index))

    async def condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Run the workflow code that computes the phase's condition."""
        encoded, indices = await self._request_for_call(work, timeout_s, kind="condition")
        return decode_filtered(encoded, indices, [index for index, _ in work.results])

    async def first_accepted(
        self, work: PerformerCall, index: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Return the index of the first event that the condition's `where` filter accepts, or None."""
        packed = [pack_event(event) for event in events]
        accepted: bytes = await self._request_for_call(
            work, timeout_s, kind="accept", place=index, events=packed
        )
        return int.from_bytes(accepted, "big") if accepted else None

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the phase's reducer."""
        request: dict[str, Any] = {
            "phase": reduction.phase_index,
            "observations": [(value, str(weight)) for value, weight in reduction.observations],
        }
        value: bytes = await self._request(reduction.definition_hash, timeout_s, kind="reduce", **request)
        return value

    def _workflow_index(self, definition: bytes | None) -> int:
        if definition is None:
            if self._task_workflow_index is None:
                raise HandlerError(
                    Reason.UNKNOWN_WORKFLOW, "None of the agent's workflows has a task handler."
                )
            return self._task_workflow_index
        index = self._workflow_indices.get(definition)
        if index is None:
            changed = (
                " The workflow's file has changed since the agent started."
                if definition in self._workflow_indices
                else ""
            )
            raise HandlerError(Reason.UNKNOWN_WORKFLOW, f"Definition 0x{definition.hex()}.{changed}")
        return index

    async def _request_for_call(self, work: PerformerCall, timeout_s: float, **request: Any) -> Any:
        definition = work.definition_hash if work.kind is ContractKind.PHASE else None
        return await self._request(definition, timeout_s, work.chain, **request, **build_worker_request(work))

    async def _request(
        self, definition: bytes | None, timeout_s: float, reader: ChainReader | None = None, **request: Any
    ) -> Any:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_s
        worker = self._worker
        if worker is None or not worker.alive:
            worker = await self._restart_worker(timeout_s)
        # Look up the index only now: a restarted worker reloads the files, which can change the definitions.
        index = self._workflow_index(definition)
        request_id = next(self._ids)
        future = worker.request({"id": request_id, "workflow": index, **request})
        try:
            with worker.serving_reads(request_id, reader):
                response = await self._time_limits.wait(future, deadline - loop.time())
        except TimeoutError as error:
            await self._cancel(worker, request_id)
            raise HandlerError(
                Reason.HANDLER_TIMED_OUT, f"The call timed out after {timeout_s:.0f} s."
            ) from error
        except asyncio.CancelledError:
            worker.waiting.pop(request_id, None)
            if worker.alive:
                worker.send({"id": next(self._ids), "kind": "cancel", "cancelled": request_id})
            raise
        if "value" in response:
            return response["value"]
        raise HandlerError(
            reason_by_code(response["reason"]) or Reason.HANDLER_FAILED, _truncate_error(response["detail"])
        )

    async def _restart_worker(self, timeout_s: float) -> PythonProcess:
        try:
            async with asyncio.timeout(timeout_s):
                worker = await self._start()
        except TimeoutError as error:
            detail = f"The worker process was restarting and was not ready after {timeout_s:.0f} s."
            raise HandlerError(Reason.PERFORMER_CRASHED, detail) from error
        except ConfigError as error:
            # The code loaded at agent startup, so a failure now is the operator's fault, not the workflow author's.
            raise HandlerError(Reason.PERFORMER_CRASHED, error.detail) from error
        if not worker.alive:
            raise HandlerError(
                Reason.PERFORMER_CRASHED, "The worker process exited immediately after its restart."
            )
        return worker

    async def _cancel(self, worker: PythonProcess, request_id: int) -> None:
        """Cancel one handler call. Kill the worker if it does not confirm the cancellation in time."""
        worker.waiting.pop(request_id, None)
        confirmed = worker.request({"id": next(self._ids), "kind": "cancel", "cancelled": request_id})
        try:
            async with asyncio.timeout(CANCEL_TIMEOUT_S):
                await confirmed
        except HandlerError:
            return  # the worker has already exited
        except TimeoutError:
            log.warning(
                "a handler does not let itself be cancelled; its process is killed, and says where it is"
            )
            if self._worker is worker:
                self._worker = None
            worker.kill_reason = (
                "The worker process was killed because another handler hung and could not be cancelled."
            )
            try:
                await worker.dump_stack()
            finally:
                worker.kill()

    async def reload(self) -> None:
        """Start a worker with the current source files. New calls go to it, while the old worker finishes its calls.

        Raises ConfigError if the new code fails to load. The old worker then stays in use.
        """
        old = self._worker
        new = await self._start()
        if old is not None and old is not new and old.alive:
            self._draining.add(old)
            self._tasks.create_task(self._drain(old))

    async def _drain(self, worker: PythonProcess) -> None:
        while worker.waiting:
            await asyncio.wait([*worker.waiting.values()])
        worker.kill()
        self._draining.discard(worker)

    async def _start(self) -> PythonProcess:
        if self._starting is None:
            self._starting = self._tasks.create_task(self._new_worker())
        # Shield the startup from the caller's timeout. Otherwise code that loads slowly would never finish loading.
        started = await asyncio.shield(self._starting)
        if isinstance(started, ConfigError):
            raise started
        return started

    async def _new_worker(self) -> PythonProcess | ConfigError:
        try:
            worker = await start_process(self.specs, self.environment, self._tasks)
            try:
                await self._read_handshake(worker)
            except BaseException:
                await worker.close()
                raise
            self._tasks.create_task(worker.dispatch_responses())
            self._worker = worker
            return worker
        except ConfigError as error:
            return error
        except OSError as error:
            # For example, the process or file limit was reached, or the Python executable was removed.
            return ConfigError(
                Reason.PERFORMER_CRASHED, f"The worker process cannot be started: {error.strerror}."
            )
        finally:
            self._starting = None

    async def _read_handshake(self, worker: PythonProcess) -> None:
        """Read the worker's first message, which lists the loaded workflows. Raises ConfigError if loading failed."""
        failure_text = "the worker process exited while loading"
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                hello = await worker.receive()
        except TimeoutError:
            hello, failure_text = None, f"not loaded within {START_TIMEOUT_S:.0f} s"
        if hello is None or "loaded" not in hello:
            # Report a crash rather than a code error, because a retry may succeed, for example on a host that just
            # booted.
            hello = hello or {"failed": failure_text, "reason": Reason.PERFORMER_CRASHED.code}
            self.files_tried = self.files_tried | hello.get("sources", {})
            reason = reason_by_code(hello["reason"]) or Reason.CODE_DOES_NOT_LOAD
            failed = hello["failed"]
            where = "" if failed.startswith(tuple(self.files_tried)) else f"{', '.join(self.specs)}: "
            raise ConfigError(reason, f"{where}{failed}.")
        task_handlers = [index for index, workflow in enumerate(hello["loaded"]) if workflow["takes_tasks"]]
        if len(task_handlers) > 1:
            both = " and ".join(self.specs[index] for index in task_handlers)
            raise ConfigError(
                Reason.UNKNOWN_NAME, f"Only one task handler is allowed, but {both} each have one."
            )
        self._task_workflow_index = task_handlers[0] if task_handlers else None
        loaded = dict(zip(self.specs, hello["loaded"], strict=True))
        self.definitions = {
            spec: workflow["definition"] for spec, workflow in loaded.items() if workflow["definition"]
        }
        indices = {definition: self.specs.index(spec) for spec, definition in self.definitions.items()}
        self._workflow_indices = dict.fromkeys(self._workflow_indices) | indices
        self._poll_intervals = {
            (workflow["definition"], phase): seconds
            for workflow in loaded.values()
            for phase, seconds in workflow["look_every"]
        }
        self.files = self.files_tried = hello["sources"]


def _truncate_error(detail: str) -> str:
    """Redact and truncate the worker's error, and keep the file and line at its end."""
    location = CODE_LOCATION.search(detail) if len(detail) > MAX_ERROR_CHARACTERS else None
    if location is None:
        return truncate(detail, MAX_ERROR_CHARACTERS)
    return truncate(detail[: location.start()], MAX_ERROR_CHARACTERS) + redact(location[0])


def build_worker_request(work: PerformerCall) -> dict[str, Any]:
    """Convert a performer call to the request fields that the worker expects."""
    return {
        "phase": work.phase_index,
        "execution": work.execution_id,
        "attempt": work.attempt,
        "tick": work.tick,
        "payload": work.payload,
        "results": work.results,
        "trigger_data": work.trigger_data,
        "operator": bytes(work.operator),
        "deadline": work.deadline,
        "awaited": None if work.awaited is None else pack_event(work.awaited),
        "chain": None if work.chain is None else (work.chain.block, work.chain.time),
        "ahead": work.is_speculative,
    }
