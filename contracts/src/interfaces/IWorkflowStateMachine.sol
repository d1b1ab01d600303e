// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IBN254CertificateVerifierErrors} from "./IBN254CertificateVerifier.sol";
import {IECDSACertificateVerifierErrors} from "./IECDSACertificateVerifier.sol";

/// @title Data types of the workflow state machine
interface IWorkflowStateMachineTypes {
    /// @notice Determines how operators produce a phase's result. The order must never change.
    enum PhaseType {
        IMMEDIATE,
        COORDINATION,
        CONTINUOUS,
        CONDITIONAL,
        AGGREGATION
    }

    /// @notice The status of a phase within an execution. The order must never change.
    enum PhaseStatus {
        PENDING,
        ACTIVE,
        COMPLETED,
        FAILED,
        CONDITIONAL_WAITING,
        TIMED_OUT,
        SKIPPED
    }

    /// @notice The status of an execution.
    enum ExecutionStatus {
        NONE,
        RUNNING,
        COMPLETED,
        FAILED,
        CANCELLED
    }

    /// @notice Determines what happens when a phase has used all its attempts or cannot start.
    enum FailurePolicy {
        FAIL_EXECUTION,
        CONTINUE,
        FALLBACK
    }

    /// @notice Determines who establishes that a conditional phase's condition holds: the operators or a trigger
    /// source.
    enum TriggerMode {
        OPERATORS,
        SOURCE
    }

    /// @notice The curve of an operator set's keys. The values match EigenLayer's and must never change.
    enum CurveType {
        NONE,
        ECDSA,
        BN254
    }

    /// @notice The definition of one phase of a workflow. The field order must never change.
    /// @param timeout Seconds from the start of an attempt to its deadline.
    /// @param dependencies Indices of the phases that must finish first. The dependency graph must be acyclic.
    /// @param operatorSetId The ID of the operator set that executes the phase.
    /// @param requiredStake The minimum total stake (first stake weight type) that the set must have when the phase
    /// starts.
    /// @param triggerCondition The condition of a CONDITIONAL phase, encoded as in ITriggerConditions. Empty for other
    /// types.
    /// @param metadata For CONTINUOUS phases, abi.encode(interval, updates), optionally with the reducer's name. The
    /// contract does not interpret the metadata of other types.
    /// @param consensusThreshold The share of stake that must sign, from 1 to 10,000 basis points. CONTINUOUS and
    /// CONDITIONAL phases also allow 0, which accepts any positive stake.
    struct PhaseDefinition {
        string name;
        PhaseType phaseType;
        uint32 timeout;
        uint32[] dependencies;
        bytes triggerCondition;
        uint32 operatorSetId;
        bytes metadata;
        uint256 requiredStake;
        uint16 consensusThreshold;
    }

    /// @notice Optional settings of a phase. `registerWorkflow` sets all of them to zero.
    /// @param avs The AVS that owns the phase's operator set. Zero means the state machine's own AVS.
    /// @param maxAttempts The maximum number of attempts, each with the full timeout. 0 is treated as 1.
    /// @param fallbackPhase With the FALLBACK policy, the phase that runs if this phase fails; otherwise 0. A fallback
    /// has the same dependencies, has no dependents of its own, and serves only one phase. Dependents of the failed
    /// phase receive the fallback's result.
    /// @param triggerMode For CONDITIONAL phases. With OPERATORS, operators evaluate the condition and sign only if it
    /// holds. With SOURCE, a trigger source calls `trigger`.
    /// @param skipIfUnmet For CONDITIONAL phases. Marks the phase SKIPPED if its condition is not met by the deadline,
    /// and its dependents continue without its result. If dependency results make the condition false, the phase is
    /// skipped immediately; if they make it true, a phase in OPERATORS mode is never skipped.
    struct PhaseOptions {
        address avs;
        uint8 maxAttempts;
        FailurePolicy onFailure;
        uint32 fallbackPhase;
        TriggerMode triggerMode;
        bool skipIfUnmet;
    }

    /// @notice A registered workflow, without its phases.
    /// @param definitionHash The hash that operators compare with their local workflow code. It is
    /// keccak256(abi.encode(name, phases)) if all options are zero, and keccak256(abi.encode(name, phases, options,
    /// executionTimeout)) otherwise.
    /// @param executionTimeout Seconds from an execution's start to its overall deadline, or 0 for no deadline.
    struct WorkflowView {
        bytes32 workflowId;
        address creator;
        uint32 version;
        uint64 creationTime;
        bytes32 definitionHash;
        address avs;
        uint32 executionTimeout;
        string name;
        address[] authorizedTriggers;
    }

