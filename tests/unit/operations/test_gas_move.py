"""A move of a gas deposit sends nothing before it has read everything, and lets a Safe's batch wait for a day."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.chain.fees.gas_deposits import GasAccount
from hourglass.chain.fees.gas_reserves import GasReserve
from hourglass.errors import ChainError
from hourglass.operations import gas_move
from hourglass.reasons import Reason


@pytest.fixture
def earlier(monkeypatch: pytest.MonkeyPatch) -> AsyncMock:
    deposits = AsyncMock(is_current=False)
    deposits.account.return_value = GasAccount(balance=100, per_day=10)
    deposits.reserve.return_value = GasReserve(all_reserves=25)
    deposits.targets.return_value = {}
    deposits.part_of.return_value = 0, 0
    contract = Mock(return_value=deposits, of_sponsor=AsyncMock(return_value=deposits))
    monkeypatch.setattr(gas_move, "GasDeposits", contract)
    return deposits


@pytest.fixture
def send(monkeypatch: pytest.MonkeyPatch) -> AsyncMock:
    send = AsyncMock()
    monkeypatch.setattr(gas_move, "send_to_deposits", send)
    return send


async def test_an_unreachable_source_chain_moves_no_ether(earlier: AsyncMock, send: AsyncMock) -> None:
    earlier.account.side_effect = [
        GasAccount(per_day=10),
        GasAccount(balance=100),
        GasAccount(),
        GasAccount(),
    ]
    with pytest.raises(ChainError):
        await gas_move.move_gas_deposit(Mock(), AsyncMock(side_effect=ChainError(Reason.ENDPOINT_REFUSED)))
    send.assert_not_called()


async def test_a_safe_keeps_a_daily_limit_and_the_reserves(
    earlier: AsyncMock, send: AsyncMock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gas_move, "is_for_safe", lambda: True)
    monkeypatch.setattr(gas_move, "add_caveat", Mock())
    payer = Mock(chain=SimpleNamespace(chain_id=1, head=AsyncMock(), balance=AsyncMock(return_value=100)))
    await gas_move._move_rest(payer, earlier, None)
    assert send.call_args.kwargs == {"value_wei": 65}
