"""The schedule of a storm follows from its seed."""

import pytest
from e2e.chaos.plan import ALL, MOMENTARY, FaultKind, Plan, schedule


def test_the_same_seed_gives_the_same_storm_and_another_one_another() -> None:
    assert schedule(Plan(7, 600.0)) == schedule(Plan(7, 600.0))
    assert schedule(Plan(7, 600.0)) != schedule(Plan(8, 600.0))


@pytest.mark.parametrize("seed", range(20))
def test_no_kind_comes_again_before_all_others_have(seed: int) -> None:
    faults = schedule(Plan(seed, 600.0))
    assert len(faults) == 120
    assert [fault.at_s for fault in faults] == sorted(fault.at_s for fault in faults)
    for start in range(0, len(faults) - len(ALL) + 1, len(ALL)):
        assert {fault.kind for fault in faults[start : start + len(ALL)]} == ALL


def test_instant_faults_have_no_duration_and_others_respect_the_limit() -> None:
    for fault in schedule(Plan(3, 2_000.0, longest_s=12.0)):
        assert (fault.lasts_s == 0.0) == (fault.kind in MOMENTARY)
        assert fault.lasts_s <= 12.0


def test_a_storm_may_be_of_one_kind() -> None:
    only = frozenset({FaultKind.AGGREGATOR_KILLED})
    assert {fault.kind for fault in schedule(Plan(0, 60.0, only))} == only


def test_a_storm_without_faults_is_none() -> None:
    with pytest.raises(ValueError, match="at least one kind"):
        Plan(0, 60.0, frozenset())