    /// @notice A snapshot of one execution of a workflow.
    /// @param asOf The timestamp of the block at which the snapshot was read.
    /// @param deadline The last timestamp at which any phase accepts a result, or 0 for no deadline.
    /// @param resolvedMask Bitmask of the phases that no longer block their dependents (bit i is phase i): completed,
    /// skipped, or failed with a policy that lets the execution continue.
    struct ExecutionView {
        uint64 asOf;
        bytes32 executionId;
        bytes32 workflowId;
        address initiator;
        ExecutionStatus status;
        uint64 startedAt;
        uint64 deadline;
        uint32 phaseCount;
        uint64 resolvedMask;
        bytes payload;
    }

    /// @notice A snapshot of one phase of an execution, with everything that an operator needs to validate a request.
    /// @param asOf The timestamp of the block at which the snapshot was read.
    /// @param deadline The last timestamp at which the attempt accepts a result.
    /// @param blockNumber The number of the block at which the snapshot was read.
    /// @param startedBlock The block in which the attempt started, or 0 if an older release of the contract started it.
    /// @param inputsHash The hash of the phase's inputs, fixed when the attempt started or was triggered.
    /// @param result Empty until the phase completes. Also empty if only the hash is stored, which applies to results
    /// longer than MAX_STORED_RESULT_BYTES, or longer than 32 bytes in a phase passed to `storeHashesOnly`.
    /// @param resultHash The keccak256 hash of the result, or zero until the phase completes.
    /// @param aggregators The aggregators that may propose, in the base order of the leader rotation.
    /// @param curve Selects the verifier that holds the operator set's tables and verifies its certificates.
    struct PhaseView {
        uint64 asOf;
        ExecutionStatus executionStatus;
        bytes32 workflowId;
        bytes32 definitionHash;
        PhaseType phaseType;
        PhaseStatus status;
        uint32 attempt;
        address avs;
        uint32 operatorSetId;
        uint16 consensusThreshold;
        uint32 referenceTimestamp;
        uint64 startedAt;
        uint64 deadline;
        uint64 blockNumber;
        uint64 startedBlock;
        bytes32 inputsHash;
        bytes result;
        bytes32 resultHash;
        address[] aggregators;
        CurveType curve;
    }

    /// @notice One call to this contract within a `batch`, with its own gas limit.
    struct BatchedCall {
        uint256 gasLimit;
        bytes data;
    }

    /// @notice The outcome of one call within a `batch`.
    /// @param gasUsed The call's gas use, excluding the transaction's intrinsic gas and calldata cost.
    struct BatchedOutcome {
        bool succeeded;
        uint256 gasUsed;
    }
}

/// @title Events of the workflow state machine
interface IWorkflowStateMachineEvents is IWorkflowStateMachineTypes {
    event WorkflowRegistered(
        bytes32 indexed workflowId, address indexed creator, string name, uint32 version, bytes32 definitionHash
    );
    event WorkflowExecutionStarted(
        bytes32 indexed executionId, bytes32 indexed workflowId, address indexed initiator, bytes payload
    );
    event PhaseStarted(
        bytes32 indexed executionId,
        uint32 indexed phaseIndex,
        uint32 attempt,
        address avs,
        uint32 operatorSetId,
        uint32 referenceTimestamp,
        uint64 deadline,
        bytes32 inputsHash
    );
    /// @notice Emitted when an attempt of a CONDITIONAL phase starts to wait for `trigger`. The phase accepts no result
    /// until it is triggered.
    event ConditionalTriggerSet(
        bytes32 indexed executionId,
        uint32 indexed phaseIndex,
        uint32 attempt,
        address avs,
        uint32 operatorSetId,
        uint32 referenceTimestamp,
        uint64 deadline,
        bytes32 inputsHash
    );
    /// @notice Emitted when `source` triggers a conditional phase. `data` becomes part of the phase's inputs.
    event ConditionalTriggerActivated(
        bytes32 indexed executionId,
        uint32 indexed phaseIndex,
        uint32 attempt,
        address indexed source,
        bytes data,
        bytes32 inputsHash
    );
    /// @notice Emitted when a phase's certified result is accepted.
    /// @param result The full result, even if the contract stores only its hash.
    event PhaseCompleted(
        bytes32 indexed executionId,
        uint32 indexed phaseIndex,
        uint32 attempt,
        uint32 round,
        bytes result,
        uint256 signedWeight,
        uint256 totalWeight,
        address submitter
    );
    /// @notice Emitted when a phase cannot start.
    /// @param errorSelector The selector of the error that prevented the start. TriggerNotMet means that dependency
    /// results make the phase's condition false.
    event PhaseFailed(bytes32 indexed executionId, uint32 indexed phaseIndex, uint32 attempt, bytes4 errorSelector);
    event PhaseTimedOut(bytes32 indexed executionId, uint32 indexed phaseIndex, uint32 attempt, uint64 deadline);
    /// @notice Emitted when a conditional phase is skipped because its condition was not met by the deadline, or
    /// because dependency results make it false. The execution continues.
    event PhaseSkipped(bytes32 indexed executionId, uint32 indexed phaseIndex, uint32 attempt);
    /// @notice Emitted when a phase fails permanently and `fallbackPhase` starts in its place.
    event PhaseFellBack(bytes32 indexed executionId, uint32 indexed phaseIndex, uint32 fallbackPhase);
    /// @notice Emitted when a phase fails permanently and its dependents continue without its result.
    event PhaseGivenUp(bytes32 indexed executionId, uint32 indexed phaseIndex);
    event WorkflowCompleted(bytes32 indexed executionId);
    event WorkflowFailed(bytes32 indexed executionId, uint32 phaseIndex);
    event WorkflowCreatorAuthorized(address indexed creator, bool authorized);
    event WorkflowCancelled(bytes32 indexed executionId, address indexed initiator);
    event TriggerSourceAuthorized(address indexed source, bool authorized);
    event AggregatorsSet(address[] aggregators);
    event FeeVaultSet(address feeVault);
    event EcdsaVerifierSet(address verifier);
    event Bn254EndSet(uint32 lastSecond);
    event MaxTableAgeSet(uint32 age);
    /// @notice Emitted when one call in a batch reverts. The other calls are not affected.
    /// @param index The call's zero-based position in the batch.
    /// @param reason The revert data, truncated to 256 bytes.
    event BatchedCallReverted(uint256 index, bytes reason);
}

