// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IPythFeeds} from "../interfaces/IPythFeeds.sol";
import {IPythPrices} from "../interfaces/IPythPrices.sol";
import {ITrustPolicy} from "../interfaces/ITrustPolicy.sol";
import {KeyedProofs} from "../libraries/KeyedProofs.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";
import {CheckedMeaning} from "./CheckedMeaning.sol";
import {GuardedStream} from "./GuardedStream.sol";

/// @title Pyth-compatible pull oracle for all keys of a keyed stream, with a trust policy, a guard and bounds
/// @notice All keys share the feed's decimals and bounds. A value beyond the bounds halts only its own key, whose reads
/// revert until a later value is within them. KeyedFeedAdapter gives one key Chainlink's interface.
contract KeyedFeed is GuardedStream, CheckedMeaning, IPythFeeds {
    /// @notice The tick interval is zero. Pass the stream's interval in seconds.
    error NoInterval();
    /// @notice The proof's definition has another tick interval than the feed, so its tick may not be the first one.
    /// Deploy a feed with the new interval, or call `parsePriceFeedUpdates`.
    error OtherInterval(uint32 expected, uint32 actual);

    /// @notice Emitted when a value is beyond the bounds. If its key has a price, the key is halted.
    event PriceRejected(bytes32 indexed id, uint64 publishTime, int64 price);

    /// @notice A key's last two values, in one storage slot. A time of 0 means that there is no such value.
    /// @dev In storage, a halted key has the rejected value in place of the previous one, so `previousTime` exceeds
    /// `time`. A slot of its own would add 2,100 gas to every read.
    struct Stored {
        int64 price;
        uint64 confidence;
        uint32 time;
        int64 previousPrice;
        uint32 previousTime;
    }

    /// @dev The arguments of a parse call, apart from the updates and IDs.
    struct Query {
        uint64 minTime;
        uint64 maxTime;
        bool isUnique;
        bool isMinimal;
        bool stores;
    }

    uint8 public immutable decimals;
    /// @notice The stream's tick interval in seconds, which tells `parsePriceFeedUpdatesUnique` which tick is first.
    /// That function refuses the proofs of a definition with another interval.
    uint32 public immutable interval;
    /// @notice The number of values stored and keys halted in the current transaction. GasDeposits pays only for
    /// updates that advance it. A time would not do, because one key's update is useful after another's newer one.
    /// @dev A counter in storage would add 5,000 gas to every update.
    uint256 public transient latestRound;

    mapping(bytes32 id => Stored) private _stored;
    mapping(bytes32 id => Window) private _windows;

    constructor(
        StreamProofs.Source memory source,
        Quorum.Limits memory limits,
        ITrustPolicy policy_,
        Bounds memory bounds,
        uint8 decimals_,
        uint32 interval_
    ) GuardedStream(source, limits, policy_, bounds) CheckedMeaning(policy_) {
        if (interval_ == 0) revert NoInterval();
        (decimals, interval) = (decimals_, interval_);
    }

    // ── Prices at a given time ───────────────────────────────────────────────────────────────────────

    /// @inheritdoc IPythFeeds
    function parsePriceFeedUpdates(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64 minPublishTime,
        uint64 maxPublishTime
    ) external payable returns (PriceFeed[] memory feeds) {
        (feeds,) = _parse(updateData, priceIds, Query(minPublishTime, maxPublishTime, false, false, false));
    }

    /// @inheritdoc IPythFeeds
    function parsePriceFeedUpdatesUnique(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64 minPublishTime,
        uint64 maxPublishTime
    ) external payable returns (PriceFeed[] memory feeds) {
        (feeds,) = _parse(updateData, priceIds, Query(minPublishTime, maxPublishTime, true, false, false));
    }

    /// @inheritdoc IPythFeeds
    function parsePriceFeedUpdatesWithConfig(
        bytes[] calldata updateData,
        bytes32[] memory priceIds,
        uint64 minPublishTime,
        uint64 maxPublishTime,
        bool checkUniqueness,
        bool checkUpdateDataIsMinimal,
        bool storeUpdatesIfFresh
    ) external payable returns (PriceFeed[] memory, uint64[] memory) {
        Query memory query = Query(
            minPublishTime, maxPublishTime, checkUniqueness, checkUpdateDataIsMinimal, storeUpdatesIfFresh
        );
        return _parse(updateData, priceIds, query);
    }

    // ── Stored prices ────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the last two values of each key regardless of age, with zeros for those that are missing, are
    /// halted or precede the guard's last resume. It reverts only while the guard is stopped.
    function stored(bytes32[] calldata ids) external view returns (Stored[] memory values) {
        uint64 resumedAt = guard.requireRunning();
        values = new Stored[](ids.length);
        for (uint256 i = 0; i < ids.length; ++i) {
            Stored memory value = _valid(ids[i], resumedAt);
            if (!_isHalted(value)) values[i] = value;
        }
    }

    /// @notice Returns for each key the time of the value that keeps it halted, or 0 if the key is not halted.
    function rejectedAt(bytes32[] calldata ids) external view returns (uint256[] memory times) {
        uint64 resumedAt = guard.requireRunning();
        times = new uint256[](ids.length);
        for (uint256 i = 0; i < ids.length; ++i) {
            Stored memory value = _valid(ids[i], resumedAt);
            if (_isHalted(value)) times[i] = value.previousTime;
        }
    }

    /// @notice Returns for each key whether the bounds allow this price now. Relayers use it to learn when a halt can
    /// end.
    function withinBounds(bytes32[] calldata ids, int64[] calldata prices) external view returns (bool[] memory are) {
        if (ids.length != prices.length) revert InvalidArgument();
        uint64 resumedAt = guard.requireRunning();
        are = new bool[](ids.length);
        for (uint256 i = 0; i < ids.length; ++i) {
            are[i] = _mayMove(_windows[ids[i]], _valid(ids[i], resumedAt).price, prices[i]);
        }
    }

    /// @inheritdoc IPythPrices
    function getPriceUnsafe(bytes32 id) public view override(GuardedStream, IPythPrices) returns (Price memory) {
        Stored memory value = _valid(id, guard.requireRunning());
        if (value.time == 0) revert PriceFeedNotFound();
        if (_isHalted(value)) revert FeedHalted(value.previousTime);
        return Price(value.price, value.confidence, _exponent(), _capped(value.time));
    }

    /// @inheritdoc IPythFeeds
    function getPrice(bytes32 id) external view returns (Price memory) {
        return getPriceNoOlderThan(id, getValidTimePeriod());
    }

    /// @notice Returns `staleAfter`, or `maxAge` if the feed has no such limit.
    function getValidTimePeriod() public view returns (uint256) {
        return staleAfter == 0 ? maxAge : staleAfter;
    }

    /// @inheritdoc IPythFeeds
    function queryPriceFeed(bytes32 id) external view returns (PriceFeed memory feed) {
        (feed.id, feed.price) = (id, getPriceUnsafe(id));
    }

    /// @inheritdoc IPythFeeds
    function priceFeedExists(bytes32 id) external view returns (bool) {
        return _storedTime(id) > guard.requireRunning();
    }

    // ── Averages, which operators do not sign ────────────────────────────────────────────────────────

    /// @inheritdoc IPythFeeds
    function getEmaPrice(bytes32) external pure returns (Price memory) {
        revert EmaNotAvailable();
    }

    /// @inheritdoc IPythFeeds
    function getEmaPriceUnsafe(bytes32) external pure returns (Price memory) {
        revert EmaNotAvailable();
    }

    /// @inheritdoc IPythFeeds
    function getEmaPriceNoOlderThan(bytes32, uint256) external pure returns (Price memory) {
        revert EmaNotAvailable();
    }

    /// @inheritdoc IPythFeeds
    function getTwapUpdateFee(bytes[] calldata) external pure returns (uint256) {
        revert TwapNotAvailable();
    }

    /// @inheritdoc IPythFeeds
    function parseTwapPriceFeedUpdates(bytes[] calldata, bytes32[] calldata)
        external
        payable
        returns (TwapPriceFeed[] memory)
    {
        revert TwapNotAvailable();
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _update(bytes calldata encoded, uint64 resumedAt) internal override {
        KeyedProofs.Update calldata tick = KeyedProofs.decode(encoded);
        KeyedProofs.Entry[] calldata entries = tick.entries;
        uint64 time = tick.proof.time;
        if (!_hasNewer(entries, time)) return;
        if (_isTooOld(time)) revert TooOld(time);
        _verify(tick, resumedAt);
        for (uint256 i = 0; i < entries.length; ++i) {
            _store(entries[i], uint32(time), resumedAt);
        }
    }

    function _hasNewer(KeyedProofs.Entry[] calldata entries, uint64 time) private view returns (bool) {
        for (uint256 i = 0; i < entries.length; ++i) {
            Stored storage slot = _stored[entries[i].id];
            (uint32 lastTime, uint32 previousTime) = (slot.time, slot.previousTime);
            if (time > lastTime && time > previousTime) return true;
        }
        return false;
    }

    function _verify(KeyedProofs.Update calldata tick, uint64 resumedAt) private {
        _requireTrusted(tick.proof, tick.definitionHash, resumedAt);
        _requireMeaning(tick.definitionHash, phaseIndex, decimals);
        _requireTableSurvivedResume(KeyedProofs.verify(_source(), tick, _limits()), resumedAt);
    }

    /// @dev Stores a verified value that is newer than the key's latest, or halts the key if it is beyond the bounds.
    function _store(KeyedProofs.Entry calldata entry, uint32 time, uint64 resumedAt) private {
        (bytes32 id, int64 price, uint64 confidence) = (entry.id, entry.value, entry.confidence);
        Stored storage slot = _stored[id];
        (int64 lastPrice, uint32 lastTime, uint32 previousTime) = (slot.price, slot.time, slot.previousTime);
        if (time <= lastTime || time <= previousTime) return;
        if (!_tryMove(_windows[id], lastTime > resumedAt ? lastPrice : int64(0), price)) {
            if (lastTime > resumedAt) _halt(slot, price, time);
            emit PriceRejected(id, time, price);
            return;
        }
        // The fields of Stored, from the lowest bits up. Assigning the struct costs 1,500 gas more.
        uint256 word = uint256(uint64(price)) | uint256(confidence) << 64 | uint256(time) << 128
            | uint256(uint64(lastPrice)) << 160 | uint256(lastTime) << 224;
        assembly ("memory-safe") {
            sstore(slot.slot, word)
        }
        ++latestRound;
        emit PriceFeedUpdate(id, time, price, confidence);
    }

    /// @dev Only the first rejected value advances the round, so a gas deposit pays for no repetition.
    function _halt(Stored storage slot, int64 price, uint32 time) private {
        if (slot.previousTime <= slot.time) ++latestRound;
        (slot.previousPrice, slot.previousTime) = (price, time);
    }

    function _isHalted(Stored memory value) private pure returns (bool) {
        return value.previousTime > value.time;
    }

    function _parse(bytes[] calldata updateData, bytes32[] memory ids, Query memory query)
        private
        refunding
        returns (PriceFeed[] memory feeds, uint64[] memory ticks)
    {
        uint64 resumedAt = guard.requireRunning();
        (feeds, ticks) = (new PriceFeed[](ids.length), new uint64[](ids.length));
        uint256 entries = 0;
        for (uint256 i = 0; i < updateData.length; ++i) {
            KeyedProofs.Update calldata tick = KeyedProofs.decode(updateData[i]);
            entries += tick.entries.length;
            if (!_matches(query, tick.proof.time)) continue;
            _verify(tick, resumedAt);
            if (query.isUnique) _requireInterval(tick.definitionHash);
            for (uint256 j = 0; j < ids.length; ++j) {
                if (ticks[j] != 0 || !_take(feeds[j], ids[j], tick, query.stores, resumedAt)) continue;
                ticks[j] = tick.proof.tick;
            }
        }
        for (uint256 j = 0; j < ids.length; ++j) {
            if (ticks[j] == 0) revert PriceFeedNotFoundWithinRange();
        }
        if (query.isMinimal && entries != ids.length) revert InvalidArgument();
    }

    /// @dev A tick is the first from `minTime` on if its predecessor was due before then. A missed tick has no
    /// substitute, because no signature shows that it was missed rather than withheld.
    function _matches(Query memory query, uint64 time) private view returns (bool) {
        return time >= query.minTime && time <= query.maxTime && (!query.isUnique || time - query.minTime < interval);
    }

    /// @dev Operators sign the definition hash, and the policy has read the interval from the hash's preimage. Using
    /// that interval instead of the feed's would let a new release widen the range of times that pass for the first.
    function _requireInterval(bytes32 definitionHash) private view {
        uint32 actual = policy.streamInterval(definitionHash, phaseIndex);
        if (actual != interval) revert OtherInterval(interval, actual);
    }

    /// @dev Fills in `feed` and returns true if the verified tick has a value for `id` within bounds.
    function _take(PriceFeed memory feed, bytes32 id, KeyedProofs.Update calldata tick, bool stores, uint64 resumedAt)
        private
        returns (bool)
    {
        uint32 time = uint32(tick.proof.time);
        KeyedProofs.Entry[] calldata entries = tick.entries;
        for (uint256 i = 0; i < entries.length; ++i) {
            KeyedProofs.Entry calldata entry = entries[i];
            if (entry.id != id) continue;
            Stored memory last = _valid(id, resumedAt);
            if (!_isPlausible(entry, time, last)) return false;
            if ((stores || _renewsBound(time, last.time)) && !_isTooOld(time)) _store(entry, time, resumedAt);
            (feed.id, feed.price) = (id, Price(entry.value, entry.confidence, _exponent(), time));
            return true;
        }
        return false;
    }

    /// @dev Applies the bounds to a value of any age, so that parsing is no way around them. The reference is the
    /// window's anchor, because anyone can move the stored value within the window. The limit compounds for each
    /// period, whole or begun, between the value and the stored one.
    function _isPlausible(KeyedProofs.Entry calldata entry, uint32 time, Stored memory last)
        private
        view
        returns (bool)
    {
        if (!_hasValidSign(entry.value)) return false;
        if (maxChange == 0 || last.time == 0 || entry.value == last.price) return true;
        Window storage window = _windows[entry.id];
        uint256 periods = 1 + (time > last.time ? time - last.time : last.time - time) / changePeriod;
        bool isNearAnchor = _isWithin(window.anchor, entry.value, periods);
        if (time <= last.time) return isNearAnchor;
        // Once the window has closed, an update measures from the stored value instead.
        return
            _mayMove(window, last.price, entry.value) && (isNearAnchor || _isWithin(last.price, entry.value, periods));
    }

    /// @dev Returns true if a parsed value must be stored to keep up the bound on change, which needs a stored value
    /// and widens with its age.
    function _renewsBound(uint32 time, uint32 storedTime) private view returns (bool) {
        return maxChange != 0 && (storedTime == 0 || time >= uint256(storedTime) + changePeriod);
    }

    function _valid(bytes32 id, uint64 resumedAt) private view returns (Stored memory value) {
        if (_stored[id].time <= resumedAt) return value;
        value = _stored[id];
        if (value.previousTime <= resumedAt) (value.previousPrice, value.previousTime) = (0, 0);
    }

    function _exponent() private view returns (int32) {
        return -int32(uint32(decimals));
    }

    function _storedTime(bytes32 id) internal view override returns (uint256) {
        Stored memory value = _stored[id];
        return _isHalted(value) ? 0 : value.time;
    }
}
