// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {IAtCostVault} from "../interfaces/IAtCostVault.sol";

/// @title Everything that AtCostVault owes, and the only code that changes it
/// @notice Two rules hold whatever the state machine reports and whatever the rest of the vault computes:
/// 1. The vault's ether covers what it owes. `staysSolvent` enforces this.
/// 2. A balance with a budget falls by at most three budgets in a UTC day, apart from withdrawals. `_debit` enforces this.
/// @dev This file calls no other contract. tests/contracts/test_vault_funds.py checks that no other file writes a field
/// that is marked as guarded here, and that every function of the vault that changes state is `staysSolvent`.
/// Structs are packed tightly, because a new slot costs 110,020 gas after the Amsterdam fork.
abstract contract VaultFunds is IAtCostVault {
    using SafeCast for uint256;

    /// @dev Guarded: `balance`.
    /// @param running What the account's running executions can cost in a day, in RUNNING_UNIT.
    /// @param day The day to which `spent` belongs. It also keeps the slot from being cleared and paid for again.
    /// @param id The key in `_payers`, or zero until the account sets a budget.
    struct Account {
        uint88 balance;
        uint80 spent;
        uint32 running;
        uint24 day;
        uint32 id;
    }

    /// @dev Guarded: `perDay`, `opening`, `day`.
    /// @param opening The balance before the first debit of `day`, plus later deposits and less later withdrawals.
    /// @param sponsored The number of contracts that the account sponsors.
    /// @param parts The sum of the account's entries in `_parts`.
    struct Budget {
        uint80 perDay;
        uint96 opening;
        uint24 day;
        uint32 sponsored;
        uint96 parts;
    }

    /// @dev Guarded: `fees`, `gas`. They are kept apart, so that expensive gas cannot take the operators' pay.
    /// @param fees A negative number records the fees that have returned, and is no debt. Read it with `_feesIn`.
    /// @param running This execution's part of `Account.running`.
    /// @param payerId Zero if the initiator sent the ether with the start.
    /// @param termsId Zero if the execution paid nothing here.
    /// @param streams The streams whose first attempt has no result.
    /// @param resultAt The time of the result of the workflow's only stream.
    struct Escrow {
        int72 fees;
        uint64 gas;
        uint24 running;
        uint32 payerId;
        uint16 termsId;
        uint8 streams;
        uint8 flags;
        uint32 resultAt;
    }

    /// @dev Guarded: `withheld`.
    /// @param exists Keeps the slot from being cleared, whose storage refund would overpay the sender of `forfeit`.
    /// @param withheld The shares of a report of absences that have been neither released nor forfeited.
    struct Report {
        bool exists;
        bool isOpen;
        uint96 withheld;
    }

    /// @dev Guarded: `aggregators`, `rebate`. So are the three amounts of every `Pool` in storage.
    /// @param aggregators Earnings of the aggregators that belong to no table.
    /// @param rebate Forfeited shares. They pay the next fees, so that nobody gains from reporting an absence.
    struct Shared {
        uint16 lastTermsId;
        uint32 lastPayerId;
        uint96 aggregators;
        uint96 rebate;
    }

    /// @dev The budgets by which a balance can fall in a day: the budget itself, one for the executions that run when it
    /// is spent, and one for the overdraft.
    uint256 internal constant DAY_BUDGETS = 3;

    Shared internal _shared;
    mapping(address account => Account) internal _accounts;
    mapping(address account => Budget) internal _budgets;

    /// @dev The net change of all debts in this transaction.
    int256 private transient _booked;

    // ── Solvency ─────────────────────────────────────────────────────────────────────────────────────

    /// @dev Reverts if the call has raised the debts by more than the ether, or lowered the ether by more than the debts.
    /// A new vault owes nothing, so its ether covers its debts after every transaction.
    modifier staysSolvent() {
        int256 surplusBefore = _surplusBeforeCall();
        _;
        assert(_surplus() >= surplusBefore);
    }

    /// @dev Returns the ether less the debts, plus the debts at the start of the transaction. All amounts are far below
    /// 2^255, so nothing wraps.
    function _surplus() private view returns (int256) {
        unchecked {
            return int256(address(this).balance) - _booked;
        }
    }

    function _surplusBeforeCall() private view returns (int256) {
        unchecked {
            return _surplus() - int256(msg.value);
        }
    }

    function _book(uint256 oldDebt, uint256 newDebt) private {
        unchecked {
            _booked += int256(newDebt) - int256(oldDebt);
        }
    }

    // ── The daily bound ──────────────────────────────────────────────────────────────────────────────

    function _today() internal view returns (uint24) {
        return uint24(block.timestamp / 1 days);
    }

    /// @dev Returns the most that `_debit` takes now. Locks count, because a lock that never ends is lost too.
    function _debitable(address payer) internal view returns (uint256) {
        Budget storage budget = _budgets[payer];
        uint256 balance = _accounts[payer].balance;
        uint256 opening = budget.day == _today() ? budget.opening : balance;
        unchecked {
            uint256 floor = _excess(opening, DAY_BUDGETS * budget.perDay);
            return _excess(balance, floor);
        }
    }

    /// @dev The only way in which anyone but its owner lowers a balance that has a budget.
    function _debit(address payer, uint256 amount) internal {
        uint256 debitable = _debitable(payer);
        if (amount > debitable) revert BudgetSpent(amount, debitable);
        Account storage account = _accounts[payer];
        Budget storage budget = _budgets[payer];
        if (budget.day != _today()) {
            budget.opening = account.balance;
            budget.day = _today();
        }
        _setBalance(account, account.balance - amount);
    }

    /// @dev An account without a budget is bounded only by the allowances that it has granted.
    function _debitWithoutBudget(address payer, uint256 amount) internal {
        assert(_budgets[payer].perDay == 0);
        Account storage account = _accounts[payer];
        _setBalance(account, account.balance - amount);
    }

    /// @dev Returns a lock to a balance, which can then be debited again.
    function _undebit(address payer, uint256 amount) internal {
        Account storage account = _accounts[payer];
        _setBalance(account, account.balance + amount);
    }

    /// @dev Adds new ether to a balance. That does not raise what can leave it today.
    function _addToBalance(address owner, uint256 amount) internal {
        _undebit(owner, amount);
        Budget storage budget = _budgets[owner];
        if (budget.day == _today()) budget.opening += amount.toUint96();
    }

    function _emptyOwnBalance() internal returns (uint256 amount) {
        Account storage account = _accounts[msg.sender];
        amount = account.balance;
        _setBalance(account, 0);
        Budget storage budget = _budgets[msg.sender];
        if (budget.day == _today()) budget.opening = uint96(_excess(budget.opening, amount));
    }

    function _setOwnBudget(uint80 perDay) internal {
        _budgets[msg.sender].perDay = perDay;
    }

    /// @dev `Math.saturatingSub` multiplies instead of branching, which is too slow to prove.
    function _excess(uint256 amount, uint256 limit) private pure returns (uint256) {
        unchecked {
            return amount > limit ? amount - limit : 0;
        }
    }

    function _setBalance(Account storage account, uint256 balance) private {
        _book(account.balance, balance);
        account.balance = balance.toUint88();
    }

    // ── The other debts ──────────────────────────────────────────────────────────────────────────────

    function _feesIn(Escrow storage escrow) internal view returns (uint256) {
        return _lockedFees(escrow.fees);
    }

    function _setEscrow(Escrow storage escrow, Escrow memory value) internal {
        _book(_feesIn(escrow) + escrow.gas, _lockedFees(value.fees) + value.gas);
        escrow.fees = value.fees;
        escrow.gas = value.gas;
        escrow.running = value.running;
        escrow.payerId = value.payerId;
        escrow.termsId = value.termsId;
        escrow.streams = value.streams;
        escrow.flags = value.flags;
        escrow.resultAt = value.resultAt;
    }

    function _setFees(Escrow storage escrow, uint256 fees) internal {
        _book(_feesIn(escrow), fees);
        escrow.fees = _toFees(fees);
    }

    function _setGas(Escrow storage escrow, uint256 gas) internal {
        _book(escrow.gas, gas);
        escrow.gas = gas.toUint64();
    }

    function _emptyEscrow(Escrow storage escrow) internal returns (uint256 amount) {
        amount = _feesIn(escrow) + escrow.gas;
        _book(amount, 0);
        if (escrow.fees > 0) escrow.fees = -escrow.fees;
        escrow.gas = 0;
    }

    function _setEarnings(Pool storage pool, uint256 operators, uint256 aggregators, uint256 protocol) internal {
        _book(uint256(pool.operators) + pool.aggregators + pool.protocol, operators + aggregators + protocol);
        // With no check between the assignments, the compiler writes the slot once.
        Math.max(Math.max(operators, aggregators), protocol).toUint72();
        pool.operators = uint72(operators);
        pool.aggregators = uint72(aggregators);
        pool.protocol = uint72(protocol);
    }

    function _setWithheld(Report storage report, uint256 withheld) internal {
        _book(report.withheld, withheld);
        report.withheld = withheld.toUint96();
    }

    function _setAggregatorsFund(uint256 amount) internal {
        _book(_shared.aggregators, amount);
        _shared.aggregators = amount.toUint96();
    }

    function _setRebate(uint256 amount) internal {
        _book(_shared.rebate, amount);
        _shared.rebate = amount.toUint96();
    }

    function _toFees(uint256 fees) internal pure returns (int72) {
        if (fees > uint72(type(int72).max)) revert SafeCast.SafeCastOverflowedUintDowncast(71, fees);
        return int72(uint72(fees));
    }

    function _lockedFees(int72 fees) private pure returns (uint256) {
        return fees > 0 ? uint72(fees) : 0;
    }
}
