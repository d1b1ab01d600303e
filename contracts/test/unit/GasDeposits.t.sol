// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {GasDeposits} from "../../src/GasDeposits.sol";
import {IAggregator} from "../../src/interfaces/IAggregator.sol";
import {NotingConsumer} from "../support/Consumers.sol";
import {Reported} from "../support/Reported.sol";
import {Streamed} from "../support/Streamed.sol";
import {MoneyVm} from "../support/Vaults.sol";

/// @title An OP Stack fee oracle that charges 1 gwei per byte
contract L1FeeOracle {
    function getL1Fee(bytes calldata data) external pure returns (uint256) {
        return data.length * 1 gwei;
    }
}

/// @title A sponsor that is its own feed, and withdraws its deposit during an update
contract WithdrawingFeed {
    uint256 public latestRound;

    constructor(GasDeposits deposits) {
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        deposits.setTarget(address(this), 1_000_000, 0);
    }

    function update(bytes calldata) external {
        ++latestRound;
        GasDeposits(msg.sender).withdraw(type(uint256).max, address(1));
    }
}

contract GasDepositsFeedTest is Streamed {
    MoneyVm private constant money = MoneyVm(address(vm));
    uint32 private constant MAX_GAS = 1_000_000;

    GasDeposits private deposits;
    address private feed;
    address private relayer = named("relayer");

    function setUp() public {
        setUpStream();
        deposits = GasDeposits(deployed("GasDeposits", ""));
        feed = deployed("StreamFeed", abi.encode(source, uint32(1), uint32(600), uint8(2), bytes32(0), ""));
        deposits.deposit{value: 1 ether}(address(this));
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        deposits.setTarget(feed, MAX_GAS, 0);
    }

    function _proof(uint256 age) private view returns (bytes memory) {
        return signedBy(EVERYBODY, valueAt(uint64(block.timestamp - age), 5_000));
    }

    function _relay(bytes memory proof) private returns (uint256) {
        money.fee(1 gwei);
        money.txGasPrice(2 gwei);
        vm.prank(relayer, relayer);
        return deposits.updateFeed(address(this), feed, proof);
    }

    function _refuses(bytes memory proof, bytes4 why) private {
        money.fee(1 gwei);
        money.txGasPrice(2 gwei);
        vm.prank(relayer, relayer);
        vm.expectPartialRevert(why);
        deposits.updateFeed(address(this), feed, proof);
    }

    function test_anUpdateIsPaidFromTheDeposit() external {
        uint256 paid = _relay(_proof(0));
        (uint256 balance,,,,) = deposits.accountOf(address(this));
        vm.assertTrue(IAggregator(feed).latestAnswer() == 5_000, "answer");
        vm.assertTrue(paid > 150_000 * 2 gwei && relayer.balance == paid, "paid");
        vm.assertEq(balance, 1 ether - paid, "balance");
    }

    function test_aRollupPaysOnlyTheIntrinsicGasThatEveryForkHas() external {
        bytes memory proof = _proof(0);
        uint256 before = vm.snapshotState();
        uint256 onEthereum = _relay(proof);
        vm.revertToState(before);
        vm.chainId(8453);
        // Only a rollup looks for the L1 fee oracle, and that access to a cold account is measured.
        uint256 oracleGas = 2_600;
        vm.assertTrue(_relay(proof) + 6_000 * 2 gwei <= onEthereum + oracleGas * 2 gwei, "paid");
    }

    function test_anIgnoredUpdateEarnsNothing() external {
        _relay(_proof(5));
        _refuses(_proof(5), GasDeposits.FeedNotAdvanced.selector);
        _refuses(abi.encode(valueAt(uint64(block.timestamp - 6), 7)), GasDeposits.FeedNotAdvanced.selector);
    }

    function test_updatesArePaidNoMoreOftenThanTheInterval() external {
        deposits.setTarget(feed, MAX_GAS, 60);
        _relay(_proof(0));
        vm.warp(block.timestamp + 59);
        _refuses(_proof(0), GasDeposits.PaidTooRecently.selector);
        vm.warp(block.timestamp + 1);
        _relay(_proof(0));
    }

    function test_anOldValueDoesNotTakeThePaidSlot() external {
        deposits.setTarget(feed, MAX_GAS, 60);
        vm.warp(block.timestamp + 600);
        _relay(_proof(599));
        _relay(_proof(0));
        vm.warp(block.timestamp + 60);
        _refuses(_proof(31), GasDeposits.ValueBeforeInterval.selector);
        _relay(_proof(30));
        vm.warp(block.timestamp + 59);
        _refuses(_proof(0), GasDeposits.PaidTooRecently.selector);
    }

    function test_oldValuesArePaidOncePerInterval() external {
        deposits.setTarget(feed, MAX_GAS, 60);
        vm.warp(block.timestamp + 600);
        _relay(_proof(599));
        _refuses(_proof(598), GasDeposits.ValueBeforeInterval.selector);
    }

    function test_aValueFromTheFutureDoesNotLengthenTheInterval() external {
        deposits.setTarget(feed, MAX_GAS, 60);
        _relay(signedBy(EVERYBODY, valueAt(uint64(block.timestamp + 50), 5_000)));
        vm.warp(block.timestamp + 60);
        _relay(_proof(0));
    }

    function test_aCallAboveTheGasCapIsRejected() external {
        deposits.setTarget(feed, 100_000, 0);
        _refuses(_proof(0), GasDeposits.GasAboveCap.selector);
    }

    function test_eachTermIsEnforced() external {
        address[] memory relayers = new address[](2);
        (relayers[0], relayers[1]) = (named("first"), named("second"));
        deposits.setTerms(1 ether, 10 gwei, relayers);
        _refuses(_proof(0), GasDeposits.RelayerNotSponsored.selector);
        relayers[1] = relayer;
        deposits.setTerms(1 ether, 2 gwei - 1, relayers);
        _refuses(_proof(0), GasDeposits.GasPriceAboveCap.selector);
        deposits.setTerms(100_000 * 2 gwei, 2 gwei, relayers);
        _refuses(_proof(0), GasDeposits.GasDepositTooSmall.selector);
        deposits.setTerms(1 ether, 2 gwei, relayers);
        _relay(_proof(1));
        deposits.setTarget(feed, 0, 0);
        _refuses(_proof(0), GasDeposits.TargetNotSponsored.selector);
    }

    function _listThree(uint96 perDay) private returns (address[] memory relayers) {
        relayers = new address[](3);
        (relayers[0], relayers[1], relayers[2]) = (relayer, named("second"), named("third"));
        deposits.setTerms(perDay, 10 gwei, relayers);
    }

    /// @dev Sends needless updates until the next one does not fit in the relayer's share.
    function _spendShare() private {
        while (true) {
            vm.warp(block.timestamp + 1);
            bytes memory proof = _proof(0);
            money.fee(1 gwei);
            money.txGasPrice(2 gwei);
            vm.prank(relayer, relayer);
            try deposits.updateFeed(address(this), feed, proof) {}
            catch {
                return;
            }
        }
    }

    function test_aListedRelayerSpendsAtMostHalfOfTheDailyLimit() external {
        address[] memory relayers = _listThree(0.004 ether);
        _spendShare();
        _refuses(_proof(0), GasDeposits.RelayerShareSpent.selector);
        vm.assertTrue(relayer.balance <= 0.002 ether, "half");
        relayer = relayers[1];
        _relay(_proof(0));
        vm.warp(block.timestamp + 1 days);
        (uint256 available,) = deposits.shareOf(address(this), feed, relayers[0]);
        vm.assertEq(available, 0.002 ether, "the next day");
    }

    function test_aListedRelayerSpendsAtMostHalfOfALowBalance() external {
        address[] memory relayers = _listThree(1 ether);
        deposits.withdraw(0.996 ether, named("creator"));
        _spendShare();
        _refuses(_proof(0), GasDeposits.RelayerShareSpent.selector);
        relayer = relayers[1];
        _relay(_proof(0));
    }

    function test_aListedRelayerCannotKeepAnotherOutOfAnInterval() external {
        address[] memory relayers = _listThree(1 ether);
        deposits.setTarget(feed, MAX_GAS, 60);
        for (uint256 i = 0; i < 2; ++i) {
            relayer = relayers[0];
            _relay(_proof(0));
            vm.warp(block.timestamp + 1);
            _refuses(_proof(0), GasDeposits.PaidTooRecently.selector);
            relayer = relayers[1];
            _refuses(_proof(32), GasDeposits.ValueBeforeInterval.selector);
            _relay(_proof(0));
            vm.warp(block.timestamp + 1);
            relayer = relayers[2];
            _refuses(_proof(0), GasDeposits.PaidTooRecently.selector);
            vm.warp(block.timestamp + 58);
        }
    }

    function test_aCreatorWhoWithdrawsFirstGetsNoUpdate() external {
        deposits.withdraw(type(uint256).max, named("creator"));
        _refuses(_proof(0), GasDeposits.GasDepositTooSmall.selector);
        vm.assertEq(named("creator").balance, 1 ether, "withdrawn");
    }

    function test_aFeedCannotWithdrawDuringItsUpdate() external {
        address hostile = address(new WithdrawingFeed(deposits));
        deposits.deposit{value: 1 ether}(hostile);
        bytes memory proof = _proof(0);
        vm.expectRevert(bytes4(keccak256("ReentrancyGuardReentrantCall()")));
        deposits.updateFeed(hostile, hostile, proof);
    }

    function test_theL1DataFeeIsPaidUpToTheCostOfOneCall() external {
        vm.chainId(8453);
        vm.etch(0x420000000000000000000000000000000000000F, type(L1FeeOracle).runtimeCode);
        bytes memory proof = _proof(1);
        uint256 fee = abi.encodeCall(deposits.updateFeed, (address(this), feed, proof)).length * 1 gwei;
        money.txGasPrice(0);
        vm.prank(relayer, relayer);
        vm.assertEq(deposits.updateFeed(address(this), feed, proof), fee, "the fee alone");
        deposits.setTerms(1 ether, 1, new address[](0));
        proof = _proof(0);
        vm.prank(relayer, relayer);
        vm.assertEq(deposits.updateFeed(address(this), feed, proof), MAX_GAS, "capped");
    }
}

