// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";

import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {GasPayments} from "../libraries/GasPayments.sol";
import {MachineViews} from "../libraries/MachineViews.sol";
import {ScheduleAccount} from "./ScheduleAccount.sol";

/// @title Schedule that executes a workflow for each matching event of a contract
/// @notice Anyone may start one execution per event. A contract cannot verify that a log was emitted, so operators
/// verify the event and reject executions for fabricated ones. They also reject an execution that started before its
/// event's block or more than a day after it. The schedule pays the fee and gas, in the same transaction, only if the
/// caller is its owner or an aggregator listed in the state machine. Other callers pay for themselves. A `runs` limit
/// of zero stops the schedule; other values have no effect.
/// @dev Deployed as a clone by `Schedules`. The terms and `atLeast` are immutable clone arguments.
contract EventSchedule is ScheduleAccount {
    /// @notice The immutable settings of an event schedule.
    /// @param creator The workflow's creator. The schedule executes the creator's latest workflow version with this
    /// name.
    /// @param emitter The contract whose events are watched.
    /// @param topics The topics to match, starting with the event signature. Zero is a wildcard, and
    /// `EXACTLY_ZERO` matches only zero.
    struct Terms {
        address creator;
        string workflowName;
        address emitter;
        bytes32[] topics;
    }

    /// @notice A log, identified by its transaction rather than its block, so that its identity survives a reorg.
    /// @param index The log's zero-based position within its transaction.
    struct Log {
        bytes32 transactionHash;
        uint32 index;
        bytes32[] topics;
        bytes data;
    }

    /// @notice Records the latest execution started for an event.
    /// @param execution The last 12 bytes of the execution ID.
    struct LatestStart {
        address starter;
        uint96 execution;
    }

    /// @notice The log does not match the schedule's filter. See `terms` and `atLeast`.
    error OtherEvent();
    /// @notice An execution has already been started for this event. If it ends without a result, call `restart`.
    error AlreadyStarted();
    /// @notice The execution is not the latest for its event, has a completed phase, or has a status in which this
    /// caller may not restart it. See `restart` and `replace`.
    error NothingToRestart(bytes32 executionId);
    /// @notice The window in which anyone may restart this event has closed. Ask the schedule's owner to restart it.
    error RestartWindowClosed(uint64 closedAt);
    /// @notice The caller may not replace this running execution, but the owner may. See `replace` for the rules for
    /// listed aggregators.
    error ReplacementNotAllowed(address caller);
    /// @notice There is nothing to pay, because the schedule reimburses a caller when the execution starts.
    error NothingOwed(bytes32 executionId);

    /// @notice Never emitted by this version, which reimburses starts immediately. Earlier versions emit it when they
    /// pay for a start.
    event Paid(bytes32 indexed executionId, address starter, uint256 amount);

    /// @notice The first word of an event payload. It tells operators to verify that the event was emitted.
    bytes32 public constant EVENT = keccak256("Hourglass event");
    /// @notice Stands for the value zero in `Terms.topics`, as in a filter for transfers to the zero address.
    bytes32 public constant EXACTLY_ZERO = keccak256("Hourglass zero topic");
    /// @notice The number of seconds after an event's first start during which anyone may restart it. The window is
    /// limited because a restart gets the highest execution number, so consumers treat its result as the latest.
    uint64 public constant RESTART_WINDOW = 1 hours;
    /// @dev The EVM's maximum number of topics per log. Schedules that watch phase results match more, because their
    /// logs are extended with the workflow and phase.
    uint256 private constant LOGGED_TOPICS = 4;
    /// @dev Equals the state machine's MAX_PAYLOAD_BYTES.
    uint256 private constant MAX_PAYLOAD_BYTES = 8_192;
    /// @dev The data length of a `PhaseCompleted` event with the longest result. The caller sends event data as
    /// calldata, and the gas for longer data might not be fully reimbursed.
    uint256 private constant MAX_EVENT_DATA_BYTES = 16_608;

    /// @notice The first block whose events count: the block in which the schedule was created or last resumed.
    uint64 public since;
    mapping(bytes32 payloadHash => LatestStart) private _begun;
    /// @dev The time of an event's first start. Written only on the first restart, so that an event with one execution
    /// uses one storage slot.
    mapping(bytes32 payloadHash => uint64) private _firstStartedAt;
    mapping(bytes32 payloadHash => mapping(address aggregator => bool)) private _hasReplaced;

    constructor(IWorkflowStateMachine machine_) ScheduleAccount(machine_) {}

    /// @notice Starts an execution for an event, with the payload (EVENT, emitter, transactionHash, index, topics,
    /// data). If that payload is too long and the data is at most 16,608 bytes, the data is hashed: the emitter field
    /// is zero, and the data field is abi.encode(emitter, keccak256(data)).
    /// Requirements: the log matches the filter (OtherEvent) and has no execution yet (AlreadyStarted); the schedule is
    /// not paused (Paused); the workflow exists (NoWorkflow). For the owner and listed aggregators, the deposit and
    /// daily limit cover the cost (DepositTooSmall, DailyLimitReached). Other callers pay the fee in ether or through a
    /// token allowance (FeeNotPaid) and are not reimbursed; the schedule keeps any excess ether.
    function start(Log calldata log) external payable nonReentrant returns (bytes32 executionId) {
        uint256 gasAtEntry = gasleft();
        (Terms memory config, uint256 least) = abi.decode(Clones.fetchCloneArgs(address(this)), (Terms, uint256));
        if (!_matches(config.topics, log.topics) || !_meetsMinimum(least, log.data)) revert OtherEvent();
        bytes memory payload = _payloadOf(config.emitter, log);
        if (_begun[keccak256(payload)].starter != address(0)) revert AlreadyStarted();
        bytes calldata data = GasPayments.paidCalldata(abi.encodeCall(this.start, (log)));
        return _run(config, log.transactionHash, payload, gasAtEntry, data);
    }

    /// @notice Starts a new execution for an event whose latest execution ended without a result, for example because
    /// it was started before the event was emitted. Phases that are past their deadline are timed out first.
    /// Requirements: as for `start`; the execution is the latest for its event, has ended, and has no completed phase.
    /// Only the owner may restart a cancelled execution, and only the owner or a listed aggregator one that completed
    /// by skipping its phases (NothingToRestart). Other callers must call within `RESTART_WINDOW` of the event's first
    /// start (RestartWindowClosed).
    function restart(bytes32 executionId) external payable nonReentrant returns (bytes32 again) {
        uint256 gasAtEntry = gasleft();
        (bytes memory payload, uint64 firstStartedAt) = _prepareRestart(executionId);
        if (_timeOutAndCheckRunning(executionId)) revert NothingToRestart(executionId);
        Types.ExecutionStatus status = machine.getExecution(executionId).status;
        // Only the owner's `cancel` leaves an event's latest execution cancelled, and only the owner may reverse that
        // decision.
        if (status == Types.ExecutionStatus.CANCELLED && msg.sender != owner) revert NothingToRestart(executionId);
        if (!_isOwnerOrListed(msg.sender)) {
            // The phases may have been skipped because their conditions were not met. A third party may not retry such
            // an execution.
            if (status != Types.ExecutionStatus.FAILED) revert NothingToRestart(executionId);
            uint64 closedAt = firstStartedAt + RESTART_WINDOW;
            if (block.timestamp > closedAt) revert RestartWindowClosed(closedAt);
        }
        return _rerun(payload, gasAtEntry);
    }

    /// @notice Cancels an event's running execution and starts a new one. Operators reject an execution that started
    /// before its event, and without this function such an execution would block the event until all its attempts time
    /// out.
    /// Requirements: as for `start`; the execution is the latest for its event, is running, and has no completed phase
    /// (NothingToRestart). The caller is the owner, or a listed aggregator that has not yet replaced an execution for
    /// this event. Once a CONDITIONAL or CONTINUOUS phase has started, an aggregator may replace only executions
    /// started by third parties (ReplacementNotAllowed).
    function replace(bytes32 executionId) external nonReentrant returns (bytes32 again) {
        uint256 gasAtEntry = gasleft();
        (bytes memory payload,) = _prepareRestart(executionId);
        if (!_timeOutAndCheckRunning(executionId)) revert NothingToRestart(executionId);
        if (msg.sender != owner) {
            bytes32 key = keccak256(payload);
            bool isProtected = _isOwnerOrListed(_begun[key].starter) && _hasProgressToLose(executionId);
            if (isProtected || _hasReplaced[key][msg.sender] || !_isOwnerOrListed(msg.sender)) {
                revert ReplacementNotAllowed(msg.sender);
            }
            _hasReplaced[key][msg.sender] = true;
        }
        _cancel(executionId);
        return _rerun(payload, gasAtEntry);
    }

    /// @notice Always reverts with NothingOwed, because starts are reimbursed immediately.
    function pay(bytes32 executionId, uint32) external pure {
        revert NothingOwed(executionId);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    function terms() public view returns (Terms memory) {
        return abi.decode(Clones.fetchCloneArgs(address(this)), (Terms));
    }

    /// @notice Returns the minimum value of an event's first data word, or 0 if there is no minimum.
    function atLeast() external view returns (uint256 least) {
        (, least) = abi.decode(Clones.fetchCloneArgs(address(this)), (Terms, uint256));
    }

    /// @notice Returns the account that started the latest execution for an event.
    /// @return starter The account, or zero if the event has no execution.
    /// @return owed Always 0.
    function begun(Log calldata log) external view returns (address starter, uint96 owed) {
        return (_begun[keccak256(_payloadOf(terms().emitter, log))].starter, 0);
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _activate() internal override {
        since = uint64(block.number);
    }

    /// @dev Reverts unless the execution is the latest for its event and has no result. Records the time of the event's
    /// first start.
    function _prepareRestart(bytes32 executionId) private returns (bytes memory payload, uint64 firstStartedAt) {
        Types.ExecutionView memory execution = machine.getExecution(executionId);
        payload = execution.payload;
        bytes32 key = keccak256(payload);
        bool isLatest = execution.initiator == address(this) && _begun[key].execution == uint96(uint256(executionId));
        if (!isLatest || _hasResult(execution)) revert NothingToRestart(executionId);
        if (_firstStartedAt[key] == 0) _firstStartedAt[key] = execution.startedAt;
        firstStartedAt = _firstStartedAt[key];
    }

    /// @dev Pays for the calldata of a selector and an execution ID.
    function _rerun(bytes memory payload, uint256 gasAtEntry) private returns (bytes32) {
        (,, bytes32 transactionHash) = abi.decode(payload, (bytes32, address, bytes32));
        return _run(terms(), transactionHash, payload, gasAtEntry, msg.data[:36]);
    }

    function _run(
        Terms memory config,
        bytes32 transactionHash,
        bytes memory payload,
        uint256 gasAtEntry,
        bytes calldata data
    ) private returns (bytes32 executionId) {
        if (spending.isPaused || limits.runs == 0) revert Paused();
        bool isPaidFor = _isOwnerOrListed(msg.sender);
        uint256 spent;
        (executionId, spent) =
            _execute(config.creator, config.workflowName, payload, isPaidFor ? address(this) : msg.sender);
        _begun[keccak256(payload)] = LatestStart(msg.sender, uint96(uint256(executionId)));
        spent = isPaidFor ? _settle(spent, gasAtEntry, data, false) : 0;
        emit Started(uint256(transactionHash), executionId, msg.sender, spent);
    }

    /// @dev Returns true if a CONDITIONAL or CONTINUOUS phase has started. Its triggers, approvals, events and ticks
    /// are tied to this execution and may not recur.
    function _hasProgressToLose(bytes32 executionId) private view returns (bool) {
        (, uint256 phaseCount,) = MachineViews.executionSummary(machine, executionId);
        for (uint32 i = 0; i < phaseCount; ++i) {
            (Types.PhaseType phaseType, Types.PhaseStatus status,) = MachineViews.phaseSummary(machine, executionId, i);
            bool waits = phaseType == Types.PhaseType.CONDITIONAL || phaseType == Types.PhaseType.CONTINUOUS;
            if (waits && status != Types.PhaseStatus.PENDING) return true;
        }
        return false;
    }

    function _hasResult(Types.ExecutionView memory execution) private view returns (bool) {
        for (uint32 i = 0; i < execution.phaseCount; ++i) {
            bool isResolved = execution.resolvedMask >> i & 1 == 1;
            if (isResolved && MachineViews.hasStatus(machine, execution.executionId, i, Types.PhaseStatus.COMPLETED)) {
                return true;
            }
        }
        return false;
    }

    /// @dev Builds the payload for an event. The hashed form uses the zero address as emitter, which emits no logs, so
    /// operators that do not support that form reject it as a fabricated event. With a different first word, they would
    /// instead skip event verification.
    function _payloadOf(address emitter, Log calldata log) private pure returns (bytes memory payload) {
        payload = abi.encode(EVENT, emitter, log.transactionHash, log.index, log.topics, log.data);
        if (payload.length <= MAX_PAYLOAD_BYTES || log.data.length > MAX_EVENT_DATA_BYTES) return payload;
        bytes memory hashed = abi.encode(emitter, keccak256(log.data));
        return abi.encode(EVENT, address(0), log.transactionHash, log.index, log.topics, hashed);
    }

    /// @dev Returns true if the topics match the filter. A log has only one valid form per schedule, so it cannot be
    /// started twice.
    function _matches(bytes32[] memory wanted, bytes32[] calldata topics) private pure returns (bool) {
        uint256 most = wanted.length > LOGGED_TOPICS ? wanted.length : LOGGED_TOPICS;
        if (topics.length < wanted.length || topics.length > most) return false;
        for (uint256 i = 0; i < wanted.length; ++i) {
            bytes32 topic = wanted[i];
            if (topic != 0 && topics[i] != (topic == EXACTLY_ZERO ? bytes32(0) : topic)) return false;
        }
        return true;
    }

    function _meetsMinimum(uint256 least, bytes calldata data) private pure returns (bool) {
        return least == 0 || (data.length >= 32 && uint256(bytes32(data)) >= least);
    }
}
