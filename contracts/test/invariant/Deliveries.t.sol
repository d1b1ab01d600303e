// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Deliveries} from "../../src/Deliveries.sol";
import {HostileConsumer} from "../support/Consumers.sol";
import {Flows} from "../support/Flows.sol";
import {Test} from "../support/Test.sol";
import {Crowd} from "./Crowd.sol";

/// @title Somebody who brings results, with whatever gas, to consumers that do whatever they like
contract Courier is Flows {
    uint32 private constant LIMIT = 400_000;
    /// @dev What reading takes, and telling the consumer.
    uint256 private constant AROUND = 300_000;

    Deliveries public deliveries;
    HostileConsumer public consumer;
    bytes32 public workflowId;
    bytes32[] public executions;
    mapping(uint256 index => bool) public acted;
    uint256 public actedCount;

    constructor() {
        setUpFlows();
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        consumer = new HostileConsumer();
        workflowId = registered(two());
        deliveries.setConsumer(workflowId, 0, address(consumer), LIMIT);
    }

    /// @dev Whatever the consumer is like, its phase completes and the next one starts.
    function execute() external {
        bytes32 executionId = machine.executeWorkflow(workflowId, "payload");
        complete(executionId, 0, RESULT);
        complete(executionId, 1, RESULT);
        executions.push(executionId);
    }

    function changeMind(uint8 way, uint256 which) external {
        bytes memory call = "";
        if (executions.length != 0) call = _delivery(which % executions.length);
        consumer.setWay(HostileConsumer.Way(way % 6), call);
    }

    function deliver(uint256 which, uint256 gas, bool enough) external {
        if (executions.length == 0) return;
        which %= executions.length;
        gas = enough ? 2 * (LIMIT + AROUND) : bound(gas, 21_000, LIMIT + AROUND);
        uint256 before = gasleft();
        (bool succeeded,) = address(deliveries).call{gas: gas}(_delivery(which));
        vm.assertTrue(before - gasleft() <= LIMIT + AROUND, "costs no more than its limit");
        vm.assertTrue(!succeeded || !acted[which], "acts once");
        if (!succeeded) return;
        acted[which] = true;
        ++actedCount;
    }

    function executionCount() external view returns (uint256) {
        return executions.length;
    }

    function _delivery(uint256 index) private view returns (bytes memory) {
        return abi.encodeCall(Deliveries.deliver, (executions[index], 0, uint64(index + 1), RESULT));
    }
}

/// @notice Whatever couriers and consumers do, in whatever order.
contract DeliveriesInvariant is Test {
    Courier private courier;

    function setUp() public {
        courier = new Courier();
    }

    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(courier);
    }

    /// @dev What counts as delivered is what the consumer has acted on: once each, and nothing else.
    function invariant_theConsumerActsOnceForEachDelivery() external view {
        vm.assertEq(courier.consumer().count(), courier.actedCount(), "calls that stand");
        for (uint256 i = 0; i < courier.executionCount(); ++i) {
            bool delivered = courier.deliveries().isDelivered(courier.workflowId(), 0, uint64(i + 1));
            vm.assertTrue(delivered == courier.acted(i), "marked as it happened");
        }
    }
}

/// @notice Whoever starts and delivers, in whatever order: consumers obey their creator.
contract OwnResultsInvariant is Test {
    /// @dev As forge reads it.
    struct FuzzSelector {
        address addr;
        bytes4[] selectors;
    }

    Crowd private crowd;

    function setUp() public {
        crowd = new Crowd();
    }

    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(crowd);
    }

    /// @dev Only consumers report.
    function excludeSelectors() external view returns (FuzzSelector[] memory excluded) {
        excluded = new FuzzSelector[](1);
        excluded[0] = FuzzSelector(address(crowd), new bytes4[](2));
        (excluded[0].selectors[0], excluded[0].selectors[1]) = (Crowd.comeBack.selector, Crowd.acted.selector);
    }

    function invariant_deliveriesAreAuthorizedOrderedAndUnique() external view {
        vm.assertEq(bytes(crowd.fault()), "", "each effect");
    }
}
