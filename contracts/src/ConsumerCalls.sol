// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ERC165Checker} from "@openzeppelin/contracts/utils/introspection/ERC165Checker.sol";

import {Consumer} from "./interfaces/IReports.sol";
import {CertifiedResult, IReceiver, IResultConsumer} from "./interfaces/IResultConsumer.sol";

/// @title Calls consumers with certified results, each once
/// @notice An IResultConsumer gets all that is known of a result, and judges for itself. A contract written for Chainlink's CRE is told
///         neither who started the execution nor its number. So it gets results only of executions by the workflow's creator, or by an
///         account that starts for them; in order; and none that started before the contract was named.
/// @dev A call that fails undoes everything, and is tried again by whoever likes: no failure is ever recorded, whatever gas it
///      was given. What marks a delivery is one bit, in a slot that it shares with its neighbours.
abstract contract ConsumerCalls {
    using ERC165Checker for address;

    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The consumer has acted on this result. It does once.
    error AlreadyDelivered(bytes32 executionId, uint32 phaseIndex);
    /// @notice A stranger started the execution, and the consumer was written for CRE: `expected` has to start it, or trust `actual` by
    ///         `setStarter`.
    error StartedByStranger(address expected, address actual);
    /// @notice The consumer was written for CRE, and a later execution's result is in effect.
    error OldResult(uint64 latest, uint64 actual);
    /// @notice The consumer was written for CRE, and the execution started before the consumer was named: execute the workflow again.
    error StartedTooEarly(uint64 earliest, uint64 actual);
    /// @notice There is too little gas for what the consumer may use: send `needed` at least.
    error TooLittleGas(uint256 needed);
    /// @notice There is no contract, or none that takes results: see IResultConsumer.
    error NotAConsumer(address account);
    /// @notice The consumer has refused: `reason` has the first bytes of its error.
    error ConsumerFailed(address consumer, bytes reason);

    event Delivered(bytes32 indexed executionId, uint32 indexed phaseIndex, address indexed consumer);

    // ── Constants and storage ────────────────────────────────────────────────────────────────────────

    uint256 private constant MAX_REASON_BYTES = 256;
    /// @dev What is left to do after the call: an event, and to ask for the gas.
    uint256 private constant REST_GAS = 8_000;
    bytes4 private constant RECEIVER = IReceiver.onReport.selector;
    uint256 private constant WORD_BITS = 256;

    mapping(bytes32 workflowId => mapping(uint32 phaseIndex => mapping(uint256 word => uint256))) private _delivered;

    /// @dev An execution's position in the order of results. The start time decides first, as in ResultConsumer.
    struct Position {
        uint64 startedAt;
        uint64 number;
    }

    mapping(address consumer => mapping(address creator => mapping(bytes32 nameHash => Position))) private _latest;

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Whether the consumer has acted on the phase's result, in the workflow's execution of this number.
    function isDelivered(bytes32 workflowId, uint32 phaseIndex, uint64 number) external view returns (bool) {
        return _deliveredAmong(workflowId, phaseIndex, number / WORD_BITS) >> (number % WORD_BITS) & 1 == 1;
    }

    /// @notice The number of the latest execution whose result a contract written for CRE acted on, for each creator's workflow of a
    ///         name (keccak256), in any version.
    function latestDelivered(address consumer, address creator, bytes32 nameHash) external view returns (uint64) {
        return _latest[consumer][creator][nameHash].number;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Whether the workflow's creator answers for executions that the account starts.
    function _answersFor(address creator, address starter) internal view virtual returns (bool);

    function _deliveredAmong(bytes32 workflowId, uint32 phaseIndex, uint256 word) internal view returns (uint256) {
        return _delivered[workflowId][phaseIndex][word];
    }

    /// @dev Has the consumer act on the result, or reverts.
    function _deliver(Consumer memory consumer, CertifiedResult memory certified) internal {
        if (!_claim(consumer, certified)) revert AlreadyDelivered(certified.executionId, certified.phaseIndex);
        if (consumer.account.supportsInterface(type(IResultConsumer).interfaceId)) {
            _call(consumer, abi.encodeCall(IResultConsumer.onResult, (certified)));
        } else {
            if (!consumer.account.supportsInterface(RECEIVER)) revert NotAConsumer(consumer.account);
            _requireOwn(consumer, certified);
            _report(consumer, certified);
        }
        emit Delivered(certified.executionId, certified.phaseIndex, consumer.account);
    }

    /// @dev Marks the result as delivered. Returns false if the consumer must not get it.
    function _claim(Consumer memory, CertifiedResult memory certified) internal virtual returns (bool) {
        uint64 number = certified.executionNumber;
        mapping(uint256 word => uint256) storage bits = _delivered[certified.workflowId][certified.phaseIndex];
        uint256 bit = 1 << (number % WORD_BITS);
        uint256 word = bits[number / WORD_BITS];
        bits[number / WORD_BITS] = word | bit;
        return word & bit == 0;
    }

    /// @dev An execution of the second in which the contract was named counts: both may share a transaction.
    function _requireOwn(Consumer memory consumer, CertifiedResult memory certified) private view {
        (address creator, address initiator) = (certified.creator, certified.initiator);
        if (initiator != creator && !_answersFor(creator, initiator)) revert StartedByStranger(creator, initiator);
        uint64 earliest = _earliestStart(consumer);
        if (certified.startedAt < earliest) revert StartedTooEarly(earliest, certified.startedAt);
    }

    /// @dev The time from which executions count for a contract written for CRE.
    function _earliestStart(Consumer memory consumer) internal view virtual returns (uint64) {
        return consumer.namedAt;
    }

    function _report(Consumer memory consumer, CertifiedResult memory certified) private {
        Position storage latest = _latest[consumer.account][certified.creator][keccak256(bytes(certified.workflowName))];
        _requireNotOlder(latest, certified);
        (latest.startedAt, latest.number) = (certified.startedAt, certified.executionNumber);
        bytes memory metadata = abi.encodePacked(
            certified.workflowId, _shortName(certified.workflowName), certified.creator, uint16(certified.phaseIndex)
        );
        _call(consumer, abi.encodeCall(IReceiver.onReport, (metadata, certified.result)));
        // Somebody whom the consumer called may have delivered a later result within this call, whose effect would end first.
        _requireNotOlder(latest, certified);
    }

    function _requireNotOlder(Position memory latest, CertifiedResult memory certified) private pure {
        bool isOlder = certified.startedAt == latest.startedAt
            ? certified.executionNumber < latest.number
            : certified.startedAt < latest.startedAt;
        if (isOlder) revert OldResult(latest.number, certified.executionNumber);
    }

    /// @dev CRE's: the first ten characters of sha256(name) in lower-case hexadecimal.
    function _shortName(string memory name) private pure returns (bytes10 short) {
        bytes32 digest = sha256(bytes(name));
        bytes16 digits = "0123456789abcdef";
        for (uint256 i = 0; i < 10; ++i) {
            uint256 digit = uint256(digest) >> (252 - 4 * i) & 15;
            short |= bytes10(digits[digit]) >> (8 * i);
        }
    }

    /// @dev Of what comes back no more is copied than is told.
    function _call(Consumer memory consumer, bytes memory data) private {
        uint256 needed = uint256(consumer.gasLimit) * 64 / 63 + REST_GAS;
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
