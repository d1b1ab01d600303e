// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IERC20} from "@openzeppelin/contracts/token/ERC20/IERC20.sol";

import {IBN254CertificateVerifierTypes} from "../../interfaces/IBN254CertificateVerifier.sol";
import {OperatorSet} from "../../interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifierTypes} from "../../interfaces/IECDSACertificateVerifier.sol";
import {IAVSTaskHook} from "./IAVSTaskHook.sol";

/// @title Data types of EigenLayer's TaskMailbox
interface ITaskMailboxTypes {
    /// @notice The curve of an operator set's keys.
    enum CurveType {
        NONE,
        ECDSA,
        BN254
    }

    /// @notice The rule that decides whether enough stake has signed a result.
    enum ConsensusType {
        NONE,
        STAKE_PROPORTION_THRESHOLD
    }

    /// @notice The status of a task. EXPIRED is never stored; it is derived from the block timestamp.
    enum TaskStatus {
        NONE,
        CREATED,
        VERIFIED,
        EXPIRED
    }

    /// @param value Empty for NONE, and `abi.encode(uint16 basisPoints)` for STAKE_PROPORTION_THRESHOLD.
    struct Consensus {
        ConsensusType consensusType;
        bytes value;
    }

    /// @notice The task settings of an operator set. Each task keeps a copy of the settings from its creation.
    /// @param taskSLA The number of seconds for which a task accepts a result.
    struct ExecutorOperatorSetTaskConfig {
        IAVSTaskHook taskHook;
        uint96 taskSLA;
        IERC20 feeToken;
        CurveType curveType;
        address feeCollector;
        Consensus consensus;
        bytes taskMetadata;
    }

    struct TaskParams {
        address refundCollector;
        OperatorSet executorOperatorSet;
        bytes payload;
    }

    struct Task {
        address creator;
        uint96 creationTime;
        address avs;
        uint96 avsFee;
        address refundCollector;
        uint32 executorOperatorSetId;
        uint16 feeSplit;
        TaskStatus status;
        bool isFeeRefunded;
        uint32 operatorTableReferenceTimestamp;
        ExecutorOperatorSetTaskConfig executorOperatorSetTaskConfig;
        bytes payload;
        bytes executorCert;
        bytes result;
    }
}

/// @title Errors of EigenLayer's TaskMailbox
interface ITaskMailboxErrors {
    /// @notice The operator table would expire before the task's deadline. Wait for a newer table.
    error CertificateStale();
    /// @notice The certificate has no signature. At least one operator must sign.
    error EmptyCertificateSignature();
    /// @notice The operator set is not registered for tasks. Its owner must register it.
    error ExecutorOperatorSetNotRegistered();
    /// @notice The operator set has no task configuration. Its owner must set one.
    error ExecutorOperatorSetTaskConfigNotSet();
    /// @notice The task's fee has already been refunded.
    error FeeAlreadyRefunded();
    /// @notice A required address is zero. Pass a non-zero address.
    error InvalidAddressZero();
    /// @notice The consensus type is unknown. Use NONE or STAKE_PROPORTION_THRESHOLD.
    error InvalidConsensusType();
    /// @notice The consensus value does not match the consensus type. Pass empty bytes for NONE, and at most 10,000
    /// basis points otherwise.
    error InvalidConsensusValue();
    /// @notice The curve type is not supported. Use ECDSA or BN254.
    error InvalidCurveType();
    /// @notice A fee recipient is missing. Set a fee collector in the configuration, and a refund collector in the
    /// task.
    error InvalidFeeReceiver();
    /// @notice The fee split exceeds 100 %. Use at most 10,000 basis points.
    error InvalidFeeSplit();
    /// @notice The certificate's message hash does not match this task and result. Sign the hash from `getMessageHash`.
    error InvalidMessageHash();
    /// @notice The caller is not the operator set's owner according to the certificate verifier. Call from the owner's
    /// account.
    error InvalidOperatorSetOwner();
    /// @notice The certificate uses a different operator table than the one pinned for the task. Use the task's table.
    error InvalidReferenceTimestamp();
    /// @notice The caller is not the task's creator. Call from the creator's account.
    error InvalidTaskCreator();
    /// @notice The task does not have the status that this call requires. Check its status before retrying.
    error InvalidTaskStatus(ITaskMailboxTypes.TaskStatus expected, ITaskMailboxTypes.TaskStatus actual);
    /// @notice Only the task's refund collector may claim the refund. Call from that account.
    error OnlyRefundCollector();
    /// @notice The task's payload is empty. Pass a non-empty payload.
    error PayloadIsEmpty();
    /// @notice The task SLA is zero or exceeds MAX_TASK_SLA. Change the operator set's SLA.
    error TaskSLAExceedsMaximum();
    /// @notice The signed stake is below the threshold. Collect more signatures.
    error ThresholdNotMet();
    /// @notice A task accepts no result at the timestamp of its creation. Wait for a later block.
    error TimestampAtCreation();
}

