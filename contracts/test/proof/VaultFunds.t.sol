// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {VaultFunds} from "../../src/fees/VaultFunds.sol";
import {Test} from "../support/Test.sol";
import {PAYER, SymbolicVm} from "./AtCostVault.t.sol";

address constant OTHER = address(0xA5);

/// @title Exposes every move of VaultFunds, on one entry of each kind
contract OpenFunds is VaultFunds {
    enum Move {
        DEBIT,
        DEBIT_WITHOUT_BUDGET,
        UNDEBIT,
        ADD_TO_BALANCE,
        EMPTY_OWN_BALANCE,
        SET_OWN_BUDGET,
        SET_ESCROW,
        SET_FEES,
        SET_GAS,
        EMPTY_ESCROW,
        SET_EARNINGS,
        SET_WITHHELD,
        SET_AGGREGATORS_FUND,
        SET_REBATE
    }

    Escrow private escrow;
    Pool private pool;
    Report private report;

    function move(Move kind, uint256[3] calldata values) external {
        uint256 value = values[0];
        if (kind == Move.DEBIT) _debit(PAYER, value);
        else if (kind == Move.DEBIT_WITHOUT_BUDGET) _debitWithoutBudget(PAYER, value);
        else if (kind == Move.UNDEBIT) _undebit(PAYER, value);
        else if (kind == Move.ADD_TO_BALANCE) _addToBalance(PAYER, value);
        else if (kind == Move.EMPTY_OWN_BALANCE) _emptyOwnBalance();
        else if (kind == Move.SET_OWN_BUDGET) _setOwnBudget(uint80(value));
        else if (kind == Move.SET_ESCROW) _setEscrow(escrow, _escrowOf(values));
        else if (kind == Move.SET_FEES) _setFees(escrow, value);
        else if (kind == Move.SET_GAS) _setGas(escrow, value);
        else if (kind == Move.EMPTY_ESCROW) _emptyEscrow(escrow);
        else if (kind == Move.SET_EARNINGS) _setEarnings(pool, value, values[1], values[2]);
        else if (kind == Move.SET_WITHHELD) _setWithheld(report, value);
        else if (kind == Move.SET_AGGREGATORS_FUND) _setAggregatorsFund(value);
        else _setRebate(value);
    }

    /// @dev The private `_booked` is the only transient variable.
    function booked() external view returns (uint256 value) {
        assembly ("memory-safe") {
            value := tload(0)
        }
    }

    function setBooked(int128 value) external {
        int256 extended = value;
        assembly ("memory-safe") {
            tstore(0, extended)
        }
    }

    /// @dev Stands for any sequence of moves and transfers.
    function changeBooksAndSend(int128 bookedAfter, uint256 sent) external payable staysSolvent {
        this.setBooked(bookedAfter);
        (bool success,) = OTHER.call{value: sent}("");
        require(success);
    }

    function owed() external view returns (uint256 total) {
        // Overflow checks would multiply the paths, and no sum of these narrow fields can overflow.
        unchecked {
            total = uint256(_accounts[PAYER].balance) + _accounts[OTHER].balance + _feesIn(escrow) + escrow.gas;
            total += uint256(pool.operators) + pool.aggregators + pool.protocol + report.withheld;
            total += uint256(_shared.aggregators) + _shared.rebate;
        }
    }

    /// @return balance The payer's balance.
    /// @return fallen By how much it has fallen today, apart from deposits and withdrawals. It is negative after a rise.
    /// @return limit Three budgets.
    function standing() external view returns (int256 balance, int256 fallen, int256 limit) {
        Budget storage budget = _budgets[PAYER];
        unchecked {
            balance = int256(uint256(_accounts[PAYER].balance));
            fallen = budget.day == _today() ? int256(uint256(budget.opening)) - balance : int256(0);
            limit = int256(3 * uint256(budget.perDay));
        }
    }

    /// @return balance The payer's balance.
    /// @return opening The level from which the fall is counted, if `isToday`. Otherwise the fall is zero.
    function levels() external view returns (uint256 balance, uint256 opening, bool isToday) {
        return (_accounts[PAYER].balance, _budgets[PAYER].opening, _budgets[PAYER].day == _today());
    }

    function _escrowOf(uint256[3] calldata values) private pure returns (Escrow memory value) {
        value.fees = int72(int256(values[0]));
        value.gas = uint64(values[1]);
        value.flags = uint8(values[2]);
    }
}

