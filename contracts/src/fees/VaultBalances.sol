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
/// counts against its budget. What an execution locks counts only against the three budgets of VaultFunds.
abstract contract VaultBalances is VaultLedger, IFeeCredits, ISponsoredStarts {
    /// @dev An upper bound on the gas that `payGas` adds to a measured call.
    uint256 private constant MOST_PAYMENT_GAS = 200_000;

    // ── Payers ───────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IFeeCredits
    function deposit() external payable staysSolvent {
        _deposit(msg.sender);
    }

    /// @inheritdoc IFeeCredits
    function depositTo(address account) external payable staysSolvent {
        if (account == address(0) || account == address(this)) revert InvalidRecipient(account);
        _deposit(account);
    }

    /// @notice Sets the caller's daily budget, and adds the ether sent to its balance. The budget applies per UTC day.
    /// Zero stops the caller's sponsored contracts, and its starts that send no ether.
    function setBudget(uint80 perDay) external payable staysSolvent {
        _setBudget(perDay);
    }

    /// @notice Records one project's part of the caller's daily budget, and then does what `setBudget` does. The parts
    /// limit nothing. They let each project add its budget and its deposit once, and give up its budget when it closes.
    /// @param keys The keys that identify the project. The part is stored under the first, and the others are cleared.
    function setPart(bytes32[] calldata keys, uint80 part, uint80 perDay) external payable staysSolvent {
        uint256 total = _budgets[msg.sender].parts;
        for (uint256 i = 0; i < keys.length; ++i) {
            total -= _parts[msg.sender][keys[i]];
            delete _parts[msg.sender][keys[i]];
        }
        if (keys.length != 0) {
            _parts[msg.sender][keys[0]] = part;
            total += part;
        }
        _budgets[msg.sender].parts = SafeCast.toUint96(total);
        _setBudget(perDay);
    }

    /// @notice Lets contracts spend the caller's balance within its budget. `allow` replaces or ends the sponsorship.
    /// @dev WARNING: a spender alone decides what the ether is spent on. Sponsor only contracts that you have reviewed.
    function sponsor(address[] calldata spenders) external staysSolvent {
        for (uint256 i = 0; i < spenders.length; ++i) {
            Allowance storage allowance = _allowances[msg.sender][spenders[i]];
            if (!allowance.isSponsored) ++_budgets[msg.sender].sponsored;
            allowance.isSponsored = true;
            emit Sponsored(msg.sender, spenders[i]);
        }
    }

    /// @inheritdoc IFeeCredits
    /// @dev The account's budget, if it has one, limits the spender too.
    function allow(address spender, uint96 perDay) external staysSolvent {
        Allowance storage allowance = _allowances[msg.sender][spender];
        if (allowance.isSponsored) {
            --_budgets[msg.sender].sponsored;
            allowance.spent = 0;
        }
        allowance.perDay = perDay;
        allowance.isSponsored = false;
        emit SpenderAllowed(msg.sender, spender, perDay);
    }

    /// @notice Transfers the caller's entire balance to the caller.
    /// @param token Zero, for ether.
    function withdraw(address token) external staysSolvent returns (uint256 amount) {
        return _withdraw(token, msg.sender);
    }

    /// @notice Transfers the caller's entire balance to `recipient`.
    /// @param token Zero, for ether.
    function withdrawTo(address token, address recipient) external staysSolvent returns (uint256 amount) {
        if (recipient == address(0) || recipient == address(this)) revert InvalidRecipient(recipient);
        return _withdraw(token, recipient);
    }

    // ── Spenders ─────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc ISponsoredStarts
    function chargeTo(address payer) external staysSolvent returns (bool isSponsored) {
        isSponsored = _allowances[payer][msg.sender].isSponsored;
        if (isSponsored) {
            _nextInitiator = msg.sender;
            _nextPayer = payer;
        }
    }

    /// @inheritdoc ISponsoredStarts
    function pay(address payer, address recipient, uint256 amount) external staysSolvent {
        uint256 balance = _accounts[payer].balance;
        if (amount > balance) revert BalanceTooLow(amount, balance);
        uint256 limit = _limitOf(payer, msg.sender);
        if (amount > limit && _overdrawer == msg.sender && _allowances[payer][msg.sender].isSponsored) {
            limit = _limitToFinish(payer);
            _overdrawer = address(0);
        }
        if (amount > limit) revert BudgetSpent(amount, limit);
        if (_renewing != 0) _confirmRenewal(recipient);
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
        staysSolvent
        returns (uint256 amount)
    {
        uint256 gasAtEntry = gasleft();
        if (recipient == payer || recipient == address(0)) return 0;
        gasUsed = Math.saturatingSub(Math.min(gasUsed, type(uint64).max), _gasPaidSince(recipient, paidBefore));
        return _payGas(payer, recipient, gasUsed, gasAtEntry);
    }

    /// @inheritdoc IFeeCredits
    function draw(address payer, uint256 amount) external nonReentrant staysSolvent {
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

    function _setBudget(uint80 perDay) private {
        Account storage account = _accounts[msg.sender];
        if (account.id == 0) {
            _shared.lastPayerId += 1;
            account.id = _shared.lastPayerId;
            _payers[account.id] = msg.sender;
        }
        _setOwnBudget(perDay);
        emit BudgetSet(msg.sender, perDay);
        _deposit(msg.sender);
    }

    function _deposit(address account) private {
        _countSpending(_accounts[account], 0);
        _credit(account, msg.value);
    }

    function _withdraw(address token, address recipient) private nonReentrant returns (uint256 amount) {
        if (token == ETHER) amount = _emptyOwnBalance();
        if (amount == 0) revert NothingToWithdraw(token, msg.sender);
        _countSpending(_accounts[msg.sender], 0);
        emit Withdrawn(ETHER, msg.sender, recipient, amount);
        if (!_trySend(recipient, amount, gasleft())) revert EtherRefused(recipient, amount);
    }

    /// @dev A renewal account reimburses its caller. Unless that is the aggregator that sent the transaction, the
    /// account's owner has renewed, and pays as for any start.
    function _confirmRenewal(address caller) private {
        if (caller != tx.origin) _escrows[_renewing].flags &= ~RENEWAL;
        _renewing = 0;
    }

    function _payGas(address payer, address recipient, uint256 gasUsed, uint256 gasAtEntry)
        private
        returns (uint256 amount)
    {
        uint256 price = GasPrices.refunded(_current().maxGasPrice);
        uint256 available = _availableForGas(payer, recipient, (gasUsed + MOST_PAYMENT_GAS) * price);
        if (available == 0) return 0;
        // The first write of a slot is the expensive one, so it must precede the measurement.
        _spendAllowance(payer, 1);
        bool isAggregator = _activeOn[recipient] != 0;
        gasUsed += gasAtEntry - gasleft() + PAYMENT_GAS;
        uint256 kept;
        (amount, kept) = _splitGasCost(gasUsed * price, available, isAggregator);
        _spendAllowance(payer, amount + kept - 1);
        _setAggregatorsFund(_shared.aggregators + kept);
        if (price != 0) _recordPaidGas(recipient, Math.min(gasUsed, _gasCoveredBy(amount, price)));
        emit Spent(payer, msg.sender, recipient, amount + kept);
        _give(recipient, amount);
    }

    function _availableForGas(address payer, address recipient, uint256 mostCost) private view returns (uint256) {
        uint256 available = _available(payer, msg.sender);
        bool mayOverdraw = available <= mostCost && _allowances[payer][msg.sender].isSponsored;
        return mayOverdraw && _positionOf(recipient) != 0 ? _availableToFinish(payer) : available;
    }

    /// @dev Splits a partial payment in the same proportion as a whole one, so that no part of it can replace the
    /// aggregators' fifth of another. Each part is at least 1 wei, so that a gas estimate at a price of zero includes it.
    /// @param available At least 1 wei.
    function _splitGasCost(uint256 cost, uint256 available, bool isAggregator)
        private
        pure
        returns (uint256 toRecipient, uint256 toAggregators)
    {
        if (isAggregator) cost = Math.min(cost, available);
        uint256 fifth = cost / REFUND_QUOTIENT;
        toRecipient = Math.min(Math.max(cost - fifth, 1), available);
        if (isAggregator) toAggregators = Math.min(Math.max(fifth, 1), available - toRecipient);
    }

    /// @dev Returns the gas of whose cost `amount` is four fifths.
    function _gasCoveredBy(uint256 amount, uint256 price) private pure returns (uint256) {
        return Math.ceilDiv(amount * REFUND_QUOTIENT, price * (REFUND_QUOTIENT - 1));
    }

    function _available(address payer, address spender) private view returns (uint256) {
        uint256 funds = _budgets[payer].perDay != 0 ? _debitable(payer) : _accounts[payer].balance;
        return Math.min(funds, _limitOf(payer, spender));
    }

    /// @dev Returns what the spender's allowance and the payer's budget leave for today, whatever the balance.
    function _limitOf(address payer, address spender) private view returns (uint256) {
        Allowance storage allowance = _allowances[payer][spender];
        if (allowance.isSponsored) return _budgetLeft(payer);
        uint256 allowed = Math.saturatingSub(allowance.perDay, _spentTodayBy(allowance));
        return _budgets[payer].perDay == 0 ? allowed : Math.min(allowed, _budgetLeft(payer));
    }

    /// @dev `amount` must not exceed `_limitOf` the caller, or the overdraft.
    function _spendAllowance(address payer, uint256 amount) private {
        if (_budgets[payer].perDay != 0) _debit(payer, amount);
        else _debitWithoutBudget(payer, amount);
        _countSpending(_accounts[payer], amount);
        Allowance storage allowance = _allowances[payer][msg.sender];
        if (!allowance.isSponsored) _countSpendingBy(allowance, amount);
    }
}
