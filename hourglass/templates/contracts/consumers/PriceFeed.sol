// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAggregator} from "../interfaces/IAggregator.sol";
import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {ResultConsumer} from "./ResultConsumer.sol";

/// @title Chainlink-compatible price feed in which each round is a certified int256 result
/// @notice `updatedAt` is the execution's start time, because a phase may return a value that an earlier phase
/// observed. No value is older than that time, so workflows should observe prices as soon as they start. The feed keeps
/// the last HISTORY rounds.
contract PriceFeed is ResultConsumer, IAggregatorV3, IAggregator {
    /// @notice The result is not a 32-byte integer that fits in an int192. Return an `int` from the phase.
    error NotAPrice(bytes result);
    /// @notice The feed already has a value from a phase that started later.
    error OldAnswer(uint256 latest, uint256 actual);
    /// @notice The round does not exist or has been overwritten. Only the last HISTORY rounds are available.
    error NoRound(uint80 roundId);

    struct Round {
        int192 answer;
        uint64 updatedAt;
    }

    /// @notice The number of rounds kept. Rounds are stored in a ring buffer, because a new slot costs nine times as
    /// much as overwriting one (EIP-8037).
    uint80 public constant HISTORY = 64;

    /// @dev The latest round ID. It has 48 bits so that it shares a slot with the ResultConsumer fields that each
    /// delivery writes.
    uint48 private _latest;
    /// @dev The start time of the phase that produced the latest round. It shares a slot that each delivery writes
    /// anyway.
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
        // The caller controls the delivery order of parallel phases and overlapping executions, so enforce the order
        // here.
        uint64 phaseStart = certified.phaseStartedAt;
        if (phaseStart < _latestPhaseStart) revert OldAnswer(_latestPhaseStart, phaseStart);
        uint48 roundId = _latest + 1;
        (_latest, _latestPhaseStart) = (roundId, uint40(phaseStart));
        _rounds[roundId % HISTORY] = Round(int192(answer), certified.startedAt);
    }
}
