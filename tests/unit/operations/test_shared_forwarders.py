"""The rule by which phases share a forwarder, as `validate` and a deployment apply it."""

from pathlib import Path

import pytest
from unit.operations.test_forwarders import errors_of

from hourglass.errors import ConfigError
from hourglass.operations.project.resolved import ResolvedProject

POLICY = "policies:\n  Policy: {delay: 2d}\n"
FORWARDER = "contracts:\n  Forwarder:\n    calls:\n      - $Pool.pause()\n      - $Pool.pay(uint256)\n"
WORKFLOW = """
from hourglass import *

pool = contract("Pool", abi="event Drained(); function pause(); function pay(uint256);")
flow = Workflow("flow", operator_set=1, threshold="66.67%")
flow.{trigger}
TO = dict(deliver_to=contract_address("Forwarder"))

@flow.immediate(timeout="1m")
async def price(ctx: Context) -> int:
    return 1

LOW = dict(after=[price], when=result_below(price, 97), skip_if_unmet=True)
HIGH = LOW | dict(when=not_(result_below(price, 97)))

@flow.{first}, **TO)
async def pause(ctx: Context) -> Call:
    return pool.pause()

@flow.{second}, **TO)
async def pay(ctx: Context) -> Call:
    return pool.pay(1)
"""
TIMER, EVENT = 'every("1h")', "on_event(pool, pool.Drained)"
LOW, HIGH = "conditional(**LOW, timeout=", "conditional(**HIGH, timeout="
NEXT, WHEN = "immediate(after=[pause], timeout=", "when(price < 97, timeout=300"
DECISION, OWED = ', calls_expire="5m"', ', calls_expire="never"'
BRANCHES, STEPS = 1 << 31 | 0b110, 3 << 30 | 0b110
STEPS_AROUND_A_WAIT = 3 << 30 | 0b1010
"""A wait with a `timeout` is a phase of its own, so the second call has the next index."""


def write(folder: Path, trigger: str, first: str, second: str, project: str = POLICY + FORWARDER) -> None:
    (folder / "hourglass.yaml").write_text(project)
    (folder / "addresses.json").write_text(f'{{"1": {{"Pool": "0x{"70" * 20}"}}}}')
    (folder / "workflow.py").write_text(WORKFLOW.format(trigger=trigger, first=first, second=second))


def subscription_of(folder: Path) -> list:
    resolved = ResolvedProject.offline(folder)
    contract, (subscription, _) = resolved.contract("Forwarder", resolved.config.contracts["Forwarder"])
    assert contract == "ResultForwarder"
    return subscription


@pytest.mark.parametrize(
    ("trigger", "first", "second", "phases", "age_s"),
    [
        (EVENT, LOW + "300", HIGH + "600", BRANCHES, 86_400 + 600),
        (TIMER, LOW + "300", HIGH + "60", BRANCHES, 300 + 300),
        (TIMER, LOW + "300" + DECISION, HIGH + "7200" + DECISION, BRANCHES, 7_200 + 3_600),
        (TIMER, LOW + "300" + DECISION, HIGH + "300" + OWED, BRANCHES, 0),
        (TIMER, LOW + "300" + DECISION, NEXT + "60" + DECISION, STEPS, 300 + 3_600),
        (EVENT, LOW + "300" + OWED, LOW + "300" + DECISION, STEPS, 0),
        (EVENT, WHEN, "otherwise(pause, timeout=300", BRANCHES, 86_400 + 300),
        (TIMER, WHEN + DECISION, "when(delivered(pause), timeout=60" + OWED, STEPS_AROUND_A_WAIT, 0),
        (TIMER, "immediate(timeout=60", "immediate(timeout=60, on_failure=pause", BRANCHES, 60 + 300),
    ],
)
async def test_the_forwarders_arguments_follow_from_its_phases(
    tmp_path, trigger, first, second, phases, age_s
):
    write(tmp_path, trigger, first, second, "rules: 2\n" + POLICY + FORWARDER)
    assert await errors_of(tmp_path) == []
    assert subscription_of(tmp_path)[4::2] == [phases, age_s]


@pytest.mark.parametrize(
    ("trigger", "first", "second", "problem"),
    [
        (EVENT, LOW + "300", NEXT + "300", "can act in an execution. Give 'pause' and 'pay' `calls_expire"),
        (EVENT, LOW + "300" + DECISION, NEXT + "300", "can act in an execution. Give 'pay' `calls_expire"),
        (EVENT, LOW + "300", LOW + "300", "can act in an execution"),
        (EVENT, LOW + "300" + OWED, HIGH + "300", "different times. Give 'pay' `calls_expire"),
        (TIMER, LOW + "60", HIGH + "3000", "different times"),
        (TIMER, LOW + "3000", HIGH + "3600", "different times"),
    ],
)
async def test_validate_and_a_deployment_reject_the_same_phases(tmp_path, trigger, first, second, problem):
    write(tmp_path, trigger, first, second)
    (error,) = await errors_of(tmp_path)
    assert problem in error
    with pytest.raises(ConfigError) as raised:
        subscription_of(tmp_path)
    assert raised.value.detail == error


async def test_a_stated_phase_is_rejected_for_a_shared_forwarder(tmp_path):
    write(
        tmp_path,
        EVENT,
        LOW + "300",
        HIGH + "300",
        f"{POLICY}{FORWARDER}    subscription: {{phase_index: 1}}\n",
    )
    with pytest.raises(ConfigError, match="`phase_index` follows from the code"):
        subscription_of(tmp_path)


@pytest.mark.parametrize(
    "project",
    [
        POLICY,
        POLICY + "contracts:\n  Other: [Till]\n",
        POLICY + FORWARDER.removesuffix("      - $Pool.pay(uint256)\n"),
    ],
    ids=["no section", "no entry", "no call"],
)
async def test_the_lines_that_an_error_prints_complete_the_project_file(tmp_path, project):
    write(tmp_path, EVENT, LOW + "300", HIGH + "300", project)
    error, *others = await errors_of(tmp_path)
    assert ["Till" in each for each in others] == [True] * project.count("Till")  # which does not exist
    completed = project + error.partition("\n")[2]
    assert completed.replace("  Other: [Till]\n", "") == POLICY + FORWARDER
