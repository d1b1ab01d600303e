"""Reports what the deploying commands would reject in a project without a chain, by running their own checks."""

import re
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from hourglass.errors import HourglassError
from hourglass.operations.declared.connected import check_feeds
from hourglass.operations.project.artifacts import awaits_compiler
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policy_terms import explain_rejection
from hourglass.operations.project.preflight import check_project
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import ContractSpec, contract_name, is_forwarder
from hourglass.operations.project.tiny_stakes import require_plausible_stake
from hourglass.operations.releases.building import load_workflows, prepare_release
from hourglass.operations.releases.checking import require_locked_imports
from hourglass.project.contract_addresses import LOCAL_CHAIN, read_all_addresses, unrecorded_lookups
from hourglass.project.fresh_imports import fresh_imports
from hourglass.releases.build import check_imports
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.review.definition_warnings import Finding, Severity

PROJECT_RULE = "invalid_project"


def review_project(folder: Path, workflow: Workflow, imported: Collection[str]) -> list[Finding]:
    """Return what a command would reject in the well-formed project of a workflow that has `imported` these modules."""
    findings = _review(folder, workflow, imported)
    if not (missing := [finding for finding in findings if "has no address of" in finding.text]):
        return findings
    # Another workflow awaits `deploy contracts`, which loads it with placeholders. This repeats imports' side effects.
    with fresh_imports(folder, LOCAL_CHAIN):
        return [replace(missing[0], severity=Severity.WARNING), *_review(folder, workflow, ())]


def _review(folder: Path, workflow: Workflow, imported: Collection[str]) -> list[Finding]:
    project = ResolvedProject.offline(folder, Outlines(folder, reuses_imports=True))
    review = _Review(project, set[str]().union(*read_all_addresses(folder, with_local=False)))
    workflows = review.check_bundle(workflow, imported)
    review.check_policies(workflows)
    for section in (project.config.all_contracts, project.config.destination_contracts):
        review.check_contracts(section)
    for loaded in workflows:
        with review.attempt():
            check_feeds(project.config, loaded)
    problems = (text for outline in project.outlines.loaded for _, text in outline.call_problems)
    errors = [Finding(Severity.ERROR, PROJECT_RULE, text) for text in problems]
    doubts = [Finding(Severity.WARNING, "doubtful_term", text) for text in review.doubts]
    return list(dict.fromkeys(review.findings + errors + doubts))


@dataclass(slots=True)
class _Review:
    project: ResolvedProject
    deployed: set[str]
    """The names that addresses.json lists for a real network."""
    findings: list[Finding] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)

    @contextmanager
    def attempt(self, severity: Severity = Severity.ERROR) -> Iterator[None]:
        """Record the enclosed check's error as a finding."""
        try:
            with unrecorded_lookups():
                yield
        except HourglassError as error:
            self.findings.append(Finding(severity, PROJECT_RULE, error.detail))

    def check_bundle(self, workflow: Workflow, imported: Collection[str]) -> list[Workflow]:
        """Build the project's bundle, and return its workflows."""
        folder = self.project.folder
        config = self.project.config
        workflows = [workflow]
        # Without the default file, a project serves only the workflows that a command names.
        needs_release = config.model_fields_set & {"release", "feeds", "funding"}
        if needs_release or "workflows" in config.model_fields_set or (folder / config.workflows[0]).exists():
            # Operators may run local files, which need no bundle. A new project with a policy is bound for a release.
            is_released = needs_release or (config.policies and not self.deployed)
            with self.attempt():
                before = set(sys.modules)
                workflows = load_workflows(folder)
                modules = (sys.modules.keys() - before).union(imported if workflow in workflows else ())
                with self.attempt(Severity.ERROR if is_released else Severity.WARNING):
                    bundle = prepare_release(folder)[0]
                    check_imports(folder.resolve(), modules & sys.modules.keys(), bundle.files)
                    require_locked_imports(bundle)
        return workflows

    def check_policies(self, workflows: list[Workflow]) -> None:
        """Resolve each policy, and compare it with its workflow."""
        project = self.project
        for name, policy in project.config.policies.items():
            with self.attempt(Severity.WARNING if name in self.deployed else Severity.ERROR):
                guarded = project.policy(name).workflow
                outlined = project.outlines.loaded
                for definition in (
                    *map(Workflow.compile, workflows),
                    *(outline.definition for outline in outlined),
                ):
                    if definition.name == guarded and (text := explain_rejection(policy, definition)):
                        self.findings.append(
                            Finding(Severity.ERROR, PROJECT_RULE, f"`policies.{name}`: {text}")
                        )
                if policy.follows_workflow and name not in self.deployed:
                    require_plausible_stake(project.policy(name).min_stake or 0, policy)

    def check_contracts(self, section: Mapping[str, ContractSpec]) -> None:
        """Build the creation code of a section's compiled contracts."""
        project = self.project
        config = self.project.config
        entries = set[str]()
        for name, spec in section.items():
            if is_forwarder(spec) or not awaits_compiler(project.folder, contract_name(spec)):
                entries.add(name)
            else:
                text = f"The arguments of {name} were not checked, because {contract_name(spec)} is not compiled."
                self.findings.append(Finding(Severity.WARNING, "not_compiled", text))
        # Only a local network builds a mock, or a contract that a real network has already.
        local = entries & {*self.deployed, *config.stand_ins}
        check_project(replace(project, is_local=True), section, local, self.doubts.append, self.attempt)
        check_project(project, section, entries - local, self.doubts.append, self.attempt)
        listed = set[str]().union(*read_all_addresses(project.folder))
        only_local = listed.difference(self.deployed, config.policies, config.stand_ins, section)
        for name in sorted(only_local.intersection(re.findall(r"\$([\w-]+)", str(section)))):
            text = f"addresses.json lists ${name} only for a local chain. Correct the name, or add its real address."
            self.findings.append(Finding(Severity.WARNING, "local_address", text))
