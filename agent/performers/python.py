"""Runs Python workflows in a child process.

A handler is the AVS's code, and can block the event loop, exhaust memory or exit the interpreter. In its own process it
can be killed without affecting the agent. Only a confined process is also kept from the agent's files. The worker
process is restarted on demand after it dies or is stopped. A handler that times out is cancelled, and a worker that
does not confirm the cancellation is killed. Everything that a worker sends is untrusted.
Its errors and tracebacks pass through `worker_redaction`.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any

import structlog

from agent.egress.egress import Egress
from agent.performers.port import PerformerCall, Reduction
from agent.performers.python_calls import Service
from agent.performers.python_messages import (
    HANDLER_REASONS,
    LOAD_REASONS,
    Hello,
    LoadedWorkflow,
    ProtocolError,
    WorkerResponse,
    parse_hello,
    permitted_reason,
)
from agent.performers.python_process import PythonProcess, start_process
from agent.performers.service_outages import HandlerErrorInOutage, OutageWatch
from agent.performers.source_files import find_hidden_rules, hash_projects, hash_sources
from agent.performers.worker_redaction import MAX_ERROR_CHARACTERS, WorkerRedactor
from agent.sandbox.confinement import Confinement, require_confined
from agent.sandbox.metering import metered
from agent.sandbox.output import BYTES_PER_TOKEN
from hourglass.certificate.slots import ContractKind
from hourglass.errors import ChainError, ConfigError, DefinitionError, HandlerError
from hourglass.project.tracebacks import (
    MAX_FRAMES,
    MAX_FRAMES_CHARACTERS,
    MAX_TRACEBACK_CHARACTERS,
)
from hourglass.reasons import Reason
from hourglass.runtime.remote_reads import is_block_choice, serve_chain_read
from hourglass.runtime.timeouts import SharedTimeouts
from hourglass.secrets.redaction import truncate
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.conditions.trigger_encoding import decode_filtered_condition
from hourglass.workflow.handler.chain_reads import (
    ChainReadError,
    ChainSource,
    OpenChain,
    SeenEvent,
    only_declared,
    pack_event,
)
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PLANS
from hourglass.workflow.rules import Rules
from hourglass.workflow.streams.series import TickValue

START_TIMEOUT_S = 30.0
CANCEL_TIMEOUT_S = 10.0
"""Seconds that the worker process has to confirm a cancellation before it counts as stuck. The time allows for other
CPU-bound handlers that run first.
"""

Value = bytes | list[bytes] | None
log = structlog.get_logger(__name__)


@dataclass(slots=True)
class PythonPerformer:
    """Runs Python workflows in a worker process. Create it with `start`, which fails if a workflow does not load."""

    specs: tuple[str, ...]
    environment: Mapping[str, str]
    _tasks: asyncio.TaskGroup
    confinement: Confinement | None = None
    release: bytes | None = None
    """The digest of the release that the workflows belong to."""
    egress: Egress | None = None
    release_rules: Rules = Rules.UNSTATED
    workflow_egress: dict[bytes | None, Egress] = field(default_factory=dict)
    """The HTTP gateway access (`Egress`) of each loaded workflow, by definition hash. The key None belongs to the task
    handler.
    """
    release_chains: tuple[int, ...] = ()
    """The chains in a release's manifest, which the operator has reviewed. The release can read no others."""
    workflow_chains: dict[bytes | None, tuple[int, ...]] = field(default_factory=dict)
    """The chains that each loaded workflow declares, by definition hash."""
    _workflow_indices: dict[bytes, int | None] = field(default_factory=dict)
    """Maps each definition hash to the workflow's index in the worker process. The index is None if the workflow
    disappeared in a reload or restart.
    """
    files: dict[str, str] = field(default_factory=dict)
    """The SHA-256 of each source file from which the running code was loaded."""
    files_tried: dict[str, str] = field(default_factory=dict)
    """The source file hashes from the most recent load attempt, which may have failed."""
    definitions: dict[str, bytes] = field(default_factory=dict)
    """The definition hash of each workflow spec. Workflows that have only a task handler are omitted."""
    plain_definitions: dict[str, bytes | None] = field(default_factory=dict)
    """The hash that each workflow's definition would have if it did not name a release."""
    has_stream: bool = False
    read_depths: frozenset[tuple[int, int]] = frozenset()
    """Each chain that a workflow may read at a fixed block, with that workflow's greatest `depth`."""
    landlock_abi: int = 0
    """The Landlock ABI version that confines the worker, or 0 if the worker is not confined."""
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
    _redactor: WorkerRedactor = field(init=False)

    def __post_init__(self) -> None:
        self._redactor = WorkerRedactor(self.specs, self.confinement, self.release, self.egress)

    @classmethod
    @asynccontextmanager
    async def start(
        cls,
        specs: Sequence[str],
        environment: Mapping[str, str],
        *,
        confinement: Confinement | None = None,
        release: bytes | None = None,
        egress: Egress | None = None,
        release_rules: Rules = Rules.UNSTATED,
    ) -> AsyncIterator[PythonPerformer]:
        """Start the worker process, and stop it on exit.

        Args:
            specs: The workflows, as `module:name` or `file.py:name`.
            environment: Variables for the worker process.
            confinement: The sandbox, which is applied before any workflow code is imported.
            release: A release's digest, which becomes part of each definition. A release handles no TaskMailbox tasks.
            egress: Performs `ctx.http` requests. Without it, they fail with NO_HTTP.
            release_rules: The rules in the release's manifest. Other code follows those of its project's file.

        Raises:
            ConfigError: CODE_DOES_NOT_LOAD if a workflow fails to load, PERFORMER_CRASHED if the worker dies or times
                out while loading, UNKNOWN_NAME if two workflows have a task handler, or one of the SANDBOX reasons.
            ValueError: A release was given without a confinement.
        """
        if release is not None and confinement is None:
            raise ValueError(f"release 0x{release.hex()} needs a confinement")
        async with asyncio.TaskGroup() as tasks:
            performer = cls(tuple(specs), environment, tasks, confinement, release, egress, release_rules)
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
        value = _require_bytes(await self._send_call_request(work, timeout_s, kind=kind))
        if PLANS[work.phase_type].ticks:
            try:
                TickValue.decode(value)
            except ValueError:
                raise _invalid_value("a tick's value") from None
        return value

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Run the phase's `watch` function, if it has one."""
        seen = await self._send_call_request(work, timeout_s, kind="watch")
        if isinstance(seen, bytes):
            raise _invalid_value("a list")
        return seen

    def runs_definition(self, definition_hash: bytes) -> bool:
        """Return True if a loaded workflow compiles to the definition."""
        return self._workflow_indices.get(definition_hash) is not None

    def poll_interval_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """Return the condition's polling interval from the loaded workflow, or None."""
        return self._poll_intervals.get((definition, phase_index))

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Run the workflow code that computes the phase's condition."""
        match await self._send_call_request(work, timeout_s, kind="condition"):
            case [bytes(encoded), bytes(indices)]:
                with suppress(ValueError):
                    return decode_filtered_condition(encoded, indices, [index for index, _ in work.results])
        raise _invalid_value("a valid condition")

    async def find_first_accepted_event(
        self, work: PerformerCall, index: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Return the index of the first event that the condition's `where` filter accepts, or None."""
        packed = [pack_event(event) for event in events]
        accepted = _require_bytes(
            await self._send_call_request(work, timeout_s, kind="accept", place=index, events=packed)
        )
        if not accepted:
            return None
        if (position := int.from_bytes(accepted, "big")) >= len(events):
            raise _invalid_value("the index of an event")
        return position

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the phase's reducer."""
        request: dict[str, Any] = {
            "phase": reduction.phase_index,
            "execution": reduction.execution_id,
            "observations": [(value, str(weight)) for value, weight in reduction.observations],
            "quorum": str(reduction.quorum),
        }
        return _require_bytes(
            await self._request(reduction.definition_hash, timeout_s, {}, {"kind": "reduce", **request})
        )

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

    def _services(
        self, work: PerformerCall, definition: bytes | None, timeout_s: float
    ) -> dict[str, Service]:
        """Return the agent services that this call's code may use, such as chain reads, keyed by service name."""
        deadline = asyncio.get_running_loop().time() + timeout_s
        services: dict[str, Service] = {"http": partial(self._serve_http, definition, deadline)}
        if work.chain is not None:
            own = self.workflow_chains.get(definition, ()) if self.release is None else self.release_chains
            open_chain = only_declared(own, work.open_chain)
            services["chain"] = partial(self._serve_chain, work.chain.source, open_chain)
        return services

    async def _serve_chain(self, source: ChainSource, open_chain: OpenChain, request: Any) -> dict[str, Any]:
        quota = None if self.confinement is None else self.confinement.quota
        # The wait for a halted chain must not hold a slot that other creators need.
        async with nullcontext() if quota is None else quota.chain_read(not is_block_choice(request)):
            return await serve_chain_read(source, request, self._chain_error_detail, open_chain)

    def _chain_error_detail(self, error: ChainReadError) -> str:
        """Return the detail that the handler may see. An RPC endpoint's error can quote the operator's API key."""
        if self.release is None or self.confinement is None or not isinstance(error.__cause__, ChainError):
            return error.detail
        if not (budget := self.confinement.quota.log_lines).debt_s:
            budget.spend(1)
            detail = truncate(error.detail, MAX_ERROR_CHARACTERS)
            log.warning("a handler's chain read failed", reason=error.reason.code, detail=detail)
        return ""

    async def _serve_http(self, definition: bytes | None, deadline: float, message: object) -> dict[str, Any]:
        if (egress := self.workflow_egress.get(definition)) is None:
            return {"reason": Reason.NO_HTTP.code, "detail": ""}
        return await egress.serve(message, deadline)

    async def _send_call_request(self, work: PerformerCall, timeout_s: float, **request: Any) -> Value:
        definition = work.definition_hash if work.kind is ContractKind.PHASE else None
        services = self._services(work, definition, timeout_s)
        with work.outages.explaining_errors():
            return await self._request(
                definition,
                timeout_s,
                services,
                request | build_worker_request(work),
                work.report_dropped,
                work.outages,
            )

    async def _request(
        self,
        definition: bytes | None,
        timeout_s: float,
        services: Mapping[str, Service],
        request: dict[str, Any],
        report_dropped: Callable[[str], None] | None = None,
        outages: OutageWatch | None = None,
    ) -> Value:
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
            with worker.calls.serving(request_id, services, outages) as calls:
                response = await self._time_limits.wait(future, deadline - loop.time())
        except TimeoutError as error:
            await self._cancel(worker, request_id)
            raise HandlerError(
                Reason.HANDLER_TIMED_OUT, f"The call timed out after {timeout_s:.0f} s."
            ) from error
        except asyncio.CancelledError:
            worker.pending.pop(request_id, None)
            if worker.alive:
                self._tasks.create_task(self._cancel(worker, request_id))
            raise
        if response.reason is None:
            if response.detail and report_dropped is not None:
                report_dropped(
                    self._redactor.redact_error(await self._redactor.shorten_error(response.detail))
                )
            return response.value
        permitted = HANDLER_REASONS | calls.reasons | ({Reason.NOT_AHEAD} if request.get("ahead") else set())
        reason = permitted_reason(response.reason, permitted, Reason.HANDLER_FAILED)
        detail = self._redactor.redact_error(await self._redactor.shorten_error(response.detail))
        failure = HandlerError(reason, self._redactor.hide_folders(detail))
        if response.frames:
            frames = await self._redactor.redact_lines(response.frames, MAX_FRAMES_CHARACTERS)
            failure.frames = self._redactor.hide_folders("\n".join(frames.split("\n")[-MAX_FRAMES:]))
        if response.traceback:
            await self._log_traceback(request, response, failure)
        raise failure

    async def _log_traceback(
        self, request: Mapping[str, Any], response: WorkerResponse, error: HandlerError
    ) -> None:
        """Log an exception as one record. Confined code pays for it as for its output."""
        if self.confinement is not None:
            if (budget := self.confinement.quota.log_lines).debt_s:
                return
            size = len(error.detail) + min(len(response.traceback), MAX_TRACEBACK_CHARACTERS)
            budget.spend(1 + size / BYTES_PER_TOKEN)
        log.warning(
            "handler",
            line=error.detail,
            traceback=await self._redactor.redact_lines(response.traceback, MAX_TRACEBACK_CHARACTERS),
            execution=(request["execution"] or b"").hex(),
            phase=request["phase"],
            **({} if self.release is None else {"release": f"0x{self.release.hex()}"}),
        )

    async def _restart_worker(self, timeout_s: float) -> PythonProcess:
        try:
            async with asyncio.timeout(timeout_s):
                worker = await self._start()
        except TimeoutError as error:
            detail = f"The worker process was restarting and was not ready after {timeout_s:.0f} s."
            raise HandlerError(Reason.PERFORMER_CRASHED, detail) from error
        except ConfigError as error:
            if self.release is not None:
                # A release's files never change, so the failure keeps its own reason.
                raise HandlerError(error.reason, error.detail) from error
            # The code loaded at agent startup, so a failure now is the operator's fault, not the workflow author's.
            crash = HandlerError(Reason.PERFORMER_CRASHED, error.detail)
            raise HandlerErrorInOutage(crash, Reason.WORKER_CANNOT_START) from error
        if not worker.alive:
            raise HandlerError(
                Reason.PERFORMER_CRASHED, "The worker process exited immediately after its restart."
            )
        return worker

    async def _cancel(self, worker: PythonProcess, request_id: int) -> None:
        """Cancel one handler call. Kill the worker if it does not confirm the cancellation in time."""
        worker.pending.pop(request_id, None)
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
        if hidden := await self._find_hidden_rules():
            raise ConfigError(
                Reason.CODE_DOES_NOT_LOAD,
                f"{hidden[0]} has stated `rules` only since the sandbox was set up, so the handlers cannot read it: "
                "restart the agent.",
            )
        old = self._worker
        new = await self._start()
        if old is not None and old is not new and old.alive:
            self._draining.add(old)
            self._tasks.create_task(self._drain_worker(old))

    async def _drain_worker(self, worker: PythonProcess) -> None:
        while worker.pending:
            await asyncio.wait([*worker.pending.values()])
        worker.kill()
        self._draining.discard(worker)

    async def _start(self) -> PythonProcess:
        if self._starting is None:
            self._starting = self._tasks.create_task(self._spawn_worker())
        # Shield the startup from the caller's timeout. Otherwise code that loads slowly would never finish loading.
        started = await asyncio.shield(self._starting)
        if isinstance(started, ConfigError):
            raise started
        return started

    async def _spawn_worker(self) -> PythonProcess | ConfigError:
        try:
            sources = await self._find_sources()
            worker = await start_process(
                self.specs, self.environment, self._tasks, self.confinement, self.release, self.release_rules
            )
            try:
                hello = await metered(self._read_hello(worker), worker.quota)
                failed = await self._redactor.shorten_error(hello.failed)
                self._adopt(hello.model_copy(update={"failed": failed}), sources)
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

    async def _find_sources(self) -> dict[str, str]:
        """Hash the files that the agent finds itself, so that changes can be detected.

        A worker without a sandbox adds the Python files that it imports. A sandboxed one is not trusted to: its file
        list could make the agent read any path.
        """
        if self.release is not None:
            return {}
        if self.confinement is None:
            return await asyncio.to_thread(hash_projects, self.specs)
        # Record the rules that the worker will follow, so that a file that it cannot read still counts as changed.
        unseen = dict.fromkeys(await self._find_hidden_rules(), Rules.UNSTATED.name)
        return await asyncio.to_thread(hash_sources, self.specs) | unseen

    async def _find_hidden_rules(self) -> list[str]:
        if self.confinement is None or self.release is not None:
            return []
        return await asyncio.to_thread(find_hidden_rules, self.specs, self.confinement.readable)

    async def _read_hello(self, worker: PythonProcess) -> Hello:
        """Read the worker's description of its workflows. Raises ConfigError if it sends no valid one."""
        failure_text = "the worker process exited while loading"
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                if self.confinement is not None and not self.confinement.is_waived:
                    self.landlock_abi = require_confined(await worker.receive())
                if (message := await worker.receive()) is not None:
                    return parse_hello(message, len(self.specs))
        except TimeoutError:
            failure_text = f"not loaded within {START_TIMEOUT_S:.0f} s"
        except ProtocolError as error:
            worker.kill_for_violation(f"The process sent {error}.")
        # Report a crash rather than a code error, because a retry may succeed, for example on a host that just booted.
        detail = worker.kill_reason or f"{failure_text}."
        detail = f"{', '.join(self.specs) or 'Test worker'}: {detail}"
        raise ConfigError(
            worker.failure_reason, detail if self.release is None else self._redactor.hide_folders(detail)
        )

    def _adopt(self, hello: Hello, own_sources: dict[str, str]) -> None:
        """Record the workflows that a new worker has loaded. Raises ConfigError if loading failed."""
        sources = hello.sources | own_sources if self.confinement is None else own_sources
        if hello.loaded is None:
            self.files_tried = self.files_tried | sources
            raise self._load_error(hello)
        task_workflow_index = self._find_task_workflow(hello.loaded)
        loaded = dict(zip(self.specs, hello.loaded, strict=True))
        definitions = {spec: workflow.definition for spec, workflow in loaded.items() if workflow.definition}
        if self.release is not None and self.definitions and definitions != self.definitions:
            raise ConfigError(
                Reason.CODE_DOES_NOT_LOAD, "The release defined different workflows when it was loaded again."
            )
        self.workflow_chains |= {workflow.definition: workflow.chains for workflow in hello.loaded}
        self.workflow_egress |= self._egress_of(hello.loaded)
        for egress in self.workflow_egress.values():
            egress.prepare()
        self._task_workflow_index = task_workflow_index
        self.definitions = definitions
        self.read_depths = _read_depths_of(hello.loaded)
        self.has_stream = any(workflow.has_stream for workflow in hello.loaded)
        self.plain_definitions = {spec: workflow.plain_definition for spec, workflow in loaded.items()}
        indices = {definition: self.specs.index(spec) for spec, definition in definitions.items()}
        self._workflow_indices = dict.fromkeys(self._workflow_indices) | indices
        self._poll_intervals = _poll_intervals_of(loaded.values())
        self.files = self.files_tried = sources

    def _load_error(self, hello: Hello) -> ConfigError:
        """Return the error for a worker that could not load the workflows."""
        # The operator neither names nor configures a release's workflows, so only its author can be at fault.
        permitted = LOAD_REASONS if self.release is None else frozenset({Reason.INVALID_DEFINITION})
        reason = permitted_reason(hello.reason, permitted, Reason.CODE_DOES_NOT_LOAD)
        where = "" if hello.failed.startswith(tuple(self.files_tried)) else f"{', '.join(self.specs)}: "
        detail = f"{where}{self._redactor.redact_error(hello.failed)}."
        return ConfigError(reason, detail if self.release is None else self._redactor.hide_folders(detail))

    def _find_task_workflow(self, loaded: Sequence[LoadedWorkflow]) -> int | None:
        """Return the index of the workflow that handles TaskMailbox tasks. Raises ConfigError if there are several."""
        if self.release is not None:
            return None
        task_handlers = [index for index, workflow in enumerate(loaded) if workflow.takes_tasks]
        if len(task_handlers) > 1:
            both = " and ".join(self.specs[index] for index in task_handlers)
            raise unknown_name_error(f"Only one task handler is allowed, but {both} each have one.")
        return task_handlers[0] if task_handlers else None

    def _egress_of(self, loaded: Sequence[LoadedWorkflow]) -> dict[bytes | None, Egress]:
        """Build each workflow's `Egress`, keyed by definition hash. Raises ConfigError for invalid hosts or secret
        names.
        """
        if self.egress is None:
            return {}
        workflows: dict[bytes | None, LoadedWorkflow] = {
            workflow.definition: workflow for workflow in loaded if workflow.definition
        }
        if task_workflow := next((workflow for workflow in loaded if workflow.takes_tasks), None):
            workflows[None] = task_workflow
        try:
            return {
                key: self.egress.for_loaded_code(workflow.hosts, workflow.secrets)
                for key, workflow in workflows.items()
            }
        except DefinitionError as error:
            raise ConfigError(error.reason, self._redactor.redact_error(error.detail)) from None


def _require_bytes(value: Value) -> bytes:
    if not isinstance(value, bytes):
        raise _invalid_value("bytes")
    return value


def _invalid_value(expected: str) -> HandlerError:
    return HandlerError(Reason.HANDLER_WRONG_TYPE, f"The worker process did not return {expected}.")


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
        "state_block": work.state_block,
        "event_position": work.event_position,
        "ahead": work.is_speculative,
    }


def _read_depths_of(loaded: Iterable[LoadedWorkflow]) -> frozenset[tuple[int, int]]:
    """Return each chain ID with the depth at which one of the workflows reads that chain."""
    return frozenset(
        (chain_id, workflow.read_depth)
        for workflow in loaded
        if workflow.read_depth is not None
        for chain_id in workflow.chains
    )


def _poll_intervals_of(loaded: Iterable[LoadedWorkflow]) -> dict[tuple[bytes, int], int]:
    """Return the seconds between checks of each condition that sets them, by definition and phase."""
    return {
        (workflow.definition, phase): seconds
        for workflow in loaded
        if workflow.definition
        for phase, seconds in workflow.look_every
    }
