// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IBN254CertificateVerifierTypes as VerifierTypes} from "../../src/interfaces/IBN254CertificateVerifier.sol";
import {IFeeVault, IFeeVaultTypes as Fees} from "../../src/interfaces/IFeeVault.sol";
import {IStreamFeeVault, IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {PhaseDigests} from "../../src/libraries/PhaseDigests.sol";
import {Machines} from "./Machines.sol";

interface EtherVm {
    function deal(address account, uint256 balance) external;
    function txGasPrice(uint256 price) external;
    function fee(uint256 baseFee) external;
}

/// @title A real state machine with two aggregators, a stream fee vault, and a stream with a tick per second
abstract contract MeteredStreams is Machines {
    address internal constant ETHER = address(0);
    address internal constant TREASURY = address(0x7EA5);
    /// @dev The operators' nine tenths of it divide evenly by their total stake of 600.
    uint96 internal constant PER_SECOND = 6_000 gwei;
    uint256 internal constant PER_TICK = 5_400 gwei;
    uint96 internal constant PHASE_FEE = 10_000 gwei;
    uint96 internal constant ALLOWANCE = 2_000_000 gwei;
    uint32 internal constant PERIOD = 100;
    uint32 internal constant WINDOW = 300;
    uint256 internal constant NOTICE = 30;
    EtherVm internal constant money = EtherVm(address(vm));

    IFeeVault public vault;
    Meter public meter;
    bytes32 internal workflowId;
    address internal payer = named("payer");
    address[] internal listed = [named("first aggregator"), named("second aggregator")];

    function setUpMeter() internal {
        setUpMachine();
        machine.setAggregators(listed);
        meter = Meter(deployed("StreamMeter", abi.encode(machine, table)));
        vault = IFeeVault(deployed("StreamFeeVault", abi.encode(machine, table, meter)));
        vault.setSchedule(fees(ETHER, PHASE_FEE));
        meter.setRate(ETHER, Meter.Rate(PER_SECOND, ALLOWANCE, PERIOD, WINDOW));
        machine.setFeeVault(address(vault));
        workflowId = registered(one(stream(1)));
        money.txGasPrice(0);
    }

    function fees(address token, uint96 phaseFee) internal pure returns (Fees.FeeSchedule memory) {
        return Fees.FeeSchedule(token, 0, address(0), phaseFee, TREASURY, 1_000, 1 gwei, 0, 1e18);
    }

    function stream(uint256 interval) internal pure returns (Types.PhaseDefinition memory phase) {
        phase = continuous("price", interval, 1);
        phase.metadata = abi.encode(interval, 1, "keep=latest median");
    }

    function executed(bytes32 workflow, address by) internal returns (Meter.StreamId memory) {
        (, uint256 total) = vault.quote(workflow, by, "", 1);
        money.deal(by, by.balance + total);
        vm.prank(by);
        return Meter.StreamId(machine.executeWorkflow{value: total}(workflow, ""), 0, 1);
    }

    function tickOf(Meter.StreamId memory id, uint32 tick, uint32 count)
        internal
        view
        returns (Meter.SignedTick memory)
    {
        return signedTick(id, tick, abi.encodePacked(uint8(2 + tick % 3), uint64(0), count, bytes32(0)), EVERYBODY);
    }

    function signedTick(Meter.StreamId memory id, uint32 tick, bytes memory value, uint256 mask)
        internal
        view
        returns (Meter.SignedTick memory)
    {
        Types.PhaseView memory phase = machine.getPhase(id.executionId, id.phaseIndex);
        bytes32 messageHash = _tickHash(id, tick, phase.inputsHash, keccak256(value));
        return Meter.SignedTick(tick, 0, value, abi.encode(certify(phase.referenceTimestamp, messageHash, mask)));
    }

    function _tickHash(Meter.StreamId memory id, uint32 tick, bytes32 inputs, bytes32 value)
        private
        view
        returns (bytes32)
    {
        PhaseDigests.PhaseSlot memory slot = PhaseDigests.PhaseSlot(id.executionId, id.phaseIndex, id.attempt, tick, 0);
        bytes32 set = PhaseDigests.operatorSetKey(five);
        return
            keccak256(abi.encode(PhaseDigests.PHASE_RESULT_TYPEHASH, block.chainid, machine, set, slot, inputs, value));
    }

    function claimed(Meter.StreamId memory id, uint16 index) internal returns (uint256 earned, uint256 returned) {
        uint32 pinned = meter.progressOf(id).referenceTimestamp;
        VerifierTypes.BN254OperatorInfoWitness memory witness = witnessesFor(pinned, 1 << index)[0];
        return meter.claim(id, index, witness.operatorInfo, witness.operatorInfoProof);
    }

    function shareOf(uint256 index, uint256 ticks) internal pure returns (uint256) {
        return PER_TICK * ticks * weightOf(index) / stakeOf(EVERYBODY);
    }

    function depositOf(bytes32 executionId) internal view returns (uint256 amount) {
        (amount,) = IStreamFeeVault(address(vault)).depositOf(executionId);
    }
}
