// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Test} from "./Test.sol";

/// @title State machines of earlier releases, as they were deployed
abstract contract EarlierReleases is Test {
    /// @dev An implementation, with a registry and conditions of its own.
    function release030() internal returns (address) {
        address conditions = _created(_codeOf("TriggerConditions"));
        address registry = _created(_codeOf("WorkflowRegistry"));
        return _created(bytes.concat(_codeOf("WorkflowStateMachine"), abi.encode(registry, conditions)));
    }

    function _codeOf(string memory name) private view returns (bytes memory) {
        string memory path = string.concat("../hourglass/chain/released/570094b/", name, ".json");
        return vm.parseJsonBytes(vm.readFile(path), ".bytecode");
    }

    function _created(bytes memory code) private returns (address account) {
        assembly ("memory-safe") {
            account := create(0, add(code, 0x20), mload(code))
        }
        vm.assertTrue(account != address(0), "created");
    }
}
