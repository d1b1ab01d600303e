// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";

import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {ScheduleAccount} from "./ScheduleAccount.sol";

/// @title A standing order to execute a workflow for each event of a contract
/// @notice Anybody may start an execution for an event, once. No contract can see whether the event happened: operators check it, and
///         work for no false one. The schedule therefore pays fee and gas only for its owner and the aggregators that the state machine
///         lists, in the same transaction. Everybody else pays for what they start. Nothing is ever owed.
///         Operators also reject an execution that started before its event's block, or more than a day after it.
///         Of the limits on runs only zero has an effect here.
/// @dev A clone that `Schedules` makes. Its terms are in its code, with `atLeast` behind them, and never change.
contract EventSchedule is ScheduleAccount {
    /// @param creator Who registered the workflow: its newest version of this name is executed.
    /// @param emitter Whose events.
    /// @param topics What they begin with: the event's own first, and zero for any.
    struct Terms {
        address creator;
        string workflowName;
        address emitter;
        bytes32[] topics;
    }

    /// @notice An event by its place: a reorg that moves its transaction to another block changes nothing here.
    /// @param index Among the logs of its transaction, from 0.
    struct Log {
        bytes32 transactionHash;
        uint32 index;
        bytes32[] topics;
        bytes data;
    }

    /// @param execution The last 12 bytes of the id of the latest execution.
    struct Beginning {
        address starter;
        uint96 execution;
    }

    /// @notice The schedule waits for other events: see `terms` and `atLeast`.
    error OtherEvent();
    /// @notice An execution has been started for this event. If it ends without a result, `restart` starts another.
    error AlreadyStarted();
    /// @notice This is not the event's latest execution, or a phase of it has a result, or the caller may not restart an execution with
    ///         its status: see `restart` and `replace`.
    error NothingToRestart(bytes32 executionId);
    /// @notice The time in which anybody may restart this event has ended: ask the schedule's owner.
    error RestartWindowClosed(uint64 closedAt);
    /// @notice Only the owner may replace this running execution: see `replace` for what listed aggregators may do.
    error ReplacementNotAllowed(address caller);
    /// @notice Schedules pay when an execution starts, and owe nothing afterwards.
    error NothingOwed(bytes32 executionId);

    /// @notice Never emitted: starts are paid at once. The first schedules emit it when they pay for a start.
    event Paid(bytes32 indexed executionId, address starter, uint256 amount);

    /// @notice What payloads begin with that tell of an event: operators look whether it happened.
    bytes32 public constant EVENT = keccak256("Hourglass event");
    /// @notice Seconds after an event's first start in which anybody may restart it. A restart gets the highest execution number, so
    ///         consumers take its result for the latest.
    uint64 public constant RESTART_WINDOW = 1 hours;
    /// @dev The chain logs at most four topics. Schedules for results await more: their logs come with workflow and phase.
    uint256 private constant LOGGED_TOPICS = 4;
    /// @dev The state machine's MAX_PAYLOAD_BYTES.
    uint256 private constant MOST_PAYLOAD = 8_192;
    /// @dev The data of `PhaseCompleted` with the longest result. Whoever starts an execution sends them, and gas for more might not be
    ///      paid back in full.
    uint256 private constant MOST_DATA = 16_608;

    /// @notice Events of earlier blocks are left out: from before the schedule was made, or while it was paused.
    uint64 public since;
    mapping(bytes32 payloadHash => Beginning) private _begun;
    /// @dev Written by the first restart, so that an event with one execution takes one storage slot.
    mapping(bytes32 payloadHash => uint64) private _firstStartedAt;
    mapping(bytes32 payloadHash => mapping(address aggregator => bool)) private _hasReplaced;

    constructor(IWorkflowStateMachine machine_) ScheduleAccount(machine_) {}

    /// @notice Starts an execution for an event. Its payload is (EVENT, emitter, transactionHash, index, topics, data).
    ///         Where that is too long, data of up to 16,608 bytes are told by their hash: the emitter is zero, and the data are
    ///         abi.encode(emitter, keccak256(data)).
    /// Requirements: it is one that the schedule waits for (OtherEvent), and none was started for it (AlreadyStarted); not paused
    /// (Paused); the workflow exists (NoWorkflow). For the owner and listed aggregators, deposit and day's limit suffice
    /// (DepositTooSmall, DailyLimitReached). Everybody else brings the fee (FeeNotPaid), in ether with the call or in a token by
    /// allowance, and gets nothing back: more than the fee becomes the schedule's.
    function start(Log calldata log) external payable nonReentrant returns (bytes32 executionId) {
        uint256 gasAtEntry = gasleft();
        (Terms memory own, uint256 least) = abi.decode(Clones.fetchCloneArgs(address(this)), (Terms, uint256));
        if (!_matches(own.topics, log.topics) || !_reaches(least, log.data)) revert OtherEvent();
        bytes memory payload = _payloadOf(own.emitter, log);
        if (_begun[keccak256(payload)].starter != address(0)) revert AlreadyStarted();
        return _run(own, log.transactionHash, payload, gasAtEntry);
    }

    /// @notice Starts another execution for an event whose latest one has ended without a result: it may have been started before
    ///         the event happened. A deadline that has passed counts also if nobody has told the state machine so.
    /// Requirements: as for `start`; the execution is the latest for its event, has ended, and no phase of it has completed; if it was
    /// cancelled, the caller is the owner; if it completed by skipping phases, the owner or a listed aggregator (NothingToRestart).
    /// Everybody else calls within `RESTART_WINDOW` of the event's first start (RestartWindowClosed).
    function restart(bytes32 executionId) external payable nonReentrant returns (bytes32 again) {
        uint256 gasAtEntry = gasleft();
        (bytes memory payload, uint64 firstStartedAt) = _prepareRestart(executionId);
        if (_runsOn(executionId)) revert NothingToRestart(executionId);
        Types.ExecutionStatus status = machine.getExecution(executionId).status;
        // Only the owner's `cancel` leaves an event's latest execution cancelled. Nobody else may undo that decision.
        if (status == Types.ExecutionStatus.CANCELLED && msg.sender != owner) revert NothingToRestart(executionId);
        if (!_isOwnerOrListed(msg.sender)) {
            // Phases may have been skipped because their conditions did not hold: a third party gets no second try at those.
            if (status != Types.ExecutionStatus.FAILED) revert NothingToRestart(executionId);
            uint64 closedAt = firstStartedAt + RESTART_WINDOW;
            if (block.timestamp > closedAt) revert RestartWindowClosed(closedAt);
        }
        return _runAgain(payload, gasAtEntry);
    }

    /// @notice Cancels an event's running execution and starts another. Operators reject an execution that started before its event,
    ///         which would otherwise hold the event up until all its attempts have timed out.
    /// Requirements: as for `start`; the execution is the latest for its event, still runs, and no phase of it has completed
    /// (NothingToRestart). The caller is the owner, or a listed aggregator that has not replaced an execution for this event yet.
    /// Once a CONDITIONAL or CONTINUOUS phase has started, an aggregator replaces only what a third party started (ReplacementNotAllowed).
    function replace(bytes32 executionId) external nonReentrant returns (bytes32 again) {
        uint256 gasAtEntry = gasleft();
        (bytes memory payload,) = _prepareRestart(executionId);
        if (!_runsOn(executionId)) revert NothingToRestart(executionId);
        if (msg.sender != owner) {
            bytes32 key = keccak256(payload);
            bool isProtected = _isOwnerOrListed(_begun[key].starter) && _hasProgressToLose(executionId);
            if (isProtected || _hasReplaced[key][msg.sender] || !_isOwnerOrListed(msg.sender)) {
                revert ReplacementNotAllowed(msg.sender);
            }
            _hasReplaced[key][msg.sender] = true;
        }
        machine.cancelExecution(executionId);
        return _runAgain(payload, gasAtEntry);
    }

    /// @notice Always refuses, since nothing is owed.
    function pay(bytes32 executionId, uint32) external pure {
        revert NothingOwed(executionId);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    function terms() public view returns (Terms memory) {
        return abi.decode(Clones.fetchCloneArgs(address(this)), (Terms));
    }

    /// @notice The first word of an event's data must be at least this; 0: any will do.
    function atLeast() external view returns (uint256 least) {
        (, least) = abi.decode(Clones.fetchCloneArgs(address(this)), (Terms, uint256));
    }

    /// @notice Who has started the latest execution for this event; zero: nobody has.
    /// @return starter The account.
    /// @return owed Always 0.
    function begun(Log calldata log) external view returns (address starter, uint96 owed) {
        return (_begun[keccak256(_payloadOf(terms().emitter, log))].starter, 0);
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _begin() internal override {
        since = uint64(block.number);
    }

    /// @dev Reverts unless the execution is the latest for its event and has no result.
    function _prepareRestart(bytes32 executionId) private returns (bytes memory payload, uint64 firstStartedAt) {
        Types.ExecutionView memory execution = machine.getExecution(executionId);
        payload = execution.payload;
        bytes32 key = keccak256(payload);
        bool isLatest = execution.initiator == address(this) && _begun[key].execution == uint96(uint256(executionId));
        if (!isLatest || _hasResult(execution)) revert NothingToRestart(executionId);
        if (_firstStartedAt[key] == 0) _firstStartedAt[key] = execution.startedAt;
        firstStartedAt = _firstStartedAt[key];
    }

    function _runAgain(bytes memory payload, uint256 gasAtEntry) private returns (bytes32) {
        (,, bytes32 transactionHash) = abi.decode(payload, (bytes32, address, bytes32));
        return _run(terms(), transactionHash, payload, gasAtEntry);
    }

    function _run(Terms memory own, bytes32 transactionHash, bytes memory payload, uint256 gasAtEntry)
        private
        returns (bytes32 executionId)
    {
        if (spending.isPaused || limits.runs == 0) revert Paused();
        bool isPaidFor = _isOwnerOrListed(msg.sender);
        uint256 spent;
        (executionId, spent) = _execute(own.creator, own.workflowName, payload, isPaidFor ? address(this) : msg.sender);
        _begun[keccak256(payload)] = Beginning(msg.sender, uint96(uint256(executionId)));
        spent = isPaidFor ? _settle(spent, gasAtEntry) : 0;
        emit Started(uint256(transactionHash), executionId, msg.sender, spent);
    }

    function _isOwnerOrListed(address account) private view returns (bool) {
        if (account == owner) return true;
        address[] memory aggregators = machine.aggregators();
        for (uint256 i = 0; i < aggregators.length; ++i) {
            if (aggregators[i] == account) return true;
        }
        return false;
    }

    /// @dev A trigger, an approval, an awaited event or a tick belongs to one execution, and may not come again.
    function _hasProgressToLose(bytes32 executionId) private view returns (bool) {
        uint32 phaseCount = machine.getExecution(executionId).phaseCount;
        for (uint32 i = 0; i < phaseCount; ++i) {
            Types.PhaseView memory phase = machine.getPhase(executionId, i);
            bool waits = phase.phaseType == Types.PhaseType.CONDITIONAL || phase.phaseType == Types.PhaseType.CONTINUOUS;
            if (waits && phase.status != Types.PhaseStatus.PENDING) return true;
        }
        return false;
    }

    function _hasResult(Types.ExecutionView memory execution) private view returns (bool) {
        for (uint32 i = 0; i < execution.phaseCount; ++i) {
            bool isResolved = execution.resolvedMask >> i & 1 == 1;
            if (isResolved && machine.getPhaseStatus(execution.executionId, i) == Types.PhaseStatus.COMPLETED) {
                return true;
            }
        }
        return false;
    }

    /// @dev The zero address logs nothing. Operators that don't know the second form therefore refuse it as an event that never happened.
    ///      With another first word they would work without looking for the event.
    function _payloadOf(address emitter, Log calldata log) private pure returns (bytes memory payload) {
        payload = abi.encode(EVENT, emitter, log.transactionHash, log.index, log.topics, log.data);
        if (payload.length <= MOST_PAYLOAD || log.data.length > MOST_DATA) return payload;
        bytes memory hashed = abi.encode(emitter, keccak256(log.data));
        return abi.encode(EVENT, address(0), log.transactionHash, log.index, log.topics, hashed);
    }

    /// @dev For each schedule a log has one valid form, so that it can't be started twice.
    function _matches(bytes32[] memory wanted, bytes32[] calldata topics) private pure returns (bool) {
        uint256 most = wanted.length > LOGGED_TOPICS ? wanted.length : LOGGED_TOPICS;
        if (topics.length < wanted.length || topics.length > most) return false;
        for (uint256 i = 0; i < wanted.length; ++i) {
            if (wanted[i] != 0 && wanted[i] != topics[i]) return false;
        }
        return true;
    }

    function _reaches(uint256 least, bytes calldata data) private pure returns (bool) {
        return least == 0 || (data.length >= 32 && uint256(bytes32(data)) >= least);
    }
}