/// @title Errors of the workflow state machine
/// @dev Includes the certificate verifiers' errors, which bubble up through the state machine.
interface IWorkflowStateMachineErrors is
    IWorkflowStateMachineTypes,
    IBN254CertificateVerifierErrors,
    IECDSACertificateVerifierErrors
{
    // Configuration

    /// @notice A required address is zero. Pass a non-zero address.
    error ZeroAddress();
    /// @notice There is no contract at this address. Deploy the contract first, or correct the address.
    error NoContract(address account);
    /// @notice The ECDSA verifier is already set. It cannot be replaced, because operators sign in its EIP-712 domain.
    error EcdsaVerifierAlreadySet(address verifier);
    /// @notice The contract has no EIP-712 domain separator. Pass the address of the ECDSA verifier, not the BN254
    /// verifier.
    error NotAnEcdsaVerifier(address account);
    /// @notice The cutoff time for BN254 certificates has passed. Register the workflow with an operator set that uses
    /// ECDSA keys.
    error Bn254Ended(uint32 lastSecond, uint64 actual);
    /// @notice The aggregator list is empty or too long. Pass 1 to `maximum` aggregators.
    error AggregatorCountOutOfRange(uint256 maximum, uint256 actual);
    /// @notice An aggregator appears twice in the list. Remove the duplicate.
    error DuplicateAggregator(address aggregator);

    // Definitions

    /// @notice The workflow name is empty or too long. Use 1 to `maximum` bytes.
    error NameLengthOutOfRange(uint256 maximum, uint256 actual);
    /// @notice The workflow has no phases or too many. Use 1 to `maximum` phases, and split larger workflows.
    error PhaseCountOutOfRange(uint256 maximum, uint256 actual);
    /// @notice The workflow lists too many trigger sources. List a contract that forwards calls from several sources
    /// instead.
    error TooManyTriggers(uint256 maximum, uint256 actual);
    /// @notice A phase name is empty or too long. Use 1 to `maximum` bytes.
    error PhaseNameLengthOutOfRange(uint32 phaseIndex, uint256 maximum, uint256 actual);
    /// @notice Two phases have the same name. Rename one of them.
    error DuplicatePhaseName(uint32 phaseIndex, uint32 firstIndex);
    /// @notice A phase's timeout is out of range. Use 1 to `maximum` seconds.
    error TimeoutOutOfRange(uint32 phaseIndex, uint32 maximum, uint32 actual);
    /// @notice The threshold exceeds `maximum` basis points, or is 0 in a phase type that requires a positive
    /// threshold. Change the phase's threshold.
    error ThresholdOutOfRange(uint32 phaseIndex, uint16 maximum, uint16 actual);
    /// @notice The phase's metadata is too large. Store the data off-chain and include its hash.
    error MetadataTooLarge(uint32 phaseIndex, uint256 maximum, uint256 actual);
    /// @notice Only CONDITIONAL phases can have a trigger condition. Remove the condition, or change the phase type.
    error TriggerConditionNotSupported(uint32 phaseIndex, PhaseType phaseType);
    /// @notice A CONDITIONAL phase has no trigger condition. Set a condition; the type NONE is allowed.
    error TriggerConditionMissing(uint32 phaseIndex);
    /// @notice The metadata of a CONTINUOUS phase must be exactly abi.encode(interval, updates[, reducer]).
    error ContinuousMetadataMalformed(uint32 phaseIndex);
    /// @notice The tick interval is out of range. Use 1 to `maximum` seconds.
    error IntervalOutOfRange(uint32 phaseIndex, uint32 maximum, uint256 actual);
    /// @notice The CONTINUOUS phase has more than `maximum` ticks. Use fewer ticks or a longer interval.
    error TooManyTicks(uint32 phaseIndex, uint256 maximum, uint256 actual);
    /// @notice The last tick is due `lastDue` seconds after the start, which is not before the deadline. Increase the
    /// timeout, or use fewer ticks.
    error TicksDoNotFit(uint32 phaseIndex, uint32 timeout, uint256 lastDue);
    /// @notice The number of options differs from the number of phases. Pass one PhaseOptions per phase, even if all
    /// fields are zero.
    error OptionCountMismatch(uint256 expected, uint256 actual);
    /// @notice The phase allows too many attempts. Set `maxAttempts` to at most `maximum`.
    error AttemptsOutOfRange(uint32 phaseIndex, uint8 maximum, uint8 actual);
    /// @notice `triggerMode` and `skipIfUnmet` apply only to CONDITIONAL phases. Leave them zero, or change the phase
    /// type.
    error OptionNotSupported(uint32 phaseIndex, PhaseType phaseType);
    /// @notice `fallbackPhase` is out of range, refers to the phase itself, or is set without the FALLBACK policy. Use
    /// another phase's index with FALLBACK, and 0 with other policies.
    error FallbackOutOfRange(uint32 phaseIndex, uint32 fallbackPhase, uint256 phaseCount);
    /// @notice A fallback phase has different dependencies than the phase that it replaces. Give both the same
    /// dependencies.
    error FallbackDependenciesDiffer(uint32 phaseIndex, uint32 fallbackPhase);
    /// @notice Two phases share a fallback phase. Define a separate fallback for each.
    error FallbackShared(uint32 fallbackPhase, uint32 firstIndex, uint32 secondIndex);
    /// @notice A phase depends on a fallback phase. Depend on the primary phase instead; a fallback's result replaces
    /// the primary's.
    error FallbackIsDependency(uint32 fallbackPhase, uint32 dependentIndex);
    /// @notice The fallback phases form a cycle. Give the last fallback a different failure policy.
    /// @param phaseIndex The lowest phase index in the cycle.
    error FallbackCycle(uint32 phaseIndex);
    /// @notice The execution timeout is too long. Use at most `maximum` seconds, or 0 for no deadline.
    error ExecutionTimeoutOutOfRange(uint32 maximum, uint32 actual);
    /// @notice The phase's timeout exceeds the staleness period of its operator set's tables. Shorten the timeout, or
    /// increase the staleness period.
    error TimeoutExceedsStaleness(uint32 phaseIndex, uint32 maxStaleness, uint32 timeout);
    /// @notice Both the BN254 and the ECDSA verifier have a table for this operator set, so its curve is ambiguous. Use
    /// another operator set.
    error CurveAmbiguous(address avs, uint32 operatorSetId);
    /// @notice A dependency index is outside the workflow. Correct the index.
    error DependencyOutOfRange(uint32 phaseIndex, uint32 dependency, uint256 phaseCount);
    /// @notice A phase depends on itself. Remove that dependency.
    error SelfDependency(uint32 phaseIndex);
    /// @notice A phase lists the same dependency twice. Remove the duplicate.
    error DuplicateDependency(uint32 phaseIndex, uint32 dependency);
    /// @notice The phase dependencies form a cycle. Remove a dependency to break the cycle.
    /// @param phaseIndex The lowest index of a phase that could never start.
    error DependencyCycle(uint32 phaseIndex);

    /// @notice Only the workflow's creator may change how its results are stored. Call from `expected`.
    error NotTheCreator(address expected, address actual);
    /// @notice The workflow has already been executed, so contracts may rely on its stored results. Register a new
    /// version and call `storeHashesOnly` before executing it.
    error WorkflowHasRun();
    /// @notice The bitmask includes phases that the workflow does not have. Clear all bits from `phaseCount` upward.
    error PhasesOutOfRange(uint256 phaseCount);

    // Lookups

    /// @notice No workflow has this ID. Register the workflow on this contract and chain first.
    error UnknownWorkflow(bytes32 workflowId);
    /// @notice No execution has this ID. The ID may belong to another contract, or a reorg may have removed the
    /// execution.
    error UnknownExecution(bytes32 executionId);
    /// @notice The phase index is outside the workflow. Indices start at 0.
    error UnknownPhase(bytes32 executionId, uint32 phaseIndex);

    // Starting a phase

    /// @notice The payload is too large. Store the data off-chain and pass its hash.
    error PayloadTooLarge(uint256 maximum, uint256 actual);
    /// @notice The operator set has no operator table yet. Wait until its first table is transported to this chain.
    error TableMissing(address avs, uint32 operatorSetId);
    /// @notice The latest operator table expires before the phase's deadline. Retry when a newer table is available.
    error TableStale(uint64 deadline, uint64 freshUntil);
    /// @notice The operator set has less stake than required. Allocate more stake to the set, or lower the requirement.
    error RequiredStakeNotMet(uint256 required, uint256 actual);

    // Fees, triggers, cancellation and batches

    /// @notice Ether was sent, but no fee is charged. Send no ether.
    error UnexpectedValue(uint256 actual);
    /// @notice The phase is not waiting for a trigger. It has not started, is already triggered, or has ended.
    error PhaseNotWaiting(PhaseStatus actual);
    /// @notice The caller is not an authorized trigger source. Grant it TRIGGER_SOURCE_ROLE, or list it in the
    /// workflow's `authorizedTriggers`.
    error NotATriggerSource(address account);
    /// @notice The trigger data is too large. Store the data off-chain and pass its hash.
    error TriggerDataTooLarge(uint256 maximum, uint256 actual);
    /// @notice The trigger data is well formed, but the condition does not hold. Retry when the condition holds.
    error TriggerNotMet();
    /// @notice Only the account that started an execution may cancel it. Call from `expected`.
    error NotTheInitiator(address expected, address actual);
    /// @notice The remaining gas does not cover the gas limits of all calls in the batch. Send more gas or fewer calls.
    error BatchGasTooLow(uint256 required, uint256 actual);

    // Results

    /// @notice The execution has already completed, failed or been cancelled. It accepts no further calls.
    error ExecutionNotRunning(ExecutionStatus actual);
    /// @notice The phase is not active. It has not started, already has a result, or has ended.
    error PhaseNotActive(PhaseStatus actual);
    /// @notice The attempt's deadline has passed. Call `checkPhaseTimeout`, and submit a result for the next attempt if
    /// one starts.
    error DeadlinePassed(uint64 deadline, uint64 actual);
    /// @notice The attempt has not timed out yet. Retry once the block timestamp is past the deadline.
    error DeadlineNotPassed(uint64 deadline, uint64 actual);
    /// @notice The result is too large. Store the data off-chain and sign its hash.
    error ResultTooLarge(uint256 maximum, uint256 actual);
    /// @notice The round is not valid for this phase. Below FIRST_ROUND_AHEAD, phase types without proposals allow only
    /// round 0. For all types, the highest round is FIRST_ROUND_AHEAD + 31.
    error InvalidRound(uint32 expected, uint32 actual);
    /// @notice The certificate uses a different operator table than the one pinned for this attempt. Use the table with
    /// the `expected` reference timestamp.
    error InvalidReferenceTimestamp(uint32 expected, uint32 actual);
    /// @notice The certificate's message hash does not match this result and attempt. Collect signatures for the
    /// `expected` hash.
    error InvalidMessageHash(bytes32 expected, bytes32 actual);
    /// @notice The certificate has no signers: its signature or aggregate key is zero. Collect signatures first.
    error EmptyCertificate();
    /// @notice The signers have no stake in the first stake weight type. Collect signatures from operators with stake.
    error NoStakeSigned();
    /// @notice The verifier returned a different number of weights than the operator table has. The verifier contract
    /// is incompatible.
    error WeightColumnsMismatch(uint256 expected, uint256 actual);
    /// @notice The signed stake is below the threshold for the stake weight type `column`. Collect more signatures.
    error ThresholdNotMet(uint256 column, uint256 signedWeight, uint256 totalWeight, uint16 consensusThreshold);
}

