// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {IGuardedDeliveries} from "../interfaces/IGuardedDeliveries.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {BoundedPrices} from "./BoundedPrices.sol";
import {CheckedMeaning} from "./CheckedMeaning.sol";
import {GuardedConsumer} from "./GuardedConsumer.sol";
import {LatestRound} from "./LatestRound.sol";

/// @title Chainlink-compatible price feed with a trust policy, a guard and bounds, for any chain
/// @notice Each round is a certified int256 result, and `updatedAt` is the execution's start time, as in PriceFeed.
/// All reads revert while the guard is stopped, and while a result beyond the bounds has halted the feed. After a
/// resume, earlier rounds are gone.
contract GuardedPriceFeed is GuardedConsumer, BoundedPrices, CheckedMeaning, LatestRound {
    /// @notice The result is not a 32-byte integer that fits in an int192. Return an `int` from the phase.
    error NotAPrice(bytes result);
    /// @notice The feed already has a value from a phase that started later. Execute the workflow again.
    error OldAnswer(uint256 latest, uint256 actual);

    /// @notice Emitted when a result beyond the bounds halts the feed, or keeps it halted.
    event AnswerRejected(int256 indexed answer, uint256 time);

    /// @dev `rejectedAt` is the time of the latest result that was rejected during this round, or 0.
    struct Round {
        int192 answer;
        uint32 updatedAt;
        uint32 rejectedAt;
    }

    /// @notice The number of rounds kept, in a ring buffer.
    uint80 public constant HISTORY = 64;

    /// @dev These two fields share a slot with the ResultConsumer fields that each delivery writes.
    uint48 private _latest;
    uint40 private _latestPhaseStart;
    Round[HISTORY] private _rounds;
    Window private _window;

    uint8 public immutable decimals;
    string public description;

    constructor(Subscription memory subscription, Bounds memory bounds, uint8 decimals_, string memory description_)
        GuardedConsumer(subscription)
        BoundedPrices(bounds)
        CheckedMeaning(subscription.policy)
    {
        (decimals, description) = (decimals_, description_);
    }

    /// @inheritdoc IAggregatorV3
    function latestRoundData() public view override returns (uint80, int256, uint256, uint256, uint80) {
        Round memory round = _round(_latest);
        _requireNotStale(round.updatedAt);
        return (_latest, round.answer, round.updatedAt, round.updatedAt, _latest);
    }

    /// @inheritdoc IAggregatorV3
    function getRoundData(uint80 roundId) external view returns (uint80, int256, uint256, uint256, uint80) {
        Round memory round = _round(roundId);
        return (roundId, round.answer, round.updatedAt, round.updatedAt, roundId);
    }

    /// @notice Returns the time of the result that keeps the feed halted, or 0 if the feed is not halted.
    function rejectedAt() external view returns (uint256) {
        Round memory last = _rounds[_latest % HISTORY];
        return last.updatedAt > guard.requireRunning() ? last.rejectedAt : 0;
    }

    function _actOnTrusted(CertifiedResult calldata certified) internal override {
        bytes32 definitionHash = IGuardedDeliveries(deliveries).definitionOf(certified.workflowId);
        _requireMeaning(definitionHash, certified.phaseIndex, decimals);
        bytes calldata result = certified.result;
        int256 answer = result.length == 32 ? int256(uint256(bytes32(result))) : int256(0);
        if (result.length != 32 || answer != int192(answer)) revert NotAPrice(result);
        if (_isTooOld(certified.startedAt)) revert TooOld(certified.startedAt);
        uint64 phaseStart = certified.phaseStartedAt;
        if (phaseStart < _latestPhaseStart) revert OldAnswer(_latestPhaseStart, phaseStart);
        // A price from before a stop may be the reason for that stop, so it must not bound its successor.
        Round storage last = _rounds[_latest % HISTORY];
        int192 latest = last.updatedAt > guard.requireRunning() ? last.answer : int192(0);
        _latestPhaseStart = uint40(phaseStart);
        if (_moveOrHalt(_window, latest, int192(answer))) {
            _rounds[++_latest % HISTORY] = Round(int192(answer), uint32(certified.startedAt), 0);
        } else {
            last.rejectedAt = uint32(certified.startedAt);
            emit AnswerRejected(answer, certified.startedAt);
        }
    }

    function _round(uint80 roundId) private view returns (Round memory round) {
        uint64 resumedAt = guard.requireRunning();
        round = _rounds[roundId % HISTORY];
        if (roundId == 0 || roundId > _latest || _latest - roundId >= HISTORY || round.updatedAt <= resumedAt) {
            revert NoRound(roundId);
        }
        uint32 haltedBy = _rounds[_latest % HISTORY].rejectedAt;
        if (haltedBy != 0) revert FeedHalted(haltedBy);
    }
}
