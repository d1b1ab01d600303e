"""The settings of a launch by the guide. They are read from the product, so a life follows changes of a default."""

import re
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType

import yaml
from earlier_templates import write_guarded_upkeep_project
from support.guides.pages import uncomment_funding

from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S
from hourglass.cli.avs.init import STALENESS
from hourglass.devtools.simulator.identities import derive_account
from hourglass.operations.feeds.bounds import parse_bound_options
from hourglass.operations.feeds.stream_feeds import DEFAULT_MAX_AGE_S
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.templates import NAME_PLACEHOLDER, TEMPLATES, write_project
from hourglass.project.contract_addresses import LOCAL_CHAIN, PROJECT, placeholder_address
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_file
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import Consumer
from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.identifiers import Address, OperatorSetId

MINUTE, HOUR, DAY, WEEK = 60, 3_600, 86_400, 7 * 86_400
GWEI, ETHER = 10**9, 10**18
BLOCK_S = 12
OPERATORS, AGGREGATORS = 5, 2
STAKE = 50 * ETHER
OPERATOR_SET = OperatorSetId(Address(b"\xbb" * 20), 1)
FEES = FeesConfig.model_validate(DEFAULT_FEES)
TERMS = FEES.terms(derive_account("AVS").address)
STALENESS_S = whole_seconds(re.search(r"max_staleness_s: (\w+)", STALENESS)[1])
"""The life of EigenLayer's tables."""
WORKFLOW = "workflow.py"
UNTIL_KEEPER = "until-keeper"
"""The keeper template from before `watch`, as existing projects have it."""
CLAIMS = "claims"
"""The first example of the manual's page on conditions."""
TWO_CHAINS = "two-chains"
"""A service whose calls act on a destination chain."""
CLAIMS_PAGE = Path(__file__).parents[2] / "docs/developers/conditions.md"
CLAIMS_SETTINGS = """
rules: 2
policies:
  Policy: {delay: 2d}
contracts:
  Forwarder:
    calls:
      - $Cover.pay(uint256,uint256)
      - $Cover.reject(uint256)
funding: {deposit: 5 ether, per_day: 2 ether}
"""
CLAIMS_EDITS = {
    "import Call, Context,": "import Call, Context, PermanentError,",
    'ctx.http.get("https://weather.example/rain")\n': (
        'ctx.http.get(f"https://weather.example/rain?claim={ctx.event.args(cover.ClaimOpened).id}")\n'
        "    if response.status_code == 404:\n"
        '        raise PermanentError("the claim has no weather station")\n'
    ),
}
"""The example asks for today's rain. In a life, each claim has its own, or lacks a station."""


@dataclass(frozen=True)
class Project:
    module: ModuleType
    workflow: Workflow
    contracts: dict
    """Each contract's name and ordered arguments."""
    feeds: dict
    """Each feed's or forwarder's address, table overlap, least stake, greatest table age and bounds."""
    funding: FundingConfig


def write_claims_project(folder: Path) -> None:
    code = re.search(r"```python\n(.*?)```", CLAIMS_PAGE.read_text("utf-8"), re.DOTALL)[1]
    for old, new in CLAIMS_EDITS.items():
        assert old in code, f"the example no longer has {old!r}"
        code = code.replace(old, new)
    folder.mkdir()
    (folder / "workflow.py").write_text(code)
    (folder / PROJECT).write_text(CLAIMS_SETTINGS)


@cache
def load_template(name: str, edit: tuple = ()) -> Project:
    """Load a template with its `funding`, and with its declared feed connected. `edit` replaces a text."""
    with TemporaryDirectory() as parent:  # only a new project has the contracts' ABIs
        folder = copy = Path(parent, NAME_PLACEHOLDER)
        if name == UNTIL_KEEPER:
            write_guarded_upkeep_project(copy)
        elif name == CLAIMS:
            write_claims_project(copy)
        else:
            write_project(copy, name)
            folder = copy if edit else TEMPLATES / name
        if edit:
            (copy / WORKFLOW).write_text((copy / WORKFLOW).read_text().replace(*edit))
        with fresh_imports(folder, LOCAL_CHAIN):
            module = load_file(folder / WORKFLOW)
        funding = yaml.safe_load(uncomment_funding((folder / PROJECT).read_text()))["funding"]
        resolved = replace(ResolvedProject.offline(copy), uses_ecdsa={(None, 1): False})
        entries = {key: resolved.contract(key, spec) for key, spec in resolved.config.contracts.items()}
    (workflow,) = (value for value in vars(module).values() if isinstance(value, Workflow))
    contracts, feeds = {}, {}
    for key, (contract, arguments) in entries.items():
        contracts[key] = contract, *arguments
        if contract == "StreamForwarder":
            source, limits, _, max_age_s, _ = arguments
            feeds[key] = placeholder_address(key), source[-1], *limits, max_age_s, 0, 0, 0
    for key, feed in resolved.config.feeds.items():
        if resolved.config.policies[feed.policy].workflow == workflow.name:
            bounds = parse_bound_options(
                feed.max_change, feed.stale_after, False, feed.max_age or DEFAULT_MAX_AGE_S
            )
            age_s, (stream,) = feed.max_table_age or max(STALENESS_S, DEFAULT_TABLE_AGE_S), workflow.phases
            feeds[key] = placeholder_address(key), age_s, 1, age_s, *bounds[:4]
            workflow.phases[0] = replace(
                stream, settings=replace(stream.settings, consumer=Consumer(feeds[key][0]))
            )
    return Project(module, workflow, contracts, feeds, FundingConfig.model_validate(funding))