/// @title Administration and workflow registration functions of the state machine
/// @notice Each requirement below names the error raised if it is not met.
interface IWorkflowRegistry is IWorkflowStateMachineEvents, IWorkflowStateMachineErrors {
    // ── Administration ───────────────────────────────────────────────────────────────────────────────

    /// @notice Initializes the proxy and grants every role to `admin`. Can be called only once.
    /// Requirements: no address is zero (ZeroAddress); the aggregator list is valid, as for `setAggregators`.
    /// @param verifier The BN254 certificate verifier: EigenLayer's, or OperatorTable on a local network.
    /// @param avs The AVS whose operator sets execute phases by default.
    function initialize(address admin, address verifier, address avs, address[] calldata aggregators) external;

    /// @notice Grants or revokes an account's permission to register workflows.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE.
    function authorizeWorkflowCreator(address creator, bool authorized) external;

    /// @notice Grants or revokes an account's permission to trigger the conditional phases of all workflows.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE.
    function authorizeTriggerSource(address source, bool authorized) external;

    /// @notice Sets the vault that collects future fees. Zero disables fees. Executions that have already paid keep
    /// their original vault.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE.
    function setFeeVault(address feeVault) external;

    /// @notice Sets the verifier for operator sets with ECDSA keys: EigenLayer's ECDSACertificateVerifier, or
    /// EcdsaOperatorTable on a local network. The address cannot be changed later.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE; no ECDSA verifier is set (EcdsaVerifierAlreadySet); the
    /// contract implements `domainSeparator` (NotAnEcdsaVerifier).
    function setEcdsaVerifier(address ecdsaVerifier) external;

