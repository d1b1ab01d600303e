// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title The builds that the Python package deploys
/// @dev They need another compiler than a project's. `hourglass solidity` replaces each text in double braces.
library Builds {
    bytes internal constant PROXY = "{{ERC1967Proxy.bytecode}}";
    bytes internal constant MACHINE = "{{WorkflowStateMachine.bytecode}}";
    bytes internal constant REGISTRY = "{{WorkflowRegistry.bytecode}}";
    bytes internal constant CONDITIONS = "{{TriggerConditions.bytecode}}";
    bytes internal constant GUARD = "{{Guard.bytecode}}";
    bytes internal constant DELIVERIES = "{{GuardedDeliveries.bytecode}}";
    bytes internal constant SCHEDULES = "{{Schedules.bytecode}}";
    bytes internal constant RELEASES = "{{Releases.bytecode}}";
    bytes internal constant GAS_DEPOSITS = "{{GasDeposits.bytecode}}";

    string internal constant MACHINE_ABI = "{{WorkflowStateMachine.abi}}";
    string internal constant REGISTRY_ABI = "{{WorkflowRegistry.abi}}";
    string internal constant CONDITIONS_ABI = "{{TriggerConditions.abi}}";
    string internal constant GUARD_ABI = "{{Guard.abi}}";
    string internal constant DELIVERIES_ABI = "{{GuardedDeliveries.abi}}";
    string internal constant SCHEDULES_ABI = "{{Schedules.abi}}";
    string internal constant RELEASES_ABI = "{{Releases.abi}}";
}
