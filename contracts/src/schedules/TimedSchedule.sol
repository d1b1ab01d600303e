// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";
import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {Calendar, Cron} from "../libraries/Calendar.sol";
import {MachineViews} from "../libraries/MachineViews.sol";
import {ScheduleAccount} from "./ScheduleAccount.sol";

/// @title Schedule that executes a workflow at fixed intervals or on a cron expression
/// @notice Anyone may act as a keeper and start an occurrence that is due. Each occurrence starts at most once.
/// @dev Deployed as a clone by `Schedules`. The terms are immutable clone arguments.
contract TimedSchedule is ScheduleAccount {
    using Calendar for Cron;

    /// @notice The immutable settings of a timed schedule.
    /// @param creator The workflow's creator. The schedule executes the creator's latest workflow version with this
    /// name.
    /// @param firstAt With an interval, the timestamp of the first occurrence. With a cron expression, occurrences come
    /// after this timestamp.
    /// @param endsAt The timestamp from which there are no more occurrences, or 0 for no end.
    /// @param interval Seconds between occurrences, or 0 to use `cron`.
    /// @param catchUp The number of seconds for which a missed occurrence can still be started. With 0, only the most
    /// recent occurrence is started, however late.
    struct Terms {
        address creator;
        string workflowName;
        bytes payload;
        uint40 firstAt;
        uint40 endsAt;
        uint32 interval;
        uint32 catchUp;
        Overlap overlap;
        Cron cron;
    }

    /// @notice The schedule has no future occurrence. Check the cron expression's day of the month and the schedule's
    /// end time.
    error NeverDue();
    /// @notice No occurrence is due before `next`. Zero means that none remains.
    error NotDue(uint256 next);
    /// @notice Only the owner and the state machine's listed aggregators may renew a stream.
    error RenewalNotAllowed(address caller);
    /// @notice A schedule renews only its latest execution, while every phase that has started is an open stream with
    /// `until`. The schedule must not have ended. Wait for the execution to end, or have the owner cancel it.
    error NotWatching(bytes32 executionId);
    /// @notice The stream has already had an execution under the latest table of each of its operator sets. Wait for a
    /// newer table.
    error NoNewerTable();

    /// @notice Emitted when the occurrences from `first` up to, but excluding, `before` are dropped because they were
    /// not started in time.
    event Missed(uint256 first, uint256 before);

    uint40 private constant NEVER = type(uint40).max;

    /// @notice The earliest occurrence that has not been started, skipped or missed.
    uint40 public nextAt;

    constructor(IWorkflowStateMachine machine_) ScheduleAccount(machine_) {}

    /// @notice Starts the occurrence that is due and reimburses the caller's gas.
    /// Requirements: an occurrence is due (NotDue); the schedule is not paused (Paused); with the WAIT policy, the
    /// previous execution has ended (StillRunning); the workflow exists (NoWorkflow); the deposit and daily limit cover
    /// the cost (DepositTooSmall, DailyLimitReached).
    /// @return executionId The new execution, or zero if the occurrence was skipped because the previous execution is
    /// still running.
    function start() external nonReentrant returns (bytes32 executionId) {
        uint256 gasAtEntry = gasleft();
        if (spending.isPaused) revert Paused();
        Terms memory config = terms();
        (uint256 occurrence, uint256 later) = _due(config);
        if (occurrence == 0) revert NotDue(later);

        if (occurrence > nextAt) emit Missed(nextAt, occurrence);
        nextAt = _nextOccurrence(config, occurrence);
        if (_isSkipped(config.overlap, occurrence)) {
            _settle(0, gasAtEntry, msg.data[:4], true);
            return 0;
        }
        if (limits.runs != UNLIMITED_RUNS) --limits.runs;
        uint256 fee;
        (executionId, fee) = _startExecution(config);
        emit Started(occurrence, executionId, msg.sender, _settle(fee, gasAtEntry, msg.data[:4], false));
    }

    /// @notice Starts an extra execution immediately, without affecting the scheduled occurrences. Only the owner may
    /// call this function.
    function startNow() external onlyOwner nonReentrant returns (bytes32 executionId) {
        Terms memory config = terms();
        uint256 fee;
        (executionId, fee) = _startExecution(config);
        emit Started(0, executionId, msg.sender, fee);
    }

    /// @notice Cancels the latest execution while it is only watching, starts another under a newer operator table, and
    /// reimburses the caller's gas. An execution keeps its table, which can lose its quorum or be disabled. The chain
    /// cannot see a lost quorum, so the schedule does not ask for a reason. It allows one renewal for each new table
    /// of each watching operator set, and one for each version that changes the watching phases.
    /// Requirements: the caller is the owner or a listed aggregator (RenewalNotAllowed); the schedule is not paused
    /// (Paused); the execution is the latest, has no result, and has started only streams with `until`, as has the new
    /// one (NotWatching); the new execution has other tables (NoNewerTable); the deposit and daily limit cover the cost
    /// (DepositTooSmall, DailyLimitReached).
    function renew(bytes32 original) external nonReentrant returns (bytes32 executionId) {
        uint256 gasAtEntry = gasleft();
        if (!_isOwnerOrListed(msg.sender)) revert RenewalNotAllowed(msg.sender);
        if (spending.isPaused) revert Paused();
        if (original != lastExecution || limits.runs == 0 || nextAt == NEVER) revert NotWatching(original);
        uint256 replacedTables = _requireWatching(original);
        _cancel(original);
        uint256 fee;
        (executionId, fee) = _startExecution(terms());
        if (_requireWatching(executionId) == replacedTables) revert NoNewerTable();
        emit Started(block.timestamp, executionId, msg.sender, _settle(fee, gasAtEntry, msg.data[:36], false));
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    function terms() public view returns (Terms memory) {
        return abi.decode(Clones.fetchCloneArgs(address(this)), (Terms));
    }

    /// @notice Returns the occurrence that `start` would start or skip now, given enough funds, or zero if none is due.
    function due() external view returns (uint256 occurrence) {
        if (spending.isPaused) return 0;
        Terms memory config = terms();
        (occurrence,) = _due(config);
        if (occurrence != 0 && config.overlap == Overlap.WAIT && _isRunningOnTime(lastExecution)) return 0;
    }

    /// @notice Returns the timestamps of up to `most` future occurrences, in ascending order.
    function upcoming(uint256 most) external view returns (uint256[] memory found) {
        Terms memory config = terms();
        found = new uint256[](most);
        uint256 length = 0;
        uint256 last = nextAt > block.timestamp ? nextAt - 1 : block.timestamp;
        while (length < most && last != NEVER) {
            last = _nextOccurrence(config, last);
            if (last != NEVER) found[length++] = last;
        }
        assembly ("memory-safe") {
            mstore(found, length)
        }
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _activate() internal override {
        nextAt = _nextOccurrence(terms(), block.timestamp - 1);
        if (nextAt == NEVER) revert NeverDue();
    }

    function _startExecution(Terms memory config) private returns (bytes32 executionId, uint256 fee) {
        (executionId, fee) = _execute(config.creator, config.workflowName, config.payload, address(this));
        if (config.overlap != Overlap.START) lastExecution = executionId;
    }

    /// @dev Reverts unless the execution only waits for an alarm. Returns the sum of its tables' timestamps, which only
    /// grow. Their maximum would hide a second set's table, which arrives later with the same timestamp.
    function _requireWatching(bytes32 executionId) private view returns (uint256 tables) {
        bytes memory definitions = MachineViews.definitionsOf(machine, executionId);
        (, uint256 phaseCount,) = MachineViews.executionSummary(machine, executionId);
        for (uint32 i = 0; i < phaseCount; ++i) {
            (Types.PhaseType phaseType, Types.PhaseStatus status, uint256 table) =
                MachineViews.phaseSummary(machine, executionId, i);
            if (status == Types.PhaseStatus.PENDING) continue;
            bool isTicking = phaseType == Types.PhaseType.CONTINUOUS && status == Types.PhaseStatus.ACTIVE;
            if (!isTicking || !MachineViews.endsAtAlarm(definitions, i)) revert NotWatching(executionId);
            tables += table;
        }
    }

    /// @dev Returns the occurrence to start now. If none is due, returns zero and the time of the next occurrence, if
    /// any.
    function _due(Terms memory config) private view returns (uint256 occurrence, uint256 later) {
        if (limits.runs == 0 || nextAt == NEVER) return (0, 0);
        if (nextAt > block.timestamp) return (0, nextAt);
        if (config.catchUp == 0) return (_latestOccurrence(config), 0);
        if (nextAt + config.catchUp >= block.timestamp) return (nextAt, 0);
        later = _nextOccurrence(config, block.timestamp - config.catchUp - 1);
        if (later == NEVER) return (0, 0);
        if (later > block.timestamp) return (0, later);
        return (later, 0);
    }

    /// @dev Returns the first occurrence after `timestamp`, or NEVER.
    function _nextOccurrence(Terms memory config, uint256 timestamp) private pure returns (uint40) {
        uint256 next;
        if (config.interval == 0) {
            next = config.cron.next(Math.max(timestamp, config.firstAt));
        } else {
            next = config.firstAt;
            if (timestamp >= next) next += ((timestamp - next) / config.interval + 1) * config.interval;
        }
        return next == 0 || next >= (config.endsAt == 0 ? NEVER : config.endsAt) ? NEVER : uint40(next);
    }

    /// @dev Returns the most recent occurrence at or before the current time. The caller must ensure that one exists.
    function _latestOccurrence(Terms memory config) private view returns (uint256) {
        uint256 until = config.endsAt == 0 ? block.timestamp : Math.min(block.timestamp, config.endsAt - 1);
        return config.interval == 0 ? config.cron.latest(until) : until - (until - config.firstAt) % config.interval;
    }
}