    /// @notice Sets the last timestamp at which BN254 certificates are accepted, or 0 for no cutoff. After the cutoff,
    /// phases of BN254 operator sets can neither start nor complete. A timestamp in the past takes effect immediately.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE; the previous cutoff, if any, has not passed (Bn254Ended).
    function setBn254End(uint32 lastSecond) external;

    /// @notice Pauses workflow registration, new executions, triggers and result submission. Deadlines keep running,
    /// and timeouts, cancellations, refunds and withdrawals remain available.
    /// Requirements: the caller has PAUSER_ROLE.
    function pause() external;

    /// @notice Unpauses the contract.
    /// Requirements: the caller has PAUSER_ROLE.
    function unpause() external;

    /// @notice Replaces the list of aggregators. The order determines the leader rotation for proposals and
    /// submissions.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE; the list has 1 to MAX_AGGREGATORS entries
    /// (AggregatorCountOutOfRange), none zero (ZeroAddress) or repeated (DuplicateAggregator).
    function setAggregators(address[] calldata aggregators) external;

    // ── Workflows ────────────────────────────────────────────────────────────────────────────────────

    /// @notice Registers an immutable workflow definition, with default options and no overall deadline. If the caller
    /// has registered the same name before, this creates the next version; running executions keep their version. Each
    /// phase is permanently bound to the verifier that holds its operator set's table.
    /// @dev Payable, because the fee vault may charge a registration fee.
    /// Requirements: the contract is not paused; the caller has WORKFLOW_CREATOR_ROLE; the name has 1 to MAX_NAME_BYTES
    /// bytes; there are 1 to MAX_PHASES phases. Each phase has a unique name, a timeout of 1 to MAX_TIMEOUT seconds, a
    /// threshold of at most MAX_THRESHOLD basis points (0 only if its type allows), at most MAX_METADATA_BYTES of
    /// metadata, ticks that fit in the timeout, and a condition if and only if it is CONDITIONAL. Dependencies are in
    /// range, unique and acyclic. Each operator set has a table in exactly one verifier (TableMissing, CurveAmbiguous),
    /// enough stake (RequiredStakeNotMet), and a staleness period that covers the phase's timeout
    /// (TimeoutExceedsStaleness).
    /// @param authorizedTriggers Accounts that may trigger this workflow's conditional phases, in addition to the
    /// global trigger sources.
    function registerWorkflow(
        string calldata name,
        PhaseDefinition[] calldata phases,
        address[] calldata authorizedTriggers
    ) external payable returns (bytes32 workflowId);

