// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IBN254CertificateVerifier} from "../interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IECDSACertificateVerifier} from "../interfaces/IECDSACertificateVerifier.sol";
import {PhaseDigests} from "./PhaseDigests.sol";

/// @title Builds the message that operators sign, and verifies a certificate on either curve
/// @notice To accept a certificate, compare its `header` with the expected message hash and operator table, call
/// `verify`, and apply the rule in Quorum to the weights.
/// @dev A certificate is the ABI encoding of one struct: an offset word, then the fields. `header` and `verify` both
/// ignore the offset, so a caller cannot show one set of fields to this contract and another to the verifier.
library Certificates {
    bytes32 internal constant PHASE_RESULT_TYPEHASH = keccak256(
        "PhaseResult(uint256 chainId,address stateMachine,bytes32 operatorSetKey,bytes32 executionId,uint32 phaseIndex,uint32 attempt,uint32 tick,uint32 round,bytes32 inputsHash,bytes32 resultHash)"
    );

    /// @dev Where a certificate's fields start among the arguments of `verifyCertificate`: after the operator set's two
    /// words, this offset and the certificate's own.
    uint256 private constant FIELDS_OFFSET = 4 * 32;

    /// @notice Returns the message hash that operators sign for a phase result or a stream value.
    /// @param homeChain The ID of the source chain, on which the state machine runs.
    function messageHash(
        uint256 homeChain,
        address stateMachine,
        OperatorSet memory operatorSet,
        PhaseDigests.PhaseSlot memory slot,
        bytes32 inputsHash,
        bytes32 resultHash
    ) internal pure returns (bytes32) {
        bytes32 setKey = PhaseDigests.operatorSetKey(operatorSet);
        return
            keccak256(abi.encode(PHASE_RESULT_TYPEHASH, homeChain, stateMachine, setKey, slot, inputsHash, resultHash));
    }

    /// @notice Returns the operator table and the message that a certificate claims, without verifying anything.
    /// @dev The structs of both curves begin with these two fields.
    function header(bytes memory certificate) internal pure returns (uint32 referenceTimestamp, bytes32 signedHash) {
        (, referenceTimestamp, signedHash) = abi.decode(certificate, (uint256, uint32, bytes32));
    }

    /// @notice Has EigenLayer's verifier check the signatures against the certificate's own `header`, which the caller
    /// must check. Passes on the verifier's errors.
    /// @dev The certificate is forwarded as encoded, because decoding it and encoding it again costs thousands of gas.
    /// @return weights The signed stake for each stake weight type. Both verifiers return it first.
    function verify(
        ICertificateVerifier verifier,
        bool isEcdsa,
        OperatorSet memory operatorSet,
        bytes memory certificate
    ) internal returns (uint256[] memory weights) {
        bytes memory data = abi.encodePacked(
            isEcdsa
                ? IECDSACertificateVerifier.verifyCertificate.selector
                : IBN254CertificateVerifier.verifyCertificate.selector,
            uint256(uint160(operatorSet.avs)),
            uint256(operatorSet.id),
            FIELDS_OFFSET,
            certificate
        );
        (bool succeeded, bytes memory returned) = address(verifier).call(data);
        if (!succeeded) {
            assembly ("memory-safe") {
                revert(add(returned, 32), mload(returned))
            }
        }
        return abi.decode(returned, (uint256[]));
    }
}
