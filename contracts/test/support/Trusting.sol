// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {BoundedPrices} from "../../src/consumers/BoundedPrices.sol";
import {IBN254CertificateVerifierTypes as Verifier} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {ICertificateVerifier, OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {IGuard} from "../../src/interfaces/IGuard.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {KeyedProofs} from "../../src/libraries/KeyedProofs.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {MultiplesOfG2} from "./MultiplesOfG2.sol";
import {Streamed} from "./Streamed.sol";

/// @title A guard and a policy over the five operators. The test contract is the workflow's creator and the proposer.
abstract contract Trusting is Streamed {
    string internal constant NAME = "price-agreement";
    uint32 internal constant DELAY = 2 days;
    uint32 internal constant RETIREMENT = 1 days;
    uint256 internal constant MIN_STAKE = 500;
    uint32 internal constant MAX_AGE = 60;
    uint32 internal constant PERIOD = 1 hours;

    address internal immutable OWNER = named("owner");
    address internal immutable GUARDIAN = named("guardian");

    IGuard internal guard;
    ITrustPolicy internal policy;
    bytes32 internal definition;
    Types.PhaseOptions[] internal noOptions;

    function setUpTrust() internal {
        setUpStream();
        guard = IGuard(deployed("Guard", abi.encode(OWNER, GUARDIAN)));
        policy = policyWith(rulesWith(DELAY), new address[](0));
        definition = hashOf(1);
    }

    function rulesWith(uint32 delay) internal view returns (ITrustPolicy.Rules memory) {
        OperatorSet[] memory sets = new OperatorSet[](1);
        sets[0] = five;
        return ITrustPolicy.Rules(AVS, sets, TWO_THIRDS, MIN_STAKE, delay, RETIREMENT, false);
    }

    function policyWith(ITrustPolicy.Rules memory rules, address[] memory starters) internal returns (ITrustPolicy) {
        ITrustPolicy.Definition memory first = ITrustPolicy.Definition(NAME, release(1), noOptions, 0);
        return ITrustPolicy(deployed("TrustPolicy", abi.encode(guard, OWNER, address(this), rules, starters, first)));
    }

    /// @dev Two independent phases that meet the rules, with a release's digest in their metadata.
    function release(uint256 digest) internal pure returns (Types.PhaseDefinition[] memory phases) {
        phases = new Types.PhaseDefinition[](2);
        (phases[0], phases[1]) = (immediate("price"), immediate("volume"));
        for (uint256 i = 0; i < 2; ++i) {
            (phases[i].requiredStake, phases[i].metadata) = (MIN_STAKE, abi.encodePacked(hex"ff", "release", digest));
        }
    }

    /// @dev Trusts a definition whose first phase is a stream, in a new policy with these starters.
    function trustStream(uint32 interval, address[] memory starters) internal {
        ITrustPolicy.Definition memory first = ITrustPolicy.Definition(NAME, streamRelease(interval), noOptions, 0);
        ITrustPolicy.Rules memory rules = rulesWith(DELAY);
        policy = ITrustPolicy(deployed("TrustPolicy", abi.encode(guard, OWNER, address(this), rules, starters, first)));
        definition = policy.current();
    }

    function streamRelease(uint32 interval) internal pure returns (Types.PhaseDefinition[] memory phases) {
        phases = release(1);
        phases[0].phaseType = Types.PhaseType.CONTINUOUS;
        phases[0].metadata = abi.encode(interval, 1, "keep=latest values=keyed median");
    }

    function hashOf(uint256 digest) internal pure returns (bytes32) {
        return keccak256(abi.encode(NAME, release(digest)));
    }

    function propose(uint256 digest) internal {
        policy.propose(NAME, release(digest), noOptions, 0);
    }

    function skip(uint256 duration) internal {
        vm.warp(block.timestamp + duration);
    }

    function stop() internal {
        vm.prank(GUARDIAN);
        guard.stop();
    }

    function resume() internal {
        vm.prank(OWNER);
        guard.resume();
    }

    /// @dev Publishes a table in which operator 0 is the only member.
    function ejectAllButOne() internal {
        for (uint256 i = 1; i < MEMBERS; ++i) {
            table.deregisterOperator(five, operatorAt(i));
        }
        uint256[] memory weights = new uint256[](1);
        weights[0] = MIN_STAKE;
        table.setWeights(five, operatorAt(0), weights);
        table.publishTable(five);
    }

    /// @dev The certificate of the member that `ejectAllButOne` leaves.
    function certifyAsSurvivor(bytes32 message) internal view returns (Verifier.BN254Certificate memory cert) {
        (cert.referenceTimestamp, cert.messageHash) = (table.latestReferenceTimestamp(five), message);
        cert.signature = sign(table.calculateCertificateDigest(cert.referenceTimestamp, message), 1);
        cert.apk = MultiplesOfG2.times(1);
    }

    // ── Feeds ────────────────────────────────────────────────────────────────────────────────────────

    /// @dev At most 10 % an hour, and stale after a day.
    function tenPercent() internal pure returns (BoundedPrices.Bounds memory) {
        return BoundedPrices.Bounds(MAX_AGE, 1 days, 1_000, PERIOD, false);
    }

    function limits() internal pure returns (Quorum.Limits memory) {
        return Quorum.Limits(MIN_STAKE, 13 days);
    }

    function useEcdsa() internal {
        (source.operatorSet, source.isEcdsa) = (keyed, true);
        source.verifier = ICertificateVerifier(address(ecdsaTable));
        ITrustPolicy.Rules memory rules = rulesWith(DELAY);
        (rules.operatorSets, rules.minStake) = (new OperatorSet[](2), 1);
        (rules.operatorSets[0], rules.operatorSets[1]) = (five, keyed);
        policy = policyWith(rules, new address[](0));
    }

    /// @dev The signed message, computed apart from DefinitionProofs' assembly.
    function messageOf(StreamProofs.Proof memory proof, uint8 tag) internal view returns (bytes32) {
        bytes memory home = abi.encode(source.homeChain, source.stateMachine);
        bytes32 id = keccak256(bytes.concat(home, abi.encode(source.creator, source.workflowNameHash, proof.version)));
        id = keccak256(bytes.concat(home, abi.encode(id, proof.executionNumber, proof.initiator, source.payloadHash)));
        bytes memory slot = abi.encode(id, source.phaseIndex, proof.attempt, proof.tick, proof.round);
        bytes32 inputs = PhaseDigests.inputsHash(source.payloadHash, new uint32[](0), new bytes32[](0));
        bytes32 value = keccak256(abi.encodePacked(tag, proof.time, proof.count, definition, proof.value));
        bytes32 set = PhaseDigests.operatorSetKey(source.operatorSet);
        return keccak256(bytes.concat(PhaseDigests.PHASE_RESULT_TYPEHASH, home, set, slot, inputs, value));
    }

    /// @dev Adds the certificate of the operators in `mask`, for the test's `source` and `definition`.
    function certified(StreamProofs.Proof memory proof, uint8 tag, uint256 mask)
        internal
        view
        returns (StreamProofs.Proof memory)
    {
        bytes32 message = messageOf(proof, tag);
        uint32 latest = source.verifier.latestReferenceTimestamp(source.operatorSet);
        proof.certificate = source.isEcdsa
            ? abi.encode(ecdsaCertificate(latest, message, inOrder(mask & 7)))
            : abi.encode(certify(latest, message, mask));
        return proof;
    }

    function singleProof(uint256 time, int256 value) internal view returns (bytes memory) {
        return abi.encode(certified(valueAt(uint64(time), value), DefinitionProofs.SINGLE, EVERYBODY), definition);
    }

    /// @dev Builds and signs a tree in which key i has the ID i + 1, and proves its first `proven` keys.
    function keyedUpdate(uint256 time, int64[] memory values, uint256 proven)
        internal
        view
        returns (KeyedProofs.Update memory update)
    {
        bytes32[] memory level = new bytes32[](values.length);
        update.entries = new KeyedProofs.Entry[](proven);
        for (uint256 i = 0; i < values.length; ++i) {
            level[i] = keccak256(abi.encodePacked(uint8(0), idOf(i), values[i], uint64(i)));
            if (i < proven) update.entries[i] = KeyedProofs.Entry(idOf(i), values[i], uint64(i), new bytes32[](0));
        }
        for (uint256 height = 0; level.length > 1; ++height) {
            for (uint256 i = 0; i < proven; ++i) {
                if ((i >> height) ^ 1 < level.length) _append(update.entries[i], level[(i >> height) ^ 1]);
            }
            level = _parents(level);
        }
        update.definitionHash = definition;
        update.proof = certified(valueAt(uint64(time), int256(uint256(level[0]))), DefinitionProofs.KEYED, EVERYBODY);
    }

    function encoded(KeyedProofs.Update memory update) internal pure returns (bytes memory) {
        return abi.encode(update.proof, update.definitionHash, update.entries);
    }

    function keyedProof(uint256 time, int64 first, int64 second) internal view returns (bytes memory) {
        return encoded(keyedUpdate(time, valuesOf(first, second), 2));
    }

    /// @dev Three values, so that the tree has an odd node.
    function valuesOf(int64 first, int64 second) internal pure returns (int64[] memory values) {
        values = new int64[](3);
        (values[0], values[1], values[2]) = (first, second, 7);
    }

    function idOf(uint256 index) internal pure returns (bytes32) {
        return bytes32(index + 1);
    }

    function listOf(bytes memory proof) internal pure returns (bytes[] memory list) {
        list = new bytes[](1);
        list[0] = proof;
    }

    function _append(KeyedProofs.Entry memory entry, bytes32 sibling) private pure {
        bytes32[] memory path = new bytes32[](entry.path.length + 1);
        for (uint256 i = 0; i < entry.path.length; ++i) {
            path[i] = entry.path[i];
        }
        path[entry.path.length] = sibling;
        entry.path = path;
    }

    function _parents(bytes32[] memory level) private pure returns (bytes32[] memory next) {
        next = new bytes32[]((level.length + 1) / 2);
        for (uint256 i = 0; i < next.length; ++i) {
            next[i] = level[2 * i];
            if (2 * i + 1 == level.length) continue;
            (bytes32 a, bytes32 b) = (level[2 * i], level[2 * i + 1]);
            next[i] = keccak256(a < b ? abi.encodePacked(uint8(1), a, b) : abi.encodePacked(uint8(1), b, a));
        }
    }
}
