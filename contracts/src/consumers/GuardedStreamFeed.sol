// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {ITrustPolicy} from "../interfaces/ITrustPolicy.sol";
import {DefinitionProofs} from "../libraries/DefinitionProofs.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";
import {CheckedMeaning} from "./CheckedMeaning.sol";
import {GuardedStream} from "./GuardedStream.sol";
import {LatestRound} from "./LatestRound.sol";

/// @title Pull oracle for one value, with a trust policy, a guard and bounds
/// @notice The stream must sign its definition hash (`sign_definition=True`). The feed has Chainlink's and Pyth's read
/// interfaces. After a value beyond its bounds, reads revert with FeedHalted until a later value is within them.
contract GuardedStreamFeed is GuardedStream, CheckedMeaning, LatestRound {
    /// @notice The value is not a 32-byte integer that fits in an int192. Return an `int` from the phase.
    error NotAPrice(bytes value);
    /// @notice The price does not fit in the 64 bits of Pyth's format. Use `latestRoundData`.
    error PriceTooLarge(int256 answer);

    event AnswerUpdated(int256 indexed current, uint256 indexed roundId, uint256 updatedAt);
    /// @notice Emitted when a value beyond the bounds halts the feed, or keeps it halted.
    event AnswerRejected(int256 indexed answer, uint256 time);

    uint8 public immutable decimals;
    /// @notice The price ID for the Pyth-compatible functions.
    bytes32 public immutable priceId;
    string public description;

    int192 private _answer;
    uint32 private _time;
    /// @dev The time of the latest value if that was beyond the bounds, or 0.
    uint32 private _rejectedAt;
    Window private _window;

    constructor(
        StreamProofs.Source memory source,
        Quorum.Limits memory limits,
        ITrustPolicy policy_,
        Bounds memory bounds,
        uint8 decimals_,
        bytes32 priceId_,
        string memory description_
    ) GuardedStream(source, limits, policy_, bounds) CheckedMeaning(policy_) {
        (decimals, priceId, description) = (decimals_, priceId_, description_);
    }

    /// @notice Returns the stored value and its time regardless of age, or zeros if there is no valid one or the feed
    /// is halted. Relayers use it to decide when to update. It reverts only while the guard is stopped.
    function stored() public view returns (int256 answer, uint256 time) {
        if (_isValid() && _rejectedAt == 0) return (_answer, _time);
    }

    /// @notice Returns the time of the value that keeps the feed halted, or 0 if the feed is not halted.
    function rejectedAt() external view returns (uint256) {
        return _isValid() ? _rejectedAt : 0;
    }

    /// @notice Returns whether the bounds allow this price now. Relayers use it to learn when a halt can end.
    function withinBounds(int192 price) external view returns (bool) {
        return _mayMove(_window, _isValid() ? _answer : int192(0), price);
    }

    /// @notice Returns the latest round's ID. While the feed is halted, returns the next ID, which has no data.
    /// @dev GasDeposits pays for updates that advance this number: the one that halts the feed, and no repetition.
    function latestRound() external view override returns (uint256 roundId) {
        if (_rejectedAt != 0 && _isValid()) return uint256(_time) + 1;
        (roundId,,,,) = latestRoundData();
    }

    /// @inheritdoc IAggregatorV3
    function latestRoundData() public view override returns (uint80, int256, uint256, uint256, uint80) {
        (uint80 roundId, int256 answer, uint256 updatedAt,,) = getRoundData(_time);
        _requireNotStale(updatedAt);
        return (roundId, answer, updatedAt, updatedAt, roundId);
    }

    /// @notice Returns the latest round, and reverts with NoRound for any other. A round's ID is the timestamp of its
    /// value.
    function getRoundData(uint80 roundId) public view returns (uint80, int256, uint256, uint256, uint80) {
        (int256 answer, uint256 time) = _served();
        if (time == 0 || roundId != time) revert NoRound(roundId);
        return (roundId, answer, _capped(time), _capped(time), roundId);
    }

    /// @inheritdoc GuardedStream
    function getPriceUnsafe(bytes32 id) public view override returns (Price memory) {
        (int256 answer, uint256 time) = _served();
        if (id != priceId || time == 0) revert PriceFeedNotFound();
        if (answer != int64(answer)) revert PriceTooLarge(answer);
        return Price(int64(answer), 0, -int32(uint32(decimals)), _capped(time));
    }

    /// @notice Returns the latest price. Reverts with StalePrice if it is older than `staleAfter`, or than `maxAge` if
    /// the feed has no such limit.
    function getPrice(bytes32 id) external view returns (Price memory) {
        return getPriceNoOlderThan(id, staleAfter == 0 ? maxAge : staleAfter);
    }

    function _update(bytes calldata encoded, uint64 resumedAt) internal override {
        DefinitionProofs.Single calldata single = DefinitionProofs.decode(encoded);
        (StreamProofs.Proof calldata proof, bytes32 definitionHash) = (single.proof, single.definitionHash);
        if (proof.time <= _time || proof.time <= _rejectedAt) return;
        _requireTrusted(proof, definitionHash, resumedAt);
        _requireMeaning(definitionHash, phaseIndex, decimals);
        if (_isTooOld(proof.time)) revert TooOld(proof.time);
        int256 answer = proof.value.length == 32 ? int256(uint256(bytes32(proof.value))) : int256(0);
        if (proof.value.length != 32 || answer != int192(answer)) revert NotAPrice(proof.value);
        uint32 table = DefinitionProofs.verify(_source(), proof, DefinitionProofs.SINGLE, definitionHash, _limits());
        _requireTableSurvivedResume(table, resumedAt);
        _store(int192(answer), uint32(proof.time), resumedAt);
    }

    function _store(int192 answer, uint32 time, uint64 resumedAt) private {
        if (_moveOrHalt(_window, _time > resumedAt ? _answer : int192(0), answer)) {
            (_answer, _time, _rejectedAt) = (answer, time, 0);
            emit AnswerUpdated(answer, time, time);
        } else {
            _rejectedAt = time;
            emit AnswerRejected(answer, time);
        }
    }

    /// @dev Returns the value for readers, or zeros if there is none.
    function _served() private view returns (int256 answer, uint256 time) {
        if (!_isValid()) return (0, 0);
        if (_rejectedAt != 0) revert FeedHalted(_rejectedAt);
        return (_answer, _time);
    }

    /// @dev Returns true if the feed has stored a value since the guard's last resume.
    function _isValid() private view returns (bool) {
        return _time > guard.requireRunning();
    }

    function _storedTime(bytes32 id) internal view override returns (uint256) {
        return id == priceId && _rejectedAt == 0 ? _time : 0;
    }
}
