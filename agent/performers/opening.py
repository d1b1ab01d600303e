"""Opens the performers in the agent's configuration: Python workflows, a gRPC performer, or both."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from agent.config import AgentConfig
from agent.egress.config import EgressConfig
from agent.egress.egress import LocalEgress
from agent.host.client import Host
from agent.host.messages import HostSettings
from agent.performers.code_files import CodeFiles
from agent.performers.config import PerformerConfig
from agent.performers.port import Performer, PerformerCall, Reduction
from agent.performers.python import PythonPerformer
from agent.performers.reducing import BuiltinReducers
from agent.performers.source_files import rule_files, source_folders
from agent.sandbox.config import SandboxConfig
from agent.sandbox.confinement import Confinement, protected_paths
from agent.sandbox.quota import Quota
from hourglass.certificate.slots import ContractKind
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.handler.chain_reads import SeenEvent
from hourglass.workflow.identifiers import Address, PhaseIndex


@asynccontextmanager
async def open_performer(
    config: AgentConfig, operator: Address, files: CodeFiles | None = None, settings_file: Path | None = None
) -> AsyncIterator[Performer]:
    """Open one performer that routes to all of the configured AVS code. Launched processes are stopped on exit.

    If `files` is given, it watches the workflows' source files. Confined workflows must not be able to read
    `settings_file`.

    Raises ConfigError if a workflow fails to load, if there are two task handlers, or if the `grpc` extra is needed but
    missing.
    """
    async with AsyncExitStack() as stack:
        grpc_performer = None
        if config.performer is not None:
            grpc_performer = await stack.enter_async_context(_open_grpc_performer(config.performer, operator))
        pythons = await stack.enter_async_context(
            open_workflows(
                config.workflows,
                config.handler_environment,
                config.egress,
                config.sandbox,
                protected_paths(config, settings_file),
            )
        )
        with_task_handler = [python for python in pythons if python.has_task_handler]
        if grpc_performer is not None and with_task_handler:
            raise invalid_config_error(
                "TaskMailbox tasks go to the `performer`, but one of the `workflows` also has a task handler: "
                "remove one."
            )
        if len(with_task_handler) > 1:
            raise invalid_config_error("Only one task handler is allowed, but several `workflows` have one.")
        # Build a routing chain. The last performer in the chain receives the TaskMailbox tasks.
        candidates: list[Performer] = [*with_task_handler, *pythons, NoPerformer()]
        performer = grpc_performer if grpc_performer is not None else candidates[0]
        for python in pythons:
            if python is not performer:
                performer = RoutingPerformer(python, performer)
        if files is not None:
            files.serves_any_definition = grpc_performer is not None
            await stack.enter_async_context(files.watch_source_files(pythons))
        yield performer


@asynccontextmanager
async def open_workflows(
    specs: Sequence[str],
    environment: Mapping[str, str],
    policy: EgressConfig,
    sandbox: SandboxConfig | None = None,
    protected: tuple[Path, ...] = (),
) -> AsyncIterator[tuple[PythonPerformer, ...]]:
    """Start one worker process per folder of workflow files. Raises ConfigError if a workflow fails to load.

    Python imports each module name once per process. Two workflow versions with the same module names would otherwise
    run each other's code.
    """
    async with AsyncExitStack() as stack:
        egress = LocalEgress(await stack.enter_async_context(aclosing(Host(HostSettings(egress=policy)))))
        starting = [
            PythonPerformer.start(
                folder_specs,
                environment,
                confinement=_confinement(folder_specs, sandbox, protected),
                egress=egress,
            )
            for folder_specs in _group_by_folder(specs)
        ]
        yield tuple([await stack.enter_async_context(context) for context in starting])


def _confinement(
    specs: Sequence[str], sandbox: SandboxConfig | None, protected: tuple[Path, ...]
) -> Confinement | None:
    if sandbox is None:
        return None
    folders = tuple(path for path in sandbox.readable if path.is_dir())
    sources = source_folders(specs)
    readable = (*sources, *rule_files((*sources, *folders)), *sandbox.readable)
    return Confinement(readable, folders, Quota(sandbox.limits), protected, hidden=sandbox.hidden)


def _group_by_folder(specs: Sequence[str]) -> tuple[list[str], ...]:
    folders: dict[Path | None, list[str]] = {}
    for spec in specs:
        where = spec.rpartition(":")[0] or spec
        folder = Path(where).resolve().parent if where.endswith(".py") else None
        folders.setdefault(folder, []).append(spec)
    return tuple(folders.values())


@asynccontextmanager
async def _open_grpc_performer(config: PerformerConfig, operator: Address) -> AsyncIterator[Performer]:
    try:
        from agent.performers.grpc import GrpcPerformer
        from agent.performers.restarts import open_launcher, supervise_performer
    except ImportError as error:
        detail = f"`performer` needs {error.name}: install hourglass-workflow[grpc]."
        raise invalid_config_error(detail) from error
    async with GrpcPerformer.open(config) as performer:
        if config.command or config.container is not None:
            async with (
                open_launcher(config, operator) as launch,
                supervise_performer(launch, performer, config),
            ):
                yield performer
        else:
            yield performer


class NoPerformer(BuiltinReducers):
    """A performer that refuses every call. It stands in for local code on an agent that runs only releases."""

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Raise HandlerError(UNKNOWN_WORKFLOW)."""
        raise self._refusal()

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Raise HandlerError(UNKNOWN_WORKFLOW)."""
        raise self._refusal()

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Raise HandlerError(UNKNOWN_WORKFLOW)."""
        raise self._refusal()

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Raise HandlerError(UNKNOWN_WORKFLOW)."""
        raise self._refusal()

    def _refusal(self) -> HandlerError:
        return HandlerError(Reason.UNKNOWN_WORKFLOW, "This agent runs only published releases.")


@dataclass(frozen=True, slots=True)
class RoutingPerformer:
    """Routes calls between a Python performer and a fallback performer.

    A phase goes to the Python performer if one of its workflows compiles to the on-chain definition, and to the
    fallback otherwise. TaskMailbox tasks always go to the fallback.
    """

    python: PythonPerformer
    fallback: Performer

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Run the handler on the performer responsible for the phase or task."""
        return await self._performer_for(work).perform(work, timeout_s)

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Run the `watch` function on the performer responsible for the phase."""
        return await self._performer_for(work).watch(work, timeout_s)

    def runs_definition(self, definition_hash: bytes) -> bool:
        """Return the answer of the performer responsible for the definition."""
        return self._performer_for_definition(definition_hash).runs_definition(definition_hash)

    def poll_interval_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """Return the condition's polling interval from the performer responsible for the phase."""
        return self._performer_for_definition(definition).poll_interval_s(definition, phase_index)

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Compute the condition on the performer responsible for the phase."""
        return await self._performer_for(work).compute_condition(work, timeout_s)

    async def find_first_accepted_event(
        self, work: PerformerCall, filter_index: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Run the event filter on the performer responsible for the phase."""
        return await self._performer_for(work).find_first_accepted_event(
            work, filter_index, events, timeout_s
        )

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the reducer on the performer responsible for the phase."""
        return await self._performer_for_definition(reduction.definition_hash).reduce(reduction, timeout_s)

    def _performer_for(self, work: PerformerCall) -> Performer:
        return (
            self.fallback
            if work.kind is ContractKind.TASK
            else self._performer_for_definition(work.definition_hash)
        )

    def _performer_for_definition(self, definition: bytes) -> Performer:
        return self.python if definition in self.python.definition_hashes else self.fallback
