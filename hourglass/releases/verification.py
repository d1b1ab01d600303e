"""Checks that source builds a digest by the rules of any version, and lists what a match does not prove."""

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from hourglass.errors import ConfigError, DefinitionError, ReleaseError
from hourglass.project.contract_addresses import PROJECT
from hourglass.project.executed_files import executed_files
from hourglass.releases.build import load_declarations, read_followed_rules, read_source
from hourglass.releases.build_rules import ALL_RULES, CURRENT_RULES, BuildRules
from hourglass.releases.bundle import Bundle, pack_bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.lock_files import LOCK_FILES
from hourglass.releases.manifest import (
    Dependency,
    Manifest,
)
from hourglass.workflow.rules import Rules, pin_rules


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
        stated = declared.with_rules(read_followed_rules(folder, files), is_corrected)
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
        except ConfigError, DefinitionError:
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
