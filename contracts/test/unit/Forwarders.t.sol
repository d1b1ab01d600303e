// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GasDeposits} from "../../src/GasDeposits.sol";
import {AllowedCalls} from "../../src/consumers/AllowedCalls.sol";
import {GuardedConsumer} from "../../src/consumers/GuardedConsumer.sol";
import {ResultConsumer} from "../../src/consumers/ResultConsumer.sol";
import {ResultForwarder} from "../../src/consumers/ResultForwarder.sol";
import {StreamForwarder} from "../../src/consumers/StreamForwarder.sol";
import {IGuard} from "../../src/interfaces/IGuard.sol";
import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {DefinitionProofs} from "../../src/libraries/DefinitionProofs.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {StreamProofs} from "../../src/libraries/StreamProofs.sol";
import {Trusting} from "../support/Trusting.sol";

/// @notice Records its calls. Like many upkeeps, `work` does less instead of failing when gas is short.
contract Worker {
    error Refused(uint256 code);

    uint256 public calls;
    uint256 public gasSeen;
    uint256 public lengthSeen;

    function work() external {
        uint256 left = gasleft();
        if (left > 100_000) (calls, gasSeen) = (calls + 1, left);
    }

    function performUpkeep(bytes calldata data) external {
        (calls, lengthSeen) = (calls + 1, data.length);
    }

    function pay(address, uint256) external {
        ++calls;
    }

    function refuse(uint256 length) external pure {
        if (length == 0) revert Refused(7);
        assembly ("memory-safe") {
            revert(0, length)
        }
    }

    function reenter(bytes calldata proof) external {
        StreamForwarder(msg.sender).update(proof);
    }

    function unlisted() external {
        ++calls;
    }
}

/// @notice Answers every call with the output that a test has set.
contract Responder {
    bytes private output;

    function respondWith(bytes calldata output_) external {
        output = output_;
    }

    fallback(bytes calldata) external returns (bytes memory) {
        return output;
    }
}

abstract contract Forwarding is Trusting {
    Worker internal worker;
    Responder internal token;

    function setUpWorker() internal {
        setUpTrust();
        (worker, token) = (new Worker(), new Responder());
    }

    function tokenCalls() internal view returns (bytes[3] memory) {
        return [
            abi.encodeWithSignature("transfer(address,uint256)", OWNER, 1),
            abi.encodeWithSignature("transferFrom(address,address,uint256)", GUARDIAN, OWNER, 1),
            abi.encodeWithSignature("approve(address,uint256)", OWNER, 1)
        ];
    }

    function returnedFalse(bytes memory data) internal view returns (bytes memory) {
        return abi.encodeWithSelector(AllowedCalls.CallReverted.selector, token, bytes4(data), abi.encode(false));
    }

    function allowed() internal view returns (AllowedCalls.AllowedCall[] memory list) {
        list = new AllowedCalls.AllowedCall[](10);
        bytes4[4] memory open =
            [Worker.work.selector, Worker.performUpkeep.selector, Worker.refuse.selector, Worker.reenter.selector];
        for (uint256 i = 0; i < open.length; ++i) {
            list[i] = AllowedCalls.AllowedCall(address(worker), abi.encodePacked(open[i]));
        }
        list[4] = AllowedCalls.AllowedCall(address(worker), abi.encodeWithSelector(Worker.pay.selector, OWNER));
        list[5] = AllowedCalls.AllowedCall(named("no code"), abi.encodePacked(Worker.work.selector));
        list[6] = AllowedCalls.AllowedCall(address(token), abi.encodePacked(Worker.work.selector));
        for (uint256 i = 0; i < 3; ++i) {
            list[7 + i] = AllowedCalls.AllowedCall(address(token), abi.encodePacked(bytes4(tokenCalls()[i])));
        }
    }

    function packed(address target, bytes memory data) internal pure returns (bytes memory) {
        return abi.encodePacked(target, uint16(data.length), data);
    }

    function toWorker(bytes memory data) internal view returns (bytes memory) {
        return packed(address(worker), data);
    }

    function work() internal view returns (bytes memory) {
        return toWorker(abi.encodeCall(Worker.work, ()));
    }
}

