// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {Member, Snapshots} from "./Snapshots.sol";

/// @title The rules that decide how long a table lasts, and when it may be replaced
/// @notice Every table costs the AVS gas, and its operators a payout, so their number is bounded. Only the AVS and its
/// admitted operators can change the roster, and such a change always allows a refresh. Any staker can change the
/// weights, so those refreshes are rate-limited. No change delays the regular refresh.
library RefreshRules {
    using Snapshots for bytes;

    /// @notice The reason for which a refresh is due.
    enum Cause {
        NONE,
        ROSTER, // there is no table yet, or a member has joined, left, registered its key or been slashed
        AGE, // the latest table is REFRESH_INTERVAL old
        STAKE // a member has gained its first or lost its last stake, or a twentieth of the stake has moved
    }

    /// @notice What the rules remember about an operator set.
    /// @param latest The latest table's reference timestamp, or zero.
    /// @param limitedUntil The time at which the rate limit allows a whole burst again.
    /// @param roster A hash of the members that had a key, and of the number of slashes, at the latest refresh.
    struct History {
        uint32 latest;
        uint32 limitedUntil;
        bytes20 roster;
    }

    /// @dev Counted stake stays slashable for 100,800 blocks, at least 14 days, which leaves four for a ruling and a veto.
    uint32 internal constant LIFETIME = 10 days;
    uint32 internal constant REFRESH_INTERVAL = LIFETIME / 3;
    /// @dev Changes of stake allow STAKE_BURST refreshes in a row, and then one in each STAKE_SPACING.
    uint32 internal constant STAKE_BURST = 8;
    uint32 internal constant STAKE_SPACING = 12 hours;
    uint256 private constant STAKE_CHANGE_DIVISOR = 20;

    /// @notice Returns true if a table with this reference timestamp has expired at the time `now_`.
    function hasExpired(uint32 referenceTimestamp, uint256 now_) internal pure returns (bool) {
        return now_ > uint256(referenceTimestamp) + LIFETIME;
    }

    /// @notice Returns the first cause that allows a refresh at the time `now_`.
    /// @param snapshot The latest table.
    /// @param members The members that have a key now, including those without stake.
    /// @param roster The current value of `History.roster`.
    function cause(History memory history, bytes memory snapshot, Member[] memory members, bytes20 roster, uint256 now_)
        internal
        pure
        returns (Cause)
    {
        if (now_ <= history.latest) return Cause.NONE;
        if (history.latest == 0 || roster != history.roster) return Cause.ROSTER;
        bool hasMoved = _hasStakeMoved(snapshot, members);
        if (now_ >= uint256(history.latest) + REFRESH_INTERVAL) {
            // A set that stays empty needs no tables, and so costs nothing.
            return snapshot.count() != 0 || hasMoved ? Cause.AGE : Cause.NONE;
        }
        bool isLimited = history.limitedUntil > now_ + (STAKE_BURST - 1) * STAKE_SPACING;
        return hasMoved && !isLimited ? Cause.STAKE : Cause.NONE;
    }

    /// @notice Returns the history after a refresh with this cause.
    function afterRefresh(History memory history, Cause cause_, bytes20 roster, uint32 now_)
        internal
        pure
        returns (History memory)
    {
        uint32 limitedUntil = history.limitedUntil;
        if (cause_ == Cause.STAKE) limitedUntil = SafeCast.toUint32(Math.max(limitedUntil, now_) + STAKE_SPACING);
        return History(now_, limitedUntil, roster);
    }

    /// @dev The roster is unchanged, so the table's rows are a subsequence of the members. Gains and losses are added
    /// up, so that one operator's gain cannot hide another's loss.
    function _hasStakeMoved(bytes memory snapshot, Member[] memory members) private pure returns (bool) {
        uint256 rows = snapshot.count();
        uint256 row = 0;
        uint256 moved = 0;
        for (uint256 i = 0; i < members.length; ++i) {
            uint256 earlier = 0;
            if (row < rows && snapshot.idAt(row) == members[i].id) earlier = snapshot.weightAt(row++);
            uint256 current = members[i].weight;
            if ((earlier == 0) != (current == 0)) return true;
            moved += current > earlier ? current - earlier : earlier - current;
        }
        return moved * STAKE_CHANGE_DIVISOR > snapshot.totalWeight();
    }
}
