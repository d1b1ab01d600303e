// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";
import {SafeCast} from "@openzeppelin/contracts/utils/math/SafeCast.sol";

import {Member, Snapshots} from "./Snapshots.sol";

/// @title The rules that decide how long a table lasts, and when it may be replaced
/// @notice Every table costs the AVS gas, and its operators a payout, so their number is bounded. Only the AVS and the
/// operators that it admits can change the roster. Such a change always allows a refresh, and so does each member's
/// first stake under that roster. Any staker can move stake, so those refreshes need a large move and are rate-limited.
/// No change delays the regular refresh.
/// @dev The bound needs a registrar that admits only known operators.
library RefreshRules {
    using Snapshots for bytes;

    /// @notice The reason for which a refresh is due.
    enum Cause {
        NONE,
        ROSTER, // there is no table yet, the roster has changed, or a member has its first stake
        AGE, // the latest table is REFRESH_INTERVAL old
        STAKE // more than a twentieth of the stake has moved
    }

    /// @notice The state that the rules keep for an operator set.
    /// @param latest The latest table's reference timestamp, or zero.
    /// @param limitedUntil The time at which the rate limit allows a whole burst again.
    /// @param roster A hash of the members with their keys, the strategies and the number of slashes, at the latest
    /// refresh.
    /// @param counted A bit for each of that roster's members that has had a row under it. Members after the 256th have
    /// none, so only the other causes apply to them.
    struct History {
        uint32 latest;
        uint32 limitedUntil;
        bytes20 roster;
        uint256 counted;
    }

    /// @dev Counted stake stays slashable for EigenLayer's deallocation delay. On Ethereum that is 100,800 blocks, or
    /// 14 days while a slot takes 12 s, which leaves four days for a ruling and a veto.
    uint32 internal constant LIFETIME = 10 days;
    uint32 internal constant REFRESH_INTERVAL = LIFETIME / 3;
    /// @dev Moves of stake allow STAKE_BURST refreshes in a row, and then one in each STAKE_SPACING.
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
        if ((_staked(members) & ~history.counted) != 0) return Cause.ROSTER;
        uint256 moved = _movedStake(snapshot, members);
        if (now_ >= uint256(history.latest) + REFRESH_INTERVAL) {
            // A set that stays empty needs no tables, and so costs nothing.
            return snapshot.count() != 0 || moved != 0 ? Cause.AGE : Cause.NONE;
        }
        bool isLarge = moved * STAKE_CHANGE_DIVISOR > snapshot.totalWeight();
        bool isLimited = history.limitedUntil > now_ + (STAKE_BURST - 1) * STAKE_SPACING;
        return isLarge && !isLimited ? Cause.STAKE : Cause.NONE;
    }

    /// @notice Returns the history after a refresh with this cause.
    function afterRefresh(History memory history, Cause cause_, Member[] memory members, bytes20 roster, uint32 now_)
        internal
        pure
        returns (History memory)
    {
        uint32 limitedUntil = history.limitedUntil;
        if (cause_ == Cause.STAKE) limitedUntil = SafeCast.toUint32(Math.max(limitedUntil, now_) + STAKE_SPACING);
        uint256 countedBefore = roster == history.roster ? history.counted : 0;
        return History(now_, limitedUntil, roster, countedBefore | _staked(members));
    }

    /// @dev Returns a bit for each member that has stake.
    function _staked(Member[] memory members) private pure returns (uint256 bits) {
        for (uint256 i = 0; i < members.length; ++i) {
            if (members[i].weight != 0) bits |= uint256(1) << i;
        }
    }

    /// @dev The roster is unchanged, so the table's rows are a subsequence of the members. Gains and losses are added
    /// up, so that one operator's gain cannot hide another's loss.
    function _movedStake(bytes memory snapshot, Member[] memory members) private pure returns (uint256 moved) {
        uint256 rows = snapshot.count();
        uint256 row = 0;
        for (uint256 i = 0; i < members.length; ++i) {
            uint256 earlier = 0;
            if (row < rows && snapshot.idAt(row) == members[i].id) earlier = snapshot.weightAt(row++);
            uint256 current = members[i].weight;
            moved += current > earlier ? current - earlier : earlier - current;
        }
    }
}
