"""Builds a project's bundle, or checks that source builds a digest by the rules of any version."""

import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from hourglass.certificate.digests import definition_hash
from hourglass.errors import ConfigError, DefinitionError, ReleaseError
from hourglass.project.contract_addresses import PROJECT
from hourglass.project.contract_objects import requested_abi_files
from hourglass.project.stated_rules import read_rules
from hourglass.project.workflow_files import (
    executed_files,
    find_module_file,
    load_workflow,
    resolve_module_name,
)
from hourglass.reasons import Reason
from hourglass.releases.bundle import Bundle, pack_bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.lock_files import LOCK_FILES
from hourglass.releases.manifest import (
    FIRST_FORMAT,
    SECOND_FORMAT,
    Dependency,
    Manifest,
    WorkflowEntry,
)
from hourglass.releases.selection import ALL_RULES, CURRENT_RULES, BuildRules, read_lock, read_project
from hourglass.releases.source_checks import Use, find_uses
from hourglass.releases.text import escaped, quoted
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.rules import Rules, pin_rules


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
    followed = _read_followed_rules(root, files)
    for spec, workflow in workflows.items():
        _check_rules(spec, workflow, followed)
    return Manifest(
        tuple(sorted(_entry(workflow, spec) for spec, workflow in workflows.items())),
        tuple(sorted({host for workflow in workflows.values() for host in workflow.hosts})),
        tuple(sorted({name for workflow in workflows.values() for name in workflow.secrets})),
        format=SECOND_FORMAT if uses.needs_project_roots or chains else FIRST_FORMAT,
        chains=chains,
    ).with_rules(followed, any(workflow._is_corrected for workflow in workflows.values()))


def _read_followed_rules(folder: Path, files: Mapping[str, bytes]) -> Rules:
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


@dataclass(frozen=True, slots=True)
class Gap:
    """A part of the project or of the release about which a matching digest proves nothing."""

    code: str
    detail: str


@dataclass(frozen=True, slots=True)
class BuildCheck:
    """The outcome of a verification."""

    matches: bool
    bundle: Bundle
    """The matching bundle, or else the bundle of the latest rules that can build the source."""
    rules: BuildRules
    gaps: tuple[Gap, ...]
    """Empty unless the digest matches."""
    current_error: ConfigError | ReleaseError | None
    """The reason why the current rules cannot build the source, if only earlier rules can."""

    def warnings(self) -> Iterator[str]:
        """Yield what the earlier rules have ignored. It may be a change that was made after the release."""
        if self.current_error is not None:
            yield f"Only an earlier version can build this source. {self.current_error.detail}"
        if self.rules != CURRENT_RULES:
            yield from (
                f"The source matches the release only by the rules of Hourglass {self.rules.version}, which "
                f"ignore part of it: {gap.detail}"
                for gap in self.gaps
                if gap.code == "unused_lock"
            )


def verify_source(
    folder: Path,
    digest: bytes,
    specs: Sequence[str],
    config: ReleaseConfig,
    published: Manifest | None = None,
) -> BuildCheck:
    """Rebuild a project by each version's rules, until the digest matches.

    Args:
        folder: The project folder.
        digest: The expected digest.
        specs: The project's workflows, which are imported once unless `published` is given.
        config: Changes to the default selection of files.
        published: The manifest from which to copy the declarations, so that none of the project's code runs. Files,
            dependencies and the rules that the code follows always come from the source.

    Returns:
        The verdict.

    Raises:
        ReleaseError: No version can bundle the source.
        ConfigError: A file cannot be read, or a workflow does not load.
        DefinitionError: A workflow is invalid.
    """
    errors: dict[BuildRules, ConfigError | ReleaseError] = {}
    sources = {}
    bundles = dict[BuildRules, Bundle]()
    # Read everything first, as a build does, because importing a workflow can write files.
    for rules in ALL_RULES:
        try:
            sources[rules] = read_source(folder, config, rules)
        except (ConfigError, ReleaseError) as error:
            errors[rules] = error
    for rules, declared in _list_declarations(folder, specs, sources, published):
        files, dependencies = sources[rules]
        is_corrected = declared.applied_rules is Rules.UNSTATED
        stated = declared.with_rules(_read_followed_rules(folder, files), is_corrected)
        try:
            manifest = replace(stated, dependencies=dependencies, format=min(stated.format, rules.max_format))
            bundles.setdefault(rules, bundle := pack_bundle(manifest, files))
        except ReleaseError as error:
            errors[rules] = error
            continue
        if bundle.digest == digest:
            gaps = tuple(_gaps(folder, manifest, rules, has_copied_declarations=published is not None))
            return BuildCheck(True, bundle, rules, gaps, errors.get(CURRENT_RULES))
    if not bundles:
        raise errors[CURRENT_RULES]
    latest = next(iter(bundles))
    return BuildCheck(False, bundles[latest], latest, (), errors.get(CURRENT_RULES))


def _list_declarations(
    folder: Path,
    specs: Sequence[str],
    sources: Mapping[BuildRules, tuple[dict[str, bytes], tuple[Dependency, ...]]],
    published: Manifest | None,
) -> Iterator[tuple[BuildRules, Manifest]]:
    """Yield the manifests to try. If today's build corrects a fault, the last ones have it, as a release may."""
    if not sources:
        return
    files, _ = next(iter(sources.values()))
    declared = published or load_declarations(folder, specs, files)
    yield from ((rules, declared) for rules in sources)
    if published is None and declared.applied_rules is Rules.UNSTATED:
        pin_rules(Rules.AS_PUBLISHED)
        try:
            with executed_files.emptied():
                declared = load_declarations(folder, specs, files)
        except (ConfigError, DefinitionError):
            return  # No earlier version could have published it.
        finally:
            pin_rules(None)
        yield from ((rules, declared) for rules in sources)


def _gaps(
    folder: Path, manifest: Manifest, rules: BuildRules, has_copied_declarations: bool
) -> Iterator[Gap]:
    locks = [name for name in LOCK_FILES if os.path.lexists(folder / name)]
    used = next((name for name in rules.lock_files if name in locks), None)
    if unused := [name for name in locks if name != used]:
        installed = f"only those in {used}" if used else "no packages for this release"
        yield Gap("unused_lock", f"The packages in {' and '.join(unused)}. Operators install {installed}.")
    if manifest.dependencies:
        yield Gap("dependency_code", f"The code of the packages in {used}. Only their hashes were compared.")
    if has_copied_declarations:
        yield Gap(
            "declarations",
            "The workflows' names, entry files, definitions, hosts, secrets and chains, which were copied from the "
            "published bundle.",
        )
    lines = (folder / PROJECT).read_bytes().splitlines()
    if sections := [
        f"`{section.decode().removesuffix(':')}`"
        for section in rules.omitted_sections
        if any(line.startswith(section) for line in lines)
    ]:
        yield Gap("deployment_settings", f"The settings under {' and '.join(sections)} in {PROJECT}.")
    yield Gap(
        "omitted_files",
        "Files outside the bundle, which by default include contracts and tests. `-o json` lists the bundled files.",
    )