/// @title The two rules of VaultFunds, from any storage and for any arguments
/// @notice No theorem mentions the state machine or a module, so they hold whatever those do.
/// Assumed: only VaultFunds writes the guarded fields, and every function that changes state is `staysSolvent`.
/// tests/contracts/test_vault_funds.py checks both on the compiler's syntax tree. The code is compiled from source.
contract VaultFundsProof is Test {
    SymbolicVm private constant symbolic = SymbolicVm(address(vm));

    OpenFunds private funds;

    function setUp() public {
        funds = new OpenFunds();
        symbolic.setArbitraryStorage(address(funds));
        vm.warp(20_000 days + 1 hours);
        symbolic.deal(address(this), type(uint120).max);
    }

    // ── The vault's ether covers what it owes ────────────────────────────────────────────────────────

    /// @notice Proves: every move adds to the transaction's total exactly the change of the debts.
    function check_every_move_books_the_change_of_the_debts(uint8 kind, uint256[3] calldata values, int128 earlier)
        public
    {
        funds.setBooked(earlier);
        uint256 owed = funds.owed();
        uint256 booked = funds.booked();
        _move(PAYER, kind, values);
        unchecked {
            assert(funds.booked() - booked + owed - funds.owed() == 0);
        }
    }

    /// @notice Proves: whatever a call books and sends, it succeeds only if the ether changes by at least as much as the
    /// total. With the theorem above, no call lowers the ether less the debts, which is zero in a new vault.
    function check_no_call_books_more_than_the_ether_that_stays(
        uint96 held,
        uint96 received,
        uint96 sent,
        int128 earlier,
        int128 later
    ) public {
        symbolic.deal(address(funds), held);
        funds.setBooked(earlier);
        _call(received, abi.encodeCall(funds.changeBooksAndSend, (later, sent)));
        unchecked {
            assert(int256(address(funds).balance) - later >= int256(uint256(held)) - earlier);
        }
    }

    // ── A balance falls by at most three budgets a day ───────────────────────────────────────────────

    /// @notice Proves: if another account's move lowers a balance that has a budget, the day's fall rises by exactly as
    /// much, and stays within three budgets. The fall is zero at midnight.
    function check_a_balance_falls_only_within_three_budgets(uint8 kind, uint256[3] calldata values) public {
        (int256 balance, int256 fallen, int256 limit) = funds.standing();
        vm.assume(limit != 0);
        _move(OTHER, kind, values);
        (int256 balanceAfter, int256 fallenAfter, int256 limitAfter) = funds.standing();
        assert(limitAfter == limit);
        unchecked {
            if (balanceAfter < balance) assert(fallenAfter == fallen + balance - balanceAfter && fallenAfter <= limit);
        }
    }

    /// @notice Proves: a deposit raises the balance and the level from which its fall is counted by the same amount. The
    /// day's fall therefore stays as it is, and the deposit makes no room.
    function check_a_deposit_makes_no_room(uint256 amount) public {
        (uint256 balance, uint256 opening, bool isToday) = funds.levels();
        _perform(OTHER, OpenFunds.Move.ADD_TO_BALANCE, amount);
        (uint256 balanceAfter, uint256 openingAfter, bool isTodayAfter) = funds.levels();
        assert(isTodayAfter == isToday);
        unchecked {
            assert(balanceAfter == balance + amount);
            if (isToday) assert(openingAfter == opening + amount);
        }
    }

    /// @notice Proves: a withdrawal empties the balance, and leaves the day's fall as the level from which the fall is
    /// counted, or zero after a rise. The fall therefore does not shrink, and the withdrawal makes no room.
    function check_a_withdrawal_makes_no_room() public {
        (uint256 balance, uint256 opening, bool isToday) = funds.levels();
        _perform(PAYER, OpenFunds.Move.EMPTY_OWN_BALANCE, 0);
        (uint256 balanceAfter, uint256 openingAfter, bool isTodayAfter) = funds.levels();
        assert(isTodayAfter == isToday);
        assert(balanceAfter == 0);
        unchecked {
            if (isToday) assert(openingAfter == (opening > balance ? opening - balance : 0));
        }
    }

    // ── Helpers ──────────────────────────────────────────────────────────────────────────────────────

    function _move(address sender, uint8 kind, uint256[3] calldata values) private {
        bytes memory data = abi.encodeCall(funds.move, (OpenFunds.Move(kind), values));
        vm.prank(sender);
        _call(0, data);
    }

    function _perform(address sender, OpenFunds.Move kind, uint256 value) private {
        bytes memory data = abi.encodeCall(funds.move, (kind, [value, 0, 0]));
        vm.prank(sender);
        _call(0, data);
    }

    /// @dev A call that reverts changes nothing. Halmos would take the failed `assert` of VaultFunds for the proof's own.
    function _call(uint256 value, bytes memory data) private {
        (bool success,) = address(funds).call{value: value}(data);
        require(success);
    }
}
