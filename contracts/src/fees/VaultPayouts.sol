// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {IKeyRegistrar} from "../interfaces/IKeyRegistrar.sol";
import {GasPrices} from "../libraries/GasPrices.sol";
import {TablePages} from "../libraries/TablePages.sol";
import {VaultLedger} from "./VaultLedger.sol";

/// @title The module of AtCostVault that pays a table's earnings to its operators, the aggregators and the AVS
/// @notice Operators share by stake. The aggregator that sends a payout reports who was absent, and their shares are
/// withheld. Any aggregator can lower an absence, so the lowest report wins. Forfeited shares pay the next fees, or
/// go to the AVS once the state machine has replaced the vault.
/// @dev Runs by `delegatecall` from the vault.
contract VaultPayouts is VaultLedger {
    /// @dev The days from a pool's first earnings until an aggregator, and until anyone, may pay it.
    uint256 private constant PAYOUT_DAYS = 7;
    uint256 private constant PUBLIC_DAYS = 35;
    /// @dev An aggregator shares in a payout if it has submitted a result within about this many days.
    uint256 private constant ACTIVE_DAYS = 42;
    uint256 private constant CORRECTION_TIME = 3 days;
    /// @dev Lower bounds on a payout's gas. The aggregators bear the rest, so they cannot gain from a payout.
    uint256 private constant BASE_GAS = 110_000;
    uint256 private constant OPERATOR_GAS = 28_000;
    /// @dev The aggregators bear that lower bound up to this part of their earnings.
    uint256 private constant AGGREGATORS_QUOTIENT = 4;
    /// @dev An upper bound on the storage refund for deleting a `Payout`, before and after the Amsterdam fork.
    uint256 private constant DELETION_REFUND_GAS = 26_000;
    /// @dev A lower bound on the calldata gas of a BN254 table's entry.
    uint256 private constant ENTRY_CALLDATA_GAS = 1_500;
    /// @dev The gas for a recipient's code. It is enough for a multisig behind a proxy.
    uint256 private constant RECIPIENT_GAS = 40_000;
    /// @dev Covers RECIPIENT_GAS and the transfer itself, so that a sender cannot make a payment fail.
    uint256 private constant TRANSFER_GAS = 100_000;

    IKeyRegistrar private immutable KEY_REGISTRAR;

    /// @param keyRegistrar_ EigenLayer's KeyRegistrar, or its stand-in on a local network.
    constructor(address machine_, address keyRegistrar_) VaultLedger(machine_) {
        if (keyRegistrar_ == address(0)) revert ZeroAddress();
        KEY_REGISTRAR = IKeyRegistrar(keyRegistrar_);
    }

    /// @notice Sets a table's earnings aside for the next payout. Only a table whose streams end all the time needs this
    /// call, because a payout must wait until their recounts are over.
    /// Requirements: as for `payOut`; no other earnings are set aside (PayoutNotDue).
    function seal(Table calldata table) external nonReentrant {
        bytes32 key = _keyOf(table);
        if (_payouts[key].pool.sinceDay != 0) revert PayoutNotDue(0);
        Pool memory pool = _takePool(key);
        _admit(machine.aggregators(), pool, false);
        _storePool(_payouts[key].pool, pool);
    }

    /// @notice Pays a table's earnings to one page of its operators, and with the last page to the aggregators and the
    /// AVS. A recipient that rejects ether gets a credit. The earnings pay for a listed aggregator's gas.
    /// Requirements: the first earnings are 7 days old, and none can still be recounted (PayoutNotDue); the caller is a
    /// listed aggregator, or reports no absence and they are 35 days old (NotAnAggregator); the page is the table's next
    /// (OtherPage); an aggregator's gas takes at most half of the operators' and the AVS's earnings (PoolTooSmall).
    function payOut(Table calldata table, Page calldata page) external nonReentrant {
        uint256 gasAtStart = _startMeasuring(page.infos.length * ENTRY_CALLDATA_GAS);
        bytes32 key = _keyOf(table);
        Payout memory payout = _loadPayout(key);
        bool isStored = payout.pool.sinceDay != 0;
        if (!isStored) payout.pool = _takePool(key);
        uint256 heldUntil = uint256(payout.pool.heldUntilHour) * 1 hours;
        if (block.timestamp < heldUntil) revert PayoutNotDue(heldUntil);
        address[] memory aggregators = machine.aggregators();
        bool isAggregator = _admit(aggregators, payout.pool, page.missedBps.length != 0);
        if (page.first != payout.nextOperator) revert OtherPage(payout.nextOperator);
        TablePages.Members memory members = TablePages.read(machine, KEY_REGISTRAR, table, page);
        if (page.first == 0 && isAggregator) _setAsideGas(payout.pool, members.tableSize);

        // The payout is stored before any recipient's code runs, so that nothing can take from it twice.
        uint256[] memory shares = _sharesOf(payout, members);
        if (payout.nextOperator < members.tableSize) _storePayout(key, payout);
        else if (isStored) _deletePayout(key);
        _payOperators(key, payout.pool.sinceDay, page, members.operators, shares);
        if (payout.nextOperator >= members.tableSize) {
            return _finish(key, payout, aggregators, isAggregator ? gasAtStart : 0);
        }
        if (!isAggregator) return;
        uint256 cost = Math.min(_sendersPart(gasAtStart), payout.pool.aggregators);
        Pool storage unpaid = _payouts[key].pool;
        _setEarnings(unpaid, unpaid.operators, unpaid.aggregators - cost, unpaid.protocol);
        _give(msg.sender, cost);
    }

    /// @notice Lowers reported absences, and pays the operators the difference. Only a listed aggregator may call this
    /// function, within three days of the report. It is not reimbursed.
    /// @param missedBps One number for each absence. A number that is not lower than the current one has no effect.
    function correct(AbsenceReport calldata report, uint16[] calldata missedBps) external nonReentrant {
        if (_positionOf(msg.sender) == 0) revert NotAnAggregator(msg.sender);
        bytes32 id = keccak256(abi.encode(report));
        if (!_reports[id].isOpen || block.timestamp >= report.until) revert ReportNotOpen(id);
        if (missedBps.length != report.absences.length) revert NothingReleased();
        uint256 released = 0;
        for (uint256 i = 0; i < missedBps.length; ++i) {
            released += _excuse(id, report, i, missedBps[i]);
        }
        if (released == 0) revert NothingReleased();
        _setWithheld(_reports[id], _reports[id].withheld - released);
        emit AbsencesCorrected(id, msg.sender, released);
    }

    /// @notice Uses a report's withheld shares to pay the next fees, once nobody can correct it. A listed aggregator is
    /// reimbursed from the shares.
    function forfeit(AbsenceReport calldata report) external nonReentrant {
        uint256 gasAtStart = _startMeasuring(0);
        bytes32 id = keccak256(abi.encode(report));
        if (!_reports[id].isOpen || block.timestamp < report.until) revert ReportNotOpen(id);
        uint256 amount = _reports[id].withheld;
        _setWithheld(_reports[id], 0);
        _reports[id].isOpen = false;
        emit SharesForfeited(id, amount);
        // Read before the measurement, so that the sender is reimbursed for it.
        bool isReplaced = _isReplaced();
        uint256 cost = _positionOf(msg.sender) == 0 ? 0 : Math.min(amount, _costSince(gasAtStart, _current()));
        _setRebate(_shared.rebate + amount - cost);
        _give(msg.sender, cost);
        if (isReplaced) _releaseRebate();
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns a table's unpaid earnings.
    /// @return open The earnings that still grow.
    /// @return setAside The earnings of a payout that has been sealed or begun. All zero if there is none.
    /// @return nextOperator The first operator of that payout's next page.
    /// @return paid The part of `setAside.operators` that earlier pages have paid or withheld.
    function earningsOf(Table calldata table)
        external
        view
        returns (Pool memory open, Pool memory setAside, uint32 nextOperator, uint256 paid)
    {
        Payout memory payout = _loadPayout(_keyOf(table));
        return (_pools[_keyOf(table)], payout.pool, payout.nextOperator, payout.paid);
    }

    /// @notice Returns whether a report's shares are still withheld, and its absences after all corrections.
    function absencesOf(AbsenceReport calldata report) external view returns (bool isOpen, uint16[] memory missedBps) {
        bytes32 id = keccak256(abi.encode(report));
        isOpen = _reports[id].isOpen;
        missedBps = new uint16[](report.absences.length);
        for (uint256 i = 0; i < missedBps.length; ++i) {
            missedBps[i] = uint16(report.absences[i].missedBps - _excused[id][i]);
        }
    }

    /// @notice Returns what the next payout adds for the aggregators, and the forfeited shares that will pay fees.
    function sharedFunds() external view returns (uint256 aggregators, uint256 rebate) {
        return (_shared.aggregators, _shared.rebate);
    }

    /// @notice Returns the key registrar, which maps signing keys to operators.
    function keyRegistrar() external view returns (address) {
        return address(KEY_REGISTRAR);
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev The pool keeps its day, so that its slot is not cleared and paid for again.
    function _takePool(bytes32 key) private returns (Pool memory pool) {
        pool = _pools[key];
        if (_totalOf(pool) == 0) revert PayoutNotDue(0);
        if (_today() < pool.sinceDay + PAYOUT_DAYS) revert PayoutNotDue((pool.sinceDay + PAYOUT_DAYS) * 1 days);
        _storePool(_pools[key], Pool(0, 0, 0, 0, pool.sinceDay));
        emit PoolSealed(key, pool);
    }

    function _storePool(Pool storage stored, Pool memory pool) private {
        _setEarnings(stored, pool.operators, pool.aggregators, pool.protocol);
        stored.heldUntilHour = pool.heldUntilHour;
        stored.sinceDay = pool.sinceDay;
    }

    /// @dev In memory, the operators' earnings include what has been paid, because each share is a part of the whole.
    function _loadPayout(bytes32 key) private view returns (Payout memory payout) {
        payout = _payouts[key];
        payout.pool.operators += payout.paid;
    }

    function _storePayout(bytes32 key, Payout memory payout) private {
        Payout storage stored = _payouts[key];
        Pool memory pool = payout.pool;
        uint72 unpaid = pool.operators - payout.paid;
        _storePool(stored.pool, Pool(unpaid, pool.aggregators, pool.protocol, pool.heldUntilHour, pool.sinceDay));
        stored.nextOperator = payout.nextOperator;
        stored.paid = payout.paid;
    }

    function _deletePayout(bytes32 key) private {
        Payout memory empty;
        _storePayout(key, empty);
        _refundableGas += DELETION_REFUND_GAS;
    }

    function _admit(address[] memory aggregators, Pool memory pool, bool reportsAbsences)
        private
        view
        returns (bool isAggregator)
    {
        isAggregator = _positionIn(aggregators, msg.sender) != 0;
        if (!isAggregator && (reportsAbsences || _today() < pool.sinceDay + PUBLIC_DAYS)) {
            revert NotAnAggregator(msg.sender);
        }
    }

    /// @dev Moves the operators' and the AVS's part of the gas to the aggregators, who advance all of it. That part does
    /// not depend on the operators' earnings, or else a renewal would raise it.
    function _setAsideGas(Pool memory pool, uint256 tableSize) private view {
        uint256 cost = (BASE_GAS + OPERATOR_GAS * tableSize) * GasPrices.refunded(_current().maxGasPrice);
        cost = Math.saturatingSub(cost, pool.aggregators / AGGREGATORS_QUOTIENT);
        if (cost == 0 || _totalOf(pool) == 0) return;
        uint256 others = uint256(pool.operators) + pool.protocol;
        if (2 * cost > others) revert PoolTooSmall(others, cost);
        uint256 protocol = pool.protocol * cost / others;
        pool.operators -= uint72(cost - protocol);
        pool.protocol -= uint72(protocol);
        pool.aggregators += uint72(cost);
    }

    /// @dev Advances the payout past the page. A faulty table can take no more than its own earnings.
    function _sharesOf(Payout memory payout, TablePages.Members memory members)
        private
        pure
        returns (uint256[] memory shares)
    {
        shares = new uint256[](members.weights.length);
        for (uint256 i = 0; i < shares.length; ++i) {
            uint256 weight = Math.min(members.weights[i], members.totalWeight);
            uint256 share = Math.mulDiv(payout.pool.operators, weight, members.totalWeight);
            shares[i] = Math.min(share, payout.pool.operators - payout.paid);
            payout.paid += uint72(shares[i]);
        }
        payout.nextOperator += uint32(shares.length);
    }

    function _payOperators(
        bytes32 key,
        uint16 sinceDay,
        Page calldata page,
        address[] memory operators,
        uint256[] memory shares
    ) private {
        Absence[] memory absences = new Absence[](page.missedBps.length);
        uint256 absent = 0;
        for (uint256 i = 0; i < shares.length; ++i) {
            if (operators[i] == address(0)) {
                _setRebate(_shared.rebate + shares[i]);
                continue;
            }
            uint16 missed = page.missedBps.length == 0 ? 0 : uint16(Math.min(page.missedBps[i], BPS));
            if (_withheld(shares[i], missed) != 0) {
                absences[absent++] = Absence(page.first + uint32(i), operators[i], uint72(shares[i]), missed);
            }
            _payShare(key, operators[i], shares[i] - _withheld(shares[i], missed));
        }
        if (absent == 0) return;
        assembly ("memory-safe") {
            mstore(absences, absent)
        }
        _report(AbsenceReport(key, sinceDay, uint32(block.timestamp + CORRECTION_TIME), msg.sender, absences));
    }

    function _report(AbsenceReport memory report) private {
        bytes32 id = keccak256(abi.encode(report));
        uint256 withheld = _reports[id].withheld;
        for (uint256 i = 0; i < report.absences.length; ++i) {
            withheld += _withheld(report.absences[i].share, report.absences[i].missedBps);
        }
        _setWithheld(_reports[id], withheld);
        _reports[id].isOpen = true;
        _reports[id].exists = true;
        emit AbsencesReported(report.pool, id, report);
    }

    function _excuse(bytes32 id, AbsenceReport calldata report, uint256 position, uint256 missedBps)
        private
        returns (uint256 released)
    {
        Absence calldata absence = report.absences[position];
        uint256 before = absence.missedBps - _excused[id][position];
        if (missedBps >= before) return 0;
        _excused[id][position] = absence.missedBps - missedBps;
        released = _withheld(absence.share, before) - _withheld(absence.share, missedBps);
        _payShare(report.pool, absence.operator, released);
    }

    function _withheld(uint256 share, uint256 missedBps) private pure returns (uint256) {
        return share * missedBps / BPS;
    }

    /// @param gasAtStart Zero if the caller is not reimbursed.
    function _finish(bytes32 key, Payout memory payout, address[] memory aggregators, uint256 gasAtStart) private {
        emit PoolPaid(key, payout.pool.sinceDay);
        _payShare(key, _current().protocolRecipient, payout.pool.protocol);
        _releaseRebateIfReplaced();
        uint256 amount = uint256(payout.pool.aggregators) + (payout.pool.operators - payout.paid) + _shared.aggregators;
        uint256 active = _keepActive(aggregators);
        uint256 cost = gasAtStart == 0 ? 0 : Math.min(amount, _sendersPart(gasAtStart));
        // What does not divide evenly waits for the next payout.
        _setAggregatorsFund((amount - cost) % active);
        _give(msg.sender, cost);
        for (uint256 i = 0; i < active; ++i) {
            _payShare(key, aggregators[i], (amount - cost) / active);
        }
    }

    /// @dev The sender does not get the gas that storage refunds may have returned. A sender with code can also create
    /// and delete a `Payout` in one transaction, so the largest possible refund is assumed for it.
    function _sendersPart(uint256 gasAtStart) private view returns (uint256 cost) {
        cost = _costSince(gasAtStart, _current());
        uint256 refund = cost / REFUND_QUOTIENT;
        if (_isDirect()) refund = Math.min(refund, _refundableGas * GasPrices.refunded(_current().maxGasPrice));
        return cost - refund;
    }

    /// @dev Copies the aggregators with a recent result to the front, and returns their number. If none has one, all count.
    function _keepActive(address[] memory aggregators) private view returns (uint256 count) {
        for (uint256 i = 0; i < aggregators.length; ++i) {
            if (_activeOn[aggregators[i]] + ACTIVE_DAYS >= _today()) aggregators[count++] = aggregators[i];
        }
        return count == 0 ? aggregators.length : count;
    }

    function _payShare(bytes32 key, address recipient, uint256 amount) private {
        if (amount == 0) return;
        emit SharePaid(key, recipient, amount);
        uint256 gasBefore = gasleft();
        if (gasBefore < TRANSFER_GAS) revert TooLittleGasForPayout(TRANSFER_GAS, gasBefore);
        if (!_trySend(recipient, amount, RECIPIENT_GAS)) _credit(recipient, amount);
        else if (recipient.code.length != 0) _refundableGas += Math.saturatingSub(gasBefore, gasleft());
    }
}
