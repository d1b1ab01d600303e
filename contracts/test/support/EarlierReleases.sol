// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Test} from "./Test.sol";

/// @title State machines of earlier releases, as they were deployed
abstract contract EarlierReleases is Test {
    /// @dev An implementation, with a registry and conditions of its own.
    function release030() internal returns (address) {
        string memory json = vm.readFile("test/fixtures/release-0.3.0.json");
        address conditions = _created(vm.parseJsonBytes(json, ".TriggerConditions"));
        address registry = _created(vm.parseJsonBytes(json, ".WorkflowRegistry"));
        bytes memory machineCode = vm.parseJsonBytes(json, ".WorkflowStateMachine");
        return _created(bytes.concat(machineCode, abi.encode(registry, conditions)));
    }

    function _created(bytes memory code) private returns (address account) {
        assembly ("memory-safe") {
            account := create(0, add(code, 0x20), mload(code))
        }
        vm.assertTrue(account != address(0), "created");
    }
}
