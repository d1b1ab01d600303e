// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {AvsVerifier} from "../../src/tables/AvsVerifier.sol";
import {TableFund} from "../../src/tables/TableFund.sol";
import {OwnTables, TableVm} from "../support/OwnTables.sol";

/// @notice Refreshes a set, and refreshes another set or rejects the ether when it is reimbursed.
contract Refresher {
    AvsVerifier private immutable VERIFIER;
    bytes private reentry;
    bool private rejectsEther;
    bool public hasReentered;

    constructor(AvsVerifier verifier, bytes memory reentry_, bool rejectsEther_) {
        (VERIFIER, reentry, rejectsEther) = (verifier, reentry_, rejectsEther_);
    }

    receive() external payable {
        require(!rejectsEther);
        bytes memory call = reentry;
        delete reentry;
        if (call.length != 0) (hasReentered,) = address(VERIFIER).call(call);
    }

    function refresh(OperatorSet calldata set) external {
        VERIFIER.refresh(set);
    }
}

/// @notice The balance from which refreshes are reimbursed. Reimbursements.t.sol sends inflated calls.
contract TableFundTest is OwnTables {
    TableVm private constant CHEATS = TableVm(address(vm));
    uint256 private constant FUND = 10 ether;
    address private constant SENDER = address(0x5E4D);

    function setUp() public {
        setUpOwnTables();
        CHEATS.deal(address(table), FUND);
        CHEATS.deal(address(ecdsaTable), FUND);
        CHEATS.deal(SENDER, 1);
        CHEATS.fee(1 gwei);
        CHEATS.txGasPrice(1 gwei);
        advance(REFRESH_INTERVAL);
    }

    function testFuzz_aSenderGetsAtMostItsCost_atACappedPrice(uint40 baseFee, uint40 tip) external onBothCurves {
        CHEATS.fee(baseFee);
        CHEATS.txGasPrice(uint256(baseFee) + tip);
        uint256 cap = baseFee < 0.1 gwei ? 0.1 gwei : baseFee > 2 gwei ? 2 gwei : baseFee;
        uint256 price = baseFee + (tip < cap ? tip : cap);
        if (price > 500 gwei) price = 500 gwei;
        (uint256 paid, uint256 gas) = _send(_call(tested));
        vm.assertTrue(paid <= (gas + 15_000) * price, "at most the call and the least intrinsic gas");
        vm.assertTrue(paid >= gas * price * 95 / 100, "nearly all of it");
    }

    function test_aSmallBalanceIsPaidOut_andAnEmptyOneStopsNoRefresh() external onBothCurves {
        CHEATS.deal(address(verifier), 7);
        (uint256 paid,) = _send(_call(tested));
        vm.assertEq(paid, 7, "the whole balance");
        advance(REFRESH_INTERVAL);
        (paid,) = _send(_call(tested));
        vm.assertEq(paid, 0, "nothing");
        vm.assertEq(latest(), block.timestamp, "stored");
    }

    function test_aCallerThatRejectsEtherStillStoresTheTable() external onBothCurves {
        new Refresher(verifier, "", true).refresh(tested);
        vm.assertEq(latest(), block.timestamp, "stored");
        vm.assertEq(address(verifier).balance, FUND, "balance");
    }

    function test_aContractIsNotPaidForTheTransaction_andCannotReenterForTheSameSet() external onBothCurves {
        Refresher caller = new Refresher(verifier, _call(tested), false);
        uint256 gas = _refreshBy(caller);
        vm.assertTrue(!caller.hasReentered(), "one table for each timestamp");
        vm.assertTrue(address(caller).balance != 0 && address(caller).balance <= gas * 1 gwei, "paid");
    }

    function test_aCallerThatReentersForAnotherSetIsPaidForNoGasTwice() external onBothCurves {
        createSet(alone);
        Refresher caller = new Refresher(verifier, _call(alone), false);
        uint256 gas = _refreshBy(caller);
        vm.assertTrue(caller.hasReentered(), "both sets are refreshed");
        vm.assertTrue(address(caller).balance <= gas * 1 gwei, "at most the cost");
    }

    function test_anotherAvssRefreshIsNotReimbursed() external onBothCurves {
        OperatorSet memory foreign = OperatorSet(named("another AVS"), 1);
        createSet(foreign);
        (uint256 paid,) = _send(_call(foreign));
        vm.assertEq(paid, 0, "paid");
    }

    function test_theL1FeeIsReimbursedOnTheOpStack() external onBothCurves {
        CHEATS.txGasPrice(0);
        address oracle = 0x420000000000000000000000000000000000000F;
        CHEATS.mockCall(oracle, abi.encodeWithSignature("getL1Fee(bytes)", _call(tested)), abi.encode(123));
        (uint256 paid,) = _send(_call(tested));
        vm.assertEq(paid, 123, "paid");
    }

    function test_anyoneFunds_andOnlyTheOwnerWithdraws() external onBothCurves {
        vm.expectEmit(true, true, true, true, address(verifier));
        emit TableFund.Funded(address(this), 5);
        (bool success,) = address(verifier).call{value: 5}("");
        vm.assertTrue(success, "funded");
        vm.prank(AVS);
        vm.expectRevert(abi.encodeWithSelector(TableFund.NotOwner.selector, TIMELOCK));
        verifier.withdraw(1, AVS);
        vm.prank(TIMELOCK);
        verifier.withdraw(FUND + 5, AVS);
        vm.assertEq(AVS.balance, FUND + 5, "withdrawn");
    }

    function test_aWithdrawalOfTooMuchOrToARejectingRecipientReverts() external {
        address rejecting = address(new Refresher(verifier, "", true));
        vm.prank(TIMELOCK);
        vm.expectRevert(TableFund.WithdrawalFailed.selector);
        verifier.withdraw(FUND + 1, AVS);
        vm.prank(TIMELOCK);
        vm.expectRevert(TableFund.WithdrawalFailed.selector);
        verifier.withdraw(1, rejecting);
    }

    function _call(OperatorSet memory set) private pure returns (bytes memory) {
        return abi.encodeCall(AvsVerifier.refresh, (set));
    }

    /// @dev Sends the call from an EOA.
    function _send(bytes memory call) private returns (uint256 paid, uint256 gas) {
        address target = address(verifier);
        paid = target.balance;
        vm.prank(SENDER, SENDER);
        gas = gasleft();
        (bool success,) = target.call(call);
        gas -= gasleft();
        vm.assertTrue(success, "refreshed");
        paid -= target.balance;
    }

    function _refreshBy(Refresher caller) private returns (uint256 gas) {
        OperatorSet memory set = tested;
        gas = gasleft();
        caller.refresh(set);
        gas -= gasleft();
    }
}
