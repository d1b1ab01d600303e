"""`validate` warns about a result that may report a failure which a forwarder cannot recognize."""

from pathlib import Path

import pytest
from support.compiled_projects import find_warnings, write_project

from hourglass import Call, Context, Workflow, contract
from hourglass.operations.review.call_results import explain_result, review_call_results
from hourglass.workflow.encoding.abi_signatures import parse_function_signature

SAFE = contract("0x" + "5a" * 20, "function exec(bytes data) returns (bool success)")


def explain(declaration: str) -> str:
    return explain_result("$Desk", [parse_function_signature(f"function {declaration}").declaration])


@pytest.mark.parametrize(
    "declaration",
    [
        "exec(bytes) returns (bool success)",
        "exec(bytes) returns (bool)",
        "exec(bytes) returns (bool, bytes)",
        "exec(bytes[]) returns (bool[] _results)",
        "exec(bytes) returns (uint256 used, bool isOK)",
        "aggregate3(bytes[]) returns ((bool success, bytes returnData)[] returnData)",
        "mint(uint256) returns (uint256 errorCode)",
        "associate(address) returns (int64 response_code)",
        "repayBorrow(uint256) returns (uint256)",
        "enterMarkets(address[]) returns (uint256[])",
        "transfer(address,uint256,bytes) returns (bool)",
    ],
)
def test_a_result_that_may_report_a_failure_gets_a_warning(declaration: str) -> None:
    assert "would count as made" in explain(declaration)


@pytest.mark.parametrize(
    "declaration",
    [
        "pause()",
        "mint(uint256) returns (uint256)",
        "swap(uint256) returns (uint256 amountOut)",
        "open() returns (bytes32 requestId)",
        "compute() returns (uint256 result)",
        "rebalance() returns (uint256 trackingError)",
        "harvest() returns (uint256 amount, bool more)",
        "toggle() returns (bool isPaused)",
        "revoke() returns (bool tokenBurned)",
        "exec(bytes) returns (bool ignored)",
        "aggregate3(bytes[]) returns ((bool success, bytes returnData)[] ignored)",
        "repayBorrow(uint256) returns (uint256 repaid)",
        "transfer(address,uint256) returns (bool success)",
        "transferFrom(address,address,uint256)",
        "approve(address,uint256) returns (bool)",
    ],
)
def test_an_ordinary_or_checked_result_gets_no_warning(declaration: str) -> None:
    assert explain(declaration) == ""


def test_a_token_function_with_another_result_is_warned_of_its_zero() -> None:
    assert "first word is zero" in explain("transfer(address,uint256) returns (uint256 errorCode)")


@pytest.mark.parametrize(
    ("declared", "compiled", "is_warned"),
    [
        ("returns (uint256)", "returns (uint256 errorCode)", True),
        ("", "returns (bool)", True),
        ("returns (uint256)", "returns (uint256); function redeemUnderlying(uint256)", True),
        ("returns (uint256)", "returns (uint256)", False),
        ("returns (uint256 ignored)", "returns (uint256 errorCode)", False),
    ],
)
def test_the_artifact_completes_the_declaration_of_a_listed_function(
    tmp_path: Path, declared: str, compiled: str, is_warned: bool
) -> None:
    mint = "function mint(uint256)"
    write_project(tmp_path, f"{mint} {declared}", f"{mint} {compiled}", calls=["mint(uint256)"])
    warnings = find_warnings(tmp_path, "unchecked_result")
    assert [text.startswith("$Desk.mint(uint256) returns") for text in warnings] == [True] * is_warned


def test_outside_a_project_the_returned_calls_are_checked() -> None:
    workflow = Workflow("module", operator_set=1, threshold="66.67%")

    @workflow.watch(every="1m", deliver_to="0x" + "f0" * 20)
    async def act(ctx: Context) -> Call | None:
        return SAFE.exec(b"")

    assert [finding.rule for finding in review_call_results(workflow)] == ["unchecked_result"]
