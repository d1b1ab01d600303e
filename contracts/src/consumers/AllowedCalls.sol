// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

/// @title Base contract of the forwarders: makes certified calls, but only those on a fixed list
/// @notice The calls carry no ether, and either all succeed or none does. A quorum can choose every argument that the
/// list does not fix, and the state can change before a call is made, so a target must check its arguments.
/// An ERC-20 `transfer`, `transferFrom` or `approve` that returns false fails. Every other return value is ignored.
/// @dev Calls are packed: a uint64 chain ID, which is 0 for the source chain, and for each call the target, a uint16
/// length and the calldata.
abstract contract AllowedCalls {
    /// @param prefix A function's selector, followed by the encoding of any leading arguments that are fixed.
    struct AllowedCall {
        address target;
        bytes prefix;
    }

    /// @notice The forwarder's list lacks this function, or fixes other arguments. Return a listed call, or deploy a
    /// forwarder with a longer list.
    error CallNotAllowed(address target, bytes4 selector);
    /// @notice The call reverted, or a token returned false. `reason` holds the first 256 bytes of its output.
    error CallReverted(address target, bytes4 selector, bytes reason);
    /// @notice The target has no code on this chain. Check its address.
    error TargetWithoutCode(address target);
    /// @notice The calls are for another chain. Declare the contract with the forwarder's `chain_id`.
    error CallsForOtherChain(uint256 chainId);
    /// @notice The value is not a list of calls. Return a `Call` from the phase.
    error NotCalls();
    /// @notice The list is empty, or this entry's prefix is not a selector and whole words. Correct the list.
    error InvalidAllowedCall(uint256 index);
    /// @notice The remaining gas does not cover the calls' gas limit. At least `needed` gas must be left for them.
    error TooLittleGas(uint256 needed);

    /// @notice Emitted at deployment for each entry of the list.
    event CallAllowed(address indexed target, bytes prefix);

    /// @dev Passes on all gas, for a caller whose own gas limit is guaranteed.
    uint256 internal constant ALL_GAS = type(uint256).max;
    uint256 private constant CHAIN_BYTES = 8;
    uint256 private constant ADDRESS_BYTES = 20;
    uint256 private constant HEADER_BYTES = ADDRESS_BYTES + 2;
    uint256 private constant SELECTOR_BYTES = 4;
    uint256 private constant WORD = 32;
    uint256 private constant MAX_REASON_BYTES = 256;
    /// @dev Covers the CALL and the copy of its input, also if the target delegates its code (EIP-7702).
    uint256 private constant RESERVED_GAS = 10_000;
    /// @dev The selectors of the functions that ERC-20 allows to return false instead of reverting.
    uint256 private constant TRANSFER = 0xa9059cbb;
    uint256 private constant TRANSFER_FROM = 0x23b872dd;
    uint256 private constant APPROVE = 0x095ea7b3;

    bool private immutable IS_ON_SOURCE_CHAIN;
    uint256 private immutable LONGEST_PREFIX;

    mapping(bytes32 targetAndPrefix => bool) private _isListed;

    constructor(AllowedCall[] memory calls, bool isOnSourceChain) {
        if (calls.length == 0) revert InvalidAllowedCall(0);
        uint256 longest = 0;
        for (uint256 i = 0; i < calls.length; ++i) {
            (address target, bytes memory prefix) = (calls[i].target, calls[i].prefix);
            if (prefix.length % WORD != SELECTOR_BYTES) revert InvalidAllowedCall(i);
            _isListed[keccak256(abi.encodePacked(target, prefix))] = true;
            longest = Math.max(longest, prefix.length);
            emit CallAllowed(target, prefix);
        }
        (IS_ON_SOURCE_CHAIN, LONGEST_PREFIX) = (isOnSourceChain, longest);
    }

    /// @notice Returns true if the list allows a call of `target` with this calldata.
    function isAllowed(address target, bytes calldata data) public view returns (bool) {
        uint256 longest = Math.min(data.length, LONGEST_PREFIX);
        for (uint256 length = SELECTOR_BYTES; length <= longest; length += WORD) {
            if (_isListed[keccak256(abi.encodePacked(target, data[:length]))]) return true;
        }
        return false;
    }

    /// @dev Makes the calls in order. They share `gasLimit`, and the sender can neither lower nor raise it. Otherwise a
    /// target that stops its loop when gas runs low could be made to do nothing.
    function _forward(bytes calldata calls, uint256 gasLimit) internal {
        if (calls.length <= CHAIN_BYTES) revert NotCalls();
        uint256 chainId = uint64(bytes8(calls));
        if (chainId == 0 ? !IS_ON_SOURCE_CHAIN : chainId != block.chainid) revert CallsForOtherChain(chainId);
        calls = calls[CHAIN_BYTES:];
        while (calls.length != 0) {
            if (calls.length < HEADER_BYTES) revert NotCalls();
            uint256 end = HEADER_BYTES + uint16(bytes2(calls[ADDRESS_BYTES:]));
            if (calls.length < end) revert NotCalls();
            uint256 used = _call(address(bytes20(calls)), calls[HEADER_BYTES:end], gasLimit);
            if (gasLimit != ALL_GAS) gasLimit = Math.saturatingSub(gasLimit, used);
            calls = calls[end:];
        }
    }

    /// @dev Copies at most MAX_REASON_BYTES of output, to prevent return bombs. Unlike SafeERC20, it rejects only a
    /// word of zero, because a contract that is no token may return an amount or an ID under the same selector.
    function _call(address target, bytes calldata data, uint256 gasLimit) private returns (uint256 used) {
        if (!isAllowed(target, data)) revert CallNotAllowed(target, bytes4(data));
        if (target.code.length == 0) revert TargetWithoutCode(target);
        uint256 gasAtStart = gasleft();
        if (gasLimit != ALL_GAS) {
            uint256 needed = gasLimit * 64 / 63 + RESERVED_GAS;
            if (gasAtStart < needed) revert TooLittleGas(needed);
        }
        bool succeeded;
        uint256 size;
        assembly ("memory-safe") {
            let input := mload(0x40)
            calldatacopy(input, data.offset, data.length)
            succeeded := call(gasLimit, target, 0, input, data.length, 0, WORD)
            size := returndatasize()
            if iszero(or(lt(size, WORD), mload(0))) {
                let selector := shr(224, mload(input))
                if or(eq(selector, TRANSFER), or(eq(selector, TRANSFER_FROM), eq(selector, APPROVE))) {
                    succeeded := 0
                }
            }
        }
        if (succeeded) return gasAtStart - gasleft();
        bytes memory reason = new bytes(Math.min(size, MAX_REASON_BYTES));
        assembly ("memory-safe") {
            returndatacopy(add(reason, 0x20), 0, mload(reason))
        }
        revert CallReverted(target, bytes4(data), reason);
    }
}
