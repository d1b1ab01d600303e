"""Reads the facts about a project's workflows that `hourglass.yaml` may omit."""

import re
from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path

from hourglass.operations.project.forwarder_checks import (
    find_call_problems,
    list_token_calls,
    returned_calls,
    returns_calls,
)
from hourglass.operations.project.settings import ProjectConfig, load_project, resolve_spec
from hourglass.operations.project.suspects import list_suspects
from hourglass.project.contract_addresses import (
    LOCAL_CHAIN,
    PROJECT,
    requested_names,
    unrecorded_lookups,
)
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.review.suspected_faults import Suspect
from hourglass.workflow.rules import Rules

WORKFLOW_FILE = re.compile(r"[^:]+\.py(:\w+)?")


@dataclass(frozen=True, slots=True)
class Outline:
    """A workflow without its code."""

    definition: WorkflowDefinition
    payloads: frozenset[bytes] | None
    """The payloads of its schedules, or None if an event or another workflow's result is the payload."""
    deliveries: Mapping[str, tuple[int, ...]]
    """The phases that deliver to each of the project's contracts, by the contract's name."""
    triggers: int = 0
    """The number of its different triggers."""
    call_problems: tuple[tuple[PhaseIndex, str], ...] = ()
    """The phases that do not fit the forwarder to which they deliver, each with a message."""
    call_lifetimes: Mapping[int, int | None] = field(default_factory=dict)
    """Each phase's `calls_expire`, in seconds."""
    returned_signatures: frozenset[str] = frozenset()
    rules: Rules = Rules.UNSTATED
    suspects: tuple[Suspect, ...] = ()
    """The faults that a build of its source by release 0.9.0 or earlier has."""
    token_calls: frozenset[tuple[str, int | None, str]] = frozenset()
    """The phase's name, the chain ID and the signature of each token function that a forwarder lists."""

    @classmethod
    def of(cls, workflow: Workflow, folder: Path, project: ProjectConfig) -> Outline:
        """Return the outline of a loaded workflow. Raises DefinitionError."""
        definition = workflow.compile()
        deliveries = dict[str, tuple[int, ...]]()
        contracts = {*project.all_contracts, *project.destination_contracts}
        for index, phase in enumerate(definition.phases):
            consumers = filter(None, (phase.consumer, *phase.remote_consumers))
            for name in {
                name
                for consumer in consumers
                for name in requested_names(folder, consumer.account, consumer.chain_id, contracts)
            }:
                deliveries[name] = (*deliveries.get(name, ()), index)
        problems = tuple(find_call_problems(workflow, folder, project))
        lifetimes = {int(phase.index): phase.settings.calls_expire_s for phase in workflow.phases}
        calls = (call for phase in filter(returns_calls, workflow.phases) for call in returned_calls(phase))
        returned = frozenset(function.signature for call in calls for function in call.functions)
        triggers = count_triggers(workflow)
        return cls(
            definition,
            workflow._payloads,
            deliveries,
            triggers,
            problems,
            lifetimes,
            returned,
            workflow._rules,
            list_suspects(workflow),
            list_token_calls(workflow, (folder, project)),
        )


def count_triggers(workflow: Workflow) -> int:
    """Return the number of schedules that a workflow's declarations need."""
    return len(set(workflow._start_rules))


@dataclass(slots=True)
class Outlines:
    """The outlines of a project's workflows. A file is executed only once its outline is needed."""

    folder: Path
    reuses_imports: bool = False
    """Use the modules that this process has imported, because a second execution would repeat their side effects."""
    _loaded: dict[str, Outline | None] = field(default_factory=dict)

    @property
    def loaded(self) -> list[Outline]:
        """The outlines that have been needed so far."""
        return list(filter(None, self._loaded.values()))

    def of_project(self) -> list[Outline]:
        """Return the outlines of the `workflows` that have phases. Raises ConfigError or DefinitionError."""
        outlines = filter(None, map(self._load, load_project(self.folder).specs(self.folder)))
        return list({outline.definition.name: outline for outline in outlines}.values())

    def find(self, workflow: str) -> Outline:
        """Return the outline for a name, for a file, or for "", which means the project's only workflow.

        Raises ConfigError or DefinitionError.
        """
        if WORKFLOW_FILE.fullmatch(workflow) and (
            outline := self._load(resolve_spec(self.folder.resolve(), workflow))
        ):
            return outline
        outlines = self.of_project()
        fitting = [outline for outline in outlines if workflow in ("", outline.definition.name)]
        if len(fitting) == 1:
            return fitting[0]
        names = ", ".join(outline.definition.name for outline in outlines) or "none"
        problem = f"There is no workflow {workflow!r}" if workflow else "No workflow is named"
        raise invalid_config_error(
            f"{problem}, and `workflows` in {PROJECT} has these: {names}. Set the policy's `workflow` to one of "
            "them, or to a file such as markets.py."
        )

    def _load(self, spec: str) -> Outline | None:
        if spec not in self._loaded:
            # The workflow names contracts that may have no address yet. Only the local chain has placeholders.
            imports = nullcontext() if self.reuses_imports else fresh_imports(self.folder, LOCAL_CHAIN)
            with imports, unrecorded_lookups():
                workflow = load_workflow(spec)
            self._loaded[spec] = (
                None
                if workflow.has_only_tasks
                else Outline.of(workflow, self.folder, load_project(self.folder))
            )
        return self._loaded[spec]
