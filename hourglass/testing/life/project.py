"""Loads the project that a life runs, without changing any of its files."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from hourglass.localnet.conventions import STORY_FILE
from hourglass.localnet.default_stakes import required_stake_of
from hourglass.localnet.project.fixed_addresses import compile_if_changed
from hourglass.operations.project.settings import ProjectConfig, load_project
from hourglass.operations.releases.building import prepare_release
from hourglass.project.contract_addresses import (
    ADDRESSES,
    LOCAL_CHAIN,
    PROJECT,
    project_folder,
    read_addresses,
    write_addresses,
)
from hourglass.project.workflow_files import load_file
from hourglass.releases.bundle import Bundle
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.testing.story import LocalChain
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.handler.permissions import Permissions
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True)
class Project:
    """An author's project, with the release that `hourglass release publish` would build from it."""

    folder: Path
    config: ProjectConfig
    bundle: Bundle
    workflows: Mapping[str, Workflow]
    prepare: Callable[[LocalChain], Awaitable[None]] | None
    """The function of that name in `story.py`."""

    @classmethod
    def load(cls, start: Path) -> Project:
        """Compile and load the project that contains a folder. Raises ConfigError, ReleaseError or DefinitionError."""
        folder = project_folder(start.resolve())
        if not (folder / PROJECT).is_file():
            raise invalid_config_error(
                f"Neither {start} nor a folder above it has a {PROJECT}. Pass the project's folder as `project`."
            )
        compile_if_changed(folder)
        bundle, workflows = prepare_release(folder)
        story = load_file(folder / STORY_FILE) if (folder / STORY_FILE).is_file() else None
        by_name = {workflow.name: workflow for workflow in workflows}
        project = cls(folder, load_project(folder), bundle, by_name, getattr(story, "prepare", None))
        project._require_one_network()
        return project

    @cached_property
    def definitions(self) -> Mapping[str, WorkflowDefinition]:
        """The compiled workflows, by name."""
        return {name: workflow.compile() for name, workflow in self.workflows.items()}

    @property
    def operator_sets(self) -> list[int]:
        """The numbers of the operator sets that run a phase."""
        phases = (phase for definition in self.definitions.values() for phase in definition.phases)
        return sorted({phase.operator_set_id for phase in phases})

    @property
    def required_stake(self) -> int:
        """The greatest stake that the project requires of an operator set."""
        return required_stake_of(self.workflows.values(), self.config)

    @property
    def permissions(self) -> Permissions:
        """The hosts and secrets of all workflows, which a release may use."""
        declared = [workflow.permissions for workflow in self.workflows.values()]
        return Permissions(
            tuple(dict.fromkeys(host for permissions in declared for host in permissions.hosts)),
            tuple(dict.fromkeys(name for permissions in declared for name in permissions.secrets)),
        )

    def mirror(self, folder: Path, deployed: Mapping[str, Address]) -> Path:
        """Fill a new folder with links to the project's files and with a life's addresses, and return the folder."""
        folder.mkdir()
        for entry in self.folder.iterdir():
            if entry.name != ADDRESSES:
                (folder / entry.name).symlink_to(entry)
        write_addresses(folder, LOCAL_CHAIN, read_addresses(self.folder, LOCAL_CHAIN) | dict(deployed))
        return folder

    def _require_one_network(self) -> None:
        for name, definition in self.definitions.items():
            for phase in definition.phases:
                if phase.remote_consumers:
                    raise invalid_config_error(
                        f"Phase {phase.name!r} of {name} delivers to another chain, but a life has only one. "
                        "Test that with `hourglass dev --rehearse --chains 2`."
                    )
                if phase.options.avs is not None:
                    raise invalid_config_error(
                        f"Phase {phase.name!r} of {name} names an `avs`, but a life has only its own. "
                        "Remove that option, which defaults to the state machine's AVS."
                    )
