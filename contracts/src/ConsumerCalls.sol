// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ERC165Checker} from "@openzeppelin/contracts/utils/introspection/ERC165Checker.sol";

import {Consumer} from "./interfaces/IReports.sol";
import {CertifiedResult, IReceiver, IResultConsumer} from "./interfaces/IResultConsumer.sol";

/// @title Base contract that delivers each certified result to a consumer at most once
/// @notice An IResultConsumer receives the result with its full context and applies its own checks. A Chainlink CRE
/// receiver gets neither the initiator nor the execution number, so this contract checks on its behalf: the creator or
/// a trusted starter must have started the execution, no earlier than the receiver was set, and results must arrive in
/// order.
/// @dev A failed consumer call reverts the whole delivery, and anyone can retry. Failures are never recorded, so a
/// caller cannot block a delivery by supplying too little gas. Completed deliveries are tracked in a bitmap.
abstract contract ConsumerCalls {
    using ERC165Checker for address;

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The result has already been delivered. Each result is delivered only once.
    error AlreadyDelivered(bytes32 executionId, uint32 phaseIndex);
    /// @notice A CRE receiver accepts no executions started by third parties. The creator (`expected`) must start the
    /// execution, or trust `actual` with `setStarter`.
    error StartedByStranger(address expected, address actual);
    /// @notice The CRE receiver has already received the result of a later execution.
    error OldResult(uint64 latest, uint64 actual);
    /// @notice The execution started before the CRE receiver was set as the consumer. Execute the workflow again.
    error StartedTooEarly(uint64 earliest, uint64 actual);
    /// @notice The remaining gas does not cover the consumer's gas limit. At least `needed` gas must be left for the
    /// call.
    error TooLittleGas(uint256 needed);
    /// @notice The consumer address has no code, or does not declare IResultConsumer or IReceiver through ERC-165.
    error NotAConsumer(address account);
    /// @notice The consumer reverted. `reason` holds the first 256 bytes of its revert data.
    error ConsumerFailed(address consumer, bytes reason);

    event Delivered(bytes32 indexed executionId, uint32 indexed phaseIndex, address indexed consumer);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    uint256 private constant MAX_REASON_BYTES = 256;
    /// @dev Gas reserved for the overhead of the consumer call and for the event that follows it.
    uint256 private constant RESERVED_GAS = 8_000;
    bytes4 private constant RECEIVER = IReceiver.onReport.selector;
    uint256 private constant WORD_BITS = 256;

    mapping(bytes32 workflowId => mapping(uint32 phaseIndex => mapping(uint256 word => uint256))) private _delivered;

    /// @dev An execution's position in the delivery order. Executions are ordered by start time, then by number, as in
    /// ResultConsumer.
    struct Position {
        uint64 startedAt;
        uint64 number;
    }

    mapping(address consumer => mapping(address creator => mapping(bytes32 nameHash => Position))) private _latest;

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns true if the phase's result in the execution with this number has been delivered.
    function isDelivered(bytes32 workflowId, uint32 phaseIndex, uint64 number) external view returns (bool) {
        return _deliveredBitmap(workflowId, phaseIndex, number / WORD_BITS) >> (number % WORD_BITS) & 1 == 1;
    }

    /// @notice Returns the number of the latest execution delivered to a CRE receiver, across all versions of a
    /// workflow.
    /// @param nameHash The keccak256 hash of the workflow's name.
    function latestDelivered(address consumer, address creator, bytes32 nameHash) external view returns (uint64) {
        return _latest[consumer][creator][nameHash].number;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Returns true if `creator` trusts `starter` to start executions on the creator's behalf.
    function _trustsStarter(address creator, address starter) internal view virtual returns (bool);

    function _deliveredBitmap(bytes32 workflowId, uint32 phaseIndex, uint256 word) internal view returns (uint256) {
        return _delivered[workflowId][phaseIndex][word];
    }

    /// @dev Delivers the result to the consumer through the interface that the consumer supports, or reverts.
    function _deliver(Consumer memory consumer, CertifiedResult memory certified) internal {
        if (!_markDelivered(consumer, certified)) revert AlreadyDelivered(certified.executionId, certified.phaseIndex);
        if (consumer.account.supportsInterface(type(IResultConsumer).interfaceId)) {
            _call(consumer, abi.encodeCall(IResultConsumer.onResult, (certified)));
        } else {
            if (!consumer.account.supportsInterface(RECEIVER)) revert NotAConsumer(consumer.account);
            _requireTrustedStart(consumer, certified);
            _callCreReceiver(consumer, certified);
        }
        emit Delivered(certified.executionId, certified.phaseIndex, consumer.account);
    }

    /// @dev Marks the result as delivered. Returns false if the result must not be delivered to this consumer.
    function _markDelivered(Consumer memory, CertifiedResult memory certified) internal virtual returns (bool) {
        uint64 number = certified.executionNumber;
        mapping(uint256 word => uint256) storage bits = _delivered[certified.workflowId][certified.phaseIndex];
        uint256 bit = 1 << (number % WORD_BITS);
        uint256 word = bits[number / WORD_BITS];
        bits[number / WORD_BITS] = word | bit;
        return word & bit == 0;
    }

    /// @dev Reverts unless the creator or a trusted starter started the execution, no earlier than the CRE receiver was
    /// set. The same timestamp is allowed, because both steps may happen in one transaction.
    function _requireTrustedStart(Consumer memory consumer, CertifiedResult memory certified) private view {
        (address creator, address initiator) = (certified.creator, certified.initiator);
        if (initiator != creator && !_trustsStarter(creator, initiator)) revert StartedByStranger(creator, initiator);
        uint64 earliest = _earliestStart(consumer);
        if (certified.startedAt < earliest) revert StartedTooEarly(earliest, certified.startedAt);
    }

    /// @dev Returns the earliest execution start time that a CRE receiver accepts.
    function _earliestStart(Consumer memory consumer) internal view virtual returns (uint64) {
        return consumer.namedAt;
    }

    function _callCreReceiver(Consumer memory consumer, CertifiedResult memory certified) private {
        Position storage latest = _latest[consumer.account][certified.creator][keccak256(bytes(certified.workflowName))];
        _requireNotOlder(latest, certified);
        (latest.startedAt, latest.number) = (certified.startedAt, certified.executionNumber);
        bytes memory metadata = abi.encodePacked(
            certified.workflowId, _shortName(certified.workflowName), certified.creator, uint16(certified.phaseIndex)
        );
        _call(consumer, abi.encodeCall(IReceiver.onReport, (metadata, certified.result)));
        // Check again: a reentrant call may have delivered a later result, which this older one would then have
        // overwritten.
        _requireNotOlder(latest, certified);
    }

    function _requireNotOlder(Position memory latest, CertifiedResult memory certified) private pure {
        bool isOlder = certified.startedAt == latest.startedAt
            ? certified.executionNumber < latest.number
            : certified.startedAt < latest.startedAt;
        if (isOlder) revert OldResult(latest.number, certified.executionNumber);
    }

    /// @dev Returns CRE's short workflow name: the first ten lowercase hex digits of sha256(name).
    function _shortName(string memory name) private pure returns (bytes10 short) {
        bytes32 digest = sha256(bytes(name));
        bytes16 digits = "0123456789abcdef";
        for (uint256 i = 0; i < 10; ++i) {
            uint256 digit = uint256(digest) >> (252 - 4 * i) & 15;
            short |= bytes10(digits[digit]) >> (8 * i);
        }
    }

    /// @dev Calls the consumer with its full gas limit. Copies at most MAX_REASON_BYTES of revert data, to prevent
    /// return bombs.
    function _call(Consumer memory consumer, bytes memory data) private {
        uint256 needed = uint256(consumer.gasLimit) * 64 / 63 + RESERVED_GAS;
        if (gasleft() < needed) revert TooLittleGas(needed);
        (address account, uint256 gasLimit) = (consumer.account, consumer.gasLimit);
        bool succeeded;
        bytes memory reason = new bytes(MAX_REASON_BYTES);
        assembly ("memory-safe") {
            succeeded := call(gasLimit, account, 0, add(data, 0x20), mload(data), 0, 0)
            let size := returndatasize()
            if gt(size, MAX_REASON_BYTES) { size := MAX_REASON_BYTES }
            if iszero(succeeded) {
                mstore(reason, size)
                returndatacopy(add(reason, 0x20), 0, size)
            }
        }
        if (!succeeded) revert ConsumerFailed(account, reason);
    }
}
