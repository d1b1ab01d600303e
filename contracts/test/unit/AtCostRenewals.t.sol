// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";

import {Deliveries} from "../../src/Deliveries.sol";
import {Renewals} from "../../src/Renewals.sol";
import {IAtCostVault as AtCost} from "../../src/interfaces/IAtCostVault.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {RenewalAccount} from "../../src/schedules/RenewalAccount.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {AtCostVaults} from "../support/AtCostVaults.sol";
import {BusyConsumer} from "../support/BusyConsumer.sol";

/// @notice Aggregators earn nothing from a renewal that one of them sends, and as usual from one that its owner makes.
/// @dev The accounts are the released builds. This contract is the owner that has code.
contract AtCostRenewalsTest is AtCostVaults {
    uint256 private constant DEPOSIT = 0.1 ether;
    /// @dev The aggregators' share and margin of a stream that ends with its first tick.
    uint256 private constant USUAL_EARNINGS = (FEE + TICK) * 15 / 100 + MARGIN;

    Deliveries private deliveries;
    RenewalAccount private account;
    bytes32 private original;

    function setUp() public {
        setUpAtCost();
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        atCost.setBudget{value: BALANCE}(BUDGET);
        IAccessControl(address(machine)).grantRole(keccak256("WORKFLOW_CREATOR_ROLE"), payer);
    }

    function test_anAggregatorsRenewalOfASponsoredAccountPaysAggregatorsNothing() external solvent {
        _prepareRenewal(RELEASE_080, address(this), 0);
        _sponsorAccount();
        vm.assertEq(_earningsFrom(_renewByAggregator()), 0, "no share and no margin");
    }

    function test_anAggregatorsRenewalForAnOwnerWithoutCodePaysAggregatorsNothing() external solvent {
        _prepareRenewal(RELEASE_080, payer, DEPOSIT);
        vm.assertEq(_earningsFrom(_renewByAggregator()), 0, "no share and no margin");
    }

    function test_anAggregatorsRenewalByAnAccountOf060PaysAggregatorsNothing() external solvent {
        _prepareRenewal(RELEASE_060, payer, DEPOSIT);
        vm.assertEq(_earningsFrom(_renewByAggregator()), 0, "no share and no margin");
    }

    function test_anOwnerThatRenewsItsSponsoredAccountDuringADeliveryPaysAggregators() external solvent {
        _prepareRenewal(RELEASE_080, address(this), 0);
        _sponsorAccount();
        vm.assertEq(_earningsFrom(_renewDuringDelivery()), USUAL_EARNINGS, "the share and the margin");
    }

    function test_anOwnerThatRenewsFromADepositDuringADeliveryPaysAggregators() external solvent {
        _prepareRenewal(RELEASE_080, address(this), DEPOSIT);
        vm.assertEq(_earningsFrom(_renewDuringDelivery()), USUAL_EARNINGS, "the share and the margin");
    }

    function test_anOwnerThatRenewsAnAccountOf060DuringADeliveryPaysAggregators() external solvent {
        _prepareRenewal(RELEASE_060, address(this), DEPOSIT);
        vm.assertEq(_earningsFrom(_renewDuringDelivery()), USUAL_EARNINGS, "the share and the margin");
    }

    /// @dev A known limit: an account with a deposit of its own never names its caller to the vault.
    function test_anAggregatorsRenewalFromTheDepositOfAnOwnerWithCodePaysAggregators() external solvent {
        _prepareRenewal(RELEASE_080, address(this), DEPOSIT);
        vm.assertEq(_earningsFrom(_renewByAggregator()), USUAL_EARNINGS, "the share and the margin");
    }

    function test_aLaterPaymentToAnotherAccountLeavesARenewalAsItIs() external solvent {
        _prepareRenewal(RELEASE_080, address(this), 0);
        _sponsorAccount();
        bytes32 id = _renewByAggregator();
        atCost.allow(caller, 1);
        sendAs(caller);
        atCost.pay(address(this), TREASURY, 1);
        vm.assertEq(_earningsFrom(id), 0, "no share and no margin");
    }

    function renewAsOwner() external returns (bytes32) {
        return account.renew(original);
    }

    receive() external payable {}

    /// @dev Creates the owner's account, starts its stream, and publishes a newer table.
    function _prepareRenewal(string memory release, address owner, uint256 deposit) private {
        Renewals renewals = Renewals(released(release, "Renewals", abi.encode(machine, deliveries, named("schedules"))));
        money.deal(owner, deposit);
        vm.prank(owner);
        account = RenewalAccount(payable(renewals.create{value: deposit}(ScheduleAccount.Limits(BUDGET, 10 gwei, 1))));
        accounts.push(address(account));
        Types.PhaseDefinition[] memory phases = one(stream(INTERVAL));
        vm.prank(owner);
        bytes32 workflow = machine.registerWorkflow("renewed", phases, new address[](0));
        vm.prank(owner);
        original = machine.executeWorkflow(workflow, "");
        executions.push(original);
        skip(1);
        table.publishTable(five);
        tables.push(AtCost.Table(AVS, 1, uint32(block.timestamp), Types.CurveType.BN254));
    }

    function _sponsorAccount() private {
        address[] memory spenders = new address[](1);
        spenders[0] = address(account);
        atCost.sponsor(spenders);
    }

    function _renewByAggregator() private returns (bytes32) {
        sendAs(listed[0]);
        return account.renew(original);
    }

    function _renewDuringDelivery() private returns (bytes32) {
        BusyConsumer consumer = new BusyConsumer();
        consumer.afterwards(address(this), 0, abi.encodeCall(this.renewAsOwner, ()));
        deliveries.setConsumer(action, 0, address(consumer), 5_000_000);
        bytes32 delivered = fromBalance(action);
        resultBy(caller, delivered, 0);
        sendAs(listed[0]);
        deliveries.deliver(delivered, 0, 2, RESULT);
        return abi.decode(consumer.response(), (bytes32));
    }

    /// @dev Ends a stream with an aggregator's result, and returns what that adds to the aggregators' earnings.
    function _earningsFrom(bytes32 id) private returns (uint256) {
        executions.push(id);
        (AtCost.Pool memory before,,,) = payouts.earningsOf(tables[1]);
        resultBy(listed[0], id, 0);
        (AtCost.Pool memory pool,,,) = payouts.earningsOf(tables[1]);
        vm.assertTrue(pool.operators > before.operators, "the operators earn");
        return pool.aggregators - before.aggregators;
    }
}
