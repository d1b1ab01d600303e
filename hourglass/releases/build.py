"""Builds a project's bundle."""

import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from hourglass.certificate.digests import definition_hash
from hourglass.errors import ConfigError, ReleaseError
from hourglass.project.contract_addresses import PROJECT
from hourglass.project.contract_objects import requested_abi_files
from hourglass.project.stated_rules import read_rules
from hourglass.project.workflow_files import (
    find_module_file,
    load_workflow,
    resolve_module_name,
)
from hourglass.reasons import Reason
from hourglass.releases.build_rules import CURRENT_RULES, BuildRules
from hourglass.releases.bundle import Bundle, pack_bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.manifest import (
    FIRST_FORMAT,
    SECOND_FORMAT,
    Dependency,
    Manifest,
    WorkflowEntry,
)
from hourglass.releases.selection import read_lock, read_project
from hourglass.releases.source_checks import Use, find_uses
from hourglass.releases.text import escaped, quoted
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.rules import Rules


def build_bundle(
    folder: Path, specs: Sequence[str] = ("workflow.py",), config: ReleaseConfig | None = None
) -> Bundle:
    """Build a project's bundle. This imports the workflows, to read their definitions, hosts and secrets.

    Args:
        folder: The project folder.
        specs: The workflows as FILE.py, FILE.py:NAME or MODULE:NAME, absolute or relative to the folder.
        config: Changes to the default selection of files.

    Returns:
        The bundle, which is the same on every machine for the same files.

    Raises:
        ReleaseError: The project breaks a rule of the format, contains a key, or has unlocked dependencies.
        ConfigError: A file cannot be read, or a workflow does not load.
        DefinitionError: A workflow is invalid.
    """
    files, dependencies = read_source(folder, config or ReleaseConfig(), CURRENT_RULES)
    return pack_bundle(replace(load_declarations(folder, specs, files), dependencies=dependencies), files)


def load_declarations(folder: Path, specs: Sequence[str], files: Mapping[str, bytes]) -> Manifest:
    """Import the workflows, and return a manifest without dependencies. Raises the errors of `build_bundle`."""
    root = folder.resolve()
    modules_before = set(sys.modules)
    relative_specs = {_relative_spec(root, spec, files) for spec in specs}
    for spec in sorted(relative_specs):
        _check_root_is_no_package(root, spec, files)
    workflows = {}
    for spec in sorted(relative_specs):
        workflows[spec] = load_workflow(str(root / spec))
        _check_abi_files(root, files)
    check_imports(root, set(sys.modules) - modules_before, files)
    uses = find_uses(files, (spec.partition(":")[0] for spec in relative_specs))
    _check_named_abi_files(root, uses.abi_files, files)
    chains = tuple(sorted({chain_id for workflow in workflows.values() for chain_id in workflow.chains}))
    followed = read_followed_rules(root, files)
    for spec, workflow in workflows.items():
        _check_rules(spec, workflow, followed)
    return Manifest(
        tuple(sorted(_entry(workflow, spec) for spec, workflow in workflows.items())),
        tuple(sorted({host for workflow in workflows.values() for host in workflow.hosts})),
        tuple(sorted({name for workflow in workflows.values() for name in workflow.secrets})),
        format=SECOND_FORMAT if uses.needs_project_roots or chains else FIRST_FORMAT,
        chains=chains,
    ).with_rules(followed, any(workflow._is_corrected for workflow in workflows.values()))


def read_followed_rules(folder: Path, files: Mapping[str, bytes]) -> Rules:
    """Return the rules that the bundled project's file states. Raises ConfigError."""
    # The bundled copy lacks some sections, and with them perhaps the anchor of a YAML alias.
    return read_rules(folder) if PROJECT in files else Rules.UNSTATED


def _check_rules(spec: str, workflow: Workflow, followed: Rules) -> None:
    """Raise ReleaseError if the author's tests run the workflow by other rules than agents would."""
    if max(workflow._rules, Rules.UNSTATED) is not followed:
        raise ReleaseError(
            Reason.BUNDLE_INCOMPLETE,
            f"The workflow {quoted(spec)} follows the rules {workflow._rules:d} of the nearest {PROJECT}, but its "
            f"bundle would follow the rules {followed:d}. State the same `rules` in the bundle's own {PROJECT} and in "
            "the nearest one.",
        )