    /// @notice Registers a workflow like `registerWorkflow`, with options for each phase and an overall execution
    /// deadline.
    /// Requirements: as for `registerWorkflow`; there is one PhaseOptions per phase (OptionCountMismatch); each phase
    /// has at most MAX_ATTEMPTS attempts (AttemptsOutOfRange); fallbacks follow the rules in PhaseOptions (the
    /// Fallback… errors); only CONDITIONAL phases set conditional options (OptionNotSupported); the execution timeout
    /// is at most MAX_EXECUTION_TIMEOUT (ExecutionTimeoutOutOfRange).
    /// @param executionTimeout Seconds from an execution's start to its deadline, or 0 for no deadline.
    function registerWorkflowWithOptions(
        string calldata name,
        PhaseDefinition[] calldata phases,
        PhaseOptions[] calldata options,
        uint32 executionTimeout,
        address[] calldata authorizedTriggers
    ) external payable returns (bytes32 workflowId);

    /// @notice Selects phases for which results longer than 32 bytes are stored as a hash only. Use it for results that
    /// no contract reads, because result storage is the largest gas cost of an execution. The full result remains
    /// available in the PhaseCompleted event. The setting does not affect the definition hash.
    /// Requirements: the caller is the workflow's creator (NotTheCreator); the workflow has never been executed
    /// (WorkflowHasRun); the selected phases exist (PhasesOutOfRange).
    /// @param phases A bitmask in which bit i is phase i. It replaces the previous selection.
    function storeHashesOnly(bytes32 workflowId, uint64 phases) external;

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    function getWorkflow(bytes32 workflowId) external view returns (WorkflowView memory);

