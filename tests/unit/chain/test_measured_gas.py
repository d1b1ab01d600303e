"""The figures for gas are those that were measured."""

import json
from pathlib import Path

import pytest

from hourglass.chain.transactions.measured_gas import (
    ECDSA_SUBMIT,
    EXECUTE,
    NON_SIGNER,
    SETTLE,
    START,
    SUBMIT,
    execution_gas,
    submission_gas,
)
from hourglass.chain.transactions.storage_costs import STANDARD_PRICES, StoragePrices

SNAPSHOT = json.loads((Path(__file__).parents[3] / "contracts" / "snapshots" / "gas.json").read_text("utf-8"))
TOLERANCE = 0.05
"""They are given as a guide."""
AMSTERDAM = StoragePrices(slot=110_020, code_byte=1_530)


@pytest.mark.parametrize(
    ("figure", "measured"),
    [
        (EXECUTE.gas, "executeWorkflow, one root phase, no payload"),
        (SUBMIT.gas, "submitPhaseResult, last phase, all signed"),
        (SUBMIT.gas + START.gas, "submitPhaseResult, starts another, all signed"),
        (SUBMIT.gas + START.gas + SETTLE.gas, "submitPhaseResult, starts another, all signed, paid"),
        (SUBMIT.gas + 63 * START.gas, "submitPhaseResult, starts 63 others"),
        (SUBMIT.gas + NON_SIGNER.gas, "submitPhaseResult, last phase, one new non-signer"),
    ],
)
def test_a_figure_is_near_what_was_measured(figure: int, measured: str) -> None:
    assert figure == pytest.approx(int(SNAPSHOT[measured]), rel=TOLERANCE)


def test_a_submission_costs_more_for_each_phase_that_it_starts_and_for_sharing_out_a_fee() -> None:
    assert submission_gas(STANDARD_PRICES, 0, False) == SUBMIT.gas
    assert submission_gas(STANDARD_PRICES, 2, False) - submission_gas(STANDARD_PRICES, 1, False) == START.gas
    assert submission_gas(STANDARD_PRICES, 0, True) - submission_gas(STANDARD_PRICES, 0, False) == SETTLE.gas


def test_where_storage_is_dear_each_new_slot_costs_the_difference() -> None:
    dearer = AMSTERDAM.slot - STANDARD_PRICES.slot
    assert execution_gas(AMSTERDAM, 1) - execution_gas(STANDARD_PRICES, 1) == 2 * dearer
    assert (
        submission_gas(AMSTERDAM, 3, True) - submission_gas(STANDARD_PRICES, 3, True) == (1 + 3 + 1) * dearer
    )
    assert submission_gas(AMSTERDAM, 0, False, 4) - submission_gas(STANDARD_PRICES, 0, False, 4) == dearer


@pytest.mark.parametrize(
    ("keys", "measured"), [(4, 164_198), (16, 702_973), (64, 4_383_981), (100, 9_202_490)]
)
def test_ecdsa_keys_cost_what_eigenlayers_verifier_takes(keys: int, measured: int) -> None:
    """Of its `verifyCertificate`, by so many keys of as many members (eigenlayer-contracts f84a5151)."""
    verified = submission_gas(STANDARD_PRICES, 0, False, keys) - ECDSA_SUBMIT.gas
    assert verified == pytest.approx(measured, rel=0.1)
    assert (
        submission_gas(STANDARD_PRICES, 0, False, 3)
        < SUBMIT.gas
        < submission_gas(STANDARD_PRICES, 0, False, 4)
    )


def test_an_execution_costs_more_for_each_further_phase_that_starts_at_once() -> None:
    assert execution_gas(STANDARD_PRICES, 1) == EXECUTE.gas
    assert execution_gas(STANDARD_PRICES, 3) - execution_gas(STANDARD_PRICES, 2) == START.gas
