"""Every contract function that reimburses gas has a Foundry test which sends it inflated calls."""

import re

from support.chain.reimbursing_functions import CONTRACTS, find_reimbursing_functions

PAID_THROUGH = {
    "AtCostVault_settle": "WorkflowStateMachine_submitPhaseResult",
    "AtCostVault_settleSigners": "WorkflowStateMachine_submitPhaseResult",
    "VaultBalances_payGas": "Deliveries_deliver",
    "FeeVault_settle": "WorkflowStateMachine_submitPhaseResult",
    "FeeVault_settleSigners": "WorkflowStateMachine_submitPhaseResult",
    "FeeCredits_payGas": "Deliveries_deliver",
}
"""The functions that pay for gas which a trusted contract has measured, each with the function that measures it."""


def test_every_reimbursing_function_is_tested_with_inflated_calls() -> None:
    source = (CONTRACTS / "test" / "unit" / "Reimbursements.t.sol").read_text("utf-8")
    tested = set(re.findall(r"function test_(\w+)_paysForNothingAdded\(", source))
    found = {name.replace(".", "_") for name in find_reimbursing_functions()}
    assert {PAID_THROUGH.get(name, name) for name in found} == tested


def test_only_the_capped_price_reads_the_callers_gas_price() -> None:
    sources = (CONTRACTS / "src").rglob("*.sol")
    # A comparison with zero only recognizes a simulation.
    readers = [
        path.name for path in sources if re.search(r"\bgasprice\b(?! == 0\))", path.read_text("utf-8"))
    ]
    assert readers == ["GasPrices.sol"]
