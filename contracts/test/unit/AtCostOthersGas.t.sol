// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Deliveries} from "../../src/Deliveries.sol";
import {IStreamMeter as Meter} from "../../src/interfaces/IStreamMeter.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {BusyConsumer} from "../support/BusyConsumer.sol";

/// @title A deliverer that is a contract, and that anyone can make send a call
contract OpenDeliverer {
    function deliver(Deliveries deliveries, bytes32 executionId, uint64 number, bytes calldata result) external {
        deliveries.deliver(executionId, 0, number, result);
    }

    function forward(address target, bytes calldata data) external {
        (bool success,) = target.call(data);
        require(success);
    }
}

/// @notice A consumer runs in its deliverer's transaction, but can neither erase nor take what that sender is owed.
contract AtCostConsumersTest is AtCostVaults {
    /// @dev Four fifths of the consumer's own gas.
    uint256 private constant LEAST_PAID = 800_000 * GAS_PRICE;

    Deliveries private deliveries;
    BusyConsumer private consumer;
    OpenDeliverer private deliverer;

    function setUp() public {
        setUpAtCost();
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        consumer = new BusyConsumer();
        deliverer = new OpenDeliverer();
        accounts.push(address(consumer));
        accounts.push(address(deliverer));
        deliveries.setConsumer(action, 0, address(consumer), 5_000_000);
        address[] memory spenders = new address[](1);
        spenders[0] = address(deliveries);
        atCost.setBudget{value: BUDGET}(BUDGET);
        atCost.sponsor(spenders);
        resultBy(listed[0], fromBalance(action), 0);
    }

    function test_aPaymentBetweenFriendsErasesNothing() external solvent {
        _payGasDuringDelivery(address(consumer), 0.01 ether);
        vm.assertTrue(_deliver() > LEAST_PAID, "the deliverer's gas");
        vm.assertEq(balanceOf(caller) + balanceOf(address(consumer)), 0.01 ether, "the friends lose nothing");
    }

    /// @dev The friend's allowance makes the payment a partial one.
    function testFuzz_aPaymentToTheDelivererReplacesOnlyWhatItPays(uint256 allowance) external solvent {
        _payGasDuringDelivery(listed[0], bound(allowance, 1, 1_000_000 * GAS_PRICE));
        uint256 paid = _deliver();
        (uint256 toAggregators,) = payouts.sharedFunds();
        vm.assertTrue(paid > LEAST_PAID && paid < 1_200_000 * GAS_PRICE, "the deliverer's gas, once");
        vm.assertTrue(toAggregators + 2 >= paid / 4, "the aggregators' fifth");
    }

    function test_aNestedDeliveryTakesNothingFromTheDeliverer() external solvent {
        bytes32 id = _otherResult();
        consumer.afterwards(address(deliveries), 0, abi.encodeCall(deliveries.deliver, (id, 0, 2, RESULT)));
        vm.assertTrue(_deliver() > 2 * LEAST_PAID, "the gas of both consumers");
    }

    function test_aContractIsPaidOnceForANestedDeliveryOfItsOwn() external solvent {
        bytes32 id = _otherResult();
        consumer.afterwards(address(deliverer), 0, abi.encodeCall(deliverer.deliver, (deliveries, id, 2, RESULT)));
        uint256 paid = _deliverByContract(executions[0], 1);
        vm.assertTrue(paid > 2 * LEAST_PAID && paid < 3 * LEAST_PAID, "the gas of both consumers, once");
    }

    /// @dev A known limit. If the vault deducted payments to other accounts, a consumer could erase a reimbursement.
    function test_aNestedDeliveryByASecondAccountIsPaidTwice() external solvent {
        bytes32 id = _otherResult();
        consumer.afterwards(address(deliverer), 0, abi.encodeCall(deliverer.deliver, (deliveries, id, 2, RESULT)));
        uint256 balance = balanceOf(address(this));
        uint256 gasBefore = gasleft();
        uint256 outerPaid = _deliver();
        uint256 cost = (gasBefore - gasleft() + 21_000) * GAS_PRICE;
        uint256 nestedPaid = balanceOf(address(deliverer));
        vm.assertTrue(nestedPaid > LEAST_PAID, "the nested delivery");
        vm.assertTrue(outerPaid + nestedPaid > cost, "the two accounts gain together");
        vm.assertTrue(balance - balanceOf(address(this)) <= cost + nestedPaid, "only the nested gas is paid twice");
    }

    function test_aContractIsPaidOnceForAResultThatItSendsDuringItsDelivery() external solvent {
        listed[1] = address(deliverer);
        machine.setAggregators(listed);
        bytes32 id = fromBalance(action);
        bytes memory certificate = certificateFor(id, 0, 0, RESULT, EVERYBODY);
        bytes memory call = abi.encodeCall(machine.submitPhaseResult, (id, 0, 0, RESULT, certificate));
        consumer.afterwards(address(deliverer), 0, abi.encodeCall(deliverer.forward, (address(machine), call)));
        uint256 gasBefore = gasleft();
        uint256 paid = _deliverByContract(executions[0], 1);
        uint256 used = gasBefore - gasleft();
        (uint256 toAggregators,) = payouts.sharedFunds();
        vm.assertTrue(paid > LEAST_PAID, "the deliverer's gas");
        // The state machine adds a transaction's intrinsic gas to a result, and this call has paid none.
        vm.assertTrue(paid + toAggregators < (used + 50_000) * GAS_PRICE, "the gas that it used, once");
    }

    function test_aPaymentBetweenFriendsErasesNothingOfAContractsReimbursement() external solvent {
        _payGasDuringDelivery(address(consumer), 0.01 ether);
        vm.assertTrue(_deliverByContract(executions[0], 1) > LEAST_PAID, "the deliverer's gas");
    }

    /// @dev Foundry keeps transient storage between the calls of a test, so both deliveries share a transaction.
    function test_whatAContractWasPaidBeforeADeliveryIsNotDeducted() external solvent {
        _deliverByContract(_otherResult(), 2);
        _payGasDuringDelivery(address(consumer), 0.01 ether);
        vm.assertTrue(_deliverByContract(executions[0], 1) > LEAST_PAID, "the second delivery's gas");
    }

    /// @dev Each recipient's payments are interleaved with those to the other.
    function test_onlyTheRecipientsOwnPaymentsSinceTheMeasurementBeganAreDeducted() external solvent {
        vm.prank(payer);
        atCost.allow(address(this), BUDGET);
        atCost.payGas(payer, address(deliverer), 16_000_000, atCost.gasPaidBack());
        uint256 paidBefore = atCost.gasPaidBack();
        for (uint256 i = 0; i < 2; ++i) {
            atCost.payGas(payer, address(deliverer), 2_000_000, atCost.gasPaidBack());
            atCost.payGas(payer, address(consumer), 8_000_000, atCost.gasPaidBack());
        }
        uint256 paid = atCost.payGas(payer, address(deliverer), 5_000_000, paidBefore);
        vm.assertTrue(paid > LEAST_PAID * 9 / 10 && paid < LEAST_PAID * 11 / 10, "five million gas, less two times two");
    }

    function test_anotherAggregatorsNestedResultTakesNothingFromTheDeliverer() external solvent {
        listed[1] = address(consumer);
        machine.setAggregators(listed);
        bytes32 id = fromBalance(action);
        bytes memory certificate = certificateFor(id, 0, 0, RESULT, EVERYBODY);
        consumer.afterwards(
            address(machine), 0, abi.encodeCall(machine.submitPhaseResult, (id, 0, 0, RESULT, certificate))
        );
        uint256 paid = _deliver();
        vm.assertTrue(paid > LEAST_PAID + balanceOf(address(consumer)) * 4 / 5, "the result's gas too");
    }

    function test_aConsumerCannotPoseAsARenewalAccount() external {
        consumer.afterwards(address(machine), 0.1 ether, abi.encodeCall(machine.executeWorkflow, (watch, "")));
        money.deal(address(consumer), 0.1 ether);
        _deliver();
        uint256 before = openPool().aggregators;
        skip(TIMEOUT);
        resultBy(listed[0], abi.decode(consumer.response(), (bytes32)), 0);
        uint256 expected = (FEE + ALL_TICKS * TICK) * 15 / 100 + MARGIN;
        vm.assertEq(openPool().aggregators - before, expected, "the aggregators' share and margin");
    }

    /// @dev A known limit. Before it calls the consumer, Deliveries reaches the vault only by `staticcall`, so the vault
    /// cannot reserve the payment. Aggregators check their receipts.
    function test_aCreatorThatWithdrawsDuringTheDeliveryDoesNotPay() external solvent {
        consumer.afterwards(address(this), 0, abi.encodeCall(this.withdrawBalance, ()));
        vm.assertEq(_deliver(), 0, "the deliverer's gas");
    }

    /// @dev The same limit, which a delay on withdrawals would therefore not remove.
    function test_aCreatorThatEndsItsSponsorshipDuringTheDeliveryDoesNotPay() external solvent {
        consumer.afterwards(address(this), 0, abi.encodeCall(this.endSponsorship, ()));
        vm.assertEq(_deliver(), 0, "the deliverer's gas");
    }

    function endSponsorship() external {
        atCost.allow(address(deliveries), 0);
    }

    function withdrawBalance() external {
        atCost.withdrawTo(ETHER, caller);
    }

    function _payGasDuringDelivery(address recipient, uint256 allowance) private {
        atCost.depositTo{value: allowance}(caller);
        vm.prank(caller);
        atCost.allow(address(consumer), uint96(allowance));
        bytes memory call = abi.encodeCall(atCost.payGas, (caller, recipient, 3_000_000, type(uint256).max));
        consumer.afterwards(address(atCost), 0, call);
    }

    /// @dev Returns an execution whose result waits for another busy consumer.
    function _otherResult() private returns (bytes32 id) {
        bytes32 other = registered(one(immediate("other")));
        deliveries.setConsumer(other, 0, address(new BusyConsumer()), 1_200_000);
        id = fromBalance(other);
        resultBy(caller, id, 0);
    }

    /// @return paid The credit that the contract received.
    function _deliverByContract(bytes32 id, uint64 number) private returns (uint256 paid) {
        uint256 before = balanceOf(address(deliverer));
        sendAs(caller);
        deliverer.deliver(deliveries, id, number, RESULT);
        return balanceOf(address(deliverer)) - before;
    }

    /// @return paid The ether that the first aggregator received.
    function _deliver() private returns (uint256 paid) {
        uint256 before = listed[0].balance;
        sendAs(listed[0]);
        deliveries.deliver(executions[0], 0, 1, RESULT);
        return listed[0].balance - before;
    }
}

