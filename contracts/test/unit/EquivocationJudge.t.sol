// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {EquivocationJudge as Judge} from "../../src/adapters/EquivocationJudge.sol";
import {ISlasher} from "../../src/adapters/ISlasher.sol";
import {ICertificateVerifier, OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {IEcdsaOperatorTable} from "../../src/interfaces/IEcdsaOperatorTable.sol";
import {IKeyRegistrar} from "../../src/interfaces/IKeyRegistrar.sol";
import {IOperatorTable} from "../../src/interfaces/IOperatorTable.sol";
import {
    IWorkflowStateMachine,
    IWorkflowStateMachineErrors as Errors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {BN254} from "../../src/libraries/BN254.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {KeyRegistrar} from "../../src/local/KeyRegistrar.sol";
import {EcdsaOperators} from "../support/EcdsaOperators.sol";

/// @title A slasher that remembers what it was told
contract ScriptedSlasher is ISlasher {
    uint256 public count;
    address public operator;
    bytes32 public evidenceId;
    uint64 public misbehavedAt;
    uint32 public operatorSetId;

    function slash(
        OperatorSet calldata operatorSet,
        address operator_,
        bytes32 evidenceId_,
        uint64 misbehavedAt_,
        string calldata
    ) external {
        ++count;
        (operator, evidenceId, misbehavedAt, operatorSetId) = (operator_, evidenceId_, misbehavedAt_, operatorSet.id);
    }
}

/// @title A verifier that calls whatever it was told to the digest of a certificate
contract LyingVerifier {
    mapping(uint32 referenceTimestamp => bytes32) private _digests;

    function setDigest(uint32 referenceTimestamp, bytes32 digest) external {
        _digests[referenceTimestamp] = digest;
    }

    function calculateCertificateDigest(uint32 referenceTimestamp, bytes32) external view returns (bytes32) {
        return _digests[referenceTimestamp];
    }
}

/// @title A state machine that answers as another one does, until its upgrader has it name verifiers of his own
contract UsurpedMachine {
    IWorkflowStateMachine private immutable MACHINE;
    address public verifier;
    address public ecdsaVerifier;

    constructor(IWorkflowStateMachine machine) {
        MACHINE = machine;
        (verifier, ecdsaVerifier) = (machine.verifier(), machine.ecdsaVerifier());
    }

    function usurp(address liar) external {
        (verifier, ecdsaVerifier) = (liar, liar);
    }

    function getPhase(bytes32 executionId, uint32 phaseIndex) external view returns (Types.PhaseView memory) {
        return MACHINE.getPhase(executionId, phaseIndex);
    }

    function bn254End() external view returns (uint32) {
        return MACHINE.bn254End();
    }
}

/// @dev Plan: test/tree/adapters.tree
contract EquivocationJudgeTest is EcdsaOperators {
    uint256 private constant LIAR = 2;
    bytes32 private constant ONE = keccak256("one");
    bytes32 private constant OTHER = keccak256("other");
    bytes32 private constant INPUTS = keccak256("inputs");
    uint32 private constant SPECULATIVE = 2 ** 31;
    /// @dev The reference timestamp of a table that follows a commitment at START.
    uint32 private constant NEXT_TABLE = uint32(START) + 1;

    ScriptedSlasher private slasher;
    Judge private judge;
    bytes32 private execution;

    function setUp() public {
        setUpEcdsa(5);
        IKeyRegistrar registrar = IKeyRegistrar(deployed("KeyRegistrar", abi.encode(table, ecdsaTable)));
        slasher = new ScriptedSlasher();
        judge = newJudge(address(machine), registrar, address(slasher));
        execution = started(onBothCurves());
    }

    function newJudge(address ofMachine, IKeyRegistrar registrar, address itsSlasher) private returns (Judge) {
        return Judge(deployed("EquivocationJudge", abi.encode(ofMachine, registrar, itsSlasher)));
    }

    function onBothCurves() private view returns (Types.PhaseDefinition[] memory phases) {
        phases = new Types.PhaseDefinition[](2);
        phases[0] = immediate("on BN254");
        phases[1] = byKeys(immediate("on ECDSA"));
    }

    // ── Guilty ───────────────────────────────────────────────────────────────────────────────────────

    function test_twoResultsInOneSlotAreSlashedByAnybodyAtOnce() external {
        vm.prank(address(0xBEEF));
        bytes32 id = judge.judge(slotOf(0), keyOf(0), stated(0, ONE), stated(0, OTHER));
        vm.assertEq(slasher.count(), 1, "slashes");
        vm.assertEq(slasher.operator(), operatorAt(LIAR), "whom");
        vm.assertEq(slasher.operatorSetId(), five.id, "in which set");
        vm.assertEq(slasher.evidenceId(), id, "for what");
        vm.assertEq(slasher.misbehavedAt(), START, "since when");
        vm.assertTrue(judge.judged(id), "remembered");
    }

    function test_alsoOfASetWithKeysOnTheOtherCurve() external {
        judge.judge(slotOf(1), keyOf(1), stated(1, ONE), stated(1, OTHER));
        vm.assertEq(slasher.operator(), operatorAt(LIAR), "whom");
        vm.assertEq(slasher.operatorSetId(), keyed.id, "in which set");
    }

    function test_otherInputsOrAnotherTableExcuseNothing() external {
        Judge.Statement memory second = signed(0, slotOf(0), Judge.Statement(uint32(START), keccak256("x"), ONE, ""));
        judge.judge(slotOf(0), keyOf(0), stated(0, ONE), second);
        PhaseDigests.PhaseSlot memory later = slotOf(0);
        later.round = 1;
        second = signed(0, later, Judge.Statement(uint32(START) + 1, INPUTS, ONE, ""));
        judge.judge(later, keyOf(0), signed(0, later, Judge.Statement(uint32(START), INPUTS, ONE, "")), second);
        vm.assertEq(slasher.count(), 2, "slashes");
    }

    /// @dev Ticks are certified off-chain: what is signed in them binds an operator all the same.
    function test_everyTickAndRoundIsASlotOfItsOwn() external {
        for (uint32 i = 0; i < 3; ++i) {
            PhaseDigests.PhaseSlot memory slot = slotOf(0);
            (slot.tick, slot.round) = (i, 7 - i);
            judge.judge(slot, keyOf(0), signedIn(slot, ONE), signedIn(slot, OTHER));
        }
        vm.assertEq(slasher.count(), 3, "slashes");
    }

    function test_inAnAttemptThatIsOverTheExecutionsStartIsTold() external {
        Types.PhaseDefinition[] memory phases = new Types.PhaseDefinition[](1);
        phases[0] = immediate("again");
        Types.PhaseOptions[] memory options = new Types.PhaseOptions[](1);
        options[0].maxAttempts = 2;
        bytes32 id = machine.registerWorkflowWithOptions("retries", phases, options, 0, new address[](0));
        execution = machine.executeWorkflow(id, "");
        vm.warp(START + TIMEOUT + 1);
        machine.checkPhaseTimeout(execution, 0);
        judge.judge(slotOf(0), keyOf(0), stated(0, ONE), stated(0, OTHER));
        vm.assertEq(slasher.misbehavedAt(), START, "since when");
        PhaseDigests.PhaseSlot memory second = slotOf(0);
        second.attempt = 2;
        judge.judge(second, keyOf(0), signedIn(second, ONE), signedIn(second, OTHER));
        vm.assertEq(slasher.misbehavedAt(), START + TIMEOUT + 1, "since when");
    }

    /// @dev By then others might sign in an operator's name.
    function test_signaturesOnBn254CountNoLongerThanResults() external {
        machine.setBn254End(uint32(START));
        vm.warp(START + 1);
        bytes memory ended = abi.encodeWithSelector(Errors.Bn254Ended.selector, START, START + 1);
        refusesAll(ended, slotOf(0), keyOf(0), stated(0, ONE), stated(0, OTHER));
        judge.judge(slotOf(1), keyOf(1), stated(1, ONE), stated(1, OTHER));
        vm.assertEq(slasher.count(), 1, "keys on the other curve");
    }

    function test_nobodyIsSlashedTwiceForOneSlot() external {
        bytes32 id = judge.judge(slotOf(0), keyOf(0), stated(0, ONE), stated(0, OTHER));
        refuses(abi.encodeWithSelector(Judge.AlreadyJudged.selector, id), stated(0, OTHER), stated(0, ONE));
        refuses(abi.encodeWithSelector(Judge.AlreadyJudged.selector, id), stated(0, ONE), stated(0, keccak256("third")));
    }

    // ── Not guilty ───────────────────────────────────────────────────────────────────────────────────

    function test_theSameResultTwiceIsNoMisbehaviour() external {
        bytes32 digest = digestOf(0, slotOf(0), stated(0, ONE));
        refuses(abi.encodeWithSelector(Judge.SameDigest.selector, digest), stated(0, ONE), stated(0, ONE));
    }

    function test_signaturesOfAnotherSlotProveNothing() external {
        for (uint256 field = 0; field < 5; ++field) {
            PhaseDigests.PhaseSlot memory elsewhere = slotOf(0);
            if (field == 0) elsewhere.executionId = keccak256("another");
            if (field == 1) elsewhere.phaseIndex = 1;
            if (field == 2) elsewhere.attempt = 2;
            if (field == 3) elsewhere.tick = 1;
            if (field == 4) elsewhere.round = 1;
            refuses(
                abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1),
                stated(0, ONE),
                signedIn(elsewhere, OTHER)
            );
        }
    }

    function test_anAlteredStatementIsNobodys() external {
        Judge.Statement memory altered = stated(0, OTHER);
        altered.resultHash = keccak256("altered");
        refuses(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1), stated(0, ONE), altered);
        altered = stated(0, OTHER);
        altered.inputsHash = keccak256("altered");
        refuses(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 0), altered, stated(0, ONE));
        altered = stated(0, OTHER);
        altered.referenceTimestamp += 1;
        refuses(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 0), altered, stated(0, ONE));
    }

    function test_aMalleatedSignatureIsNoSecondOne() external {
        Judge.Statement memory mirrored = stated(1, OTHER);
        mirrored.resultHash = ONE;
        (bytes32 r, bytes32 s, uint8 v) = split(stated(1, ONE).signature);
        mirrored.signature = abi.encodePacked(r, bytes32(ORDER - uint256(s)), v == 27 ? uint8(28) : uint8(27));
        // The same digest under a second encoding is the same digest.
        bytes32 digest = digestOf(1, slotOf(1), mirrored);
        refusesAll(
            abi.encodeWithSelector(Judge.SameDigest.selector, digest), slotOf(1), keyOf(1), stated(1, ONE), mirrored
        );
        // And with a high s nothing is signed at all.
        mirrored = stated(1, OTHER);
        (r, s, v) = split(mirrored.signature);
        mirrored.signature = abi.encodePacked(r, bytes32(ORDER - uint256(s)), v == 27 ? uint8(28) : uint8(27));
        refusesAll(
            abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1), slotOf(1), keyOf(1), stated(1, ONE), mirrored
        );
    }

    function test_aPointsMirrorIsNoSignature() external {
        Judge.Statement memory mirrored = stated(0, OTHER);
        BN254.G1Point memory point = abi.decode(mirrored.signature, (BN254.G1Point));
        mirrored.signature = abi.encode(BN254.negate(point));
        refuses(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1), stated(0, ONE), mirrored);
        mirrored.signature = new bytes(64);
        refuses(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1), stated(0, ONE), mirrored);
        mirrored.signature = new bytes(63);
        refuses(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1), stated(0, ONE), mirrored);
    }

    function test_aKeyThatNobodyRegisteredIsNobodys() external {
        uint256 secret = 3; // Of two operators together: nobody registered it.
        bytes memory key = keyDataOf(secret);
        Judge.Statement memory one = stated(0, ONE);
        Judge.Statement memory two = stated(0, OTHER);
        one.signature = abi.encode(sign(digestOf(0, slotOf(0), one), secret));
        two.signature = abi.encode(sign(digestOf(0, slotOf(0), two), secret));
        refusesAll(abi.encodeWithSelector(Judge.KeyUnknown.selector), slotOf(0), key, one, two);
    }

    /// @dev The registrar knows all of an operator's keys. What one of them signs for another AVS, its software decides.
    function test_keyFromAnotherOperatorSetIsRejectedAsEvidence() external {
        uint256 secret = 33;
        OperatorSet memory elsewhere = OperatorSet(address(0xE), 1);
        uint256[] memory weights = new uint256[](1);
        table.configureOperatorSet(elsewhere, 0);
        bytes memory proof = proofOf(elsewhere, operatorAt(LIAR), secret);
        table.registerOperator(elsewhere, operatorAt(LIAR), keyDataOf(secret), proof, weights);
        Judge.Statement memory one = stated(0, ONE);
        Judge.Statement memory two = stated(0, OTHER);
        one.signature = abi.encode(sign(digestOf(0, slotOf(0), one), secret));
        two.signature = abi.encode(sign(digestOf(0, slotOf(0), two), secret));
        refusesAll(abi.encodeWithSelector(Judge.KeyUnknown.selector), slotOf(0), keyDataOf(secret), one, two);
    }

    function test_rotatedOrDeregisteredKeyIsRejectedAsEvidence() external {
        IEcdsaOperatorTable.EcdsaOperatorEntry[] memory renewed = rows(5);
        renewed[LIAR].key = keyAt(9);
        vm.warp(START + 1);
        ecdsaTable.publishTable(keyed, renewed);
        refusesAll(
            abi.encodeWithSelector(Judge.KeyUnknown.selector), slotOf(1), keyOf(1), stated(1, ONE), stated(1, OTHER)
        );
        table.deregisterOperator(five, operatorAt(LIAR));
        refuses(abi.encodeWithSelector(Judge.KeyUnknown.selector), stated(0, ONE), stated(0, OTHER));
    }

    /// @dev What an operator has signed in two slots would be two digests in one, if the state machine could say so.
    function test_compromisedStateMachineCannotSlashHonestOperator() external {
        UsurpedMachine usurped = new UsurpedMachine(machine);
        Judge itsJudge = newJudge(address(usurped), judge.keyRegistrar(), address(slasher));
        LyingVerifier liar = new LyingVerifier();
        usurped.usurp(address(liar));
        for (uint32 phase = 0; phase < 2; ++phase) {
            PhaseDigests.PhaseSlot memory later = slotOf(phase);
            later.round = 1;
            Judge.Statement memory one = stated(phase, ONE);
            Judge.Statement memory two = signed(phase, later, Judge.Statement(uint32(START), INPUTS, OTHER, ""));
            liar.setDigest(1, digestOf(phase, slotOf(phase), one));
            liar.setDigest(2, digestOf(phase, later, two));
            (one.referenceTimestamp, two.referenceTimestamp) = (1, 2);
            bytes memory why = abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 0);
            refusesOf(itsJudge, why, slotOf(phase), keyOf(phase), one, two);
        }
    }

    function test_verifierSetAfterJudgeDeploymentIsNotTrusted() external {
        machine = deployMachine(address(table));
        Judge early = newJudge(address(machine), judge.keyRegistrar(), address(slasher));
        machine.setEcdsaVerifier(address(ecdsaTable));
        execution = started(onBothCurves());
        bytes memory why = abi.encodeWithSelector(Judge.EcdsaVerifierUnknown.selector);
        refusesOf(early, why, slotOf(1), keyOf(1), stated(1, ONE), stated(1, OTHER));
        early.judge(slotOf(0), keyOf(0), stated(0, ONE), stated(0, OTHER));
        vm.assertEq(slasher.count(), 1, "on the other curve");
    }

    function test_halvesOfTwoKeysAreNoKey() external {
        (, BN254.G2Point memory g2) = abi.decode(keyDataOf(1 << LIAR), (BN254.G1Point, BN254.G2Point));
        bytes memory mixed = abi.encode(BN254.mul(BN254.generatorG1(), 1), g2);
        refusesAll(
            abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 0),
            slotOf(0),
            mixed,
            stated(0, ONE),
            stated(0, OTHER)
        );
    }

    function test_theKeyHasItsCurvesLength() external {
        refusesAll(
            abi.encodeWithSelector(Judge.KeyLengthMismatch.selector, 192, 20),
            slotOf(0),
            keyOf(1),
            stated(0, ONE),
            stated(0, OTHER)
        );
        refusesAll(
            abi.encodeWithSelector(Judge.KeyLengthMismatch.selector, 20, 192),
            slotOf(1),
            keyOf(0),
            stated(1, ONE),
            stated(1, OTHER)
        );
    }

    function test_aSlotThatNeverWasHasNoMisbehaviour() external {
        PhaseDigests.PhaseSlot memory never = slotOf(0);
        never.attempt = 2;
        refusesAll(
            abi.encodeWithSelector(Judge.NoSuchAttempt.selector, 2, 1),
            never,
            keyOf(0),
            signedIn(never, ONE),
            signedIn(never, OTHER)
        );
        never.attempt = 0;
        refusesAll(
            abi.encodeWithSelector(Judge.NoSuchAttempt.selector, 0, 1),
            never,
            keyOf(0),
            signedIn(never, ONE),
            signedIn(never, OTHER)
        );
        never = slotOf(0);
        never.executionId = keccak256("never");
        refusesAll(
            abi.encodeWithSelector(Errors.UnknownExecution.selector, never.executionId),
            never,
            keyOf(0),
            signedIn(never, ONE),
            signedIn(never, OTHER)
        );
    }

    /// @dev Whatever an honest operator's one signature is dressed up as.
    function testFuzz_evidenceForgedFromOneSignatureNeverSlashes(
        uint32 timestamp,
        bytes32 inputs,
        bytes32 result,
        uint256 factor,
        uint256 bit
    ) external {
        Judge.Statement memory honest = stated(0, ONE);
        BN254.G1Point memory point = abi.decode(honest.signature, (BN254.G1Point));
        bytes memory forged = abi.encode(BN254.mul(point, bound(factor, 1, 1e18)));
        Judge.Statement memory other = Judge.Statement(timestamp, inputs, result, forged);
        // A bit is flipped in every second one; that is seldom a point of the curve.
        if (bit % 2 == 0) other.signature[bit / 2 % 64] ^= bytes1(uint8(1 << bit % 8));
        if (digestOf(0, slotOf(0), other) == digestOf(0, slotOf(0), honest)) return;
        bool slashed = true;
        try judge.judge(slotOf(0), keyOf(0), honest, other) {}
        catch {
            slashed = false;
        }
        vm.assertTrue(!slashed, "an honest operator");
        vm.assertEq(slasher.count(), 0, "slashes");
    }

    // ── Across rounds ────────────────────────────────────────────────────────────────────────────────

    function test_twoResultsOfOnePhaseInTwoRoundsAreSlashed() external {
        commit();
        uint32[2] memory rounds = [SPECULATIVE, SPECULATIVE + 12_345];
        for (uint32 phase = 0; phase < 2; ++phase) {
            Pair memory pair = pairOf(phase, 0, 0, rounds[phase]);
            vm.prank(address(0xBEEF));
            bytes32 id = judge.judgeAcrossRounds(pair.slot, pair.secondRound, pair.key, pair.first, pair.second);
            vm.assertEq(slasher.count(), phase + 1, "slashes");
            vm.assertEq(slasher.operator(), operatorAt(LIAR), "whom");
            vm.assertEq(slasher.evidenceId(), id, "for what");
            vm.assertEq(slasher.misbehavedAt(), START, "since when");
        }
    }

    function test_twoValuesOfOneTickAreSlashedOncePerTick() external {
        commit();
        submitPair(pairOf(0, 1, 0, 1));
        submitPair(pairOf(0, 2, 7, 3));
        vm.assertEq(slasher.count(), 2, "slashes");
    }

    /// @dev Signers of earlier releases sign such pairs honestly.
    function test_anOperatorThatHasNotCommittedIsNotSlashedAcrossRounds() external {
        vm.prank(operatorAt(LIAR + 1));
        judge.commit();
        bytes memory why = abi.encodeWithSelector(Judge.NotCommitted.selector, operatorAt(LIAR), 0, NEXT_TABLE);
        refusesPair(why, pairOf(0, 0, 0, SPECULATIVE));
        refusesPair(why, pairOf(1, 3, 0, 1));
    }

    function test_aCommitmentDoesNotCoverEarlierTables() external {
        vm.warp(NEXT_TABLE);
        commit();
        vm.warp(NEXT_TABLE + 1 days);
        refusesPair(
            abi.encodeWithSelector(Judge.NotCommitted.selector, operatorAt(LIAR), NEXT_TABLE, NEXT_TABLE),
            pairOf(0, 0, 0, SPECULATIVE)
        );
    }

    function test_aCommitmentCannotBeMovedPastAnOffence() external {
        commit();
        vm.warp(START + 100);
        vm.expectRevert(abi.encodeWithSelector(Judge.AlreadyCommitted.selector, START));
        commit();
        vm.assertEq(judge.committedAt(operatorAt(LIAR)), START, "since when");
    }

    function test_laterRoundsOfAPhaseMayHaveOtherResults() external {
        commit();
        uint32[2][5] memory rounds =
            [[uint32(0), 1], [uint32(2), 1], [1, SPECULATIVE], [SPECULATIVE, SPECULATIVE - 1], [uint32(0), 0]];
        for (uint256 i = 0; i < rounds.length; ++i) {
            bytes memory why = abi.encodeWithSelector(Judge.RoundsIndependent.selector, rounds[i][0], rounds[i][1]);
            refusesPair(why, pairOf(0, 0, rounds[i][0], rounds[i][1]));
        }
    }

    function test_theSameResultOrOtherInputsOrAnotherTableAreNoConflictAcrossRounds() external {
        commit();
        for (uint256 field = 0; field < 3; ++field) {
            Pair memory pair = pairOf(0, 0, 0, SPECULATIVE);
            if (field == 0) pair.second.resultHash = ONE;
            if (field == 1) pair.second.inputsHash = keccak256("another forecast");
            if (field == 2) pair.second.referenceTimestamp += 1;
            pair.second = signed(0, PhaseDigests.PhaseSlot(execution, 0, 1, 0, SPECULATIVE), pair.second);
            refusesPair(abi.encodeWithSelector(Judge.NoConflict.selector), pair);
        }
    }

    function test_signaturesOfAnotherTickOrRoundProveNothingAcrossRounds() external {
        commit();
        Pair memory pair = pairOf(0, 1, 0, 1);
        pair.second = pairOf(0, 2, 0, 1).second;
        refusesPair(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1), pair);
        pair = pairOf(0, 0, 0, 1);
        pair.secondRound = SPECULATIVE;
        refusesPair(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 1), pair);
        pair = pairOf(0, 0, 1, SPECULATIVE);
        pair.slot.round = 0;
        refusesPair(abi.encodeWithSelector(Judge.SignatureNotTheKeys.selector, 0), pair);
    }

    /// @dev Equal rounds go to `judge`, different ones to `judgeAcrossRounds`: in any order they are one offence.
    function testFuzz_offenceIsSlashedOnceForAnyPairOfRounds(bool isTick, uint8[4] memory picks) external {
        commit();
        uint32[3] memory rounds = isTick ? [uint32(0), 1, 2] : [0, SPECULATIVE, SPECULATIVE + 1];
        uint32 tick = isTick ? 5 : 0;
        submitPair(pairOf(1, tick, rounds[picks[0] % 3], rounds[picks[1] % 3]));
        Pair memory again = pairOf(1, tick, rounds[picks[2] % 3], rounds[picks[3] % 3]);
        bytes32 id = judge.evidenceIdOf(PhaseDigests.PhaseSlot(execution, 1, 1, tick, 0), operatorAt(LIAR));
        vm.expectRevert(abi.encodeWithSelector(Judge.AlreadyJudged.selector, id));
        submitPair(again);
        vm.assertEq(slasher.count(), 1, "slashes");
    }

    /// @dev The slasher rejects an id that it has seen, so what a replaced judge has convicted is not slashed again.
    function test_evidenceInOneSlotKeepsTheIdOfEarlierJudges() external {
        Pair memory pair = pairOf(0, 4, 2, 2);
        submitPair(pair);
        bytes32 id = keccak256(abi.encode(block.chainid, machine, pair.slot, operatorAt(LIAR)));
        vm.assertEq(slasher.evidenceId(), id, "the id");
    }

    // ── The local network's slasher ──────────────────────────────────────────────────────────────────

    function test_onALocalNetworkTheTableItselfTakesTheStake() external {
        IKeyRegistrar keys = IKeyRegistrar(address(table));
        Judge local = newJudge(address(machine), keys, address(table));
        refusesOf(
            local,
            abi.encodeWithSelector(IOperatorTable.NotTheJudge.selector, address(local)),
            slotOf(0),
            keyOf(0),
            stated(0, ONE),
            stated(0, OTHER)
        );
        table.setJudge(address(local));
        bytes32 id = local.judge(slotOf(0), keyOf(0), stated(0, ONE), stated(0, OTHER));
        vm.assertEq(table.getWeights(five, operatorAt(LIAR))[0], 0, "stake");
        vm.warp(START + 10);
        table.publishTable(five);
        vm.assertEq(table.getTotalStakeWeights(five, uint32(START + 10))[0], 600 - weightOf(LIAR), "stake");
        vm.assertEq(table.getTotalStakeWeights(five, uint32(START))[0], 600, "a published table never changes");
        vm.prank(address(local));
        vm.expectRevert(abi.encodeWithSelector(IOperatorTable.AlreadySlashed.selector, id));
        table.slash(five, operatorAt(LIAR), id, uint64(START), "");
        vm.prank(address(local));
        vm.expectRevert(abi.encodeWithSelector(IOperatorTable.OperatorNotRegistered.selector, address(0xBEEF)));
        table.slash(five, address(0xBEEF), keccak256("new"), uint64(START), "");
    }

    // ── How ──────────────────────────────────────────────────────────────────────────────────────────

    struct Pair {
        PhaseDigests.PhaseSlot slot;
        uint32 secondRound;
        bytes key;
        Judge.Statement first;
        Judge.Statement second;
    }

    function commit() private {
        vm.prank(operatorAt(LIAR));
        judge.commit();
    }

    /// @dev Two results under the same inputs and NEXT_TABLE.
    function pairOf(uint32 phase, uint32 tick, uint32 round, uint32 secondRound)
        private
        view
        returns (Pair memory pair)
    {
        pair.slot = PhaseDigests.PhaseSlot(execution, phase, 1, tick, round);
        (pair.secondRound, pair.key) = (secondRound, keyOf(phase));
        pair.first = signed(phase, pair.slot, Judge.Statement(NEXT_TABLE, INPUTS, ONE, ""));
        PhaseDigests.PhaseSlot memory other = PhaseDigests.PhaseSlot(execution, phase, 1, tick, secondRound);
        pair.second = signed(phase, other, Judge.Statement(NEXT_TABLE, INPUTS, OTHER, ""));
    }

    function submitPair(Pair memory pair) private {
        if (pair.slot.round == pair.secondRound) judge.judge(pair.slot, pair.key, pair.first, pair.second);
        else judge.judgeAcrossRounds(pair.slot, pair.secondRound, pair.key, pair.first, pair.second);
    }

    function refusesPair(bytes memory why, Pair memory pair) private {
        vm.expectRevert(why);
        judge.judgeAcrossRounds(pair.slot, pair.secondRound, pair.key, pair.first, pair.second);
    }

    function refuses(bytes memory why, Judge.Statement memory first, Judge.Statement memory second) private {
        refusesAll(why, slotOf(0), keyOf(0), first, second);
    }

    function refusesAll(
        bytes memory why,
        PhaseDigests.PhaseSlot memory slot,
        bytes memory key,
        Judge.Statement memory first,
        Judge.Statement memory second
    ) private {
        refusesOf(judge, why, slot, key, first, second);
    }

    /// @dev All arguments are made before the refusal is expected: some take calls of their own.
    function refusesOf(
        Judge by,
        bytes memory why,
        PhaseDigests.PhaseSlot memory slot,
        bytes memory key,
        Judge.Statement memory first,
        Judge.Statement memory second
    ) private {
        uint256 before = slasher.count();
        vm.expectRevert(why);
        by.judge(slot, key, first, second);
        vm.assertEq(slasher.count(), before, "nobody is slashed");
    }

    function slotOf(uint32 phaseIndex) private view returns (PhaseDigests.PhaseSlot memory) {
        return PhaseDigests.PhaseSlot(execution, phaseIndex, 1, 0, 0);
    }

    /// @dev Of phase 0 a key on BN254, of phase 1 one on secp256k1.
    function keyOf(uint32 phaseIndex) private view returns (bytes memory) {
        return phaseIndex == 0 ? keyDataOf(1 << LIAR) : abi.encodePacked(keyAt(LIAR));
    }

    function stated(uint32 phaseIndex, bytes32 resultHash) private view returns (Judge.Statement memory) {
        return signed(phaseIndex, slotOf(phaseIndex), Judge.Statement(uint32(START), INPUTS, resultHash, ""));
    }

    function signedIn(PhaseDigests.PhaseSlot memory slot, bytes32 resultHash)
        private
        view
        returns (Judge.Statement memory)
    {
        return signed(0, slot, Judge.Statement(uint32(START), INPUTS, resultHash, ""));
    }

    function signed(uint32 phaseIndex, PhaseDigests.PhaseSlot memory slot, Judge.Statement memory statement)
        private
        view
        returns (Judge.Statement memory)
    {
        bytes32 digest = digestOf(phaseIndex, slot, statement);
        statement.signature = phaseIndex == 0 ? abi.encode(sign(digest, 1 << LIAR)) : signature(secretAt(LIAR), digest);
        return statement;
    }

    /// @dev Written from the protocol, without the contract's own code.
    function digestOf(uint32 phaseIndex, PhaseDigests.PhaseSlot memory slot, Judge.Statement memory statement)
        private
        view
        returns (bytes32)
    {
        OperatorSet memory set = phaseIndex == 0 ? five : keyed;
        bytes32 messageHash = keccak256(
            abi.encode(
                keccak256(
                    "PhaseResult(uint256 chainId,address stateMachine,bytes32 operatorSetKey,bytes32 executionId,uint32 phaseIndex,uint32 attempt,uint32 tick,uint32 round,bytes32 inputsHash,bytes32 resultHash)"
                ),
                block.chainid,
                address(machine),
                bytes32(abi.encodePacked(set.avs, uint96(set.id))),
                slot.executionId,
                slot.phaseIndex,
                slot.attempt,
                slot.tick,
                slot.round,
                statement.inputsHash,
                statement.resultHash
            )
        );
        address verifier = phaseIndex == 0 ? address(table) : address(ecdsaTable);
        return ICertificateVerifier(verifier).calculateCertificateDigest(statement.referenceTimestamp, messageHash);
    }

    function split(bytes memory signature_) private pure returns (bytes32 r, bytes32 s, uint8 v) {
        assembly ("memory-safe") {
            r := mload(add(signature_, 32))
            s := mload(add(signature_, 64))
            v := byte(0, mload(add(signature_, 96)))
        }
    }
}
