// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAggregator} from "../interfaces/IAggregator.sol";
import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {ResultConsumer} from "./ResultConsumer.sol";

/// @title A price feed whose rounds are certified results: one int256 each
/// @notice `updatedAt` is when the execution started, since a phase may return what an earlier one observed: no answer is older than
///         that. So have executions observe when they start. The last HISTORY rounds can be read.
contract PriceFeed is ResultConsumer, IAggregatorV3, IAggregator {
    /// @notice The result is not one word, or a number beyond 192 bits: have the phase return an int.
    error NotAPrice(bytes result);
    /// @notice The operators were asked for a later answer, which is in effect already.
    error OldAnswer(uint256 latest, uint256 actual);
    /// @notice There is no such round, or none any more: ask for one of the last HISTORY.
    error NoRound(uint80 roundId);

    struct Round {
        int192 answer;
        uint64 updatedAt;
    }

    /// @notice Rounds take each other's place: a new slot costs nine times what a used one does (EIP-8037).
    uint80 public constant HISTORY = 64;

    /// @dev 48 bits, so that all the fields that a delivery writes share one slot with ResultConsumer's.
    uint48 private _latest;
    /// @dev When the phase of the latest round started. It shares a slot that is written anyway.
    uint40 private _latestPhaseStart;
    Round[HISTORY] private _rounds;

    uint8 public immutable decimals;
    string public description;

    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        uint8 decimals_,
        string memory description_
    ) ResultConsumer(deliveries_, workflowCreator_, workflowName) {
        (decimals, description) = (decimals_, description_);
    }

    /// @inheritdoc IAggregatorV3
    function version() external pure returns (uint256) {
        return 1;
    }

    /// @inheritdoc IAggregatorV3
    function latestRoundData() external view returns (uint80, int256, uint256, uint256, uint80) {
        return getRoundData(_latest);
    }

    /// @inheritdoc IAggregator
    function latestAnswer() external view returns (int256) {
        return _rounds[_latest % HISTORY].answer;
    }

    /// @inheritdoc IAggregator
    function latestTimestamp() external view returns (uint256) {
        return _rounds[_latest % HISTORY].updatedAt;
    }

    /// @inheritdoc IAggregator
    function latestRound() external view returns (uint256) {
        return _latest;
    }

    /// @inheritdoc IAggregatorV3
    function getRoundData(uint80 roundId) public view returns (uint80, int256, uint256, uint256, uint80) {
        uint80 latest = _latest;
        if (roundId == 0 || roundId > latest || latest - roundId >= HISTORY) revert NoRound(roundId);
        Round storage round = _rounds[roundId % HISTORY];
        return (roundId, round.answer, round.updatedAt, round.updatedAt, roundId);
    }

    function _act(CertifiedResult calldata certified) internal override {
        bytes calldata result = certified.result;
        int256 answer = result.length == 32 ? int256(uint256(bytes32(result))) : int256(0);
        if (result.length != 32 || answer != int192(answer)) revert NotAPrice(result);
        // Of several phases, or executions that overlap, whoever delivers chooses the order.
        uint64 asked = certified.phaseStartedAt;
        if (asked < _latestPhaseStart) revert OldAnswer(_latestPhaseStart, asked);
        uint48 roundId = _latest + 1;
        (_latest, _latestPhaseStart) = (roundId, uint40(asked));
        _rounds[roundId % HISTORY] = Round(int192(answer), certified.startedAt);
    }
}
