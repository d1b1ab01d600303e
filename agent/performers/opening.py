"""Opens what the agent's configuration names: Python workflows, a gRPC performer, or both."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from agent.config import AgentConfig
from agent.performers.code_files import CodeFiles
from agent.performers.config import PerformerConfig
from agent.performers.port import Performer, Reduction, Work
from agent.performers.python import PythonPerformer
from hourglass.certificate.slots import ContractKind
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.chain_reads import SeenEvent
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.trigger_conditions import Condition


@asynccontextmanager
async def open_performer(
    config: AgentConfig, operator: Address, files: CodeFiles | None = None
) -> AsyncIterator[Performer]:
    """Everything that runs the AVS's code for this operator; what was started ends with the context.

    `files`: follows those of the workflows.

    Raises ConfigError for a workflow that does not load, for two handlers of tasks, and without the extra `grpc`.
    """
    async with AsyncExitStack() as stack:
        foreign = None
        if config.performer is not None:
            foreign = await stack.enter_async_context(_open_foreign(config.performer, operator))
        pythons = await stack.enter_async_context(
            open_workflows(config.workflows, config.handler_environment)
        )
        answering = [one for one in pythons if one.answers_tasks]
        if foreign is not None and answering:
            raise ConfigError(
                Reason.INVALID_CONFIG,
                "Plain tasks go to the `performer`, and one of the `workflows` has a handler for them: remove one.",
            )
        if len(answering) > 1:
            raise ConfigError(
                Reason.INVALID_CONFIG, "Plain tasks have one handler, and several `workflows` have one."
            )
        # The last in the row gets the plain tasks.
        row: Performer = foreign if foreign is not None else (answering or pythons)[0]
        for python in pythons:
            if python is not row:
                row = RoutingPerformer(python, row)
        if files is not None:
            files.takes_anything = foreign is not None
            await stack.enter_async_context(files.following(pythons))
        yield row


@asynccontextmanager
async def open_workflows(
    specs: Sequence[str], environment: Mapping[str, str]
) -> AsyncIterator[tuple[PythonPerformer, ...]]:
    """One process for the files of each folder. Raises ConfigError for a workflow that does not load.

    A process imports a name once: of two releases side by side, each with modules of the same names, one would compute
    with the other's.
    """
    async with AsyncExitStack() as stack:
        starting = [PythonPerformer.start(own, environment) for own in _by_folder(specs)]
        yield tuple([await stack.enter_async_context(one) for one in starting])


def _by_folder(specs: Sequence[str]) -> tuple[list[str], ...]:
    folders: dict[Path | None, list[str]] = {}
    for spec in specs:
        where = spec.rpartition(":")[0] or spec
        folder = Path(where).resolve().parent if where.endswith(".py") else None
        folders.setdefault(folder, []).append(spec)
    return tuple(folders.values())


@asynccontextmanager
async def _open_foreign(config: PerformerConfig, operator: Address) -> AsyncIterator[Performer]:
    try:
        from agent.performers.grpc import GrpcPerformer
        from agent.performers.restarts import launcher_of, supervised
    except ImportError as error:
        detail = f"`performer` needs {error.name}: install hourglass-workflow[grpc]."
        raise ConfigError(Reason.INVALID_CONFIG, detail) from error
    async with GrpcPerformer.open(config) as performer:
        if config.command or config.container is not None:
            async with launcher_of(config, operator) as launch, supervised(launch, performer, config):
                yield performer
        else:
            yield performer


@dataclass(frozen=True, slots=True)
class RoutingPerformer:
    """Both in one agent.

    Phases go by the definition on-chain: to Python if one of its workflows compiles to it. Plain tasks go to the gRPC
    performer, always: a workflow with a task handler of its own beside it is refused at the start.
    """

    python: PythonPerformer
    foreign: Performer

    async def perform(self, work: Work, timeout_s: float) -> bytes:
        """Done by the performer that knows how."""
        return await self._performer_for(work).perform(work, timeout_s)

    async def watch(self, work: Work, timeout_s: float) -> list[bytes] | None:
        """Done by the phase's performer."""
        return await self._performer_for(work).watch(work, timeout_s)

    def look_every_s(self, definition: bytes, phase_index: PhaseIndex) -> int | None:
        """Said by the phase's performer."""
        return self._by_definition(definition).look_every_s(definition, phase_index)

    async def condition(self, work: Work, timeout_s: float) -> Condition:
        """Done by the phase's performer."""
        return await self._performer_for(work).condition(work, timeout_s)

    async def first_accepted(
        self, work: Work, place: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Done by the phase's performer."""
        return await self._performer_for(work).first_accepted(work, place, events, timeout_s)

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Done by the phase's performer."""
        return await self._by_definition(reduction.definition_hash).reduce(reduction, timeout_s)

    def _performer_for(self, work: Work) -> Performer:
        return self.foreign if work.kind is ContractKind.TASK else self._by_definition(work.definition_hash)

    def _by_definition(self, definition: bytes) -> Performer:
        return self.python if definition in self.python.definition_hashes else self.foreign
