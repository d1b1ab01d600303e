// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "../interfaces/IWorkflowStateMachine.sol";
import {StreamPlans} from "../libraries/StreamPlans.sol";
import {ScheduleAccount} from "./ScheduleAccount.sol";

/// @title The view of `Deliveries` that names a creator's trusted starters
interface IStarterList {
    function startsFor(address creator, address starter) external view returns (bool);
}

/// @title The view of `Schedules` that names a schedule's owner
interface IScheduleOwners {
    function ownerOf(address account) external view returns (address);
}

/// @title Account that restarts its owner's streams under a newer operator table
/// @notice An execution keeps its operator table, which a chain can disable or skip. This chain cannot see another
/// chain's tables, so the account does not ask why a stream is renewed. It allows one start for each stream and new
/// table of one of its operator sets, within the owner's limits. A `runs` limit of zero stops the account; other values
/// have no effect.
/// @dev Deployed as a clone by `Renewals`. Operators serve its executions once the owner trusts it as a starter.
contract RenewalAccount is ScheduleAccount {
    /// @dev The table of one phase. The timestamp is zero until the phase starts.
    struct Table {
        bytes32 operatorSet;
        uint32 timestamp;
    }

    /// @notice Only the owner and the state machine's listed aggregators may renew a stream.
    error RenewalNotAllowed(address caller);
    /// @notice The execution is not a running stream that the owner authorized, or its workflow's latest version has a
    /// phase that is not a stream. Name an execution that neither this account nor an event started.
    error NotRenewable(bytes32 executionId);
    /// @notice The stream has already had an execution under the latest table of each of its operator sets. Wait for a
    /// newer table.
    error NoNewerTable();
    /// @notice The calldata has extra bytes, whose gas the owner would pay. Send only the selector and the argument.
    error PaddedCalldata(uint256 length);

    /// @notice Emitted when `executionId` is started to take over from `original` under the table `referenceTimestamp`.
    /// @param spent The wei that the account spent on gas and ether fees.
    event Renewed(
        bytes32 indexed original, bytes32 indexed executionId, uint32 referenceTimestamp, address caller, uint256 spent
    );

    /// @dev The first word of the payloads that an `EventSchedule` builds.
    bytes32 private constant EVENT = keccak256("Hourglass event");

    IStarterList public immutable deliveries;
    IScheduleOwners public immutable schedules;

    /// @notice The reference timestamp of an operator set's table at a stream's latest renewal. The keys are
    /// `keccak256(abi.encode(name, payload))` and `keccak256(abi.encode(avs, operatorSetId))`.
    mapping(bytes32 stream => mapping(bytes32 operatorSet => uint32)) public renewedUnder;

    constructor(IWorkflowStateMachine machine_, IStarterList deliveries_, IScheduleOwners schedules_)
        ScheduleAccount(machine_)
    {
        (deliveries, schedules) = (deliveries_, schedules_);
    }

    /// @notice Executes the latest version of a running stream's workflow with the same payload, and reimburses the
    /// caller's gas. The original keeps running, because its proofs may be valid on some chains.
    /// Requirements: the caller is the owner, or a listed aggregator in its own transaction (RenewalNotAllowed); the
    /// account is not paused (Paused); the owner registered the workflow and authorized the original (NotRenewable);
    /// one of the original's operator sets has a table that is newer than those of the original and of the stream's
    /// last renewal (NoNewerTable); the deposit and daily limit cover the cost (DepositTooSmall, DailyLimitReached);
    /// the calldata has no extra bytes (PaddedCalldata).
    function renew(bytes32 original) external nonReentrant returns (bytes32 executionId) {
        uint256 gasAtEntry = gasleft();
        if (msg.data.length != 36) revert PaddedCalldata(msg.data.length);
        // The fee vault recognizes a renewal by the transaction's sender. An aggregator with code (EIP-7702) could
        // otherwise renew in another account's transaction, and earn from it.
        bool isRelayed = msg.sender != tx.origin && msg.sender != owner;
        if (isRelayed || !_isOwnerOrListed(msg.sender)) revert RenewalNotAllowed(msg.sender);
        if (spending.isPaused || limits.runs == 0) revert Paused();
        Types.ExecutionView memory old = machine.getExecution(original);
        Types.WorkflowView memory workflow = machine.getWorkflow(old.workflowId);
        bool isOwn = workflow.creator == owner && _actsForOwner(old.initiator) && bytes32(old.payload) != EVENT;
        if (!isOwn || !_isRunningOnTime(original) || !_hasOnlyStreams(old.workflowId)) revert NotRenewable(original);

        uint256 fee;
        (executionId, fee) = _execute(owner, workflow.name, old.payload, address(this));
        // The state machine has now chosen the version and the tables.
        Types.ExecutionView memory started = machine.getExecution(executionId);
        if (started.workflowId != old.workflowId && !_hasOnlyStreams(started.workflowId)) {
            revert NotRenewable(original);
        }
        bytes32 stream = keccak256(abi.encode(workflow.name, old.payload));
        uint32 table = _recordNewTables(stream, _tablesOf(old), _tablesOf(started));
        if (table == 0) revert NoNewerTable();
        emit Renewed(original, executionId, table, msg.sender, _settle(fee, gasAtEntry, msg.data, false));
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _activate() internal override {}

    /// @dev Applies the operators' rule for streams. It excludes this account, so that renewals cannot keep a stream
    /// alive after its owner has stopped starting it.
    function _actsForOwner(address initiator) private view returns (bool) {
        if (initiator == address(this)) return false;
        if (initiator == owner || deliveries.startsFor(owner, initiator)) return true;
        address scheduleOwner = schedules.ownerOf(initiator);
        return scheduleOwner == owner || deliveries.startsFor(owner, scheduleOwner);
    }

    /// @dev A new execution would repeat the effects of any other phase.
    function _hasOnlyStreams(bytes32 workflowId) private view returns (bool) {
        Types.PhaseDefinition[] memory phases = machine.getWorkflowPhases(workflowId);
        for (uint256 i = 0; i < phases.length; ++i) {
            if (StreamPlans.intervalOf(phases[i]) == 0) return false;
        }
        return true;
    }

    /// @dev Records the tables that are new to the stream, and returns the newest, or zero if there is none. Each
    /// operator set counts separately, because the tables of one timestamp arrive in separate transactions.
    function _recordNewTables(bytes32 stream, Table[] memory old, Table[] memory started)
        private
        returns (uint32 newest)
    {
        for (uint256 i = 0; i < started.length; ++i) {
            Table memory table = started[i];
            uint32 replaced = _newestOf(old, table.operatorSet);
            if (replaced == 0 || table.timestamp <= replaced) continue;
            if (table.timestamp <= renewedUnder[stream][table.operatorSet]) continue;
            renewedUnder[stream][table.operatorSet] = table.timestamp;
            if (table.timestamp > newest) newest = table.timestamp;
        }
    }

    function _newestOf(Table[] memory tables, bytes32 operatorSet) private pure returns (uint32 newest) {
        for (uint256 i = 0; i < tables.length; ++i) {
            if (tables[i].operatorSet == operatorSet && tables[i].timestamp > newest) newest = tables[i].timestamp;
        }
    }

    function _tablesOf(Types.ExecutionView memory execution) private view returns (Table[] memory tables) {
        tables = new Table[](execution.phaseCount);
        for (uint32 i = 0; i < execution.phaseCount; ++i) {
            Types.PhaseView memory phase = machine.getPhase(execution.executionId, i);
            tables[i] = Table(keccak256(abi.encode(phase.avs, phase.operatorSetId)), phase.referenceTimestamp);
        }
    }
}
