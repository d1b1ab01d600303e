"""A lower budget is compared with what the day has already used."""

from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.errors import ChainError
from hourglass.operations.pay.lower_budget import leaves_too_little, warn_if_lowered_too_far
from hourglass.reasons import Reason


@pytest.mark.parametrize(
    ("spent", "locked", "is_short"),
    [(0, 0, False), (99, 101, False), (100, 0, True), (0, 200, False), (0, 201, True), (50, 151, True)],
)
def test_costs_count_against_one_budget_and_with_locks_against_two(
    spent: int, locked: int, is_short: bool
) -> None:
    assert leaves_too_little(100, spent, locked) is is_short


async def test_a_failed_check_after_the_deposit_warns_and_does_not_raise(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    vault = AsyncMock()
    vault.budget.return_value = 100
    vault.account.side_effect = ChainError(Reason.CALL_REFUSED, "The endpoint is down.")
    monkeypatch.setattr(AtCostVault, "current", AsyncMock(return_value=vault))
    payer = Mock()
    async with warn_if_lowered_too_far(payer):
        payer.progress.warn.assert_not_called()
    payer.progress.warn.assert_called_once()