/// @title Events of EigenLayer's TaskMailbox
interface ITaskMailboxEvents is ITaskMailboxTypes {
    event ExecutorOperatorSetRegistered(
        address indexed caller, address indexed avs, uint32 indexed executorOperatorSetId, bool isRegistered
    );
    event ExecutorOperatorSetTaskConfigSet(
        address indexed caller,
        address indexed avs,
        uint32 indexed executorOperatorSetId,
        ExecutorOperatorSetTaskConfig config
    );
    event TaskCreated(
        address indexed creator,
        bytes32 indexed taskHash,
        address indexed avs,
        uint32 executorOperatorSetId,
        uint32 operatorTableReferenceTimestamp,
        address refundCollector,
        uint96 avsFee,
        uint256 taskDeadline,
        bytes payload
    );
    event TaskVerified(
        address indexed aggregator,
        bytes32 indexed taskHash,
        address indexed avs,
        uint32 executorOperatorSetId,
        bytes executorCert,
        bytes result
    );
    event FeeRefunded(address indexed refundCollector, bytes32 indexed taskHash, uint96 avsFee);
    event FeeSplitSet(uint16 feeSplit);
    event FeeSplitCollectorSet(address indexed feeSplitCollector);
}

/// @title EigenLayer's TaskMailbox
/// @notice Runs single-step tasks: a caller creates a task, operators sign a result, and the mailbox verifies their
/// certificate. Derived from EigenLayer's ABI.
interface ITaskMailbox is ITaskMailboxErrors, ITaskMailboxEvents {
    // ── Administration ───────────────────────────────────────────────────────────────────────────────

    /// @notice Sets the mailbox's owner, fee split and fee collector, once.
    function initialize(address owner, uint16 feeSplit, address feeSplitCollector) external;

    /// @notice Sets an operator set's task configuration and registers the set. Only the set's owner, according to the
    /// verifier, may call this function.
    function setExecutorOperatorSetTaskConfig(
        OperatorSet calldata operatorSet,
        ExecutorOperatorSetTaskConfig calldata config
    ) external;

    /// @notice Opens an operator set to new tasks, or closes it.
    function registerExecutorOperatorSet(OperatorSet calldata operatorSet, bool isRegistered) external;

    /// @notice Sets the share of each task's fee that the mailbox's collector receives, in basis points.
    function setFeeSplit(uint16 feeSplit) external;

    /// @notice Sets the account that receives the mailbox's share of task fees.
    function setFeeSplitCollector(address feeSplitCollector) external;

    // ── Tasks ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Creates a task for an operator set, and collects its fee.
    function createTask(TaskParams calldata taskParams) external returns (bytes32 taskHash);

    /// @notice Submits a task's result with its certificate. Anyone may call this function, unless the task hook
    /// rejects the caller.
    /// @param executorCert The ABI-encoded certificate for the operator set's curve.
    function submitResult(bytes32 taskHash, bytes calldata executorCert, bytes calldata result) external;

    /// @notice Refunds the full fee of an expired task. Only the task's refund collector may call this function, and
    /// only once.
    function refundFee(bytes32 taskHash) external;

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    function getTaskInfo(bytes32 taskHash) external view returns (Task memory);

    function getTaskStatus(bytes32 taskHash) external view returns (TaskStatus);

    /// @notice Returns the result of a verified task. Reverts if the task is not verified.
    function getTaskResult(bytes32 taskHash) external view returns (bytes memory);

    function getExecutorOperatorSetTaskConfig(OperatorSet calldata operatorSet)
        external
        view
        returns (ExecutorOperatorSetTaskConfig memory);

    function isExecutorOperatorSetRegistered(bytes32 operatorSetKey) external view returns (bool);

    /// @notice Returns the message hash that a certificate for this task and result must sign.
    function getMessageHash(bytes32 taskHash, bytes calldata result) external pure returns (bytes32);

    function getBN254CertificateBytes(IBN254CertificateVerifierTypes.BN254Certificate calldata cert)
        external
        pure
        returns (bytes memory);

    function getECDSACertificateBytes(IECDSACertificateVerifierTypes.ECDSACertificate calldata cert)
        external
        pure
        returns (bytes memory);

    function feeSplit() external view returns (uint16);

    function feeSplitCollector() external view returns (address);

    function MAX_TASK_SLA() external view returns (uint96);

    function BN254_CERTIFICATE_VERIFIER() external view returns (address);

    function ECDSA_CERTIFICATE_VERIFIER() external view returns (address);
}
