// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";

/// @title A consumer that uses a million gas for each result, and then makes one call of its owner's choice
contract BusyConsumer {
    address private target;
    uint256 private value;
    bytes private data;
    bytes public response;

    receive() external payable {}

    function afterwards(address target_, uint256 value_, bytes calldata data_) external {
        target = target_;
        value = value_;
        data = data_;
    }

    function onResult(CertifiedResult calldata) external {
        for (uint256 until = gasleft() - 1_000_000; gasleft() > until;) {}
        if (target == address(0)) return;
        bool success;
        (success, response) = target.call{value: value}(data);
        require(success);
    }

    function supportsInterface(bytes4 id) external pure returns (bool) {
        return id != 0xffffffff;
    }

    /// @dev The view by which released vaults recognize a renewal account.
    function renewedUnder(bytes32, bytes32) external pure returns (uint32) {
        return 0;
    }
}