contract GasDepositsReportTest is Reported {
    GasDeposits private deposits;
    address private relayer = named("relayer");

    function setUp() public {
        setUpReports();
        reports.setConsumer(workflowId, 0, ELSEWHERE, address(new NotingConsumer()), GAS, 0);
        deposits = GasDeposits(deployed("GasDeposits", ""));
        deposits.deposit{value: 1 ether}(address(this));
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        deposits.setTarget(address(remote), 2_000_000, 0);
    }

    function _report(address initiator) private returns (bytes memory report, bytes memory certificate) {
        bytes32 executionId = completedBy(initiator, RESULT);
        report = reportOf(executionId, number, RESULT);
        certificate = signedBy(EVERYBODY, report);
        vm.chainId(ELSEWHERE);
        MoneyVm(address(vm)).txGasPrice(0.1 gwei);
    }

    function test_aDeliveryIsPaidOnce() external {
        (bytes memory report, bytes memory certificate) = _report(address(this));
        vm.prank(relayer, relayer);
        uint256 paid = deposits.deliverReport(address(remote), report, certificate);
        vm.assertTrue(remote.isDelivered(workflowId, 0, 1) && paid > 0 && relayer.balance == paid, "paid");
        vm.expectPartialRevert(ConsumerCalls.AlreadyDelivered.selector);
        deposits.deliverReport(address(remote), report, certificate);
    }

    function test_aThirdPartysExecutionIsNotPaid() external {
        (bytes memory report, bytes memory certificate) = _report(named("stranger"));
        vm.expectPartialRevert(GasDeposits.StartNotSponsored.selector);
        deposits.deliverReport(address(remote), report, certificate);
    }

    function test_anotherCreatorsDepositDoesNotPay() external {
        deposits.setTarget(address(remote), 0, 0);
        address other = named("other creator");
        deposits.deposit{value: 1 ether}(other);
        vm.prank(other);
        deposits.setTerms(1 ether, 10 gwei, new address[](0));
        vm.prank(other);
        deposits.setTarget(address(remote), 2_000_000, 0);
        (bytes memory report, bytes memory certificate) = _report(address(this));
        vm.expectRevert(abi.encodeWithSelector(GasDeposits.TargetNotSponsored.selector, this, remote));
        deposits.deliverReport(address(remote), report, certificate);
    }
}
