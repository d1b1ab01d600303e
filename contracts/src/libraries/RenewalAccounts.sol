// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

/// @title Recognizes a RenewalAccount by its code
/// @dev Any contract can imitate a RenewalAccount's functions, and anyone can deploy its factory, so only the code is
/// evidence. The constants describe the build of release 0.8.0, which the package still deploys.
/// tests/contracts/test_vault_funds.py derives them from the compiler's output.
library RenewalAccounts {
    /// @dev The implementation's runtime code, with its immutables set to zero.
    bytes32 private constant CODE_HASH = 0x0f7e370e331e41c4e68b1e17bcef4125110e1986eafb363c3fd63b73a4b168f5;
    uint256 private constant CODE_BYTES = 13_211;
    /// @dev The positions in that code of the state machine's address, and of the other immutables. Each has two bytes.
    bytes private constant MACHINE_OFFSETS = hex"02850907097f0b040e5e0fab12a9130f138d1453152315ac16f61b001d411db42337";
    bytes private constant OTHER_OFFSETS = hex"016f022f0d5b10cc11741211";

    /// @dev A clone (ERC-1167) has its implementation's address between these two parts.
    bytes10 private constant CLONE_PREFIX = 0x363d3d373d3d3d363d73;
    bytes15 private constant CLONE_SUFFIX = 0x5af43d82803e903d91602b57fd5bf3;
    uint256 private constant CLONE_BYTES = 45;

    /// @notice Returns true if the account is a clone of RenewalAccount that serves this state machine.
    function isGenuine(address account, address machine) internal view returns (bool) {
        if (account.code.length != CLONE_BYTES) return false;
        address implementation = address(bytes20(bytes32(account.code) << (8 * CLONE_PREFIX.length)));
        if (account.codehash != keccak256(abi.encodePacked(CLONE_PREFIX, implementation, CLONE_SUFFIX))) return false;
        if (implementation.code.length != CODE_BYTES) return false;
        bytes memory code = implementation.code;
        _xorWords(code, MACHINE_OFFSETS, uint160(machine));
        _clearWords(code, OTHER_OFFSETS);
        return keccak256(code) == CODE_HASH;
    }

    /// @dev Clears the words that equal `value`, and leaves every other one different from zero.
    function _xorWords(bytes memory code, bytes memory offsets, uint256 value) private pure {
        for (uint256 i = 0; i < offsets.length; i += 2) {
            uint256 word = _pointerAt(code, offsets, i);
            assembly ("memory-safe") {
                mstore(word, xor(mload(word), value))
            }
        }
    }

    function _clearWords(bytes memory code, bytes memory offsets) private pure {
        for (uint256 i = 0; i < offsets.length; i += 2) {
            uint256 word = _pointerAt(code, offsets, i);
            assembly ("memory-safe") {
                mstore(word, 0)
            }
        }
    }

    function _pointerAt(bytes memory code, bytes memory offsets, uint256 i) private pure returns (uint256 pointer) {
        assembly ("memory-safe") {
            pointer := add(add(code, 0x20), shr(240, mload(add(add(offsets, 0x20), i))))
        }
    }
}