/// @notice What happens to one stream of an execution does not affect the recounter of another.
contract AtCostRecountersTest is AtCostVaults {
    bytes32 private id;

    function setUp() public {
        setUpAtCost();
        Types.PhaseDefinition[] memory phases = new Types.PhaseDefinition[](2);
        phases[0] = stream(INTERVAL);
        phases[1] = stream(INTERVAL);
        phases[1].name = "second";
        id = fromBalance(registered(phases));
        skip(595);
        resultBy(caller, id, 0);
    }

    function test_raisesOfAnotherStreamLeaveALoweringReimbursed() external solvent {
        cancel(id);
        recountBy(listed[1], Meter.StreamId(id, 0, 1), 20, 20);
        recountBy(caller, Meter.StreamId(id, 1, 1), 1, 1);
        recountBy(caller, Meter.StreamId(id, 1, 1), 2, 2);
        _refund();
        vm.assertTrue(listed[1].balance > 0, "the recounter");
    }

    function test_twoAggregatorsThatEachLowerAStreamAreBothReimbursed() external solvent {
        _lowerBothStreams();
        _refund();
        vm.assertTrue(listed[0].balance > 0 && listed[1].balance > 0, "both recounters");
    }

    function test_aCorrectionCancelsOnlyTheFalseLoweringsReimbursement() external solvent {
        _lowerBothStreams();
        recountBy(caller, Meter.StreamId(id, 0, 1), 60, 60);
        _refund();
        vm.assertTrue(listed[0].balance == 0 && listed[1].balance > 0, "only the honest recounter");
    }

    function _lowerBothStreams() private {
        resultBy(caller, id, 1);
        recountBy(listed[0], Meter.StreamId(id, 0, 1), 20, 20);
        recountBy(listed[1], Meter.StreamId(id, 1, 1), 20, 20);
    }

    function _refund() private {
        skip(WINDOW);
        recounts.refund(id);
    }
}
