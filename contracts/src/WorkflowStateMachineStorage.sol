// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IWorkflowStateMachineTypes} from "./interfaces/IWorkflowStateMachine.sol";
import {PackedBytes} from "./libraries/PackedBytes.sol";

/// @title Storage layout of WorkflowStateMachine
/// @notice All state is in one ERC-7201 namespace. An upgrade may append fields to these structs, but may use only
/// those bits of a packed slot that are marked as free.
/// @dev Sets of phases are uint64 bitmasks in which bit i is phase i, which is why MAX_PHASES is 64. The number after a
/// field is the bit at which it ends within its slot.
/// Writing a new slot costs as much gas as 50 reads (EIP-8037). An execution therefore stores nothing that can be
/// derived from its workflow or cheaply recomputed, and refers to shared values by short numbers.
abstract contract WorkflowStateMachineStorage is IWorkflowStateMachineTypes {
    /// @dev The stored definition of a phase. The fields that a submission reads are packed into the first slot.
    struct PhaseConfig {
        PhaseType phaseType; //         8
        uint32 timeout; //             40
        uint32 operatorSetId; //       72
        uint16 consensusThreshold; //  88
        uint64 dependencyMask; // 152: the phases that this phase depends on
        uint64 dependentMask; // 216: the phases that depend on this phase, excluding fallbacks
        uint8 maxAttempts; // 224: 0 is treated as 1
        FailurePolicy onFailure; //   232
        uint8 fallbackPhase; //       240
        uint8 flags; // 248: a combination of the FLAG_ constants
        uint8 primary; // 256: with FLAG_IS_FALLBACK, the phase for which this is the fallback
        uint256 requiredStake;
        string name;
        uint32[] dependencies; // in definition order; empty if ascending, since `dependencyMask` then suffices
        bytes triggerCondition;
        bytes metadata;
    }

    struct Workflow {
        address creator; //           160
        uint32 version; //            192
        uint64 creationTime; //       256
        bytes32 definitionHash;
        uint64 rootMask; // 64: the phases that start with the execution
        uint64 fallbackMask; // 128: the fallback phases
        uint32 executionTimeout; // 160: in seconds; 0 means no overall deadline
        uint24 number; // 184: key in `workflowIds`; 0 until the first execution
        uint64 hashOnlyMask; // 248: the phases selected with `storeHashesOnly`
        string name;
        address[] authorizedTriggers;
        PhaseConfig[] phases;
        /// @dev The AVS of each phase that has FLAG_FOREIGN_AVS.
        mapping(uint32 phaseIndex => address) avsOf;
    }

    /// @dev The state of one phase in one execution. The PhaseResults library defines how the result is stored.
    /// Releases up to 0.3.0 stored the deadline in the bits of `smallResult`; it is now derived from `startedAt`.
    /// A phase that is skipped before it starts has no record: see `_recordedStatus`.
    struct Phase {
        PhaseStatus status; //          8
        uint32 attempt; //             40
        uint32 referenceTimestamp; //  72
        uint32 startedAt; //          104
        uint96 smallResult; // 200: used only if `resultLength` has the SMALL flag
        uint16 resultLength; // 216: includes the SMALL flag
        uint40 startedBlock; //       256
        bytes32 inputsHash; // stored only if the inputs include trigger data
        bytes32 resultWord;
        bytes longResult;
        PackedBytes.Value packedResult;
    }

    struct Execution {
        bytes32 workflowId; // used only if `workflowNumber` is 0, as in releases up to 0.3.0
        address initiator; //         160
        uint32 startedAt; //          192
        uint24 workflowNumber; // 216: key in `workflowIds`
        uint8 vaultNumber; // 224: key in `feeVaults` of the vault that was paid; if 0, see `paid`
        ExecutionStatus status; //    232
        uint8 phaseCount; //          240
        uint16 resolvedFirst; // 256: bitmask of the resolved phases with an index below 16
        uint64 resolvedMask; // 64: the other resolved phases; older releases stored all of them here
        uint64 deadline; // 128: unused, derived from the workflow instead
        uint64 fallbackMask; // 192: unused, read from the workflow instead
        bool paid; // 200: true if the fee went to `feeVault`, a vault without a number; 56 bits free
        bytes32 payloadHash; // zero if recomputing the hash is cheaper
        bytes payload;
        mapping(uint32 phaseIndex => Phase) phases;
        address feeVault; //          160
        PackedBytes.Value packedPayload; // the Payloads library defines how the payload is stored
    }

    /// @custom:storage-location erc7201:hourglass.storage.WorkflowStateMachine
    struct State {
        address verifier; //          160
        uint64 startBlock; //         224
        uint32 bn254End; // 256: last timestamp at which BN254 certificates are accepted; 0: no cutoff
        address avs; //               160
        uint64 executionCount; //     224
        uint32 maxTableAge; // 256: maximum operator table age in seconds; 0: only the verifier's limit
        address[] aggregators;
        mapping(bytes32 workflowId => Workflow) workflows;
        mapping(address creator => mapping(bytes32 nameHash => uint32)) versions;
        mapping(bytes32 executionId => Execution) executions;
        address feeVault; // 160: the vault for new executions; zero disables fees
        uint8 feeVaultNumber; // 168: that vault's key in `feeVaults`; 0 once 255 vaults have been numbered
        uint8 feeVaultCount; //       176
        uint24 workflowCount; // 200: the number of workflows that have been executed
        bool hasCompactRecords; // 208: true once a record exists that releases up to 0.9.0 would misread
        address ecdsaVerifier; // 160: the verifier for ECDSA operator sets; zero if not set
        mapping(uint24 number => bytes32) workflowIds;
        mapping(uint8 number => address) feeVaults;
        mapping(uint24 workflowNumber => mapping(address initiator => mapping(uint256 position => uint256)))
            sharedWords;
    }

    /// @dev Bit flags of PhaseConfig.flags.
    uint8 internal constant FLAG_TRIGGERED_BY_SOURCE = 1;
    uint8 internal constant FLAG_SKIP_IF_UNMET = 2;
    uint8 internal constant FLAG_FOREIGN_AVS = 4;
    uint8 internal constant FLAG_IS_FALLBACK = 8;
    /// @dev Set if `requiredStake` is zero, which saves a storage read when the phase starts.
    uint8 internal constant FLAG_ANY_STAKE = 16;
    /// @dev Set if the operator set has ECDSA keys, so that its tables and certificates belong to the ECDSA verifier.
    uint8 internal constant FLAG_ECDSA = 32;

    /// @dev keccak256(abi.encode(uint256(keccak256("hourglass.storage.WorkflowStateMachine")) - 1)) & ~bytes32(uint256(0xff))
    bytes32 internal constant STORAGE_LOCATION = 0x4c0fe64d2a4be66d5b1b91b45209ef06ceb8eb01645e05a767e4e6568282c400;

    function _state() internal pure returns (State storage state) {
        bytes32 location = STORAGE_LOCATION;
        assembly ("memory-safe") {
            state.slot := location
        }
    }
}