contract StreamForwarderTest is Forwarding {
    uint32 private constant GAS = 300_000;

    StreamForwarder private forwarder;

    /// @dev The parts of the next tick.
    uint256 private observed;
    uint64 private chainId;
    uint256 private signers = EVERYBODY;

    function setUp() public {
        setUpWorker();
        _deploy();
    }

    function test_aTickActsOnce_withEitherCurve() external {
        for (uint256 curve = 1; curve <= 2; ++curve) {
            bytes memory proof = _tick(work());
            forwarder.update(proof);
            vm.assertEq(worker.calls(), curve, "one call for each tick");
            _refuses(proof, StreamForwarder.AlreadyActed.selector);
            useEcdsa();
            _deploy();
        }
    }

    function test_aTickThatMissedTheLatestAction_isRejected_andTheFirstThatSawItActs() external {
        forwarder.update(_tick(work()));
        uint256 actedIn = block.number;
        _mine();
        observed = actedIn - 1;
        _refuses(_tick(work()), StreamForwarder.AlreadyActed.selector);
        observed = actedIn;
        forwarder.update(_tick(work()));
        vm.assertEq(worker.calls(), 2, "a backlog needs no pause");
    }

    function test_aTickFromAnotherFork_isRejected() external {
        bytes memory calls = bytes.concat(bytes8(0), work());
        bytes memory orphaned = abi.encodePacked(forwarder, uint64(observed), keccak256("orphan"), GAS, calls);
        _refuses(_signed(orphaned, block.timestamp), StreamForwarder.ObservedOtherBlock.selector);
        observed = block.number;
        _refuses(_tick(work()), StreamForwarder.ObservedOtherBlock.selector);
    }

    function test_aBlockWhoseHashTheEvmHasForgotten_isAccepted() external {
        bytes memory proof = _tick(work());
        vm.roll(block.number + 300);
        forwarder.update(proof);
        vm.assertEq(worker.calls(), 1, "a chain with fast blocks");
    }

    function test_aCallExpires() external {
        bytes memory proof = _tick(work());
        _refuses(_signed(_value(work()), block.timestamp + 61), StreamForwarder.TooEarly.selector);
        skip(MAX_AGE + 1);
        _refuses(proof, StreamForwarder.CallExpired.selector);
    }

    function test_aTickIsBoundToItsForwarderAndChain() external {
        bytes memory proof = _tick(work());
        vm.chainId(8_453);
        _deploy();
        _refuses(proof, StreamForwarder.OtherForwarder.selector);
        _refuses(_tick(work()), AllowedCalls.CallsForOtherChain.selector);
        chainId = 1;
        _refuses(_tick(work()), AllowedCalls.CallsForOtherChain.selector);
        chainId = 8_453;
        forwarder.update(_tick(work()));
        vm.assertEq(worker.calls(), 1, "on the destination chain");
    }

    function test_onlyListedCallsAreMade() external {
        _refuses(_tick(toWorker(abi.encodeCall(Worker.unlisted, ()))), AllowedCalls.CallNotAllowed.selector);
        _refuses(
            _tick(packed(address(new Worker()), abi.encodeCall(Worker.work, ()))), AllowedCalls.CallNotAllowed.selector
        );
        _refuses(_tick(toWorker("")), AllowedCalls.CallNotAllowed.selector);
        _refuses(_tick(toWorker(abi.encodeCall(Worker.pay, (GUARDIAN, 1)))), AllowedCalls.CallNotAllowed.selector);
        _refuses(_tick(toWorker(abi.encodePacked(Worker.pay.selector))), AllowedCalls.CallNotAllowed.selector);
        _refuses(
            _tick(packed(named("no code"), abi.encodeCall(Worker.work, ()))), AllowedCalls.TargetWithoutCode.selector
        );
        forwarder.update(_tick(toWorker(abi.encodeCall(Worker.pay, (OWNER, 1)))));
        vm.assertEq(worker.calls(), 1, "the fixed argument");
    }

    function test_aRevertUndoesEveryCall_andLeavesTheForwarderReady() external {
        bytes memory proof = _tick(bytes.concat(work(), toWorker(abi.encodeCall(Worker.refuse, (0)))));
        bytes memory reason = abi.encodeWithSelector(Worker.Refused.selector, 7);
        vm.expectRevert(
            abi.encodeWithSelector(AllowedCalls.CallReverted.selector, worker, Worker.refuse.selector, reason)
        );
        forwarder.update(proof);
        forwarder.update(_tick(bytes.concat(work(), work())));
        vm.assertEq(worker.calls(), 2, "both calls of the second tick");
    }

    function test_aTokenThatReturnsFalse_undoesEveryCallOfTheTick() external {
        for (uint256 i = 0; i < 3; ++i) {
            bytes memory proof = _tick(bytes.concat(work(), packed(address(token), tokenCalls()[i])));
            token.respondWith(abi.encode(false));
            vm.expectRevert(returnedFalse(tokenCalls()[i]));
            forwarder.update(proof);
            token.respondWith(abi.encode(true));
            forwarder.update(proof);
            _mine();
        }
        vm.assertEq(worker.calls(), 3, "each tick once");
    }

    function test_longRevertData_isCutOff() external {
        try forwarder.update(_tick(toWorker(abi.encodeCall(Worker.refuse, (50_000))))) {
            vm.assertTrue(false, "it must revert");
        } catch (bytes memory data) {
            vm.assertEq(data.length, 4 + 4 * 32 + 256, "the reason has 256 bytes");
        }
    }

    function test_aTargetCannotReenter() external {
        bytes memory inner = _tick(work());
        _refuses(_tick(toWorker(abi.encodeCall(Worker.reenter, (inner)))), AllowedCalls.CallReverted.selector);
    }

    /// forge-config: default.fuzz.runs = 64
    function testFuzz_aRelayerCannotChangeTheCallsGas(uint256 gas) external {
        bytes memory proof = _tick(work());
        gas = bound(gas, 200_000, 900_000);
        (bool succeeded,) = address(forwarder).call{gas: gas}(abi.encodeCall(forwarder.update, (proof)));
        if (!succeeded) forwarder.update(proof);
        vm.assertEq(worker.calls(), 1, "the work was done");
        vm.assertTrue(worker.gasSeen() <= GAS && worker.gasSeen() > GAS - 1_000, "with the signed gas limit");
    }

    function test_performDataOf2000Bytes_fits_andALongerValueDoesNot() external {
        _refuses(
            _tick(toWorker(abi.encodeCall(Worker.performUpkeep, (new bytes(2_400))))), AllowedCalls.NotCalls.selector
        );
        forwarder.update(_tick(toWorker(abi.encodeCall(Worker.performUpkeep, (new bytes(2_000))))));
        vm.assertEq(worker.lengthSeen(), 2_000, "the whole data");
    }

    function test_anIdleOrMalformedTick_isRejected() external {
        _refuses(_signed("", block.timestamp), AllowedCalls.NotCalls.selector);
        _refuses(_tick(""), AllowedCalls.NotCalls.selector);
        _refuses(_tick(bytes.concat(work(), "x")), AllowedCalls.NotCalls.selector);
        _refuses(_tick(abi.encodePacked(worker, uint16(5), Worker.work.selector)), AllowedCalls.NotCalls.selector);
    }

    function test_anIdleTick_showsWhatWouldRejectACall() external {
        bytes memory old = _signed("", block.timestamp);
        skip(1 hours);
        _refuses(old, AllowedCalls.NotCalls.selector);
        signers = 7;
        _refuses(_signed("", block.timestamp), StreamProofs.TooLittleStake.selector);
        stop();
        _refuses(_signed("", block.timestamp), IGuard.GuardStopped.selector);
    }

    function test_withoutAQuorumForATrustedDefinition_nothingIsCalled() external {
        signers = 7;
        _refuses(_tick(work()), StreamProofs.TooLittleStake.selector);
        signers = EVERYBODY;
        (StreamProofs.Proof memory proof,) = abi.decode(_tick(work()), (StreamProofs.Proof, bytes32));
        proof.value = _value(bytes.concat(work(), work()));
        _refuses(abi.encode(proof, definition), StreamProofs.OtherStream.selector);
        definition = hashOf(2);
        propose(2);
        _refuses(_tick(work()), ITrustPolicy.DefinitionNotTrusted.selector);
        definition = hashOf(1);
        vm.prank(OWNER);
        policy.allowStarter(named("schedule"), true);
        _refuses(_tick(work()), ITrustPolicy.InitiatorNotTrusted.selector);
    }

    function test_theGuardianStopsIt_andNoEarlierTickSurvivesTheResume() external {
        stop();
        bytes memory proof = _tick(work());
        _refuses(proof, IGuard.GuardStopped.selector);
        resume();
        _refuses(proof, StreamForwarder.BeforeResume.selector);
        _mine();
        forwarder.update(_tick(work()));
        vm.assertEq(worker.calls(), 1, "a later tick");
    }

    function test_anEjectedQuorumMakesNoCallAfterTheResume() external {
        stop();
        skip(2 days);
        bytes memory ofTheEjected = _signed(_value(work()), block.timestamp + 5 days + 1);
        ejectAllButOne();
        skip(5 days);
        resume();
        skip(1);
        _refuses(ofTheEjected, StreamForwarder.TableBeforeResume.selector);
    }

    function test_aGasDepositPaysForEachAction() external {
        GasDeposits deposits = GasDeposits(deployed("GasDeposits", ""));
        deposits.deposit{value: 1 ether}(address(this));
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        deposits.setTarget(address(forwarder), 1_000_000, 0);
        for (uint256 i = 1; i <= 2; ++i) {
            bytes memory proof = _tick(work());
            vm.prank(named("relayer"));
            deposits.updateFeed(address(this), address(forwarder), proof);
            vm.assertEq(worker.calls(), i, "through the deposit");
            _mine();
        }
    }

    function test_aListWithoutCalls_orWithAPartialWord_isRejected() external {
        AllowedCalls.AllowedCall[] memory list = allowed();
        list[2].prefix = hex"0102030405";
        vm.expectRevert(abi.encodeWithSelector(AllowedCalls.InvalidAllowedCall.selector, 2));
        this.deployWith(list);
        vm.expectRevert(abi.encodeWithSelector(AllowedCalls.InvalidAllowedCall.selector, 0));
        this.deployWith(new AllowedCalls.AllowedCall[](0));
    }

    function deployWith(AllowedCalls.AllowedCall[] memory list) public returns (StreamForwarder) {
        Quorum.Limits memory limits_ = source.isEcdsa ? Quorum.Limits(1, 13 days) : limits();
        return StreamForwarder(deployed("StreamForwarder", abi.encode(source, limits_, policy, MAX_AGE, list)));
    }

    function _deploy() private {
        forwarder = deployWith(allowed());
        _mine();
    }

    /// @dev Ends the block, which the next tick then observes.
    function _mine() private {
        observed = block.number;
        vm.roll(observed + 1);
        skip(12);
    }

    function _value(bytes memory calls) private view returns (bytes memory) {
        return abi.encodePacked(forwarder, uint64(observed), blockhash(observed), GAS, chainId, calls);
    }

    function _tick(bytes memory calls) private view returns (bytes memory) {
        return _signed(_value(calls), block.timestamp);
    }

    function _signed(bytes memory value, uint256 time) private view returns (bytes memory) {
        StreamProofs.Proof memory proof = valueAt(uint64(time), 0);
        proof.value = value;
        return abi.encode(certified(proof, DefinitionProofs.SINGLE, signers), definition);
    }

    function _refuses(bytes memory proof, bytes4 selector) private {
        vm.expectPartialRevert(selector);
        forwarder.update(proof);
    }
}

