"""Builds a project without a chain. `dev`, `deploy contracts`, `release publish` and `validate` all start with this."""

import re
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import replace
from pathlib import Path

from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.errors import DefinitionError, HourglassError
from hourglass.operations.declared.connected import check_feeds
from hourglass.operations.project.artifacts import awaits_compiler
from hourglass.operations.project.contracts import creation_code, require_starters
from hourglass.operations.project.doubtful_terms import find_doubtful_terms
from hourglass.operations.project.forwarder_checks import NETWORK_CONTRACTS
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import with_project_references
from hourglass.operations.project.policy_terms import explain_rejection
from hourglass.operations.project.resolved import ResolvedProject, naming_entry
from hourglass.operations.project.settings import ContractSpec, contract_name, is_forwarder
from hourglass.operations.project.tiny_stakes import require_plausible_stake
from hourglass.operations.releases.building import load_workflows, prepare_release
from hourglass.operations.releases.checking import require_locked_imports
from hourglass.project.contract_addresses import LOCAL_CHAIN, read_all_addresses, unrecorded_lookups
from hourglass.project.workflow_files import fresh_imports
from hourglass.releases.build import check_imports
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.review.definition_warnings import Finding, Severity

PROJECT_RULE = "invalid_project"


def check_project(
    project: ResolvedProject,
    section: Mapping[str, ContractSpec],
    entries: Collection[str],
    warn: Callable[[str], None],
    attempt: Callable[[], AbstractContextManager[None]] = nullcontext,
) -> None:
    """Warn about doubtful terms, and build these entries of a section, each inside `attempt`. Raises ConfigError."""
    project, config = replace(project, is_preview=True), project.config
    known = {*NETWORK_CONTRACTS, *config.policies}
    with suppress(HourglassError):  # only an entry that needs a workflow fails with it
        specs = *config.contracts.values(), *config.destination_contracts.values()
        if any(is_forwarder(spec) or "selector(" in str(spec) for spec in specs):
            project.outlines.of_project()
    try:
        for text in find_doubtful_terms(project):
            warn(text)
        known |= set[str]().union(*read_all_addresses(project.folder)).difference(entries)
    except (
        DefinitionError
    ):  # a deployment reads only its own chain, and a local one overwrites invalid entries
        return
    network = with_project_references(config, {"source_chain_id": LOCAL_CHAIN}, LOCAL_CHAIN)
    references = {**dict.fromkeys(sorted(known), LOCAL_AVS), **network}  # any address will do
    # Only a chain knows the starters of a policy that may exist. `release publish` lists no feed's policy.
    feeds = (feed.policy for feed in config.feeds.values())
    existing = set(feeds).union(*read_all_addresses(project.folder, with_local=project.is_local))
    for name, spec in section.items():
        with attempt():
            if name in entries and project.deployable_contracts({name: spec}, lambda _: None):
                contract, arguments = project.contract(name, spec)
                with naming_entry(name):
                    creation_code(project.folder, contract, arguments, references)
                    require_starters(project, arguments, dict.fromkeys(existing, True))
        references[name] = LOCAL_AVS


def review_project(folder: Path, workflow: Workflow, imported: Collection[str]) -> list[Finding]:
    """Return what a command would reject in the well-formed project of a workflow that has `imported` these modules."""
    findings = _review(folder, workflow, imported)
    if not (missing := [each for each in findings if "has no address of" in each.text]):
        return findings
    # Another workflow awaits `deploy contracts`, which loads it with placeholders. This repeats imports' side effects.
    with fresh_imports(folder, LOCAL_CHAIN):
        return [replace(missing[0], severity=Severity.WARNING), *_review(folder, workflow, ())]


def _review(folder: Path, workflow: Workflow, imported: Collection[str]) -> list[Finding]:
    findings, doubts, workflows = list[Finding](), list[str](), [workflow]

    @contextmanager
    def attempt(severity: Severity = Severity.ERROR) -> Iterator[None]:
        try:
            with unrecorded_lookups():
                yield
        except HourglassError as error:
            findings.append(Finding(severity, PROJECT_RULE, error.detail))

    project = ResolvedProject.offline(folder, Outlines(folder, reuses_imports=True))
    config, deployed = project.config, set[str]().union(*read_all_addresses(folder, with_local=False))
    # Without the default file, a project serves only the workflows that a command names.
    needs_release = config.model_fields_set & {"release", "feeds", "funding"}
    if needs_release or "workflows" in config.model_fields_set or (folder / config.workflows[0]).exists():
        # Operators may run local files, which need no bundle. A new project with a policy is bound for a release.
        is_released = needs_release or (config.policies and not deployed)
        with attempt():
            before, workflows = set(sys.modules), load_workflows(folder)
            modules = (sys.modules.keys() - before).union(imported if workflow in workflows else ())
            with attempt(Severity.ERROR if is_released else Severity.WARNING):
                bundle = prepare_release(folder)[0]
                check_imports(folder.resolve(), modules & sys.modules.keys(), bundle.files)
                require_locked_imports(bundle)
    for name, policy in config.policies.items():
        with attempt(Severity.WARNING if name in deployed else Severity.ERROR):
            guarded = project.policy(name).workflow
            for each in (
                *map(Workflow.compile, workflows),
                *(each.definition for each in project.outlines.loaded),
            ):
                if each.name == guarded and (text := explain_rejection(policy, each)):
                    findings.append(Finding(Severity.ERROR, PROJECT_RULE, f"`policies.{name}`: {text}"))
            if policy.follows_workflow and name not in deployed:
                require_plausible_stake(project.policy(name).min_stake or 0, policy)
    only_local = (
        set[str]().union(*read_all_addresses(folder)).difference(deployed, config.policies, config.stand_ins)
    )
    for section in (config.all_contracts, config.destination_contracts):
        entries = set()
        for name, spec in section.items():
            if is_forwarder(spec) or not awaits_compiler(folder, contract_name(spec)):
                entries.add(name)
            else:
                text = f"The arguments of {name} were not checked, because {contract_name(spec)} is not compiled."
                findings.append(Finding(Severity.WARNING, "not_compiled", text))
        # Only a local network builds a mock, or a contract that a real network has already.
        local = entries & {*deployed, *config.stand_ins}
        check_project(replace(project, is_local=True), section, local, doubts.append, attempt)
        check_project(project, section, entries - local, doubts.append, attempt)
        for name in sorted(
            only_local.intersection(re.findall(r"\$([\w-]+)", str(section))).difference(section)
        ):
            text = f"addresses.json lists ${name} only for a local chain. Correct the name, or add its real address."
            findings.append(Finding(Severity.WARNING, "local_address", text))
    for loaded in workflows:
        with attempt():
            check_feeds(config, loaded)
    problems = (text for outline in project.outlines.loaded for _, text in outline.call_problems)
    findings += [Finding(Severity.ERROR, PROJECT_RULE, text) for text in problems]
    return list(
        dict.fromkeys(findings + [Finding(Severity.WARNING, "doubtful_term", text) for text in doubts])
    )
