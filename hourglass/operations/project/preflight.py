"""Builds a project without a chain. `dev`, `deploy contracts`, `release publish` and `validate` all start with this."""

from collections.abc import Callable, Collection, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace

from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.errors import DefinitionError, HourglassError
from hourglass.operations.project.contracts import creation_code, require_starters
from hourglass.operations.project.doubtful_terms import find_doubtful_terms
from hourglass.operations.project.forwarder_checks import NETWORK_CONTRACTS
from hourglass.operations.project.policies import with_project_references
from hourglass.operations.project.resolved import ResolvedProject, naming_entry
from hourglass.operations.project.settings import ContractSpec, is_forwarder
from hourglass.project.contract_addresses import LOCAL_CHAIN, read_all_addresses


def check_project(
    project: ResolvedProject,
    section: Mapping[str, ContractSpec],
    entries: Collection[str],
    warn: Callable[[str], None],
    attempt: Callable[[], AbstractContextManager[None]] = nullcontext,
) -> None:
    """Warn about doubtful terms, and build these entries of a section, each inside `attempt`. Raises ConfigError."""
    config = project.config
    project = replace(project, is_preview=True)
    known = {*NETWORK_CONTRACTS, *config.policies}
    with suppress(HourglassError):  # only an entry that needs a workflow fails with it
        specs = *config.contracts.values(), *config.destination_contracts.values()
        if any(is_forwarder(spec) or "selector(" in str(spec) for spec in specs):
            project.outlines.of_project()
    try:
        for text in find_doubtful_terms(project):
            warn(text)
        known |= set[str]().union(*read_all_addresses(project.folder)).difference(entries)
    except DefinitionError:
        return  # A deployment reads only its own chain, and a local one overwrites invalid entries.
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
