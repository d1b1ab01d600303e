"""`RetryState` alone sets the time of a job's next attempt, and the policies have the homes that the manual names."""

import ast
from dataclasses import fields
from types import ModuleType

import pytest
from support.folders import ROOT

from aggregator.extensions.delivery.jobs import retry_policy as delivery_policies
from aggregator.work import retry_policies
from aggregator.work.retries import RetryPolicy, RetryState

OWNER = "aggregator/work/retries.py"
POLICY_HOMES = {"aggregator/work/retry_policies.py", "aggregator/extensions/delivery/jobs/retry_policy.py"}
OWNED_FIELDS = {field.name for field in fields(RetryState)} - {"is_in_flight", "turn"}
"""The scheduler sets `is_in_flight`, and the leader rotation caches its `turn`."""
POLICY = RetryPolicy(initial_backoff_s=5, max_backoff_s=60, steady_attempts=2)


def read_sources(*words: str) -> dict[str, str]:
    paths = (ROOT / "aggregator").rglob("*.py")
    sources = {path.relative_to(ROOT).as_posix(): path.read_text("utf-8") for path in paths}
    return {name: source for name, source in sources.items() if any(word in source for word in words)}


def list_assignments(source: str) -> list[str]:
    """Return each assignment to a `next_try`, or to an owned field of a `progress`."""
    return [
        ast.unparse(node)
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and is_owned(node)
    ]


def is_owned(target: ast.Attribute) -> bool:
    is_of_progress = ast.unparse(target.value).endswith("progress")
    return target.attr == "next_try" or (is_of_progress and target.attr in OWNED_FIELDS)


@pytest.mark.gate
def test_no_other_module_assigns_a_retry_state() -> None:
    assignments = [
        f"{name}: {target}"
        for name, source in read_sources("progress.", "next_try").items()
        if name != OWNER
        for target in list_assignments(source)
    ]
    assert not assignments, f"Call a method of `RetryState`, or add one to {OWNER}."


@pytest.mark.parametrize(
    "source", ["other.next_try = 0", "item.is_due, item.progress.since = True, 0", "progress.tries += 1"]
)
def test_every_form_of_assignment_is_detected(source: str) -> None:
    assert len(list_assignments(source)) == 1


@pytest.mark.gate
def test_policies_are_defined_only_in_the_files_that_the_recipe_names() -> None:
    assert set(read_sources(" RetryPolicy(", "=RetryPolicy(", "(RetryPolicy(")) == POLICY_HOMES
    architecture = (ROOT / "docs" / "architecture.md").read_text("utf-8")
    assert all(home in architecture for home in POLICY_HOMES)


def find_policies(module: ModuleType) -> dict[str, RetryPolicy]:
    return {name: value for name, value in vars(module).items() if isinstance(value, RetryPolicy)}


def test_the_longest_backoff_counts_every_policy() -> None:
    policies = find_policies(retry_policies)
    # Two policies can have equal numbers, so this compares identities.
    listed = set(map(id, retry_policies.POLICIES))
    missing = [name for name, policy in policies.items() if id(policy) not in listed]
    assert not missing, "Add the policy to `POLICIES` in aggregator/work/retry_policies.py."
    assert max(policy.max_backoff_s for policy in policies.values()) == retry_policies.LONGEST_BACKOFF_S


def test_deliveries_have_only_the_policy_for_which_a_life_waits() -> None:
    assert list(find_policies(delivery_policies)) == ["BASE_POLICY"], (
        "Add the policy to `MAX_BACKOFF_S` in hourglass/testing/life/obstacles.py."
    )


def test_rejections_back_off_after_the_steady_attempts() -> None:
    progress = RetryState(0, POLICY)
    delays = []
    for _ in range(8):
        progress.record_rejection(0, "paused")
        delays.append(progress.next_try)
    assert delays == [5, 5, 5, 10, 20, 40, 60, 60]


@pytest.mark.parametrize(
    ("move", "time", "expected"),
    [
        (RetryState.retry_at, 50, 50),
        (RetryState.retry_at, 150, 150),
        (RetryState.retry_now, 50, 50),
        (RetryState.retry_no_later_than, 50, 50),
        (RetryState.retry_no_later_than, 150, 100),
        (RetryState.retry_no_earlier_than, 50, 100),
        (RetryState.retry_no_earlier_than, 150, 150),
        (RetryState.poll_for_top_up, 50, 62),
        (RetryState.poll_for_top_up, 95, 100),
        (RetryState.restart_turns, 150, 100),
    ],
)
def test_moving_an_attempt_keeps_the_failures(move, time: float, expected: float) -> None:
    progress = RetryState(0, POLICY)
    progress.record_rejection(95, "paused")
    move(progress, time)
    assert (progress.next_try, progress.tries, progress.error) == (expected, 1, "paused")
