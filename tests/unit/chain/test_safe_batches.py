"""How a Safe's calls are split into transactions."""

import pytest

from hourglass.chain.contracts.safe import MAX_BATCH_GAS, SafeCall, split_into_batches
from hourglass.chain.gas_limits import GAS_CAP, MAX_SIMULATION_GAS
from hourglass.workflow.identifiers import ZERO_ADDRESS

GUARD = "requireActivePhase"


def call(function: str) -> SafeCall:
    is_costly = function in ("executeWorkflow", "startNow", "create")
    return SafeCall(ZERO_ADDRESS, 0, b"", function, gas=MAX_BATCH_GAS * 2 // 5 if is_costly else 50_000)


def split(functions: list[str]) -> list[list[str]]:
    return [
        [each.function for each in part] for part in split_into_batches(list(map(call, functions)), GAS_CAP)
    ]


@pytest.mark.parametrize(
    "restart",
    [[GUARD, "cancel", "startNow"], [GUARD, GUARD, "cancelExecution", "approve", "executeWorkflow"]],
)
def test_a_restart_is_never_divided_between_two_transactions(restart: list[str]) -> None:
    """The first would stop a monitor, and the second could start one without the guard."""
    assert split(restart * 3) == [restart * 2, restart]


def test_the_calls_around_a_restart_are_split_freely() -> None:
    restart = [GUARD, "cancel", "startNow"]
    assert split(["create", *restart, *["create"] * 3]) == [["create", *restart], ["create"] * 2, ["create"]]


def test_a_cancellation_without_a_start_does_not_bind_the_next_restart() -> None:
    cancellation, restart = [GUARD, "cancel"], [GUARD, "cancel", "startNow"]
    assert split([*restart * 2, *cancellation, *restart]) == [[*restart * 2, *cancellation], restart]


@pytest.mark.parametrize(
    ("storage_gas", "gas_cap", "sizes"),
    [
        (9_000_000, MAX_SIMULATION_GAS, [4, 1]),
        (3_000_000, MAX_SIMULATION_GAS, [2, 2, 1]),
        (9_000_000, 36_000_000, [3, 2]),
    ],
)
def test_storage_gas_counts_only_against_the_total_limit(
    storage_gas: int, gas_cap: int, sizes: list[int]
) -> None:
    calls = [SafeCall(ZERO_ADDRESS, 0, b"", gas=10_000_000, storage_gas=storage_gas)] * 5
    assert list(map(len, split_into_batches(calls, gas_cap))) == sizes
