// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {EquivocationJudge as Judge} from "../../src/adapters/EquivocationJudge.sol";
import {AllowedCalls} from "../../src/consumers/AllowedCalls.sol";
import {StreamForwarder} from "../../src/consumers/StreamForwarder.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {ICertificateVerifier, ICertificateVerifierErrors} from "../../src/interfaces/ICertificateVerifier.sol";
import {
    IWorkflowStateMachineErrors as Errors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Certificates} from "../../src/libraries/Certificates.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {OwnTables} from "../support/OwnTables.sol";
import {Trusting} from "../support/Trusting.sol";

/// @notice The state machine, the vault and the judge work with an AVS's own verifiers.
contract OwnTablesMachineTest is AtCostVaults, OwnTables {
    address private slashed;

    /// @dev The test contract is the judge's slasher.
    fallback() external {
        (,, slashed) = abi.decode(msg.data[4:], (address, uint32, address));
    }

    function setUp() public {
        setUpOwnTables();
        machine = deployMachineWithDefaults(address(table));
        machine.setEcdsaVerifier(address(ecdsaTable));
    }

    function test_aPhaseNeedsAQuorumOfItsPinnedTable_alsoAfterARefresh() external onBothCurves {
        bytes32 id = started(_phases());
        deregisterMember(0);
        advance(1);
        verifier.refresh(tested);
        bytes memory certificate = _certificate(id, 28);
        vm.expectPartialRevert(Errors.ThresholdNotMet.selector);
        machine.submitPhaseResult(id, 0, 0, RESULT, certificate);
        _complete(id, 15);
        _complete(started(_phases()), 28);
    }

    function test_workStopsWhenNobodyRefreshes_andOneRefreshRestoresIt() external onBothCurves {
        bytes32 workflow = registered(_phases());
        advance(LIFETIME - TIMEOUT);
        _complete(machine.executeWorkflow(workflow, ""), EVERYBODY);
        advance(1);
        vm.expectPartialRevert(Errors.TableStale.selector);
        machine.executeWorkflow(workflow, "");
        advance(365 days);
        verifier.refresh(tested);
        _complete(machine.executeWorkflow(workflow, ""), EVERYBODY);
    }

    function test_theVaultPaysATablesOperators_alsoAfterItHasExpired() external onBothCurves {
        installVault(address(keys));
        tables.push(AtCost.Table(AVS, tested.id, FIRST, isEcdsa ? Types.CurveType.ECDSA : Types.CurveType.BN254));
        _complete(fromBalance(registered(_phases())), EVERYBODY);
        AtCost.Page memory page;
        if (!isEcdsa) page = pageOf(tables[0]);
        deregisterMember(0);
        advance(LIFETIME + 1);
        verifier.refresh(tested);
        setGas(0, 0);
        payOutBy(listed[0], tables[0], page);
        for (uint256 i = 0; i < MEMBERS; ++i) {
            vm.assertEq(operatorAt(i).balance, FEE * 3 / 4 * weightOf(i) / stakeOf(EVERYBODY), "share");
        }
        assertSolvent();
    }

    function test_theJudgeSlashesAnOperatorThatSignsTwoResults() external onBothCurves {
        Judge judge = Judge(deployed("EquivocationJudge", abi.encode(machine, keys, this)));
        PhaseDigests.PhaseSlot memory slot = PhaseDigests.PhaseSlot(started(_phases()), 0, 1, 0, 0);
        judge.judge(slot, signingKeyOf(2), _statement(slot, "one"), _statement(slot, "another"));
        vm.assertEq(slashed, operatorAt(2), "slashed");
    }

    function _phases() private view returns (Types.PhaseDefinition[] memory phases) {
        phases = one(immediate("act"));
        phases[0].operatorSetId = tested.id;
    }

    function _certificate(bytes32 id, uint256 mask) private view returns (bytes memory) {
        uint32 pinned = machine.getPhase(id, 0).referenceTimestamp;
        return certificateBy(mask, pinned, machine.getMessageHash(id, 0, 0, RESULT));
    }

    function _complete(bytes32 id, uint256 mask) private {
        bytes memory certificate = _certificate(id, mask);
        sendAs(listed[0]);
        machine.submitPhaseResult(id, 0, 0, RESULT, certificate);
        assertExecution(id, Types.ExecutionStatus.COMPLETED);
    }

    function _statement(PhaseDigests.PhaseSlot memory slot, bytes32 result)
        private
        view
        returns (Judge.Statement memory)
    {
        bytes32 message = Certificates.messageHash(block.chainid, address(machine), tested, slot, 0, result);
        bytes32 digest = ICertificateVerifier(address(verifier)).calculateCertificateDigest(FIRST, message);
        return Judge.Statement(FIRST, 0, result, signatureOf(2, digest));
    }
}

/// @notice A keeper's forwarder works with an AVS's own verifiers.
contract OwnTablesForwarderTest is Trusting, OwnTables {
    StreamForwarder private forwarder;
    uint256 private calls;

    function work() external {
        ++calls;
    }

    function setUp() public {
        setUpTrust();
        setUpOwnTables();
    }

    function test_aTickActsUnderEachValidTable_andNotUnderAnExpiredOne() external onBothCurves {
        _deployForwarder();
        forwarder.update(_tick(FIRST));
        advance(LIFETIME);
        bytes memory stale = _tick(FIRST);
        vm.expectRevert(ICertificateVerifierErrors.CertificateStale.selector);
        forwarder.update(stale);
        verifier.refresh(tested);
        forwarder.update(_tick(latest()));
        vm.assertEq(calls, 2, "calls");
    }

    function _deployForwarder() private {
        (source.operatorSet, source.isEcdsa) = (tested, isEcdsa);
        source.verifier = ICertificateVerifier(address(verifier));
        if (isEcdsa) useEcdsa();
        AllowedCalls.AllowedCall[] memory allowed = new AllowedCalls.AllowedCall[](1);
        allowed[0] = AllowedCalls.AllowedCall(address(this), abi.encodePacked(this.work.selector));
        forwarder = StreamForwarder(deployed("StreamForwarder", abi.encode(source, limits(), policy, MAX_AGE, allowed)));
    }

    /// @dev Ends the block, and returns the proof of a tick that has observed it.
    function _tick(uint32 timestamp) private returns (bytes memory) {
        uint64 observed = uint64(block.number);
        vm.roll(observed + 1);
        advance(12);
        StreamProofs.Proof memory proof = valueAt(uint64(block.timestamp), 0);
        bytes memory call = abi.encodePacked(uint64(0), this, uint16(4), this.work.selector);
        proof.value = abi.encodePacked(forwarder, observed, blockhash(observed), uint32(100_000), call);
        proof.certificate = certificateBy(15, timestamp, messageOf(proof, DefinitionProofs.SINGLE));
        return abi.encode(proof, definition);
    }
}
