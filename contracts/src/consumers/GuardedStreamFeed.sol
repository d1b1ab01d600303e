// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {ITrustPolicy} from "../interfaces/ITrustPolicy.sol";
import {DefinitionProofs} from "../libraries/DefinitionProofs.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";
import {GuardedStream} from "./GuardedStream.sol";
import {LatestRound} from "./LatestRound.sol";

/// @title Pull oracle for one value, with a trust policy, a guard and bounds
/// @notice The stream must sign its definition hash (`sign_definition=True`). The feed has Chainlink's and Pyth's read
/// interfaces. A value beyond its bounds reverts with PriceNotPositive or ChangeTooLarge.
contract GuardedStreamFeed is GuardedStream, LatestRound {
    /// @notice The value is not a 32-byte integer that fits in an int192. Return an `int` from the phase.
    error NotAPrice(bytes value);
    /// @notice The price does not fit in the 64 bits of Pyth's format. Use `latestRoundData`.
    error PriceTooLarge(int256 answer);

    event AnswerUpdated(int256 indexed current, uint256 indexed roundId, uint256 updatedAt);

    uint8 public immutable decimals;
    /// @notice The price ID for the Pyth-compatible functions.
    bytes32 public immutable priceId;
    string public description;

    int192 private _answer;
    uint32 private _time;
    Window private _window;

    constructor(
        StreamProofs.Source memory source,
        Quorum.Limits memory limits,
        ITrustPolicy policy_,
        Bounds memory bounds,
        uint8 decimals_,
        bytes32 priceId_,
        string memory description_
    ) GuardedStream(source, limits, policy_, bounds) {
        (decimals, priceId, description) = (decimals_, priceId_, description_);
    }

    /// @notice Returns the stored value and its time regardless of age, or zeros if there is no valid one. Relayers use
    /// it to decide when to update. It reverts only while the guard is stopped.
    function stored() public view returns (int256 answer, uint256 time) {
        if (_time > guard.requireRunning()) return (_answer, _time);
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
        (int256 answer, uint256 time) = stored();
        if (time == 0 || roundId != time) revert NoRound(roundId);
        return (roundId, answer, _capped(time), _capped(time), roundId);
    }

    /// @inheritdoc GuardedStream
    function getPriceUnsafe(bytes32 id) public view override returns (Price memory) {
        (int256 answer, uint256 time) = stored();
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
        if (proof.time <= _time) return;
        _requireTrusted(proof, definitionHash, resumedAt);
        if (_isTooOld(proof.time)) revert TooOld(proof.time);
        int256 answer = proof.value.length == 32 ? int256(uint256(bytes32(proof.value))) : int256(0);
        if (proof.value.length != 32 || answer != int192(answer)) revert NotAPrice(proof.value);
        DefinitionProofs.verify(_source(), proof, DefinitionProofs.SINGLE, definitionHash, _limits());
        _move(_window, _time > resumedAt ? _answer : int192(0), int192(answer));
        (_answer, _time) = (int192(answer), uint32(proof.time));
        emit AnswerUpdated(answer, proof.time, proof.time);
    }

    function _storedTime(bytes32 id) internal view override returns (uint256) {
        return id == priceId ? _time : 0;
    }
}
