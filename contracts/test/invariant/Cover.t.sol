// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ExecutionCover} from "../../src/adapters/ExecutionCover.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Flows} from "../support/Flows.sol";
import {Test} from "../support/Test.sol";
import {MoneyVm} from "../support/Vaults.sol";

/// @title Underwriters, buyers, a stranger, a pauser and a block producer, who act in any order
/// @notice Any of them may be the other: an underwriter buys from itself, a buyer underwrites.
contract Market is Flows {
    uint256 private constant ACTORS = 3;
    uint96 private constant MOST = 2 ether;
    uint32 private constant WITHIN = 1_500;
    MoneyVm private constant money = MoneyVm(address(vm));

    struct Purchase {
        bytes32 executionId;
        uint256 offerId;
        address buyer;
        uint96 amount;
    }

    ExecutionCover public immutable cover;
    bytes32 public immutable workflowId;
    Purchase[] public purchases;
    mapping(address account => uint256) public paidIn;
    mapping(address account => uint256) public takenOut;
    /// @notice Premiums, and payouts for failures: accounts may get these beyond their own money.
    mapping(address account => uint256) public earned;
    mapping(uint256 offerId => uint256) public lostSinceRenewal;
    uint256 public failures;

    bool private _paused;

    constructor() {
        setUpFlows();
        cover = ExecutionCover(deployed("ExecutionCover", abi.encode(machine)));
        workflowId =
            machine.registerWorkflowWithOptions("covered", one(immediate("only")), plain(1), WITHIN, new address[](0));
        underwrite(0, 4 ether, 200);
        underwrite(1, 3 ether, 0);
    }

    function actor(uint256 which) public pure returns (address) {
        return address(uint160(0xAC00 + which % ACTORS));
    }

    function purchaseCount() external view returns (uint256) {
        return purchases.length;
    }

    // ── Underwriters ─────────────────────────────────────────────────────────────────────────────────

    function underwrite(uint256 who, uint96 amount, uint16 premiumBps) public {
        if (purchases.length > 20) return;
        amount = uint96(bound(amount, 0, 5 ether));
        _fund(who, amount);
        vm.prank(actor(who));
        cover.offer{value: amount}(workflowId, MOST, premiumBps % 12_000);
    }

    function reduce(uint256 who, uint256 which, uint96 amount) external {
        (uint256 offerId, address underwriter, uint96 free) = _offer(which);
        amount = amount % 16 == 0 ? free + 1 : amount % 0.2 ether;
        bool may = actor(who) == underwriter && amount <= free;
        vm.prank(actor(who));
        (bool worked,) = address(cover).call(abi.encodeCall(cover.reduce, (offerId, amount)));
        vm.assertTrue(worked == may, "its underwriter alone takes out what is free");
    }

    function renew(uint256 who, uint256 which) external {
        (uint256 offerId, address underwriter,) = _offer(which);
        address caller = who % 4 == 0 ? actor(who / 4) : underwriter;
        vm.prank(caller);
        (bool worked,) = address(cover).call(abi.encodeCall(cover.renew, (offerId)));
        vm.assertTrue(worked == (caller == underwriter), "its underwriter alone renews");
        if (worked) lostSinceRenewal[offerId] = 0;
    }

    // ── Buyers ───────────────────────────────────────────────────────────────────────────────────────

    function start(uint256 who, uint256 which, uint96 amount, uint8 how) external {
        if (purchases.length > 20) return;
        bool overpays = how % 8 == 1;
        (uint256 offerId, address underwriter,) = _offer(which);
        (,,,, uint16 premiumBps,,,) = cover.offers(offerId);
        amount = uint96(bound(amount, 0, MOST + 1));
        uint256 premium = (uint256(amount) * premiumBps + 9_999) / 10_000;
        _fund(who, premium + (overpays ? 1 : 0));
        vm.prank(actor(who));
        try cover.start{value: premium + (overpays ? 1 : 0)}(offerId, amount, "") returns (bytes32 executionId) {
            vm.assertTrue(!_paused && !overpays && amount != 0, "started what it must not");
            purchases.push(Purchase(executionId, offerId, actor(who), amount));
            earned[underwriter] += premium;
        } catch {
            paidIn[actor(who)] -= premium + (overpays ? 1 : 0);
        }
    }

    function buyLate(uint256 who, uint256 which, uint96 amount) external {
        vm.prank(actor(who));
        bytes32 executionId = _paused ? bytes32(0) : machine.executeWorkflow(workflowId, "");
        (uint256 offerId,,) = _offer(which);
        vm.prank(actor(who));
        (bool worked,) = address(cover).call(abi.encodeCall(cover.buy, (offerId, executionId, amount)));
        vm.assertTrue(!worked, "sold late");
    }

    function cancel(uint256 who, uint256 which) external {
        if (purchases.length == 0 || which % 3 != 0) return;
        Purchase storage bought = purchases[which / 3 % purchases.length];
        bool may = _statusOf(bought) == Types.ExecutionStatus.RUNNING && actor(who) == bought.buyer;
        address account = cover.accountOf(bought.buyer);
        vm.prank(actor(who));
        (bool worked,) = account.call(abi.encodeWithSignature("cancel(bytes32)", bought.executionId));
        vm.assertTrue(worked == may, "its buyer alone cancels");
    }

    // ── Everybody ────────────────────────────────────────────────────────────────────────────────────

    function settle(uint256 which) external {
        if (purchases.length == 0) return;
        Purchase storage bought = purchases[_unsettled(which)];
        try machine.checkPhaseTimeout(bought.executionId, 0) {} catch {}
        uint256 before = cover.owed(bought.buyer);
        try cover.settle(bought.executionId) {
            Types.ExecutionStatus status = _statusOf(bought);
            bool late = block.timestamp > machine.getExecution(bought.executionId).deadline;
            bool failed = status == Types.ExecutionStatus.FAILED || (status == Types.ExecutionStatus.RUNNING && late);
            vm.assertEq(cover.owed(bought.buyer) - before, failed ? bought.amount : 0, "for a failure alone");
            if (!failed) return;
            ++failures;
            earned[bought.buyer] += bought.amount;
            lostSinceRenewal[bought.offerId] += bought.amount;
            vm.assertTrue(lostSinceRenewal[bought.offerId] <= MOST, "no offer loses more until it is renewed");
        } catch {}
    }

    function withdraw(uint256 who) external {
        uint256 before = actor(who).balance;
        vm.prank(actor(who));
        cover.withdraw();
        takenOut[actor(who)] += actor(who).balance - before;
    }

    function complete_(uint256 which) external {
        if (purchases.length == 0 || _paused) return;
        Purchase storage bought = purchases[which % purchases.length];
        if (_statusOf(bought) != Types.ExecutionStatus.RUNNING) return;
        if (statusOf(bought.executionId, 0) != Types.PhaseStatus.ACTIVE) return;
        complete(bought.executionId, 0, "done");
    }

    function wait_(uint256 seconds_) external {
        vm.warp(block.timestamp + bound(seconds_, 1, 1_000));
    }

    function pauseOrNot(uint256 how) external {
        if (_paused) machine.unpause();
        else if (how % 4 == 0) machine.pause();
        else return;
        _paused = !_paused;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _fund(uint256 who, uint256 amount) private {
        money.deal(actor(who), actor(who).balance + amount);
        paidIn[actor(who)] += amount;
    }

    function _offer(uint256 which) private view returns (uint256 offerId, address underwriter, uint96 free) {
        offerId = which % 2;
        (underwriter, free,,,,,,) = cover.offers(offerId);
    }

    /// @dev The next purchase that is not settled, if there is any.
    function _unsettled(uint256 which) private view returns (uint256) {
        for (uint256 i = 0; i < purchases.length; ++i) {
            (, uint96 amount,) = cover.covers(purchases[(which % purchases.length + i) % purchases.length].executionId);
            if (amount != 0) return (which % purchases.length + i) % purchases.length;
        }
        return which % purchases.length;
    }

    function _statusOf(Purchase storage bought) private view returns (Types.ExecutionStatus) {
        return machine.getExecution(bought.executionId).status;
    }
}

/// @notice The contract always holds its debts, and nobody gains but by a premium or a failure.
contract CoverInvariant is Test {
    Market private market;

    function setUp() public {
        market = new Market();
    }

    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(market);
    }

    /// @dev So that the invariants are about something.
    function test_aFailureIsPaidOutOnce() external {
        market.start(2, 0, 1 ether, 0);
        market.settle(0);
        vm.assertEq(market.failures(), 0, "it runs");
        vm.warp(block.timestamp + 601);
        market.settle(0);
        market.settle(0);
        vm.assertEq(market.failures(), 1, "once");
        market.start(2, 0, 1 ether, 0);
        vm.assertEq(market.purchaseCount(), 1, "the offer rests");
        market.renew(0, 0);
        market.start(2, 0, 1 ether, 0);
        vm.assertEq(market.purchaseCount(), 2, "renewed");
    }

    function invariant_balanceMatchesDebtsAndInsuranceCollateral() external view {
        ExecutionCover cover = market.cover();
        uint256 sum = 0;
        for (uint256 i = 0; i < 3; ++i) {
            sum += cover.owed(market.actor(i));
        }
        uint256 locked = 0;
        for (uint256 offerId = 0;; ++offerId) {
            try cover.offers(offerId) returns (
                address, uint96 free, bytes32, uint96 most, uint16, uint96 covered, bool, bytes32
            ) {
                vm.assertTrue(covered <= most, "no more at a time");
                sum += uint256(free) + covered;
                locked += covered;
            } catch {
                break;
            }
        }
        vm.assertEq(address(cover).balance, sum, "all of it, and no more");
        for (uint256 i = 0; i < market.purchaseCount(); ++i) {
            (bytes32 executionId,,,) = market.purchases(i);
            (, uint96 amount,) = cover.covers(executionId);
            locked -= amount;
        }
        vm.assertEq(locked, 0, "what is locked covers something");
    }

    function invariant_payoutsNeverExceedDepositsPlusPremiumsAndClaims() external view {
        for (uint256 i = 0; i < 3; ++i) {
            address account = market.actor(i);
            uint256 most = market.paidIn(account) + market.earned(account);
            vm.assertTrue(market.takenOut(account) + market.cover().owed(account) <= most, "more out than in");
        }
    }
}
