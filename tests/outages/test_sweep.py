"""A seeded sample of the sweep. `python -m outages` runs a larger one, and repeats a case."""

import pytest

from outages.sweep import Case, run_case, sample_case

SEED, CASES = 0, 24


@pytest.mark.parametrize("place", range(CASES))
def test_a_fault_loses_no_owed_call_and_the_account_is_true(place):
    report = run_case(sample_case(SEED, place))
    assert not report.findings, str(report)


@pytest.mark.parametrize(
    "case",
    [
        "1:aggregators_change_accounts_after_a_strangers_timeouts:9h:3",
        "3:one_aggregator_restarts_while_the_target_is_paused:9h:3",
    ],
)
def test_recovery_depends_neither_on_an_aggregators_memory_nor_on_its_account(case):
    report = run_case(Case.parse(case))
    assert not report.findings, str(report)