    /// @notice Returns the phase definitions of a workflow.
    function getWorkflowPhases(bytes32 workflowId) external view returns (PhaseDefinition[] memory);

    /// @notice Returns the options of each phase. All fields are zero for a workflow registered with
    /// `registerWorkflow`.
    function getWorkflowOptions(bytes32 workflowId) external view returns (PhaseOptions[] memory);

    /// @notice Returns the bitmask set by `storeHashesOnly`, in which bit i is phase i.
    function hashOnlyPhases(bytes32 workflowId) external view returns (uint64);

    /// @notice Returns the latest version of the creator's workflow with this name, or zero if there is none.
    function latestVersion(address creator, string calldata name) external view returns (uint32);

    /// @notice Returns the ID that a workflow with this creator, name and version has on this contract.
    function computeWorkflowId(address creator, string calldata name, uint32 version_) external view returns (bytes32);

    /// @notice Returns the list of aggregators, in the base order of the leader rotation.
    function aggregators() external view returns (address[] memory);

    /// @notice Returns the current fee vault, or zero if fees are disabled.
    function feeVault() external view returns (address);

    /// @notice Returns the AVS whose operator sets execute phases by default.
    function avs() external view returns (address);

    /// @notice Returns the BN254 certificate verifier.
    function verifier() external view returns (address);

    /// @notice Returns the ECDSA certificate verifier. While it is zero, phases cannot use operator sets with ECDSA
    /// keys.
    function ecdsaVerifier() external view returns (address);

    /// @notice Returns the last timestamp at which BN254 certificates are accepted, or 0 if there is no cutoff.
    function bn254End() external view returns (uint32);

    /// @notice Returns the number of the block in which `initialize` ran. Event scans can start at this block.
    function startBlock() external view returns (uint64);
}

/// @title Functions that start, advance and read workflow executions
/// @notice Each requirement below names the error raised if it is not met.
interface IWorkflowExecutions is IWorkflowStateMachineEvents, IWorkflowStateMachineErrors {
    /// @notice Starts an execution of a workflow, including all phases without dependencies. Anyone may call this
    /// function.
    /// @dev Payable, because the fee vault escrows the execution's fee (IFeeVault.open). Without a vault, sending ether
    /// reverts (UnexpectedValue).
    /// Requirements: the contract is not paused; the workflow exists (UnknownWorkflow); the payload is at most
    /// MAX_PAYLOAD_BYTES (PayloadTooLarge); each phase's operator set has a table (TableMissing) with enough stake
    /// (RequiredStakeNotMet) on a curve that is still accepted (Bn254Ended); the tables of the initial phases stay
    /// valid until their deadlines (TableStale).
    function executeWorkflow(bytes32 workflowId, bytes calldata payload) external payable returns (bytes32 executionId);

    /// @notice Triggers a conditional phase that is waiting for a trigger source, after which the phase accepts a
    /// result.
    /// Requirements: the contract is not paused; the caller has TRIGGER_SOURCE_ROLE or is one of the workflow's
    /// authorized triggers (NotATriggerSource); the execution is running (ExecutionNotRunning); the phase is
    /// CONDITIONAL_WAITING (PhaseNotWaiting) and within its deadline (DeadlinePassed); the data is at most
    /// MAX_TRIGGER_DATA_BYTES (TriggerDataTooLarge), is well formed (errors of ITriggerConditions) and satisfies the
    /// condition (TriggerNotMet).
    /// @param data The trigger data, in the format of ITriggerConditions.holds. It is passed to the operators' handlers
    /// and included in the inputs hash.
    function trigger(bytes32 executionId, uint32 phaseIndex, bytes calldata data) external;

    /// @notice Cancels a running execution and refunds the fees of its uncompleted phases.
    /// Requirements: the execution is running (ExecutionNotRunning); the caller started it (NotTheInitiator).
    function cancelExecution(bytes32 executionId) external;

