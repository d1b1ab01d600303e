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


async def test_a_resumed_move_ends_a_cover_that_was_revoked_meanwhile(
    earlier: AsyncMock, send: AsyncMock
) -> None:
    payer, revoked = Mock(), Mock()
    earlier.targets.side_effect = [{}, {revoked: Mock()}]
    first, _terms = await gas_move._plan_terms(payer, earlier, AsyncMock())
    await first()
    send.assert_called_once_with(payer, gas_move.GAS_DEPOSITS, "setTarget", revoked, 0, 0)


@pytest.mark.parametrize(
    ("reserve", "balance_wei", "moved_wei", "is_added"),
    [
        (GasReserve(), 10**18, 0, True),
        (GasReserve(), 10**18 // 2, 10**18 // 2, True),
        (GasReserve(), 0, 0, False),
        (GasReserve(size=5, is_set=True), 10**18, 0, False),
    ],
    ids=["no reserve", "a resumed move", "nothing to reserve", "a copied reserve"],
)
async def test_a_move_names_only_a_reserve_that_it_adds(
    earlier: AsyncMock,
    monkeypatch: pytest.MonkeyPatch,
    reserve: GasReserve,
    balance_wei: int,
    moved_wei: int,
    is_added: bool,
) -> None:
    monkeypatch.setattr(gas_move, "can_have_reserve", AsyncMock(return_value=True))
    monkeypatch.setattr(gas_move, "read_pushed_keys", AsyncMock(return_value=frozenset()))
    earlier.account.side_effect = [GasAccount(balance=balance_wei, per_day=10), GasAccount(balance=moved_wei)]
    earlier.targets.return_value = {"FEED": Mock()}
    earlier.reserve.return_value = reserve
    payer = Mock()
    await gas_move._plan_terms(payer, earlier, AsyncMock())
    notes = [call.args[0] for call in payer.progress.note.call_args_list]
    assert len(notes) == is_added
    assert all("0.5 ETH" in note and "FEED" in note for note in notes)


async def test_a_move_does_not_share_a_safes_transaction_with_earlier_steps(
    earlier: AsyncMock, send: AsyncMock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gas_move, "send_terms", AsyncMock())
    calls_before = []
    monkeypatch.setattr(gas_move, "start_later_part", lambda *_: calls_before.append(send.call_count))
    await gas_move.move_gas_deposit(AsyncMock(), AsyncMock())
    assert calls_before == [0]
    assert send.call_count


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


@pytest.mark.parametrize("own_wei", [0, 4, 10, 500])
@pytest.mark.parametrize("reserves_wei", [0, 50, 85, 95, 200])
async def test_a_safe_keeps_a_daily_limit_unless_ordinary_updates_need_it(
    earlier: AsyncMock, send: AsyncMock, monkeypatch: pytest.MonkeyPatch, reserves_wei: int, own_wei: int
) -> None:
    """The deposit was 100 wei with a daily limit of 10, and its first half has moved."""
    monkeypatch.setattr(gas_move, "is_for_safe", lambda: True)
    monkeypatch.setattr(gas_move, "add_caveat", Mock())
    earlier.account.return_value = GasAccount(balance=50, per_day=10)
    earlier.reserve.return_value = GasReserve(all_reserves=reserves_wei)
    chain = SimpleNamespace(chain_id=1, head=AsyncMock(), balance=AsyncMock(return_value=50 + own_wei))
    await gas_move._move_rest(Mock(chain=chain), earlier, 50)
    moved_wei = 50 + send.call_args.kwargs["value_wei"]
    unreserved_wei = max(0, 100 - reserves_wei)
    margin_wei = own_wei + 100 - moved_wei
    assert max(0, moved_wei - reserves_wei) >= min(10, unreserved_wei / 2), "ordinary updates stay paid"
    assert margin_wei == max(own_wei, min(10, own_wei + max(unreserved_wei - 10, unreserved_wei // 2)))
