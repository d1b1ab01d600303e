// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title The view of a RenewalAccount that names its owner
interface IRenewalOwner {
    function owner() external view returns (address);
}

/// @title Recognizes a RenewalAccount by its code
/// @dev Any contract can imitate a RenewalAccount's functions, and anyone can deploy its factory, so only the code is
/// evidence. tests/contracts/test_vault_funds.py checks that every released build is described here.
library RenewalAccounts {
    /// @param codeHash The hash of the implementation's runtime code, with its immutables set to zero.
    /// @param machineOffsets The positions in that code of the state machine's address. Each has two bytes.
    /// @param otherOffsets The positions of the other immutables.
    struct Build {
        bytes32 codeHash;
        bytes machineOffsets;
        bytes otherOffsets;
    }

    /// @dev The code sizes of the builds, by the release that introduced them. The package still deploys that of 0.8.0.
    uint256 private constant CODE_BYTES_060 = 13_410;
    uint256 private constant CODE_BYTES_080 = 13_211;

    /// @dev A clone (ERC-1167) has its implementation's address between these two parts.
    bytes10 private constant CLONE_PREFIX = 0x363d3d373d3d3d363d73;
    bytes15 private constant CLONE_SUFFIX = 0x5af43d82803e903d91602b57fd5bf3;
    uint256 private constant CLONE_BYTES = 45;

    /// @notice Returns true if the account is a clone of RenewalAccount that serves this state machine.
    function isGenuine(address account, address machine) internal view returns (bool) {
        if (account.code.length != CLONE_BYTES) return false;
        address implementation = address(bytes20(bytes32(account.code) << (8 * CLONE_PREFIX.length)));
        if (account.codehash != keccak256(abi.encodePacked(CLONE_PREFIX, implementation, CLONE_SUFFIX))) return false;
        if (implementation.code.length == CODE_BYTES_080) return _matches(implementation.code, _build080(), machine);
        if (implementation.code.length == CODE_BYTES_060) return _matches(implementation.code, _build060(), machine);
        return false;
    }

    /// @param account A genuine account.
    function ownerOf(address account) internal view returns (address) {
        return IRenewalOwner(account).owner();
    }

    function _build060() private pure returns (Build memory) {
        return Build(
            0x6234db1b5fc180cbb3e66b63b13a795b006b6b81058e6e67e1d87006fb3e744c,
            hex"028508e009580add0df90e9f108a13a914a6156e162a16fa178318cd1d2b1dda",
            hex"016f022f0d3011bc12641301"
        );
    }

    function _build080() private pure returns (Build memory) {
        return Build(
            0x0f7e370e331e41c4e68b1e17bcef4125110e1986eafb363c3fd63b73a4b168f5,
            hex"02850907097f0b040e5e0fab12a9130f138d1453152315ac16f61b001d411db42337",
            hex"016f022f0d5b10cc11741211"
        );
    }

    function _matches(bytes memory code, Build memory build, address machine) private pure returns (bool) {
        _xorWords(code, build.machineOffsets, uint160(machine));
        _clearWords(code, build.otherOffsets);
        return keccak256(code) == build.codeHash;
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
