"""What `hourglass dev` gives its operators."""

import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from hourglass.cli.local.dev_output import describe_timing
from hourglass.cli.local.plan import network_plan, parse_stakes, require_known_operator_sets
from hourglass.errors import ConfigError
from hourglass.extensions.schedules.contracts.budget import Usage
from hourglass.extensions.schedules.contracts.port import EventSchedule, ScheduleOverview
from hourglass.workflow.identifiers import Address, BlockNumber
from hourglass.workflow.schedules.terms import Cron, RecentSpending, Schedule

WORKFLOW = f"{Path(__file__).parents[4]}/examples/price_agreement/workflow.py:oracle"
ADDRESS = Address(b"\x12" * 20)
OVERVIEW = ScheduleOverview(ADDRESS, ADDRESS, ADDRESS, "oracle", None, False, 0)


def test_handlers_see_what_the_author_gives_them_each_with_its_operators_name() -> None:
    given = {"API_KEY": '{"key": 1}', "SOURCE": "http://127.0.0.1/{name}"}
    first, second = network_plan("http://feed", (WORKFLOW,), 2, given).operators
    assert first.environment == {
        "PRICE_FEED_URL": "http://feed/operator-1",
        "API_KEY": '{"key": 1}',
        "SOURCE": "http://127.0.0.1/operator-1",
    }
    assert second.environment["SOURCE"] == "http://127.0.0.1/operator-2"


def test_a_set_that_an_option_names_is_one_that_a_workflow_uses() -> None:
    plan = network_plan("http://feed", (WORKFLOW,), 1, {})
    require_known_operator_sets(plan, (1,), {1: (5,)})
    with pytest.raises(ConfigError, match="--ecdsa-set 99"):
        require_known_operator_sets(plan, (99,), {})
    with pytest.raises(ConfigError, match="--stake 99"):
        require_known_operator_sets(plan, (), {99: (5,)})


@pytest.mark.processes
@pytest.mark.parametrize("command", ["dev", "demo"])
def test_nodes_code_is_being_read_before_the_command_loads_much_itself(command: str) -> None:
    code = f"import sys, hourglass.cli.local.{command}; print({{'aiohttp', 'eth_abi', 'pydantic'}} & {{*sys.modules}})"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert loaded.stdout == "set()\n"


@pytest.mark.parametrize(
    ("timing", "description"),
    [
        (Schedule("120s", 120, None), "every 2 min"),
        (Schedule("604800s", 604_800, None), "every 7 days"),
        (Schedule("1h 30m", 5_400, None), "every 90 min"),
        (Schedule("0 8 * * 1-5", 0, Cron.parse("0 8 * * 1-5")), "at '0 8 * * 1-5' (UTC)"),
    ],
)
def test_a_timer_is_described_by_its_terms(timing: Schedule, description: str) -> None:
    usage = Usage(0, timing, RecentSpending(0, 0, 0, 0), 0, 0)
    assert describe_timing(replace(OVERVIEW, starts=timing.when, usage=usage)) == description


@pytest.mark.parametrize("trigger", ["event of 0x12", "result of prices: agree", "transfer to 0x12"])
def test_an_event_schedule_is_described_by_its_trigger_whatever_the_wording(trigger: str) -> None:
    awaits = EventSchedule(ADDRESS, "oracle", ADDRESS, (), BlockNumber(0))
    assert describe_timing(replace(OVERVIEW, starts=trigger, awaits=awaits)) == f"with each {trigger}"


def test_an_operator_set_may_have_members_of_its_own() -> None:
    stakes = parse_stakes(["1=0,100"], operators=2)
    first, second = network_plan("http://feed", (WORKFLOW,), 2, {}, stakes).operators
    assert (first.stakes([1]), second.stakes([1])) == ({}, {1: 100})


@pytest.mark.parametrize("wrong", ["2", "2=", "two=1,2", "2=1,-2", "2=1", "2=1,2,3", "2=0,0", "2=1.5,2"])
def test_stakes_that_fit_no_operators_are_rejected(wrong: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(f"--stake {wrong}")):
        parse_stakes([wrong], operators=2)


def test_25_operators_repeat_the_default_stakes() -> None:
    operators = network_plan("http://feed", (WORKFLOW,), 25, {}).operators
    assert [operator.stakes([1])[1] for operator in operators] == [400, 250, 150, 120, 80] * 5
