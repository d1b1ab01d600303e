// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Test} from "./Test.sol";

/// @title State machines of earlier releases, as they were deployed
abstract contract EarlierReleases is Test {
    /// @dev An implementation, with a registry and conditions of its own.
    function release030() internal returns (address) {
        return _implementationOf("570094b", "570094b");
    }

    /// @dev This release kept the registry of an earlier one.
    function release090() internal returns (address) {
        return _implementationOf("e86bcb3c", "dbc3f360");
    }

    function _implementationOf(string memory release, string memory registryRelease) private returns (address) {
        address conditions = _created(_codeOf(release, "TriggerConditions"));
        address registry = _created(_codeOf(registryRelease, "WorkflowRegistry"));
        return _created(bytes.concat(_codeOf(release, "WorkflowStateMachine"), abi.encode(registry, conditions)));
    }

    function _codeOf(string memory release, string memory name) private view returns (bytes memory) {
        string memory path = string.concat("../hourglass/chain/released/", release, "/", name, ".json");
        return vm.parseJsonBytes(vm.readFile(path), ".bytecode");
    }

    function _created(bytes memory code) private returns (address account) {
        assembly ("memory-safe") {
            account := create(0, add(code, 0x20), mload(code))
        }
        vm.assertTrue(account != address(0), "created");
    }
}
