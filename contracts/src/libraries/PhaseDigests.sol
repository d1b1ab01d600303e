// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {OperatorSet} from "../interfaces/IBN254CertificateVerifier.sol";
import {Certificates} from "./Certificates.sol";

/// @title IDs and signed digests of workflows, executions and phases
/// @notice IDs and signed digests include the chain ID and the contract address, which prevents replay across
/// deployments.
library PhaseDigests {
    bytes32 internal constant PHASE_RESULT_TYPEHASH = Certificates.PHASE_RESULT_TYPEHASH;
    bytes32 internal constant PHASE_INPUTS_TYPEHASH =
        keccak256("PhaseInputs(bytes32 payloadHash,uint32[] dependencies,bytes32[] resultHashes)");

    bytes32 internal constant PHASE_TRIGGER_TYPEHASH = keccak256("PhaseTrigger(bytes32 inputsHash,bytes32 dataHash)");

    /// @dev Approvals use EIP-712 because people sign them with wallets.
    bytes32 internal constant TRIGGER_APPROVAL_TYPEHASH =
        keccak256("TriggerApproval(bytes32 executionId,uint32 phaseIndex,uint32 attempt)");
    bytes32 private constant DOMAIN_TYPEHASH =
        keccak256("EIP712Domain(string name,string version,uint256 chainId,address verifyingContract)");
    bytes32 private constant DOMAIN_NAME_HASH = keccak256("Hourglass Workflow");
    bytes32 private constant DOMAIN_VERSION_HASH = keccak256("1");

    /// @notice Identifies one signing slot within a chain and contract. An operator signs at most one result per slot.
    struct PhaseSlot {
        bytes32 executionId;
        uint32 phaseIndex;
        uint32 attempt;
        uint32 tick;
        uint32 round;
    }

    /// @dev The tick number of an attempt's single on-chain result. The ticks of a CONTINUOUS phase start at 1, are
    /// certified off-chain, and are included in that result.
    uint32 private constant WHOLE_ATTEMPT = 0;

    /// @notice Returns the slot of a phase's on-chain result.
    function slot(bytes32 execution, uint32 phaseIndex, uint32 attempt, uint32 round)
        internal
        pure
        returns (PhaseSlot memory)
    {
        return PhaseSlot(execution, phaseIndex, attempt, WHOLE_ATTEMPT, round);
    }

    function operatorSetKey(OperatorSet memory operatorSet) internal pure returns (bytes32) {
        return bytes32(abi.encodePacked(operatorSet.avs, uint96(operatorSet.id)));
    }

    /// @notice Returns a workflow's ID. Names are scoped to their creator, and versions start at 1.
    function workflowId(address creator, bytes32 nameHash, uint32 version) internal view returns (bytes32) {
        return keccak256(abi.encode(block.chainid, address(this), creator, nameHash, version));
    }

    /// @notice Returns an execution's ID.
    /// @param executionNumber The execution's sequence number in this contract, starting at 1.
    function executionId(bytes32 workflow, uint256 executionNumber, address initiator, bytes calldata payload)
        internal
        view
        returns (bytes32)
    {
        return keccak256(
            abi.encode(block.chainid, address(this), workflow, executionNumber, initiator, keccak256(payload))
        );
    }

    /// @notice Returns the hash of a phase's inputs: the payload, and its dependencies' results in definition order.
    function inputsHash(bytes32 payloadHash, uint32[] memory dependencies, bytes32[] memory resultHashes)
        internal
        pure
        returns (bytes32)
    {
        return keccak256(
            abi.encode(
                PHASE_INPUTS_TYPEHASH,
                payloadHash,
                keccak256(abi.encodePacked(dependencies)),
                keccak256(abi.encodePacked(resultHashes))
            )
        );
    }

    /// @notice Returns the message hash that a certificate for this result signs, if this contract is the state
    /// machine.
    function messageHash(OperatorSet memory operatorSet, PhaseSlot memory slot_, bytes32 inputs, bytes32 resultHash)
        internal
        view
        returns (bytes32)
    {
        return Certificates.messageHash(block.chainid, address(this), operatorSet, slot_, inputs, resultHash);
    }

    /// @notice Returns the inputs hash of a triggered phase, which also commits to the trigger data.
    function triggeredInputsHash(bytes32 inputs, bytes calldata data) internal pure returns (bytes32) {
        return keccak256(abi.encode(PHASE_TRIGGER_TYPEHASH, inputs, keccak256(data)));
    }

    /// @notice Returns the EIP-712 digest that the signers of a MULTI_SIG condition sign.
    function approvalDigest(bytes32 execution, uint32 phaseIndex, uint32 attempt) internal view returns (bytes32) {
        bytes32 domain =
            keccak256(abi.encode(DOMAIN_TYPEHASH, DOMAIN_NAME_HASH, DOMAIN_VERSION_HASH, block.chainid, address(this)));
        bytes32 approval = keccak256(abi.encode(TRIGGER_APPROVAL_TYPEHASH, execution, phaseIndex, attempt));
        return keccak256(abi.encodePacked(hex"1901", domain, approval));
    }
}
