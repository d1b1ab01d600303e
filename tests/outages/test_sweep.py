"""A seeded sample of the sweep. `python -m outages` runs a larger one, and repeats a case."""

import pytest

from outages.sweep import run_case, sample_case

SEED, CASES = 0, 24


@pytest.mark.parametrize("place", range(CASES))
def test_a_fault_loses_no_owed_call_and_the_account_is_true(place):
    report = run_case(sample_case(SEED, place))
    assert not report.findings, str(report)
