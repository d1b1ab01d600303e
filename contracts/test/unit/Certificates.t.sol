// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {
    IBN254CertificateVerifier,
    IBN254CertificateVerifierTypes as Bn254
} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifier, OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {
    IECDSACertificateVerifier,
    IECDSACertificateVerifierTypes as Ecdsa
} from "../../src/interfaces/IECDSACertificateVerifier.sol";
import {Certificates} from "../../src/libraries/Certificates.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {Test} from "../support/Test.sol";

/// @title A verifier of both curves whose only weight is the hash of the arguments that it decoded
contract EchoingVerifier {
    error Rejected(uint32 referenceTimestamp);

    function verifyCertificate(OperatorSet memory set, Bn254.BN254Certificate memory cert)
        external
        pure
        returns (uint256[] memory weights)
    {
        weights = new uint256[](1);
        weights[0] = uint256(keccak256(abi.encode(set, cert)));
    }

    function verifyCertificate(OperatorSet memory set, Ecdsa.ECDSACertificate memory cert)
        external
        pure
        returns (uint256[] memory weights, address[] memory signers)
    {
        if (cert.sig.length == 0) revert Rejected(cert.referenceTimestamp);
        (weights, signers) = (new uint256[](1), new address[](2));
        weights[0] = uint256(keccak256(abi.encode(set, cert)));
    }
}

/// @notice The hand-encoded calls and hashes equal those that the compiler's encoder produces.
contract CertificatesTest is Test {
    ICertificateVerifier private verifier;

    function setUp() external {
        verifier = ICertificateVerifier(address(new EchoingVerifier()));
    }

    function testFuzz_aBn254CertificateReachesTheVerifierAsInATypedCall(
        OperatorSet memory set,
        Bn254.BN254Certificate memory cert
    ) external {
        uint256[] memory expected = IBN254CertificateVerifier(address(verifier)).verifyCertificate(set, cert);
        vm.assertEq(abi.encode(this.verify(false, set, abi.encode(cert))), abi.encode(expected), "weights");
        _assertHeader(abi.encode(cert), cert.referenceTimestamp, cert.messageHash);
    }

    function testFuzz_anEcdsaCertificateReachesTheVerifierAsInATypedCall_whateverItsOffset(
        OperatorSet memory set,
        Ecdsa.ECDSACertificate memory cert,
        uint8 offset
    ) external {
        cert.sig = bytes.concat(cert.sig, hex"1b");
        (uint256[] memory expected,) = IECDSACertificateVerifier(address(verifier)).verifyCertificate(set, cert);
        bytes memory encoded = abi.encode(cert);
        encoded[31] = bytes1(offset);
        vm.assertEq(abi.encode(this.verify(true, set, encoded)), abi.encode(expected), "weights");
        _assertHeader(encoded, cert.referenceTimestamp, cert.messageHash);
    }

    function test_theVerifiersErrorIsPassedOn() external {
        vm.expectRevert(abi.encodeWithSelector(EchoingVerifier.Rejected.selector, 7));
        this.verify(true, OperatorSet(address(1), 2), abi.encode(Ecdsa.ECDSACertificate(7, 0, "")));
    }

    function test_aVerifierWithoutCodeAcceptsNothing() external {
        verifier = ICertificateVerifier(named("nobody"));
        bytes memory certificate = abi.encode(Ecdsa.ECDSACertificate(7, 0, hex"1b"));
        vm.expectRevert(bytes(""));
        this.verify(true, OperatorSet(address(1), 2), certificate);
    }

    function testFuzz_theMessageOfADefinitionProofEqualsItsPlainEncoding(
        StreamProofs.Source memory source,
        StreamProofs.Proof calldata proof,
        uint8 tag,
        bytes32 definitionHash
    ) external pure {
        bytes32 signed = keccak256(abi.encodePacked(tag, proof.time, proof.count, definitionHash, proof.value));
        bytes32 expected = _plainMessageHash(source, proof, signed);
        vm.assertEq(DefinitionProofs.messageHash(source, proof, tag, definitionHash), expected, "message hash");
    }

    function verify(bool isEcdsa, OperatorSet memory set, bytes memory certificate)
        external
        returns (uint256[] memory)
    {
        return Certificates.verify(verifier, isEcdsa, set, certificate);
    }

    function _assertHeader(bytes memory certificate, uint32 timestamp, bytes32 messageHash) private pure {
        (uint32 claimedTimestamp, bytes32 claimedHash) = Certificates.header(certificate);
        vm.assertEq(abi.encode(claimedTimestamp, claimedHash), abi.encode(timestamp, messageHash), "header");
    }

    function _plainMessageHash(StreamProofs.Source memory source, StreamProofs.Proof memory proof, bytes32 signed)
        private
        pure
        returns (bytes32)
    {
        bytes memory home = abi.encode(source.homeChain, source.stateMachine);
        bytes32 id = keccak256(bytes.concat(home, abi.encode(source.creator, source.workflowNameHash, proof.version)));
        id = keccak256(bytes.concat(home, abi.encode(id, proof.executionNumber, proof.initiator, source.payloadHash)));
        bytes memory slot = abi.encode(id, source.phaseIndex, proof.attempt, proof.tick, proof.round);
        bytes32 inputs = PhaseDigests.inputsHash(source.payloadHash, new uint32[](0), new bytes32[](0));
        bytes32 set = PhaseDigests.operatorSetKey(source.operatorSet);
        return keccak256(bytes.concat(PhaseDigests.PHASE_RESULT_TYPEHASH, home, set, slot, inputs, signed));
    }
}