/// @notice Passes results on as the source chain's deliveries contract does.
contract MockDeliveries {
    IGuard public immutable guard;
    bytes32 private immutable DEFINITION;

    constructor(IGuard guard_, bytes32 definition) {
        (guard, DEFINITION) = (guard_, definition);
    }

    function definitionOf(bytes32) external view returns (bytes32) {
        return DEFINITION;
    }

    function deliver(address consumer, CertifiedResult calldata certified) external {
        ResultConsumer(consumer).onResult(certified);
    }
}

/// @dev Compiles only while subclasses can override the hooks that release 0.8.0 left open.
abstract contract ForwarderWithHooks is ResultForwarder {
    function _acceptsPhase(uint32 index) internal view override returns (bool) {
        return index >= phaseIndex;
    }

    function _takesOldResults() internal view override returns (bool) {
        return payloadHash == 0;
    }
}

contract ResultForwarderTest is Forwarding {
    uint32 private constant BRANCHES = 1 << 31 | 1 << 1 | 1 << 2;
    uint32 private constant STEPS = BRANCHES | 1 << 30;

    MockDeliveries private deliveries;

    function setUp() public {
        setUpWorker();
        address[] memory starters = new address[](1);
        starters[0] = address(this);
        policy = policyWith(rulesWith(DELAY), starters);
        deliveries = new MockDeliveries(guard, definition);
    }

    function test_resultsOfEvents_actInAnyOrder() external {
        address forwarder = deployed("ResultForwarder", abi.encode(_subscription(0), allowed()));
        deliveries.deliver(forwarder, _result(12, bytes.concat(bytes8(0), work())));
        deliveries.deliver(forwarder, _result(3, bytes.concat(bytes8(0), work())));
        vm.assertEq(worker.calls(), 2, "both events");
    }

    function test_upkeepsOfEvents_actInAnyOrder() external {
        address upkeep = deployed("GuardedUpkeep", abi.encode(_subscription(0), worker));
        deliveries.deliver(upkeep, _result(12, abi.encode(true, "")));
        deliveries.deliver(upkeep, _result(3, abi.encode(true, "")));
        vm.assertEq(worker.calls(), 2, "both events");
    }

    function test_withAPinnedPayload_laterCallsReplaceEarlierOnes_butAnEmptyResultDoesNot() external {
        address forwarder = deployed("ResultForwarder", abi.encode(_subscription(keccak256("payload")), allowed()));
        deliveries.deliver(forwarder, _result(13, ""));
        deliveries.deliver(forwarder, _result(12, bytes.concat(bytes8(0), work())));
        CertifiedResult memory older = _result(3, bytes.concat(bytes8(0), work()));
        vm.expectPartialRevert(ResultConsumer.OldResult.selector);
        deliveries.deliver(forwarder, older);
        vm.assertEq(worker.calls(), 1, "only the latest calls");
    }

    function test_withAPinnedPayload_callsThatMissedTheLatestAction_areVoid() external {
        address forwarder = _deploy(keccak256("payload"), 600);
        CertifiedResult memory first = _result(1, _upkeep("a"));
        skip(60);
        CertifiedResult memory second = _result(2, _upkeep("b"));
        skip(12);
        deliveries.deliver(forwarder, first);
        _isVoid(forwarder, second);
        _isVoid(forwarder, _result(3, _upkeep("a")));
        skip(12);
        deliveries.deliver(forwarder, _result(4, _upkeep("a")));
        vm.assertEq(worker.calls(), 2, "the first decision, and the first that saw its action");
        skip(1 days);
        second.startedAt = uint64(block.timestamp);
        _isVoid(forwarder, second);
    }

    function test_callsWithoutTerms_thatMayHaveWaitedLong_onlyKeepTheirOrder() external {
        for (uint32 age = 0; age <= 3_601; age += 3_601) {
            address forwarder = _deploy(keccak256("payload"), age);
            vm.assertTrue(!ResultForwarder(forwarder).isDecision(_upkeep("a")), "no decision");
            vm.assertTrue(ResultForwarder(forwarder).isDecision(_stated(60, 0, "a")), "unless it is stated");
            deliveries.deliver(forwarder, _result(1, _upkeep("a")));
            deliveries.deliver(forwarder, _result(2, _upkeep("a")));
        }
        vm.assertEq(worker.calls(), 4, "each of them");
    }

    function test_anEmptyResult_orACallThatReverts_voidsNothing() external {
        address forwarder = _deploy(keccak256("payload"), 600);
        CertifiedResult memory first = _result(1, _upkeep("a"));
        skip(12);
        deliveries.deliver(forwarder, _result(2, ""));
        CertifiedResult memory failing =
            _result(3, bytes.concat(bytes8(0), toWorker(abi.encodeCall(Worker.refuse, (0)))));
        vm.expectPartialRevert(AllowedCalls.CallReverted.selector);
        deliveries.deliver(forwarder, failing);
        deliveries.deliver(forwarder, first);
        vm.assertEq(worker.calls(), 1, "the earlier call");
    }

    function test_aTokenThatReturnsFalse_leavesOwedAndExpiringCallsUnmade() external {
        address forwarder = _deploy(0, 0);
        for (uint64 i = 0; i < 6; ++i) {
            bytes memory data = tokenCalls()[i % 3];
            bytes memory terms = abi.encodePacked(bytes1(0xff), uint16(i < 3 ? 0 : 300), uint40(0), bytes8(0));
            CertifiedResult memory result = _result(i, bytes.concat(terms, work(), packed(address(token), data)));
            token.respondWith(abi.encode(false));
            vm.expectRevert(returnedFalse(data));
            deliveries.deliver(forwarder, result);
            token.respondWith(abi.encode(true));
            deliveries.deliver(forwarder, result);
        }
        vm.assertEq(worker.calls(), 6, "each list once");
    }

    function test_onlyAFirstWordOfZero_fromATokenFunction_isAFailure() external {
        address forwarder = _deploy(0, 0);
        CertifiedResult memory result = _result(1, bytes.concat(bytes8(0), packed(address(token), tokenCalls()[0])));
        bytes[4] memory accepted = [bytes(""), new bytes(31), abi.encode(7), abi.encode(true, false)];
        for (uint256 i = 0; i < accepted.length; ++i) {
            token.respondWith(accepted[i]);
            deliveries.deliver(forwarder, result);
        }
        token.respondWith(abi.encode(false, true));
        _rejects(forwarder, result, AllowedCalls.CallReverted.selector);
        result.result = bytes.concat(bytes8(0), packed(address(token), abi.encodeCall(Worker.work, ())));
        deliveries.deliver(forwarder, result);
    }

    /// @dev Handlers' simulations assume this bound: GAS_PER_CALL in hourglass/chain/encoding/forwarded_calls.py.
    function test_aFurtherTransfer_costsTheForwarderLessThan3000Gas() external {
        address forwarder = _deploy(0, 0);
        vm.etch(address(token), hex"60015f5260205ff3"); // returns true
        bytes memory transfer = packed(address(token), tokenCalls()[0]);
        bytes memory calls = bytes.concat(bytes8(0), transfer);
        _gasOf(forwarder, calls); // warms the storage
        uint256 single = _gasOf(forwarder, calls);
        for (uint256 i = 0; i < 180; ++i) {
            calls = bytes.concat(calls, transfer);
        }
        vm.assertTrue(_gasOf(forwarder, calls) - single < 180 * 3_000, "in the longest list");
    }

    function test_decisionsOfEvents_voidOnlyEqualCalls() external {
        address forwarder = _deploy(0, 0);
        deliveries.deliver(forwarder, _result(2, _stated(300, 0, "pool a")));
        _isVoid(forwarder, _result(1, _stated(300, 0, "pool a")));
        _isVoid(forwarder, _result(3, _stated(600, block.timestamp, "pool a")));
        deliveries.deliver(forwarder, _result(1, _stated(300, 0, "pool b")));
        skip(12);
        deliveries.deliver(forwarder, _result(4, _stated(300, 0, "pool a")));
        vm.assertEq(worker.calls(), 3, "each pool, and a later need");
    }

    function test_aDecisionExpires_afterTheStateThatWasRead() external {
        address forwarder = _deploy(0, 0);
        CertifiedResult memory waited = _result(1, _stated(300, block.timestamp + 1, "a"));
        CertifiedResult memory result = _result(2, _stated(300, 0, "a"));
        skip(301);
        vm.expectRevert(abi.encodeWithSelector(GuardedConsumer.ResultExpired.selector, result.phaseStartedAt, 300));
        deliveries.deliver(forwarder, result);
        deliveries.deliver(forwarder, waited);
        vm.assertEq(worker.calls(), 1, "in its last second");
        _isVoid(forwarder, result);
    }

    function test_callsThatAreOwed_waitAndActInAnyOrder_withEitherKindOfPayload() external {
        for (uint256 i = 0; i < 2; ++i) {
            address forwarder = _deploy(i == 0 ? bytes32(0) : keccak256("payload"), 0);
            CertifiedResult memory first = _result(1, _stated(0, 0, "equal"));
            CertifiedResult memory second = _result(2, _stated(0, 0, "equal"));
            skip(3 days);
            deliveries.deliver(forwarder, second);
            deliveries.deliver(forwarder, first);
        }
        vm.assertEq(worker.calls(), 4, "every payout");
    }

    function test_signedTerms_doNotExtendTheForwardersOwnLimit() external {
        address forwarder = _deploy(0, 600);
        CertifiedResult memory owed = _result(1, _stated(0, 0, "a"));
        CertifiedResult memory postdated = _result(2, _stated(300, block.timestamp + 1 days, "a"));
        skip(601);
        vm.expectPartialRevert(GuardedConsumer.ResultExpired.selector);
        deliveries.deliver(forwarder, owed);
        vm.expectPartialRevert(GuardedConsumer.ResultExpired.selector);
        deliveries.deliver(forwarder, postdated);
    }

    function test_anUnlistedCall_orAnotherKindOfResult_isRejected() external {
        address forwarder = deployed("ResultForwarder", abi.encode(_subscription(0), allowed()));
        CertifiedResult memory result =
            _result(1, bytes.concat(bytes8(0), toWorker(abi.encodeCall(Worker.unlisted, ()))));
        vm.expectPartialRevert(AllowedCalls.CallNotAllowed.selector);
        deliveries.deliver(forwarder, result);
        result.result = bytes.concat(bytes8(uint64(8_453)), work());
        vm.expectPartialRevert(AllowedCalls.CallsForOtherChain.selector);
        deliveries.deliver(forwarder, result);
        result.result = hex"01";
        vm.expectRevert(AllowedCalls.NotCalls.selector);
        deliveries.deliver(forwarder, result);
    }

    function test_aSharedForwarder_takesOnlyItsPhases() external {
        uint32[7] memory others = [0, 3, 30, 31, 257, BRANCHES, STEPS];
        for (uint256 i = 0; i < 2; ++i) {
            address forwarder = _share(i == 0 ? BRANCHES : STEPS, 0);
            for (uint256 n = 0; n < others.length; ++n) {
                _rejects(forwarder, _of(others[n], 1, _upkeep("a")), GuardedConsumer.OtherPhase.selector);
            }
            deliveries.deliver(forwarder, _of(2, 2, _upkeep("a")));
            deliveries.deliver(forwarder, _of(1, 1, _upkeep("a")));
        }
        vm.assertEq(worker.calls(), 4, "both phases, in any order of events");
    }

    function test_branches_shareOneNeedAndOneOrder() external {
        address forwarder = _share(BRANCHES, keccak256("payload"));
        CertifiedResult memory stale = _of(1, 1, _stated(300, 0, "pause"));
        skip(12);
        deliveries.deliver(forwarder, _of(2, 2, _stated(300, 0, "unpause")));
        _rejects(forwarder, stale, ResultConsumer.OldResult.selector);
        _isVoid(forwarder, _of(1, 3, _stated(300, 0, "pause")));
        skip(12);
        deliveries.deliver(forwarder, _of(1, 4, _stated(300, 0, "pause")));
        vm.assertEq(worker.calls(), 2, "the decisions that saw every action");
    }

    function test_steps_haveTheirOwnNeedsAndOrders() external {
        address forwarder = _share(STEPS, keccak256("payload"));
        CertifiedResult memory slow = _of(2, 1, _stated(300, 0, "second"));
        CertifiedResult memory overtaken = _of(1, 1, _stated(300, block.timestamp + 24, "first"));
        skip(12);
        deliveries.deliver(forwarder, _of(1, 2, _stated(300, 0, "first")));
        deliveries.deliver(forwarder, slow);
        CertifiedResult memory repeated = _of(2, 2, _stated(300, 0, "other"));
        vm.assertTrue(ResultForwarder(forwarder).isVoidInPhase(repeated.result, repeated.phaseStartedAt, 2), "void");
        _rejects(forwarder, repeated, ResultForwarder.CallVoid.selector);
        skip(12);
        _rejects(forwarder, overtaken, ResultConsumer.OldResult.selector);
        vm.assertEq(worker.calls(), 2, "each step once");
    }

    function test_equalCalls_serveOneNeedInBranches_andOneInEachStep() external {
        bytes memory calls = _stated(300, 0, "same");
        address branches = _share(BRANCHES, 0);
        deliveries.deliver(branches, _of(1, 1, calls));
        _rejects(branches, _of(2, 2, calls), ResultForwarder.CallVoid.selector);
        address steps = _share(STEPS, 0);
        deliveries.deliver(steps, _of(1, 1, calls));
        deliveries.deliver(steps, _of(2, 1, calls));
        _rejects(steps, _of(2, 2, calls), ResultForwarder.CallVoid.selector);
        deliveries.deliver(steps, _of(2, 3, _stated(300, 0, "other")));
        vm.assertEq(worker.calls(), 4, "one branch, both steps, and the other call");
    }

    function test_callsThatAreOwed_outlastAnotherPhasesDecisions_whichStillExpire() external {
        for (uint256 i = 0; i < 2; ++i) {
            address forwarder = _share(i == 0 ? BRANCHES : STEPS, keccak256("payload"));
            CertifiedResult memory owed = _of(1, 1, _stated(0, 0, "pay"));
            skip(12);
            deliveries.deliver(forwarder, _of(2, 2, _stated(300, 0, "reject")));
            skip(12);
            CertifiedResult memory late = _of(2, 3, _stated(300, 0, "reject"));
            skip(3 days);
            _rejects(forwarder, late, GuardedConsumer.ResultExpired.selector);
            deliveries.deliver(forwarder, owed);
        }
        vm.assertEq(worker.calls(), 4, "the decision and the debt");
    }

    function _gasOf(address forwarder, bytes memory calls) private returns (uint256) {
        CertifiedResult memory result = _result(1, calls);
        uint256 gasAtStart = gasleft();
        deliveries.deliver(forwarder, result);
        return gasAtStart - gasleft();
    }

    function _share(uint32 phases, bytes32 payloadHash) private returns (address) {
        GuardedConsumer.Subscription memory subscription = _subscription(payloadHash);
        subscription.phaseIndex = phases;
        return deployed("ResultForwarder", abi.encode(subscription, allowed()));
    }

    function _of(uint32 phase, uint64 number, bytes memory value) private view returns (CertifiedResult memory result) {
        result = _result(number, value);
        result.phaseIndex = phase;
    }

    function _rejects(address forwarder, CertifiedResult memory result, bytes4 selector) private {
        vm.expectPartialRevert(selector);
        deliveries.deliver(forwarder, result);
    }

    function _deploy(bytes32 payloadHash, uint32 maxResultAge) private returns (address) {
        GuardedConsumer.Subscription memory subscription = _subscription(payloadHash);
        subscription.maxResultAge = maxResultAge;
        return deployed("ResultForwarder", abi.encode(subscription, allowed()));
    }

    function _upkeep(bytes memory data) private view returns (bytes memory) {
        return bytes.concat(bytes8(0), toWorker(abi.encodeCall(Worker.performUpkeep, (data))));
    }

    function _stated(uint16 lifetime, uint256 readAt, bytes memory data) private view returns (bytes memory) {
        return abi.encodePacked(bytes1(0xff), lifetime, uint40(readAt), _upkeep(data));
    }

    function _isVoid(address forwarder, CertifiedResult memory result) private {
        vm.assertTrue(ResultForwarder(forwarder).isVoid(result.result, result.phaseStartedAt), "the view agrees");
        vm.expectPartialRevert(ResultForwarder.CallVoid.selector);
        deliveries.deliver(forwarder, result);
    }

    function _subscription(bytes32 payloadHash) private view returns (GuardedConsumer.Subscription memory) {
        return GuardedConsumer.Subscription(address(deliveries), address(this), NAME, policy, 0, payloadHash, 0);
    }

    function _result(uint64 number, bytes memory value) private view returns (CertifiedResult memory result) {
        (result.creator, result.initiator, result.workflowName) = (address(this), address(this), NAME);
        (result.executionNumber, result.startedAt) = (number, uint64(block.timestamp));
        (result.phaseStartedAt, result.payload, result.result) = (result.startedAt, "payload", value);
    }
}
