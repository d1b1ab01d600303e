"""The settings of a launch by the guide. They are read from the product, so a life follows changes of a default."""

import re
from dataclasses import dataclass
from functools import cache
from types import ModuleType

import yaml

from hourglass.avs.config import FeesConfig
from hourglass.avs.default_fees import DEFAULT_FEES
from hourglass.cli.avs.init import TEMPLATE as AVS_FILE
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.project.templates import TEMPLATES
from hourglass.project.contract_addresses import LOCAL_CHAIN, PROJECT
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_file
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.identifiers import Address, OperatorSetId

MINUTE, HOUR, DAY, WEEK = 60, 3_600, 86_400, 7 * 86_400
GWEI, ETHER = 10**9, 10**18
BLOCK_S = 12
OPERATORS, AGGREGATORS, CONFIRMATIONS = 5, 2, 2
STAKE = 50 * ETHER
OPERATOR_SET = OperatorSetId(Address(b"\xbb" * 20), 1)
FEES = FeesConfig.model_validate(DEFAULT_FEES)
STALENESS_S = whole_seconds(re.search(r"max_staleness_s: (\w+)", AVS_FILE)[1])


@dataclass(frozen=True)
class Project:
    module: ModuleType
    workflow: Workflow
    contracts: dict
    funding: FundingConfig


@cache
def load_template(name: str, file: str = "workflow.py") -> Project:
    """Load a template unchanged, with its `funding` uncommented as the guide says."""
    folder = TEMPLATES / name
    with fresh_imports(folder, LOCAL_CHAIN):
        module = load_file(folder / file)
    (workflow,) = (value for value in vars(module).values() if isinstance(value, Workflow))
    text = re.sub(r"(?m)^# (funding:|  (deposit|per_day|gas):)", r"\1", (folder / PROJECT).read_text())
    settings = yaml.safe_load(text)
    return Project(module, workflow, settings["contracts"], FundingConfig.model_validate(settings["funding"]))
