// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {ISponsoredStarts} from "../interfaces/IAtCostVault.sol";
import {IFeeCredits} from "../interfaces/IFeeCredits.sol";
import {GasPrices} from "../libraries/GasPrices.sol";
import {VaultLedger} from "./VaultLedger.sol";

/// @title Balances, daily budgets and allowances of AtCostVault
/// @notice An account's balance pays for its own starts and for the contracts that it sponsors. Only money that is spent
/// counts against its budget, and what an execution locks does not.
abstract contract VaultBalances is VaultLedger, IFeeCredits, ISponsoredStarts {
    /// @dev An upper bound on the gas that `payGas` adds to a measured call.
    uint256 private constant MOST_PAYMENT_GAS = 200_000;

    // ── Payers ───────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IFeeCredits
    function deposit() external payable {
        _deposit(msg.sender);
    }

    /// @inheritdoc IFeeCredits
    function depositTo(address account) external payable {
        if (account == address(0) || account == address(this)) revert InvalidRecipient(account);
        _deposit(account);
    }

    /// @notice Sets the caller's daily budget, and adds the ether sent to its balance. The budget applies per UTC day.
    /// Zero stops the caller's sponsored contracts, and its starts that send no ether.
    function setBudget(uint80 perDay) public payable {
        Account storage account = _accounts[msg.sender];
        if (account.id == 0) _payers[account.id = ++_shared.lastPayerId] = msg.sender;
        _budgets[msg.sender].perDay = perDay;
        emit BudgetSet(msg.sender, perDay);
        _deposit(msg.sender);
    }

    /// @notice Records one project's part of the caller's daily budget, and then does what `setBudget` does. The parts
    /// limit nothing. They let each project add its budget and its deposit once, and give up its budget when it closes.
    /// @param keys The keys that identify the project. The part is stored under the first, and the others are cleared.
    function setPart(bytes32[] calldata keys, uint80 part, uint80 perDay) external payable {
        uint256 total = _budgets[msg.sender].parts;
        for (uint256 i = 0; i < keys.length; ++i) {
            total -= _parts[msg.sender][keys[i]];
            delete _parts[msg.sender][keys[i]];
        }
        if (keys.length != 0) total += _parts[msg.sender][keys[0]] = part;
        _budgets[msg.sender].parts = SafeCast.toUint96(total);
        setBudget(perDay);
    }

    /// @notice Lets contracts spend the caller's balance within its budget. `allow` replaces or ends the sponsorship.
    /// @dev WARNING: a spender alone decides what the ether is spent on. Sponsor only contracts that you have reviewed.
    function sponsor(address[] calldata spenders) external {
        for (uint256 i = 0; i < spenders.length; ++i) {
            Allowance storage allowance = _allowances[msg.sender][spenders[i]];
            if (!allowance.isSponsored) ++_budgets[msg.sender].sponsored;
            allowance.isSponsored = true;
            emit Sponsored(msg.sender, spenders[i]);
        }
    }

    /// @inheritdoc IFeeCredits
    /// @dev The account's budget, if it has one, limits the spender too.
    function allow(address spender, uint96 perDay) external {
        Allowance storage allowance = _allowances[msg.sender][spender];
        if (allowance.isSponsored) {
            --_budgets[msg.sender].sponsored;
            allowance.spent = 0;
        }
        (allowance.perDay, allowance.isSponsored) = (perDay, false);
        emit SpenderAllowed(msg.sender, spender, perDay);
    }

    /// @notice Transfers the caller's entire balance to the caller.
    /// @param token Zero, for ether.
    function withdraw(address token) external returns (uint256 amount) {
        return _withdraw(token, msg.sender);
    }

    /// @notice Transfers the caller's entire balance to `recipient`.
    /// @param token Zero, for ether.
    function withdrawTo(address token, address recipient) external returns (uint256 amount) {
        if (recipient == address(0) || recipient == address(this)) revert InvalidRecipient(recipient);
        return _withdraw(token, recipient);
    }

    // ── Spenders ─────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc ISponsoredStarts
    function chargeTo(address payer) external returns (bool isSponsored) {
        isSponsored = _allowances[payer][msg.sender].isSponsored;
        if (isSponsored) (_nextInitiator, _nextPayer) = (msg.sender, payer);
    }

    /// @inheritdoc ISponsoredStarts
    function pay(address payer, address recipient, uint256 amount) external {
        uint256 balance = _accounts[payer].balance;
        if (amount > balance) revert BalanceTooLow(amount, balance);
        uint256 available = _available(payer, msg.sender);
        if (amount > available && _overdrawer == msg.sender && _allowances[payer][msg.sender].isSponsored) {
            (available, _overdrawer) = (_limitToFinish(payer), address(0));
        }
        if (amount > available) revert BudgetSpent(amount, available);
        _spendAllowance(payer, amount);
        emit Spent(payer, msg.sender, recipient, amount);
        _give(recipient, amount);
    }

    /// @inheritdoc IFeeCredits
    /// @dev The measured call ran a consumer's code, which may have earned storage refunds. The recipient therefore gets
    /// four fifths. If it is an aggregator, the last fifth goes to the aggregators as a group. Only a listed
    /// aggregator is paid from the overdraft, and only through a sponsored spender.
    function payGas(address payer, address recipient, uint256 gasUsed, uint256 paidBefore)
        external
        returns (uint256 amount)
    {
        uint256 gasAtEntry = gasleft();
        if (recipient == payer || recipient == address(0)) return 0;
        gasUsed = Math.saturatingSub(Math.min(gasUsed, type(uint64).max), Math.saturatingSub(_gasPaidBack, paidBefore));
        uint256 price = GasPrices.refunded(_current().maxGasPrice);
        uint256 available = _available(payer, msg.sender);
        bool mayOverdraw =
            available <= (gasUsed + MOST_PAYMENT_GAS) * price && _allowances[payer][msg.sender].isSponsored;
        if (mayOverdraw && _positionOf(recipient) != 0) {
            available = Math.min(_accounts[payer].balance, _limitToFinish(payer));
        }
        if (available == 0) return 0;
        // The first write of a slot is the expensive one, so it must precede the measurement.
        _spendAllowance(payer, 1);
        bool isAggregator = _activeOn[recipient] != 0;
        gasUsed += gasAtEntry - gasleft() + PAYMENT_GAS;
        uint256 kept = gasUsed * price / REFUND_QUOTIENT;
        amount = Math.min(Math.max(gasUsed * price - kept, 1), available);
        kept = isAggregator ? Math.min(Math.max(kept, 1), available - amount) : 0;
        _spendAllowance(payer, amount + kept - 1);
        _shared.aggregators += uint96(kept);
        _gasPaidBack += price == 0 ? 0 : Math.min(gasUsed, (amount + kept) * 2 / price);
        emit Spent(payer, msg.sender, recipient, amount + kept);
        _give(recipient, amount);
    }

    /// @inheritdoc IFeeCredits
    function draw(address payer, uint256 amount) external nonReentrant {
        uint256 available = _available(payer, msg.sender);
        if (amount > available) revert AllowanceExceeded(available, amount);
        _spendAllowance(payer, amount);
        emit Spent(payer, msg.sender, msg.sender, amount);
        if (!_trySend(msg.sender, amount, gasleft())) revert EtherRefused(msg.sender, amount);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns an account's balance, which excludes what its executions have locked.
    /// @param token Zero, for ether. The balance in any token is zero.
    function creditOf(address token, address account) external view returns (uint256) {
        return token == ETHER ? _accounts[account].balance : 0;
    }

    /// @notice Returns an account's balance and daily budget, what it has spent today, and what its running executions
    /// can cost in a day.
    function accountOf(address account)
        external
        view
        returns (uint256 balance, uint256 budget, uint256 spent, uint256 running)
    {
        Account storage found = _accounts[account];
        return (found.balance, _budgets[account].perDay, _spentToday(found), found.running * RUNNING_UNIT);
    }

    /// @notice Returns the part of an account's budget that is recorded under these distinct keys, and all its parts.
    function partOf(address account, bytes32[] calldata keys) external view returns (uint256 own, uint256 total) {
        for (uint256 i = 0; i < keys.length; ++i) {
            own += _parts[account][keys[i]];
        }
        return (own, _budgets[account].parts);
    }

    /// @notice Returns true if the account sponsors the spender.
    function sponsors(address account, address spender) external view returns (bool) {
        return _allowances[account][spender].isSponsored;
    }

    /// @inheritdoc IFeeCredits
    /// @dev The daily limit of a sponsored spender is the account's budget. `available` excludes the overdraft.
    function allowanceOf(address account, address spender) external view returns (uint256 perDay, uint256 available) {
        Allowance storage allowance = _allowances[account][spender];
        return (allowance.isSponsored ? _budgets[account].perDay : allowance.perDay, _available(account, spender));
    }

    /// @inheritdoc IFeeCredits
    function gasPaidBack() external view returns (uint256) {
        return _gasPaidBack;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _deposit(address account) private {
        _countSpending(_accounts[account], 0);
        _credit(account, msg.value);
    }

    function _withdraw(address token, address recipient) private nonReentrant returns (uint256 amount) {
        Account storage account = _accounts[msg.sender];
        amount = token == ETHER ? account.balance : 0;
        if (amount == 0) revert NothingToWithdraw(token, msg.sender);
        account.balance = 0;
        _countSpending(account, 0);
        emit Withdrawn(ETHER, msg.sender, recipient, amount);
        if (!_trySend(recipient, amount, gasleft())) revert EtherRefused(recipient, amount);
    }

    function _available(address payer, address spender) private view returns (uint256 available) {
        Allowance storage allowance = _allowances[payer][spender];
        available = _accounts[payer].balance;
        if (allowance.isSponsored || _budgets[payer].perDay != 0) available = Math.min(available, _budgetLeft(payer));
        if (allowance.isSponsored) return available;
        return Math.min(available, Math.saturatingSub(allowance.perDay, _spentTodayBy(allowance)));
    }

    /// @dev `amount` must not exceed what the caller may spend.
    function _spendAllowance(address payer, uint256 amount) private {
        _spend(payer, amount);
        Allowance storage allowance = _allowances[payer][msg.sender];
        if (!allowance.isSponsored) _countSpendingBy(allowance, amount);
    }
}
