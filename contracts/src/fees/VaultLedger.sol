// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ReentrancyGuardTransient} from "@openzeppelin/contracts/utils/ReentrancyGuardTransient.sol";
import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {IWorkflowStateMachine} from "../interfaces/IWorkflowStateMachine.sol";
import {GasPayments} from "../libraries/GasPayments.sol";
import {GasPrices} from "../libraries/GasPrices.sol";
import {VaultFunds} from "./VaultFunds.sol";
import {VaultPaidGas} from "./VaultPaidGas.sol";

/// @title The storage of AtCostVault and its modules, and the moves between its accounts
/// @dev Modules run by `delegatecall`, so only this contract and its bases declare storage.
abstract contract VaultLedger is VaultFunds, VaultPaidGas, ReentrancyGuardTransient {
    using SafeCast for uint256;

    /// @param spent What the spender took on `day`. For a sponsored spender, the estimated cost of its starts.
    /// @param isSponsored True if only the account's budget limits the spender.
    struct Allowance {
        uint96 perDay;
        uint96 spent;
        uint24 day;
        bool isSponsored;
    }

    /// @dev Written only if the initiator sent the ether, or a pricer set the fee.
    struct Purchase {
        address initiator;
        uint72 perPhase;
        uint8 phasesLeft;
    }

    /// @dev Written only if an escrow must outlast its execution, for recounts.
    /// @param lowered A bitmap of the phases whose charge a recount has lowered since the last refund.
    /// @param highestAttempt The highest attempt among them.
    struct Hold {
        uint32 endedAt;
        uint32 until;
        uint64 lowered;
        uint32 highestAttempt;
    }

    /// @dev The extent of all attempts of a workflow's streams, in all and within one day.
    struct Plan {
        bool isKnown;
        uint8 streams;
        uint56 ticks;
        uint56 duration;
        uint40 dayTicks;
        uint48 dayDuration;
    }

    struct Stream {
        uint32 interval;
        uint32 timeout;
        bool isOnly;
    }

    /// @dev All zero until the first recount, which either counts a tick or takes an aggregator's turn.
    /// @param reimbursed A bitmap of the positions of the aggregators that were reimbursed for a recount.
    /// @param recounter The sender of the recount that lowered the charge. It gets `owedGwei` with the refund.
    struct Count {
        uint32 ticks;
        uint32 reimbursed;
        address recounter;
        uint32 owedGwei;
    }

    /// @dev A payout that needs more than one transaction.
    /// @param pool The earnings that are still unpaid.
    /// @param paid What earlier pages have taken from the operators' earnings.
    struct Payout {
        Pool pool;
        uint32 nextOperator;
        uint72 paid;
    }

    /// @dev The phase fees in escrow under a pricer, and their minimum in the latest and the previous period.
    struct Load {
        uint80 total;
        uint32 period;
        uint72 current;
        uint72 before;
    }

    uint8 internal constant ENDED = 1;
    uint8 internal constant HELD = 2;
    uint8 internal constant PRICED = 4;
    uint8 internal constant RENEWAL = 8;
    uint8 internal constant REBATED = 16;

    address internal constant ETHER = address(0);
    uint256 internal constant BPS = 10_000;
    uint256 internal constant RUNNING_UNIT = 0.00001 ether;
    uint256 internal constant AGGREGATORS_BPS = 1_500;
    uint256 private constant LOAD_PERIOD = 10 minutes;
    /// @dev A lower bound on the gas of a reimbursement after its measurement: the transfer and its events.
    uint256 internal constant PAYMENT_GAS = 11_000;
    /// @dev Storage refunds return up to this part of a transaction's gas (EIP-3529), and no contract can observe them.
    uint256 internal constant REFUND_QUOTIENT = 5;

    /// @notice The state machine that this vault serves.
    IWorkflowStateMachine public immutable machine;

    Load internal _load;
    mapping(uint16 termsId => Terms) internal _terms;
    mapping(uint32 id => address) internal _payers;
    mapping(address account => mapping(address spender => Allowance)) internal _allowances;
    mapping(bytes32 workflowId => Plan) internal _plans;
    mapping(bytes32 workflowId => mapping(uint256 phaseIndex => Stream)) internal _streams;
    mapping(bytes32 executionId => Escrow) internal _escrows;
    mapping(bytes32 executionId => Purchase) internal _purchases;
    mapping(bytes32 executionId => Hold) internal _holds;
    mapping(bytes32 executionId => mapping(uint256 phaseIndex => uint256)) internal _resultTimes;
    mapping(bytes32 stream => Count) internal _counts;
    mapping(bytes32 pool => Pool) internal _pools;
    mapping(bytes32 pool => Payout) internal _payouts;
    mapping(bytes32 reportId => Report) internal _reports;
    mapping(bytes32 reportId => mapping(uint256 position => uint256 bps)) internal _excused;
    /// @dev The day of an aggregator's latest result, to within a week.
    mapping(address aggregator => uint256 day) internal _activeOn;
    mapping(address account => mapping(bytes32 project => uint256 perDay)) internal _parts;
    /// @dev The fees that had returned before a recount. Written only if the rebate paid some of the execution's fees.
    mapping(bytes32 executionId => uint256) internal _returnedFees;

    /// @dev True once a result has been reimbursed for the transaction's intrinsic gas.
    bool internal transient _isIntrinsicGasPaid;
    address internal transient _nextInitiator;
    address internal transient _nextPayer;
    /// @dev The execution whose escrow must still pay for the running call.
    bytes32 internal transient _timingOut;
    /// @dev The gas of this transaction's payouts that may have come back as storage refunds.
    uint256 internal transient _refundableGas;
    /// @dev The spender that has just started, and whose next `pay` may use the overdraft for the start's gas.
    address internal transient _overdrawer;
    /// @dev The execution that a sponsored renewal account has just started. Its next `pay` names the account's caller.
    bytes32 internal transient _renewing;

    modifier onlyMachine() {
        if (msg.sender != address(machine)) revert OnlyMachine(address(machine), msg.sender);
        _;
    }

    /// @param machine_ The address of the state machine's proxy.
    constructor(address machine_) {
        if (machine_ == address(0)) revert ZeroAddress();
        machine = IWorkflowStateMachine(machine_);
    }

    // ── Accounts ─────────────────────────────────────────────────────────────────────────────────────

    function _current() internal view returns (Terms storage) {
        return _terms[_shared.lastTermsId];
    }

    function _spentToday(Account storage account) internal view returns (uint256) {
        return account.day == _today() ? account.spent : 0;
    }

    function _budgetLeft(address payer) internal view returns (uint256) {
        return Math.saturatingSub(_budgets[payer].perDay, _spentToday(_accounts[payer]));
    }

    /// @dev Returns what the account can spend today beyond its budget and the locks of its running executions.
    function _overdraftLeft(address payer) internal view returns (uint256) {
        uint256 budget = _budgets[payer].perDay;
        Account storage account = _accounts[payer];
        uint256 committed = Math.max(_spentToday(account), budget) + account.running * RUNNING_UNIT;
        return Math.saturatingSub(DAY_BUDGETS * budget, committed);
    }

    /// @dev Returns what the account can spend today on work that has started, so that such work does not wait for
    /// midnight. The budget alone decides what starts, except for a quiet schedule: see `VaultStarts._check`.
    function _limitToFinish(address payer) internal view returns (uint256) {
        return _budgetLeft(payer) + _overdraftLeft(payer);
    }

    /// @dev Returns the part of `_limitToFinish` that the balance can pay.
    function _availableToFinish(address payer) internal view returns (uint256) {
        return Math.min(_debitable(payer), _limitToFinish(payer));
    }

    function _spentTodayBy(Allowance storage allowance) internal view returns (uint256) {
        return allowance.day == _today() ? allowance.spent : 0;
    }

    function _countSpendingBy(Allowance storage allowance, uint256 amount) internal {
        uint24 today = _today();
        allowance.spent = (_spentTodayBy(allowance) + amount).toUint96();
        allowance.day = today;
    }

    function _countSpending(Account storage account, uint256 amount) internal {
        _setSpentToday(account, Math.min(_spentToday(account) + amount, type(uint80).max));
    }

    function _setSpentToday(Account storage account, uint256 spent) internal {
        // With no call between the assignments, the compiler writes the slot once.
        uint24 today = _today();
        account.spent = uint80(spent);
        account.day = today;
    }

    function _credit(address recipient, uint256 amount) internal {
        if (amount == 0) return;
        _addToBalance(recipient, amount);
        emit Credited(ETHER, recipient, amount);
    }

    /// @dev Sends ether to an account without code, and credits any other. It runs no code and cannot fail.
    function _give(address recipient, uint256 amount) internal {
        if (amount == 0) return;
        if (recipient.code.length != 0 || !_trySend(recipient, amount, 0)) return _credit(recipient, amount);
        emit Credited(ETHER, recipient, amount);
        emit Withdrawn(ETHER, recipient, recipient, amount);
    }

    function _trySend(address recipient, uint256 amount, uint256 gasLimit) internal returns (bool success) {
        assembly ("memory-safe") {
            success := call(gasLimit, recipient, amount, 0, 0, 0, 0)
        }
    }

    // ── Escrows ──────────────────────────────────────────────────────────────────────────────────────

    function _requireEscrow(bytes32 executionId) internal view returns (Escrow storage escrow) {
        escrow = _escrows[executionId];
        if (escrow.termsId == 0) revert UnknownEscrow(executionId);
    }

    function _payerOf(bytes32 executionId) internal view returns (address) {
        uint32 id = _escrows[executionId].payerId;
        return id == 0 ? _purchases[executionId].initiator : _payers[id];
    }

    function _phaseFee(bytes32 executionId) internal view returns (uint256) {
        Escrow storage escrow = _escrows[executionId];
        return escrow.flags & PRICED != 0 ? _purchases[executionId].perPhase : _terms[escrow.termsId].phaseFee;
    }

    /// @dev Takes up to `amount` from the escrow's gas, and then from the payer's balance within `_limitToFinish`.
    function _takeGas(Escrow storage escrow, uint256 amount) internal returns (uint256 taken) {
        taken = Math.min(amount, escrow.gas);
        _setGas(escrow, escrow.gas - taken);
        if (escrow.payerId == 0) return taken;
        address payer = _payers[escrow.payerId];
        _countSpending(_accounts[payer], taken);
        if (taken == amount) return taken;
        uint256 more = Math.min(amount - taken, _availableToFinish(payer));
        _debit(payer, more);
        _countSpending(_accounts[payer], more);
        return taken + more;
    }

    /// @dev Moves fees into a table's pool, and returns the amount. Never reverts, so that no result depends on it.
    /// @param earlier The part of `wanted` for ticks before today, which does not count against today's budget.
    function _chargeFees(bytes32 executionId, Pool storage pool, uint256 wanted, uint256 earlier)
        internal
        returns (uint256 fees)
    {
        Escrow storage escrow = _escrows[executionId];
        fees = Math.min(Math.min(wanted, _feesIn(escrow)), _roomIn(pool));
        uint256 rebate = Math.min(fees, _shared.rebate);
        if (rebate != 0) {
            _setRebate(_shared.rebate - rebate);
            escrow.flags |= REBATED;
            emit Rebated(executionId, rebate);
        }
        _setFees(escrow, _feesIn(escrow) - (fees - rebate));
        if (escrow.payerId != 0) {
            _countSpending(_accounts[_payers[escrow.payerId]], Math.saturatingSub(fees - rebate, earlier));
        }
        _addFees(pool, escrow, fees);
    }

    function _addFees(Pool storage pool, Escrow storage escrow, uint256 fees) private {
        (uint256 toAggregators, uint256 toProtocol) = _split(escrow, fees);
        uint256 toOperators = fees - toAggregators - toProtocol;
        _setEarnings(pool, pool.operators + toOperators, pool.aggregators + toAggregators, pool.protocol + toProtocol);
    }

    /// @dev Aggregators decide when to renew a stream, so they get no share of a renewal.
    function _split(Escrow storage escrow, uint256 fees) internal view returns (uint256 aggregators, uint256 protocol) {
        aggregators = escrow.flags & RENEWAL != 0 ? 0 : fees * AGGREGATORS_BPS / BPS;
        protocol = fees * _terms[escrow.termsId].protocolBps / BPS;
    }

    /// @dev Keeps an escrow for at least one more window.
    function _hold(bytes32 executionId) internal {
        Escrow storage escrow = _escrows[executionId];
        Hold storage hold = _holds[executionId];
        escrow.flags |= HELD;
        hold.until = uint32(block.timestamp + _terms[escrow.termsId].window);
        if (escrow.flags & ENDED != 0) emit RefundPending(executionId, hold.until);
    }

    function _returnEscrow(bytes32 executionId) internal {
        Escrow storage escrow = _escrows[executionId];
        uint256 amount = _emptyEscrow(escrow);
        address payer = _payerOf(executionId);
        emit EscrowReturned(executionId, payer, amount);
        if (escrow.payerId == 0) _give(payer, amount);
        else _undebit(payer, amount);
    }

    function _releaseRebateIfReplaced() internal {
        if (_shared.rebate != 0 && _isReplaced()) _releaseRebate();
    }

    /// @dev A replaced vault has no next fees, so its rebate goes to the AVS. The AVS's owner could take it anyway, with
    /// executions of its own.
    function _releaseRebate() internal {
        uint256 rebate = _shared.rebate;
        _setRebate(0);
        _give(_current().protocolRecipient, rebate);
    }

    /// @dev A state machine that does not respond has not replaced the vault.
    function _isReplaced() internal view returns (bool) {
        try machine.feeVault() returns (address current) {
            return current != address(this);
        } catch {
            return false;
        }
    }

    // ── Pools and streams ────────────────────────────────────────────────────────────────────────────

    function _keyOf(Table memory table) internal pure returns (bytes32) {
        return keccak256(abi.encode(table));
    }

    function _totalOf(Pool memory pool) internal pure returns (uint256) {
        return uint256(pool.operators) + pool.aggregators + pool.protocol;
    }

    function _roomIn(Pool storage pool) internal view returns (uint256) {
        return uint256(type(uint72).max) - pool.operators - pool.aggregators - pool.protocol;
    }

    /// @param key The table's key.
    function _openPool(bytes32 key, Table memory table) internal returns (Pool storage pool) {
        pool = _pools[key];
        if (pool.operators | pool.aggregators | pool.protocol != 0) return pool;
        pool.sinceDay = uint16(_today());
        emit PoolOpened(key, table);
    }

    function _tickPrice(Terms storage terms, uint256 interval) internal view returns (uint256) {
        return terms.tickFee + terms.secondFee * interval;
    }

    /// @dev Returns the number of an attempt's ticks that were due at or before `time`.
    function _dueTicks(uint256 startedAt, uint256 deadline, uint256 interval, uint256 time)
        internal
        pure
        returns (uint256)
    {
        return Math.ceilDiv(Math.saturatingSub(Math.min(time + 1, deadline), startedAt), interval);
    }

    function _lastSecondOfYesterday() internal view returns (uint256) {
        return uint256(_today()) * 1 days - 1;
    }

    // ── Load ─────────────────────────────────────────────────────────────────────────────────────────

    function _setLoad(uint256 total) internal {
        Load memory load = _currentLoad();
        load.total = total.toUint80();
        load.current = uint72(Math.min(total, load.current));
        _load = load;
    }

    /// @dev Returns the load, rolled forward to the current period. The total has not changed since it was stored.
    function _currentLoad() internal view returns (Load memory load) {
        load = _load;
        uint32 period = uint32(block.timestamp / LOAD_PERIOD);
        if (period == load.period) return load;
        uint72 since = uint72(Math.min(load.total, type(uint72).max));
        return Load(load.total, period, since, period == load.period + 1 ? load.current : since);
    }

    // ── Senders ──────────────────────────────────────────────────────────────────────────────────────

    /// @dev Returns an account's position in the list of aggregators, from 1, or zero if it is not listed.
    function _positionOf(address account) internal view returns (uint256) {
        return _positionIn(machine.aggregators(), account);
    }

    function _positionIn(address[] memory aggregators, address account) internal pure returns (uint256) {
        for (uint256 i = 0; i < aggregators.length; ++i) {
            if (aggregators[i] == account) return i + 1;
        }
        return 0;
    }

    /// @dev Only a plain account has certainly paid intrinsic gas and calldata for this one call.
    /// @param calldataGas A lower bound on the gas of the calldata, beyond a selector and a hash.
    function _startMeasuring(uint256 calldataGas) internal view returns (uint256) {
        return gasleft() + (_isDirect() ? GasPayments.TRANSACTION_GAS + calldataGas : 0);
    }

    function _isDirect() internal view returns (bool) {
        return msg.sender == tx.origin && msg.sender.code.length == 0;
    }

    /// @dev The result is at least 1 wei, so that a gas estimate at a price of zero includes the payment.
    function _costSince(uint256 gasAtStart, Terms storage terms) internal view returns (uint256) {
        return Math.max((gasAtStart - gasleft() + PAYMENT_GAS) * GasPrices.refunded(terms.maxGasPrice), 1);
    }
}
