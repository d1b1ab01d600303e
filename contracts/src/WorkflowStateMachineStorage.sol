// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IWorkflowStateMachineTypes} from "./interfaces/IWorkflowStateMachine.sol";

/// @title What WorkflowStateMachine keeps, and where
/// @notice One ERC-7201 namespace. An upgrade may append to these structs, and to a packed slot only in the bits that
///         are said to be free.
/// @dev Sets of phases are bit masks, phase i being bit i: MAX_PHASES is 64 so that a set is one uint64.
///      A new slot costs as much gas as reading fifty (EIP-8037). So an execution stores nothing that its workflow tells or that
///      is cheap to compute again, and a number instead of what many executions have in common.
abstract contract WorkflowStateMachineStorage is IWorkflowStateMachineTypes {
    /// @dev A phase as registered. What a submission reads is in the first slot.
    struct PhaseConfig {
        PhaseType phaseType; //         8
        uint32 timeout; //             40
        uint32 operatorSetId; //       72
        uint16 consensusThreshold; //  88
        uint64 dependencyMask; //     152: the phases that this one waits for
        uint64 dependentMask; //      216: the phases that wait for this one and start by themselves
        uint8 maxAttempts; //         224: 0 counts as 1
        FailurePolicy onFailure; //   232
        uint8 fallbackPhase; //       240
        uint8 flags; //               248: FLAG_…
        uint8 primary; //             256: with FLAG_STANDS_IN: the phase that this one stands in for
        uint256 requiredStake;
        string name;
        uint32[] dependencies; //         in the definition's order; empty if that rises, as in `dependencyMask`
        bytes triggerCondition;
        bytes metadata;
    }

    struct Workflow {
        address creator; //           160
        uint32 version; //            192
        uint64 creationTime; //       256
        bytes32 definitionHash;
        uint64 rootMask; //            64: the phases that wait for nothing
        uint64 fallbackMask; //       128: the phases that start only in another one's place
        uint32 executionTimeout; //   160: seconds; 0: none
        uint24 number; //             184: the key in `workflowIds`; 0: it was never executed
        uint64 hashOnlyMask; //       248: the phases of whose longer results the hash alone is stored
        string name;
        address[] authorizedTriggers;
        PhaseConfig[] phases;
        /// @dev For phases with FLAG_FOREIGN_AVS.
        mapping(uint32 phaseIndex => address) avsOf;
    }

    /// @dev One phase of one execution. Where its result stands is PhaseResults' to know. Release 0.3.0 and older ones had the
    ///      deadline where `smallResult` is now; it follows from the start.
    struct Phase {
        PhaseStatus status; //          8
        uint32 attempt; //             40
        uint32 referenceTimestamp; //  72
        uint32 startedAt; //          104
        uint96 smallResult; //        200: only with SMALL
        uint16 resultLength; //       216: and SMALL
        uint40 startedBlock; //       256
        bytes32 inputsHash; //             only if a trigger's data went into it
        bytes32 resultWord;
        bytes longResult;
    }

    struct Execution {
        bytes32 workflowId; //             only if `workflowNumber` is 0, as in release 0.3.0 and older ones
        address initiator; //         160
        uint32 startedAt; //          192
        uint24 workflowNumber; //     216: the key in `workflowIds`
        uint8 vaultNumber; //         224: the key in `feeVaults` of where this execution has paid; 0: see `paid`
        ExecutionStatus status; //    232
        uint8 phaseCount; //          240
        uint16 resolvedFirst; //      256: of the phases that nobody waits for any longer, those below 16
        uint64 resolvedMask; //        64: the others; of older releases all
        uint64 deadline; //           128: unused: the workflow tells it, and the next
        uint64 fallbackMask; //       192: unused
        bool paid; //                 200: into `feeVault`, which has no number; 56 bits free
        bytes32 payloadHash; //            zero if the payload is short
        bytes payload;
        mapping(uint32 phaseIndex => Phase) phases;
        address feeVault; //          160
    }

    /// @custom:storage-location erc7201:hourglass.storage.WorkflowStateMachine
    struct State {
        address verifier; //          160
        uint64 startBlock; //         224
        uint32 bn254End; //           256: the last second of keys on BN254; 0: they have no end
        address avs; //               160
        uint64 executionCount; //     224
        uint32 maxTableAge; //        256: seconds for which a table counts; 0: the verifier alone decides
        address[] aggregators;
        mapping(bytes32 workflowId => Workflow) workflows;
        mapping(address creator => mapping(bytes32 nameHash => uint32)) versions;
        mapping(bytes32 executionId => Execution) executions;
        address feeVault; //          160: where new executions pay; zero: nowhere
        uint8 feeVaultNumber; //      168: its key in `feeVaults`; 0: it has none, as after 255 others
        uint8 feeVaultCount; //       176
        uint24 workflowCount; //      200: of those that were executed
        address ecdsaVerifier; //     160: of operator sets whose keys are on secp256k1; zero: there are none
        mapping(uint24 number => bytes32) workflowIds;
        mapping(uint8 number => address) feeVaults;
    }

    /// @dev Of PhaseConfig.flags.
    uint8 internal constant FLAG_TRIGGERED_BY_SOURCE = 1;
    uint8 internal constant FLAG_SKIP_IF_UNMET = 2;
    uint8 internal constant FLAG_FOREIGN_AVS = 4;
    uint8 internal constant FLAG_STANDS_IN = 8;
    /// @dev `requiredStake` is zero, so that starting the phase need not read it.
    uint8 internal constant FLAG_ANY_STAKE = 16;
    /// @dev The operator set's keys are on secp256k1: its tables and certificates are the ECDSA verifier's.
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