def _entry(workflow: Workflow, spec: str) -> WorkflowEntry:
    definition = "" if workflow.has_only_tasks else definition_hash(workflow.compile()).hex()
    return WorkflowEntry(workflow.name, spec, definition)


def read_source(
    folder: Path, config: ReleaseConfig, rules: BuildRules
) -> tuple[dict[str, bytes], tuple[Dependency, ...]]:
    """Return a bundle's files and dependencies, without running any code. Raises ReleaseError or ConfigError."""
    try:
        return read_project(folder, config, rules), read_lock(folder, rules.lock_files).dependencies
    except OSError as error:
        raise ConfigError(
            Reason.INVALID_CONFIG, f"Cannot read {escaped(str(error.filename))}: {error.strerror}."
        ) from error


def _relative_spec(root: Path, spec: str, files: Mapping[str, bytes]) -> str:
    location, colon, name = spec.rpartition(":") if not spec.endswith(".py") else (spec, "", "")
    module_file = root / location if location.endswith(".py") else find_module_file(root, location)
    file = None if module_file is None else module_file.resolve()
    if (
        file is None
        or not file.is_relative_to(root)
        or (path := file.relative_to(root).as_posix()) not in files
    ):
        raise ReleaseError(
            Reason.BUNDLE_INCOMPLETE, f"The workflow {quoted(spec)} is not among the project's bundled files."
        )
    return path + colon + name


def _check_root_is_no_package(root: Path, spec: str, files: Mapping[str, bytes]) -> None:
    """Raise ReleaseError if the workflow's module name includes the project folder, whose name a bundle omits."""
    file = root / (spec if spec.endswith(".py") else spec.rpartition(":")[0])
    import_root = Path(resolve_module_name(file)[0])
    if not import_root.is_relative_to(root) or (import_root == root and "__init__.py" in files):
        raise ReleaseError(
            Reason.BUNDLE_INCOMPLETE,
            f"The workflow {quoted(spec)} uses the project folder as a package, which agents cannot import. "
            "Move the package into a subfolder, or delete the top-level __init__.py and use absolute imports.",
        )


def _check_abi_files(root: Path, files: Mapping[str, bytes]) -> None:
    """Raise ReleaseError if the workflow that was just loaded read an ABI file that is missing from the bundle."""
    for file in sorted(requested_abi_files):
        path = file.relative_to(root).as_posix() if file.is_relative_to(root) else str(file)
        if path not in files:
            raise ReleaseError(
                Reason.BUNDLE_INCOMPLETE,
                f"The workflows read the ABI file {quoted(path)}, which the bundle omits. Write its path as a plain "
                "string in `contract()` or add it to `release.include`, and do not list it in `release.exclude`.",
            )


def _check_named_abi_files(root: Path, uses: Iterable[Use], files: Mapping[str, bytes]) -> None:
    """Raise ReleaseError if the code names an ABI file that the bundle lacks, even in a handler."""
    for use in uses:
        if use.name not in files:
            problem = (
                "the bundle omits. Keep it in the project and in `release.include`, and not in `release.exclude`"
                if os.path.isfile(root / use.name)
                else "does not exist. Add the file, or correct the path"
            )
            raise ReleaseError(
                Reason.BUNDLE_INCOMPLETE,
                f"{escaped(use.place)} reads the ABI file {quoted(use.name)}, which {problem}.",
            )


def check_imports(root: Path, modules: Iterable[str], files: Mapping[str, bytes]) -> None:
    """Raise ReleaseError if the workflows imported a project module that is missing from the bundle."""
    installed = (
        Path(sys.prefix).resolve(),
        Path(sys.base_prefix).resolve(),
        Path(__file__).resolve().parents[1],
    )
    for name in sorted(modules):
        source = getattr(sys.modules[name], "__dict__", {}).get("__file__")
        if not isinstance(source, str) or not (file := Path(source).resolve()).is_relative_to(root):
            continue
        is_installed = "site-packages" in file.parts or any(
            file.is_relative_to(prefix) for prefix in installed if prefix.is_relative_to(root)
        )
        if not is_installed and (path := file.relative_to(root).as_posix()) not in files:
            raise ReleaseError(
                Reason.BUNDLE_INCOMPLETE, f"The workflows import {quoted(path)}, which the bundle omits."
            )
