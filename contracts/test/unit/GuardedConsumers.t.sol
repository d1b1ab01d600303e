// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {Deliveries} from "../../src/Deliveries.sol";
import {GuardChecks} from "../../src/GuardChecks.sol";
import {RemoteDeliveries} from "../../src/RemoteDeliveries.sol";
import {Reports} from "../../src/Reports.sol";
import {BoundedPrices} from "../../src/consumers/BoundedPrices.sol";
import {CheckedMeaning} from "../../src/consumers/CheckedMeaning.sol";
import {GuardedConsumer} from "../../src/consumers/GuardedConsumer.sol";
import {GuardedPriceFeed} from "../../src/consumers/GuardedPriceFeed.sol";
import {LatestRound} from "../../src/consumers/LatestRound.sol";
import {ResultConsumer} from "../../src/consumers/ResultConsumer.sol";
import {OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {IGuard} from "../../src/interfaces/IGuard.sol";
import {Report} from "../../src/interfaces/IReports.sol";
import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";
import {ITrustPolicy} from "../../src/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {ReportDigests} from "../../src/libraries/ReportDigests.sol";
import {Trusting} from "../support/Trusting.sol";

/// @dev Importing OpenZeppelin's contract would compile it under the test profile too, which renames its artifact.
interface ITimelock {
    error TimelockUnexpectedOperationState(bytes32 operationId, bytes32 expectedStates);

    function schedule(address to, uint256 value, bytes calldata data, bytes32 predecessor, bytes32 salt, uint256 delay)
        external;
    function execute(address to, uint256 value, bytes calldata data, bytes32 predecessor, bytes32 salt) external;
}

/// @notice A consumer that accepts every result.
contract IdleConsumer {
    function onResult(CertifiedResult calldata) external {}

    function supportsInterface(bytes4 id) external pure returns (bool) {
        return id == this.onResult.selector || id == this.supportsInterface.selector;
    }
}

/// @notice Drills with a feed on each of two chains. The test contract holds the creator's key, and so plays the thief.
contract GuardedConsumersTest is Trusting {
    uint256 private constant ELSEWHERE = 8_453;
    uint32 private constant GAS = 500_000;

    Deliveries private deliveries;
    Reports private reports;
    RemoteDeliveries private remote;
    address private here;
    address private there;
    uint64 private number;
    uint256 private alarms;

    /// @dev The next execution, whose parts a thief would change.
    uint32 private phase;
    bytes private payload = "payload";
    address private starter = address(this);
    uint256 private signers = EVERYBODY;

    function setUp() public {
        setUpTrust();
        workflowId = registered(release(1));
        _deploy();
    }

    function test_anotherMeaning_isRefusedOnBothChains() external {
        uint256 decimals = GuardedPriceFeed(here).decimals();
        _switchTo("price", decimals);
        _bothAccept(100);
        _switchTo("price", decimals + 1);
        _bothRefuse(101, CheckedMeaning.OtherMeaning.selector);
        _switchTo("rate", decimals);
        _bothRefuse(101, CheckedMeaning.OtherMeaning.selector);
    }

    // ── A stolen creator key ─────────────────────────────────────────────────────────────────────────

    function test_stolenKey_ownOperatorSet() external {
        Types.PhaseDefinition[] memory phases = release(1);
        (phases[0].operatorSetId, signers) = (alone.id, LONER);
        workflowId = registered(phases);
        _bothRefuse(101, ITrustPolicy.DefinitionNotTrusted.selector);
    }

    function test_stolenKey_lowThreshold() external {
        Types.PhaseDefinition[] memory phases = release(1);
        (phases[0].consensusThreshold, signers) = (1, 1);
        workflowId = registered(phases);
        _bothRefuse(101, ITrustPolicy.DefinitionNotTrusted.selector);
    }

    /// forge-config: default.fuzz.runs = 6
    function testFuzz_stolenKey_otherRelease(uint256 digest, uint32 wait) external {
        vm.assume(digest != 1);
        propose(digest);
        workflowId = registered(release(digest));
        skip(wait % DELAY);
        _bothRefuse(101, ITrustPolicy.DefinitionNotTrusted.selector);
        vm.prank(GUARDIAN);
        policy.veto();
        skip(DELAY);
        _bothRefuse(101, ITrustPolicy.DefinitionNotTrusted.selector);
    }

    function test_stolenKey_retiredRelease() external {
        propose(2);
        skip(DELAY + RETIREMENT);
        workflowId = registered(release(2));
        _bothAccept(100);
        workflowId = registered(release(1));
        _bothRefuse(101, ITrustPolicy.DefinitionNotTrusted.selector);
    }

    function test_stolenKey_otherPayload() external {
        payload = "DOGE/USD";
        _bothRefuse(101, GuardedConsumer.OtherPayload.selector);
    }

    function test_stolenKey_otherPhase() external {
        phase = 1;
        _bothRefuse(101, GuardedConsumer.OtherPhase.selector);
    }

    function test_stolenKey_newStarter() external {
        vm.prank(OWNER);
        policy.allowStarter(named("schedule"), true);
        deliveries.setStarter(named("thief"), true);
        starter = named("thief");
        _bothRefuse(101, ResultConsumer.InitiatorNotTrusted.selector);
        starter = address(this);
        _bothRefuse(101, ResultConsumer.InitiatorNotTrusted.selector);
        starter = named("schedule");
        _bothAccept(100);
    }

    function test_stolenKey_cannotIgnoreResults() external {
        vm.expectPartialRevert(ResultConsumer.NotTheCreator.selector);
        ResultConsumer(here).ignoreEarlier();
        vm.prank(OWNER);
        ResultConsumer(here).ignoreEarlier();
    }

    function test_stolenKey_cannotHoldBackAResult() external {
        bytes memory call = abi.encodeCall(this.alarm, ());
        here = deployed("GuardedFixedCall", abi.encode(_subscription(address(deliveries)), this, call));
        bytes32 held = _completed(1);
        deliveries.setConsumer(workflowId, 0, address(0), GAS);
        skip(1 days + 1);
        deliveries.setConsumer(workflowId, 0, here, GAS);
        _assertRefusal(_deliverHere(held, 1), GuardedConsumer.ResultExpired.selector);
        vm.assertEq(alarms, 0, "calls");
    }

    /// @dev A limit that docs/security.md states: `delivered(phase)` does not say which consumer got the result.
    function test_stolenKey_canDeliverToAnotherConsumer() external {
        bytes32 executionId = _completed(100);
        deliveries.setConsumer(workflowId, 0, address(new IdleConsumer()), GAS);
        _deliverHere(executionId, 100);
        vm.assertTrue(deliveries.isDelivered(workflowId, 0, number), "counts as delivered");
        vm.assertEq(ResultConsumer(here).latestExecution(), 0, "the guarded consumer got nothing");
    }

    function test_stolenKey_abandonedProposalIsUndoneWithoutAGap() external {
        // Like the commands' default, this overlap is longer than the delay.
        ITrustPolicy.Rules memory rules = rulesWith(DELAY);
        rules.overlap = DELAY + RETIREMENT;
        policy = policyWith(rules, new address[](0));
        _deploy();
        propose(2);
        skip(DELAY);
        bytes32 abandoned = policy.current();
        vm.prank(GUARDIAN);
        policy.revoke(abandoned);
        Types.PhaseDefinition[] memory running = release(1);
        vm.prank(OWNER);
        policy.propose(NAME, running, noOptions, 0);
        vm.expectRevert(ITrustPolicy.ProposalsBlocked.selector);
        policy.propose(NAME, running, noOptions, 0);
        skip(DELAY - 1);
        vm.assertTrue(policy.isTrusted(definition), "during the delay");
        skip(RETIREMENT + 1);
        _bothAccept(100);
        vm.assertTrue(!policy.isTrusted(abandoned), "the abandoned definition");
    }

    function test_withoutAList_strangersStillCannotStart() external {
        starter = named("stranger");
        _bothRefuse(101, ResultConsumer.InitiatorNotTrusted.selector);
    }

    // ── The guard ────────────────────────────────────────────────────────────────────────────────────

    function test_theGuardianStopsAFeed_andTheTimelockRestoresIt() external {
        address[] memory safe = new address[](1);
        safe[0] = address(this);
        ITimelock timelock = ITimelock(deployed("TimelockController", abi.encode(DELAY, safe, safe, address(0))));
        guard = IGuard(deployed("Guard", abi.encode(timelock, GUARDIAN)));
        policy = policyWith(rulesWith(DELAY), new address[](0));
        _deploy();
        _bothAccept(1_000_000);

        stop();
        _bothRevertOnRead(IGuard.GuardStopped.selector);
        bytes memory call = abi.encodeCall(IGuard.resume, ());
        timelock.schedule(address(guard), 0, call, 0, 0, DELAY);
        vm.expectPartialRevert(ITimelock.TimelockUnexpectedOperationState.selector);
        timelock.execute(address(guard), 0, call, 0, 0);
        skip(DELAY);
        timelock.execute(address(guard), 0, call, 0, 0);
        _bothRevertOnRead(LatestRound.NoRound.selector);

        // The false price no longer bounds the true one, and is not served as the previous round.
        skip(1);
        _bothAccept(100);
        vm.expectPartialRevert(LatestRound.NoRound.selector);
        GuardedPriceFeed(here).getRoundData(1);
    }

    // ── Bounds and settings ──────────────────────────────────────────────────────────────────────────

    function test_bounds() external {
        _bothRefuse(0, BoundedPrices.PriceNotPositive.selector);
        _bothRefuse(-1, BoundedPrices.PriceNotPositive.selector);
        _bothAccept(100);
        _bothAccept(110);
        (, int256 previous,,,) = GuardedPriceFeed(there).getRoundData(1);
        vm.assertTrue(previous == 100, "history");

        bytes32 late = _completed(100);
        skip(MAX_AGE + 1);
        _assertRefusal(_deliverHere(late, 100), BoundedPrices.TooOld.selector);
        skip(1 days);
        _bothRevertOnRead(BoundedPrices.AnswerStale.selector);
    }

    function test_aCrashHaltsBothFeeds_untilTheBoundHasWidened() external {
        _bothAccept(100);
        skip(1);
        bytes32 earlier = _completed(100);
        skip(1);
        _bothHalt(50);
        number -= 1;
        _assertRefusal(_deliverHere(earlier, 100), ResultConsumer.OldResult.selector);
        number += 1;
        skip(7 hours);
        _bothHalt(50);
        skip(1 hours);
        _bothAccept(50);
        (, int256 previous,,,) = GuardedPriceFeed(here).getRoundData(1);
        vm.assertTrue(previous == 100 && GuardedPriceFeed(here).rejectedAt() == 0, "a rejected result is no round");
        _bothHalt(0);
    }

    function test_anEjectedQuorumDeliversNothingAfterTheResume() external {
        deliveries.setConsumer(workflowId, phase, here, GAS);
        bytes32 underTheOldTable = machine.executeWorkflow(workflowId, payload);
        ++number;
        stop();
        skip(1);
        ejectAllButOne();
        resume();
        skip(1);
        submit(underTheOldTable, phase, abi.encode(666), EVERYBODY);
        bytes memory outcome = _deliverHere(underTheOldTable, 666);
        vm.assertEq(bytes32(bytes4(outcome)), GuardChecks.StartedBeforeResume.selector, "an earlier execution");
        reports.setConsumer(workflowId, phase, ELSEWHERE, there, GAS, 0);
        outcome = _deliverThere(underTheOldTable, 666);
        vm.assertEq(bytes32(bytes4(outcome)), RemoteDeliveries.OtherTable.selector, "any report of theirs");
        bytes32 later = machine.executeWorkflow(workflowId, payload);
        vm.assertEq(machine.getPhase(later, phase).referenceTimestamp, START + 1, "a later execution's table");
    }

    function test_aFreshPriceEndsTheCompoundedLimit() external {
        BoundedPrices.Bounds memory bounds = BoundedPrices.Bounds(900, 7200, 1000, 300, false);
        here = deployed("GuardedPriceFeed", abi.encode(_subscription(address(deliveries)), bounds, 8, "ETH"));
        vm.assertEq(_deliverHere(_completed(5000), 5000), "", "first");
        skip(1 hours);
        vm.assertEq(_deliverHere(_completed(5000), 5000), "", "heartbeat");
        _haltsHere(4545);
        _haltsHere(5501);
        // Two periods allow 21 %, for one update or for many.
        skip(600);
        vm.assertEq(_deliverHere(_completed(6050), 6050), "", "the whole limit");
        _haltsHere(6051);
        _haltsHere(4999);
    }

    function test_theReportingQuorumMustMeetThePolicy() external {
        _refusesReporters(alone, TWO_THIRDS, MIN_STAKE, ITrustPolicy.OperatorSetNotAllowed.selector);
        _refusesReporters(five, TWO_THIRDS - 1, MIN_STAKE, ITrustPolicy.ThresholdTooLow.selector);
        _refusesReporters(five, TWO_THIRDS, MIN_STAKE - 1, ITrustPolicy.StakeTooLow.selector);
    }

    function test_aFixedCallActsOnlyOnATrustedAlarm() external {
        bytes memory call = abi.encodeCall(this.alarm, ());
        here = deployed("GuardedFixedCall", abi.encode(_subscription(address(deliveries)), this, call));
        there = deployed("GuardedFixedCall", abi.encode(_subscription(address(remote)), this, call));
        (bytes32 first, bytes32 second) = (_completed(1), _completed(0));
        vm.assertEq(_deliverHere(second, 0), "", "no alarm");
        vm.assertEq(alarms, 0, "calls");
        --number;
        vm.assertEq(bytes.concat(_deliverHere(first, 1), _deliverThere(first, 1)), "", "the earlier alarm");
        ++number;
        vm.prank(GUARDIAN);
        policy.revoke(definition);
        _bothRefuse(1, ITrustPolicy.DefinitionNotTrusted.selector);
        vm.assertEq(alarms, 2, "calls");
    }

    function test_unsafeSubscriptionsAreRefused() external {
        GuardedConsumer.Subscription memory subscription = _subscription(address(deliveries));
        subscription.payloadHash = 0;
        vm.expectRevert(GuardedConsumer.PayloadNotPinned.selector);
        this.deployFeed(subscription);
        vm.prank(OWNER);
        policy.allowStarter(address(this), true);
        (here, payload) = (this.deployFeed(subscription), "any payload");
        vm.assertEq(_deliverHere(_completed(100), 100), "", "from a listed starter");

        subscription.workflowName = "another";
        vm.expectPartialRevert(ITrustPolicy.OtherWorkflowName.selector);
        this.deployFeed(subscription);
        guard = IGuard(deployed("Guard", abi.encode(OWNER, GUARDIAN)));
        subscription.policy = policyWith(rulesWith(DELAY), new address[](0));
        vm.expectPartialRevert(GuardedConsumer.OtherGuard.selector);
        this.deployFeed(subscription);
    }

    // ── Helpers ──────────────────────────────────────────────────────────────────────────────────────

    function alarm() external {
        ++alarms;
    }

    function deployFeed(GuardedConsumer.Subscription memory subscription) public returns (address) {
        return deployed("GuardedPriceFeed", abi.encode(subscription, tenPercent(), 8, "ETH/USD"));
    }

    function _deploy() private {
        deliveries = Deliveries(deployed("GuardedDeliveries", abi.encode(machine, guard)));
        reports = Reports(deployed("Reports", abi.encode(machine, deliveries)));
        bytes memory arguments = abi.encode(HOME, reports, table, false, five, TWO_THIRDS, limits(), guard);
        remote = RemoteDeliveries(deployed("GuardedRemoteDeliveries", arguments));
        (here, there) = (deployFeed(_subscription(address(deliveries))), deployFeed(_subscription(address(remote))));
    }

    function _switchTo(string memory name, uint256 decimals) private {
        Types.PhaseDefinition[] memory phases = release(1);
        (phases[0].name, phases[0].metadata) = (name, abi.encodePacked(hex"ff", "scale=1e", vm.toString(decimals), " "));
        policy.propose(NAME, phases, noOptions, 0);
        skip(DELAY);
        workflowId = registered(phases);
    }

    function _refusesReporters(OperatorSet memory set, uint16 threshold, uint256 stake, bytes4 why) private {
        bytes memory arguments =
            abi.encode(HOME, reports, table, false, set, threshold, Quorum.Limits(stake, 13 days), guard);
        GuardedConsumer.Subscription memory subscription = _subscription(deployed("GuardedRemoteDeliveries", arguments));
        vm.expectPartialRevert(why);
        this.deployFeed(subscription);
    }

    function _subscription(address from) private view returns (GuardedConsumer.Subscription memory) {
        return GuardedConsumer.Subscription(from, address(this), NAME, policy, 0, keccak256("payload"), 1 days);
    }

    function _completed(int256 price) private returns (bytes32 executionId) {
        deliveries.setConsumer(workflowId, phase, here, GAS);
        reports.setConsumer(workflowId, phase, ELSEWHERE, there, GAS, 0);
        vm.prank(starter);
        executionId = machine.executeWorkflow(workflowId, payload);
        ++number;
        submit(executionId, phase, abi.encode(price), signers);
    }

    /// @dev Returns the revert data, which is empty on success.
    function _deliverHere(bytes32 executionId, int256 price) private returns (bytes memory) {
        try deliveries.deliver(executionId, phase, number, abi.encode(price)) {
            return "";
        } catch (bytes memory reason) {
            return bytes.concat(reason, "!");
        }
    }

    /// @dev Honest operators report whatever completed on the source chain, with its true definition hash.
    function _deliverThere(bytes32 executionId, int256 price) private returns (bytes memory outcome) {
        Report memory fields = reports.reportOf(ELSEWHERE, executionId, phase, number, abi.encode(price));
        bytes32 hash = machine.getWorkflow(workflowId).definitionHash;
        bytes memory report = abi.encodePacked(abi.encode(fields), hash, block.timestamp + 1 hours);
        bytes32 id = ReportDigests.expiringId(ReportDigests.reportId(five, fields), block.timestamp + 1 hours);
        id = ReportDigests.idWithDefinition(id, hash);
        bytes32 message = ReportDigests.messageHash(HOME, address(reports), id, uint32(START), keccak256(report));
        bytes memory certificate = abi.encode(certify(uint32(START), message, EVERYBODY));
        vm.chainId(ELSEWHERE);
        try remote.deliver(report, certificate) {}
        catch (bytes memory reason) {
            outcome = bytes.concat(reason, "!");
        }
        vm.chainId(HOME);
    }

    function _bothAccept(int256 price) private {
        bytes32 executionId = _completed(price);
        vm.assertEq(bytes.concat(_deliverHere(executionId, price), _deliverThere(executionId, price)), "", "refusal");
        vm.assertTrue(LatestRound(here).latestAnswer() == price && LatestRound(there).latestAnswer() == price, "price");
    }

    function _haltsHere(int256 price) private returns (bytes32 executionId) {
        executionId = _completed(price);
        vm.assertEq(_deliverHere(executionId, price), "", "refusal");
        vm.assertEq(GuardedPriceFeed(here).rejectedAt(), block.timestamp, "halted");
    }

    function _bothHalt(int256 price) private {
        vm.assertEq(_deliverThere(_haltsHere(price), price), "", "refusal");
        _bothRevertOnRead(BoundedPrices.FeedHalted.selector);
        vm.expectPartialRevert(BoundedPrices.FeedHalted.selector);
        GuardedPriceFeed(there).getRoundData(1);
    }

    function _bothRefuse(int256 price, bytes4 why) private {
        bytes32 executionId = _completed(price);
        _assertRefusal(_deliverHere(executionId, price), why);
        _assertRefusal(_deliverThere(executionId, price), why);
    }

    function _assertRefusal(bytes memory outcome, bytes4 why) private pure {
        vm.assertEq(bytes32(bytes4(outcome)), ConsumerCalls.ConsumerFailed.selector, "the consumer refuses");
        // The reason follows the selector, the consumer's address, an offset and a length.
        bytes4 reason = bytes4(bytes.concat(outcome[100], outcome[101], outcome[102], outcome[103]));
        vm.assertEq(bytes32(reason), why, "its reason");
    }

    function _bothRevertOnRead(bytes4 why) private {
        vm.expectPartialRevert(why);
        LatestRound(here).latestAnswer();
        vm.expectPartialRevert(why);
        LatestRound(there).latestRoundData();
    }
}
