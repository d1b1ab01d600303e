"""A project's settings in `hourglass.yaml`: its workflows and contracts."""

import json
from collections.abc import Iterator
from dataclasses import replace
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any

from pydantic import Field

from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.config.loading import check_settings, given_by_file
from hourglass.project.contract_addresses import ADDRESSES, PROJECT, asked, project_folder
from hourglass.project.trusted_files import require_own
from hourglass.secrets.files import decoded
from hourglass.settings.types import StrictModel

Code = Annotated[tuple[Any, ...], Field(min_length=1)]


class ProjectConfig(StrictModel):
    """The settings of a project."""

    workflows: tuple[str, ...] = ("workflow.py",)
    """FILE.py, FILE.py:NAME or MODULE:NAME, relative to the project's folder. `hourglass dev` serves them."""
    contracts: dict[str, Code] = Field(default={})
    """The project's contracts by the names that its code uses, in order of deployment, each with its constructor's
    arguments. $NAME is the address of an earlier one, $deliveries that of the network's Deliveries, $creator the
    account that deploys and registers."""
    stand_ins: dict[str, Code] = Field(default={})
    """Contracts only for local networks, in the same form, deployed first. On other chains they exist already, and
    addresses.json has their addresses."""

    @property
    def all_contracts(self) -> dict[str, tuple[Any, ...]]:
        """All contracts of a local network."""
        return self.stand_ins | self.contracts

    def specs(self, folder: Path) -> tuple[str, ...]:
        """The workflows, with the project's folder."""
        return tuple(_placed(folder.resolve(), one) for one in self.workflows)


def _placed(folder: Path, workflow: str) -> str:
    where, _, name = workflow.partition(":")
    if where.endswith(".py"):
        return str(folder / workflow)
    path = folder / f"{where.replace('.', '/')}.py"
    return f"{path}:{name}" if path.is_file() else workflow


def load_project(folder: Path) -> ProjectConfig:
    """Load the settings in this folder. Raises ConfigError.

    Contracts' arguments are texts, since YAML reads 0x… as a number: the constructor says what they are.
    """
    given = given_by_file(folder / PROJECT)
    if isinstance(given.values, dict) and given.text is not None:
        blocks = [one for one in ("contracts", "stand_ins") if isinstance(given.values.get(one), dict)]
        texts = {one: given.text.written((one,)) for one in blocks}
        given = replace(given, values=given.values | texts)
    return check_settings(given, ProjectConfig)


def unknown_contracts() -> Iterator[str]:
    """What is wrong with contracts' names in the workflow that was loaded last: on a local chain any has an address."""
    for folder, name in sorted(asked):
        if not (folder / PROJECT).is_file():
            continue
        known = {*load_project(folder).all_contracts}
        if (folder / ADDRESSES).is_file():
            addresses = json.loads(decoded((folder / ADDRESSES).read_bytes()))
            known |= {one for names in addresses.values() if isinstance(names, dict) for one in names}
        if name not in known:
            close = get_close_matches(name, known, n=1)
            advice = f"did you mean {close[0]!r}?" if close else "add it there."
            yield f"{PROJECT} has no contract {name!r}, nor has {ADDRESSES}: {advice}"


def find_project() -> Path | None:
    """The project's folder, if this folder is in a project.

    Raises ConfigError(UNTRUSTED_FILE) for another user's, whose code would run.
    """
    folder = project_folder(Path.cwd())
    if not (folder / PROJECT).is_file():
        return None
    require_own((folder, folder / PROJECT), allow=folder)
    return folder


def require_project() -> Path:
    """The same. Raises ConfigError(INVALID_CONFIG) outside a project."""
    folder = find_project()
    if folder is None:
        raise invalid_config(f"{PROJECT} is missing here and above: create a project with `hourglass new`.")
    return folder