    /// @notice Verifies a phase's certificate, stores the result, and starts the dependent phases that are now ready.
    /// Anyone may call this function.
    /// @dev If a dependent phase has no usable operator table, that phase fails and its failure policy applies; the
    /// submitted result is still stored. A malformed certificate may revert without error data.
    /// Requirements: the contract is not paused; the execution is running (ExecutionNotRunning); the phase is active
    /// (PhaseNotActive) and within its deadline (DeadlinePassed); the result is at most MAX_RESULT_BYTES
    /// (ResultTooLarge); the round is valid (InvalidRound). The certificate uses the pinned operator table
    /// (InvalidReferenceTimestamp), matches this result (InvalidMessageHash), uses a curve that is still accepted
    /// (Bn254Ended), has signers (EmptyCertificate), has a signature on the curve if it is BN254 (InvalidPoint), and
    /// verifies (the verifier's errors). The signed stake is positive (NoStakeSigned) and satisfies signed · 10,000 >=
    /// threshold · total for every stake weight type (ThresholdNotMet). The table has the phase's required stake
    /// (RequiredStakeNotMet).
    /// @param certificate abi.encode(BN254Certificate) or abi.encode(ECDSACertificate), depending on the phase's
    /// `curve`.
    function submitPhaseResult(
        bytes32 executionId,
        uint32 phaseIndex,
        uint32 round,
        bytes calldata result,
        bytes calldata certificate
    ) external;

    /// @notice Times out a phase attempt whose deadline has passed. Anyone may call this function. Depending on the
    /// phase's options, the phase is retried, skipped, abandoned or replaced by its fallback, or the execution fails.
    /// After the execution's overall deadline, the execution always fails.
    /// Requirements: the execution is running (ExecutionNotRunning); the phase is active or waiting (PhaseNotActive);
    /// the deadline has passed (DeadlineNotPassed).
    function checkPhaseTimeout(bytes32 executionId, uint32 phaseIndex) external;

    /// @notice Executes several calls to this contract in order, preserving `msg.sender` and sending no ether. A call
    /// that reverts uses at most its own gas limit, emits BatchedCallReverted, and does not affect the other calls.
    /// Requirements: the remaining gas covers the gas limits of all calls (BatchGasTooLow).
    function batch(BatchedCall[] calldata calls) external returns (BatchedOutcome[] memory outcomes);

    /// @notice Returns a snapshot of an execution.
    function getExecution(bytes32 executionId) external view returns (ExecutionView memory);

    /// @notice Returns a snapshot of a phase, with everything that an operator needs to validate a request.
    function getPhase(bytes32 executionId, uint32 phaseIndex) external view returns (PhaseView memory);

    /// @notice Returns the phase's status. After the deadline, an open phase reads as TIMED_OUT even before anyone
    /// calls `checkPhaseTimeout`.
    function getPhaseStatus(bytes32 executionId, uint32 phaseIndex) external view returns (PhaseStatus);

    /// @notice Returns the phase's result. Empty if the phase has not completed, or if only the result's hash is
    /// stored.
    function getPhaseResult(bytes32 executionId, uint32 phaseIndex) external view returns (bytes memory);

    /// @notice Returns the message hash that a certificate for this result and round must sign.
    /// Requirements: the phase has started (PhaseNotActive).
    function getMessageHash(bytes32 executionId, uint32 phaseIndex, uint32 round, bytes calldata result)
        external
        view
        returns (bytes32);

    /// @notice Returns the EIP-712 TriggerApproval digest that the signers of a MULTI_SIG condition sign for the
    /// current attempt.
    function getApprovalDigest(bytes32 executionId, uint32 phaseIndex) external view returns (bytes32);

    /// @notice Returns the contract that implements IWorkflowRegistry, which this contract calls with `delegatecall`.
    function registry() external view returns (address);

    /// @notice Returns the ITriggerConditions contract that evaluates conditions.
    function triggerConditions() external view returns (address);

    function version() external view returns (string memory);

    /// @notice Limits the age of operator tables, independently of the verifier's staleness period. An attempt starts
    /// only if its deadline is at most `age` seconds after its table's reference timestamp (TableStale). Open attempts
    /// keep their deadline. 0 removes the limit, for networks whose tables do not come from EigenLayer.
    /// Requirements: the caller has DEFAULT_ADMIN_ROLE; the age is at most 13 days (TableAgeOutOfRange).
    function setMaxTableAge(uint32 age) external;

    /// @notice Returns the maximum operator table age in seconds, or 0 for no limit. `initialize` sets 13 days. A proxy
    /// upgraded from a version before 0.6.0 has 0.
    function maxTableAge() external view returns (uint32);
}

/// @title Runs an AVS's multi-phase workflows, in which a stake quorum certifies each phase
/// @notice The implementation is split into two contracts behind one address, to stay within the contract size limit.
interface IWorkflowStateMachine is IWorkflowRegistry, IWorkflowExecutions {}
