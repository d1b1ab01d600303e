// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {UUPSUpgradeable} from "@openzeppelin/contracts-upgradeable/proxy/utils/UUPSUpgradeable.sol";
import {ERC1967Utils} from "@openzeppelin/contracts/proxy/ERC1967/ERC1967Utils.sol";

import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {EarlierReleases} from "../support/EarlierReleases.sol";
import {Flows} from "../support/Flows.sol";

/// @dev The cheat codes that list the slots which a call writes.
interface StorageRecorder {
    function record() external;
    function accesses(address account) external returns (bytes32[] memory reads, bytes32[] memory writes);
    function load(address account, bytes32 slot) external view returns (bytes32);
}

/// @notice Packed payloads, packed results and skips without a record read as the records of release 0.9.0 do.
/// @dev Plan: test/tree/upgrade.tree
contract CompactRecordsTest is Flows, EarlierReleases {
    StorageRecorder private constant RECORDER = StorageRecorder(address(vm));
    uint32 private constant PHASES = 7;
    uint256 private constant EXECUTIONS = 3;
    /// @dev Each execution takes a start and at most this many results or timeouts.
    uint256 private constant ROUNDS = 6;

    address private released;
    address private current;

    function setUp() public {
        setUpFlows();
        released = release090();
        current = implementation();
    }

    function _install(address code) private {
        UUPSUpgradeable(address(machine)).upgradeToAndCall(code, "");
    }

    // ── Generated values ─────────────────────────────────────────────────────────────────────────────

    function _draw(uint256 seed, uint256 salt) private pure returns (uint256) {
        return uint256(keccak256(abi.encode(seed, salt)));
    }

    /// @dev Has words of every size, some of which every value has at the same position.
    function _value(uint256 seed, uint256 length) private pure returns (bytes memory value) {
        for (uint256 position = 0; position * 32 < length; ++position) {
            uint256 word = _draw(seed, position);
            uint256 kind = word % 5;
            if (kind == 0) word = 0;
            if (kind == 1) word >>= _draw(word, 0) % 256;
            if (kind == 2 || kind == 3) word = _draw(0, position);
            value = abi.encodePacked(value, word);
        }
        assembly ("memory-safe") {
            mstore(value, length)
        }
    }

    /// @dev Prefers the lengths at which the form of a record changes.
    function _length(uint256 seed) private pure returns (uint256) {
        uint16[12] memory edges = [0, 31, 32, 33, 128, 129, 219, 220, 320, 767, 768, 769];
        return seed % 2 == 0 ? edges[seed / 2 % edges.length] : seed % 900;
    }

    // ── The same history on both releases ────────────────────────────────────────────────────────────

    /// @dev Depending on the first result, phases are skipped, skipped in a chain, given up, or replaced by a fallback
    /// that is skipped itself.
    function _branches() private returns (bytes32) {
        Types.PhaseDefinition[] memory phases = new Types.PhaseDefinition[](PHASES);
        Types.PhaseOptions[] memory options = plain(PHASES);
        phases[0] = immediate("gate");
        phases[1] = after_(conditional("branch", above(0, 0)), 0);
        phases[2] = after_(conditional("after the branch", above(1, 0)), 1);
        phases[3] = after_(conditional("replaced", above(0, 1)), 0);
        phases[4] = after_(conditional("fallback", above(0, 0)), 0);
        phases[5] = after_(conditional("given up", above(0, 1)), 0);
        phases[6] = after_(after_(after_(aggregation("join"), 5), 2), 3);
        options[1].skipIfUnmet = true;
        options[2].skipIfUnmet = true;
        options[4].skipIfUnmet = true;
        fallsBack(options[3], 4);
        options[5].onFailure = Types.FailurePolicy.CONTINUE;
        return registeredWith(phases, options, 0);
    }

    /// @dev Ends each open phase with a result or, rarely, a timeout.
    function _advance(bytes32 executionId, uint256 seed) private {
        for (uint32 i = PHASES; i > 0; --i) {
            if (machine.getExecution(executionId).status != Types.ExecutionStatus.RUNNING) return;
            uint32 phase = i - 1;
            uint256 draw = _draw(seed, phase);
            Types.PhaseStatus status = statusOf(executionId, phase);
            if (status == Types.PhaseStatus.TIMED_OUT) {
                // The view does not say whether the timeout is recorded already.
                (bool isNew,) = address(machine).call(abi.encodeCall(machine.checkPhaseTimeout, (executionId, phase)));
                if (isNew) return;
            }
            if (status != Types.PhaseStatus.ACTIVE) continue;
            if (draw % 23 == 0) expire(executionId, phase);
            else if (phase < 2) complete(executionId, phase, abi.encode(draw % 3));
            else complete(executionId, phase, _value(draw, _length(draw >> 8)));
        }
    }

    function _response(bytes memory call) private returns (bytes memory) {
        (bool success, bytes memory response) = address(machine).call(call);
        return abi.encode(success, response);
    }

    /// @dev Hashes every view of an execution, and the errors of the calls that name a phase's status.
    function _observe(bytes32 executionId) private returns (bytes32 seen) {
        seen = keccak256(abi.encode(machine.getExecution(executionId)));
        for (uint32 phase = 0; phase < PHASES; ++phase) {
            bytes memory views = abi.encode(
                machine.getPhase(executionId, phase),
                machine.getPhaseStatus(executionId, phase),
                machine.getPhaseResult(executionId, phase),
                machine.getApprovalDigest(executionId, phase),
                _response(abi.encodeCall(machine.getMessageHash, (executionId, phase, 0, "any")))
            );
            seen = keccak256(abi.encode(seen, views, _errors(executionId, phase)));
        }
    }

    function _errors(bytes32 executionId, uint32 phase) private returns (bytes memory) {
        if (statusOf(executionId, phase) != Types.PhaseStatus.SKIPPED) return "";
        return abi.encode(
            _response(abi.encodeCall(machine.checkPhaseTimeout, (executionId, phase))),
            _response(abi.encodeCall(machine.trigger, (executionId, phase, ""))),
            _response(abi.encodeCall(machine.submitPhaseResult, (executionId, phase, 0, "", "")))
        );
    }

    /// @dev Plays executions one after the other, upgrades before the step with this number, and hashes all logs and
    /// views on the way.
    function _play(uint256 seed, uint256 upgradeStep) private returns (bytes32 history) {
        _install(released);
        bytes32 workflowId = _branches();
        bytes32[EXECUTIONS] memory executions;
        for (uint256 step_ = 0; step_ < EXECUTIONS * (1 + ROUNDS); ++step_) {
            if (step_ == upgradeStep) _install(current);
            uint256 number = step_ / (1 + ROUNDS);
            uint256 draw = _draw(seed, step_);
            vm.recordLogs();
            if (executions[number] != 0) _advance(executions[number], draw);
            else executions[number] = machine.executeWorkflow(workflowId, _value(draw, _length(draw >> 8)));
            history = keccak256(abi.encode(history, vm.getRecordedLogs(), _observe(executions[number])));
        }
        for (uint256 i = 0; i < EXECUTIONS; ++i) {
            vm.assertTrue(machine.getExecution(executions[i]).status != Types.ExecutionStatus.RUNNING, "ended");
            history = keccak256(abi.encode(history, _observe(executions[i])));
        }
    }

    /// forge-config: default.fuzz.runs = 24
    function testFuzz_upgradeAtAnyStep_changesNoViewLogOrError(uint256 seed, uint256 upgradeStep) external {
        seed = _draw(seed, upgradeStep);
        uint256 snapshot = vm.snapshotState();
        bytes32 expected = _play(seed, type(uint256).max);
        vm.revertToState(snapshot);
        vm.assertEq(_play(seed, seed % (2 * ROUNDS)), expected, "the history of release 0.9.0");
    }

    // ── Payloads ─────────────────────────────────────────────────────────────────────────────────────

    function testFuzz_payloadsThatShareWordsReadBackAsSent(uint256 seed) external {
        bytes32 workflowId = registered(two());
        bytes[4] memory payloads;
        bytes32[4] memory executions;
        for (uint256 i = 0; i < payloads.length; ++i) {
            payloads[i] = _value(_draw(seed, i), _length(_draw(seed, i) >> 8));
            executions[i] = machine.executeWorkflow(workflowId, payloads[i]);
        }
        for (uint256 i = 0; i < payloads.length; ++i) {
            _assertPayload(executions[i], payloads[i]);
        }
    }

    function test_payloadsAndResultsWithoutZerosReadBackAtEveryLimit() external {
        bytes32 workflowId = registered(two());
        uint16[6] memory lengths = [32, 33, 736, 767, 768, 769];
        for (uint256 i = 0; i < lengths.length; ++i) {
            bytes memory value = _dense(i, lengths[i]);
            bytes32 executionId = machine.executeWorkflow(workflowId, value);
            _assertPayload(executionId, value);
            complete(executionId, 0, value);
            vm.assertEq(machine.getPhaseResult(executionId, 0), value, "result");
            vm.assertEq(machine.getPhase(executionId, 0).resultHash, keccak256(value), "result hash");
        }
    }

    function _dense(uint256 seed, uint256 length) private pure returns (bytes memory value) {
        value = new bytes(length);
        for (uint256 i = 0; i < length; ++i) {
            value[i] = bytes1(uint8(_draw(seed, i) | 1));
        }
    }

    function _assertPayload(bytes32 executionId, bytes memory payload) private view {
        vm.assertEq(machine.getExecution(executionId).payload, payload, "payload");
        bytes32 typeHash = keccak256("PhaseInputs(bytes32 payloadHash,uint32[] dependencies,bytes32[] resultHashes)");
        bytes32 expected = keccak256(abi.encode(typeHash, keccak256(payload), keccak256(""), keccak256("")));
        vm.assertEq(inputsOf(executionId, 0), expected, "inputs");
    }

    // ── New slots ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Makes the call, and counts the state machine's slots that were zero before it and are not afterwards.
    function _newSlots(bytes memory call) private returns (uint256 count) {
        uint256 snapshot = vm.snapshotState();
        RECORDER.record();
        _send(call);
        (, bytes32[] memory writes) = RECORDER.accesses(address(machine));
        vm.revertToState(snapshot);
        bool[] memory isFresh = new bool[](writes.length);
        for (uint256 i = 0; i < writes.length; ++i) {
            isFresh[i] = RECORDER.load(address(machine), writes[i]) == 0;
            for (uint256 j = 0; j < i; ++j) {
                if (writes[j] == writes[i]) isFresh[i] = false;
            }
        }
        _send(call);
        for (uint256 i = 0; i < writes.length; ++i) {
            if (isFresh[i] && RECORDER.load(address(machine), writes[i]) != 0) ++count;
        }
    }

    function _send(bytes memory call) private {
        (bool success,) = address(machine).call(call);
        vm.assertTrue(success, "the call succeeds");
    }

    function _startSlots(bytes32 workflowId, bytes memory payload) private returns (uint256) {
        return _newSlots(abi.encodeCall(machine.executeWorkflow, (workflowId, payload)));
    }

    function _resultSlots(bytes32 executionId, bytes memory result) private returns (uint256) {
        bytes memory certificate = takenCertificate(executionId, 0, 0, result);
        return _newSlots(abi.encodeCall(machine.submitPhaseResult, (executionId, 0, 0, result, certificate)));
    }

    function _eventPayload(uint256 number) private pure returns (bytes memory) {
        bytes32[] memory topics = new bytes32[](1);
        topics[0] = keccak256("LargeWithdrawal(uint256)");
        bytes memory data = abi.encode(250_000_000 ether + number);
        return abi.encode(keccak256("Hourglass event"), named("pool"), _draw(0, number), 3, topics, data);
    }

    function test_aLaterEventTakesTwoSlots_whateverOthersSentBefore() external {
        bytes32 workflowId = registered(two());
        vm.prank(named("third party"));
        machine.executeWorkflow(workflowId, _dense(0, 320));
        machine.executeWorkflow(workflowId, _eventPayload(1));
        vm.assertEq(_startSlots(workflowId, _eventPayload(2)), 2 + 2, "with the execution and its first phase");
    }

    function test_aTupleOfNumbersTakesOneSlot() external {
        bytes32 executionId = started(one(immediate("only")));
        vm.assertEq(_resultSlots(executionId, abi.encode(5_008e8, 5_010e8, START, true)), 1, "slots");
    }

    function test_aSkipTakesNoSlot() external {
        Types.PhaseOptions[] memory options = plain(2);
        options[1].skipIfUnmet = true;
        bytes32 executionId = startedWith(list(immediate("gate"), after_(conditional("act", above(0, 0)), 0)), options);
        vm.assertEq(_resultSlots(executionId, abi.encode(0)), 0, "slots");
        assertStatus(executionId, 1, Types.PhaseStatus.SKIPPED);
    }

    /// forge-config: default.fuzz.runs = 24
    function testFuzz_noValueTakesMoreSlotsThanInRelease090(uint256 seed, bool isDense) external {
        uint256 length = _length(_draw(seed, 0));
        bytes memory value = isDense ? _dense(seed, length) : _value(seed, length);
        bytes32 workflowId = registered(two());
        uint256 snapshot = vm.snapshotState();
        _install(released);
        uint256 startBefore = _startSlots(workflowId, value);
        uint256 resultBefore = _resultSlots(machine.executeWorkflow(workflowId, ""), value);
        vm.revertToState(snapshot);
        vm.assertTrue(_startSlots(workflowId, value) <= startBefore, "payload");
        vm.assertTrue(_resultSlots(machine.executeWorkflow(workflowId, ""), value) <= resultBefore, "result");
    }

    // ── Rollbacks ────────────────────────────────────────────────────────────────────────────────────

    function _assertRollbackReverts() private {
        address[2] memory earlier = [released, release030()];
        for (uint256 i = 0; i < earlier.length; ++i) {
            vm.expectRevert(abi.encodeWithSelector(ERC1967Utils.ERC1967InvalidImplementation.selector, earlier[i]));
            _install(earlier[i]);
        }
        _install(current);
    }

    function test_rollbackRevertsAfterAPackedPayload() external {
        machine.executeWorkflow(registered(two()), abi.encode(1));
        _assertRollbackReverts();
    }

    function test_rollbackRevertsAfterAPackedResult() external {
        complete(started(two()), 0, abi.encode(1, 2));
        _assertRollbackReverts();
    }

    function test_rollbackRevertsAfterASkip() external {
        complete(machine.executeWorkflow(_branches(), ""), 0, abi.encode(0));
        _assertRollbackReverts();
    }

    function test_rollbackWithoutCompactRecordsChangesNoView() external {
        bytes32 executionId = machine.executeWorkflow(_branches(), _dense(0, 769));
        complete(executionId, 0, abi.encode(2));
        bytes32 seen = _observe(executionId);
        _install(released);
        vm.assertEq(_observe(executionId), seen, "every view");
    }
}
