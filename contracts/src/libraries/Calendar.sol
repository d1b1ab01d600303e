// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Math} from "@openzeppelin/contracts/utils/math/Math.sol";

/// @notice A parsed cron expression in UTC. Each field is a bitmask in which bit i selects the value i.
/// @param daysOfMonth Bits 1 to 31. Bit 0 selects the last day of the month.
/// @param months Bits 1 to 12.
/// @param daysOfWeek Bits 0 to 6, starting with Sunday.
/// @param eitherDay True if a day needs to match only one of the two day masks, as in cron when both fields are
/// restricted.
struct Cron {
    uint64 minutesOfHour;
    uint32 hoursOfDay;
    uint32 daysOfMonth;
    uint16 months;
    uint8 daysOfWeek;
    bool eitherDay;
}

/// @title Finds the Unix timestamps that match a cron expression
library Calendar {
    uint256 private constant MINUTE = 60;
    uint256 private constant DAY = 1440;
    /// @dev The search horizon. Every date, including 29 February, falls on every day of the week within 40 years, so
    /// an expression without a match by then never matches.
    uint256 private constant MAX_DAYS = 366 * 40;

    /// @notice Returns the first matching minute after `timestamp`, or 0 if there is none.
    function next(Cron memory cron, uint256 timestamp) internal pure returns (uint256) {
        return _search(cron, timestamp / MINUTE + 1, true);
    }

    /// @notice Returns the last matching minute at or before `timestamp`, or 0 if there is none.
    function latest(Cron memory cron, uint256 timestamp) internal pure returns (uint256) {
        return _search(cron, timestamp / MINUTE, false);
    }

    /// @dev Searches forward or backward for a match, starting at `minute`, which counts from the Unix epoch.
    function _search(Cron memory cron, uint256 minute, bool forward) private pure returns (uint256) {
        (uint256 day, uint256 inDay) = (minute / DAY, minute % DAY);
        for (uint256 last = forward ? day + MAX_DAYS : 31; forward ? day <= last : day > last;) {
            (uint256 month, uint256 dayOfMonth, uint256 daysInMonth) = _dateOf(day);
            if (!_has(cron.months, month)) {
                day = forward ? day + daysInMonth - dayOfMonth + 1 : day - dayOfMonth;
            } else {
                if (_includes(cron, day, dayOfMonth, dayOfMonth == daysInMonth)) {
                    (bool found, uint256 start) = _inDay(cron, inDay, forward);
                    if (found) return (day * DAY + start) * MINUTE;
                }
                day = forward ? day + 1 : day - 1;
            }
            inDay = forward ? 0 : DAY - 1;
        }
        return 0;
    }

    function _includes(Cron memory cron, uint256 day, uint256 dayOfMonth, bool isLast) private pure returns (bool) {
        bool byMonth = _has(cron.daysOfMonth, dayOfMonth) || isLast && _has(cron.daysOfMonth, 0);
        // 1 January 1970 was a Thursday.
        bool byWeek = _has(cron.daysOfWeek, (day + 4) % 7);
        return cron.eitherDay ? byMonth || byWeek : byMonth && byWeek;
    }

    /// @dev Returns the nearest matching minute of the day at or after `minute`, or at or before it when searching
    /// backward.
    function _inDay(Cron memory cron, uint256 minute, bool forward) private pure returns (bool, uint256) {
        uint256 hour = minute / MINUTE;
        if (_has(cron.hoursOfDay, hour)) {
            (bool found, uint256 start) = _nearest(cron.minutesOfHour, minute % MINUTE, forward);
            if (found) return (true, hour * MINUTE + start);
        }
        if (!forward && hour == 0) return (false, 0);
        (bool another, uint256 nearest) = _nearest(cron.hoursOfDay, forward ? hour + 1 : hour - 1, forward);
        if (!another) return (false, 0);
        (bool any, uint256 edge) = _nearest(cron.minutesOfHour, forward ? 0 : MINUTE - 1, forward);
        return (any, nearest * MINUTE + edge);
    }

    /// @dev Returns the nearest set bit at or above `bit`, or at or below it when searching backward.
    function _nearest(uint256 mask, uint256 bit, bool forward) private pure returns (bool, uint256) {
        uint256 left = forward ? mask >> bit << bit : mask & ((1 << bit + 1) - 1);
        if (left == 0) return (false, 0);
        return (true, Math.log2(forward ? left & (~left + 1) : left));
    }

    function _has(uint256 mask, uint256 bit) private pure returns (bool) {
        return mask >> bit & 1 == 1;
    }

    /// @dev Converts days since the Unix epoch to a calendar date. Years start in March, which puts the leap day last.
    /// 400 years have 146,097 days, and the five months from March or from August have 153 days.
    function _dateOf(uint256 day) private pure returns (uint256 month, uint256 dayOfMonth, uint256 daysInMonth) {
        uint256 inEra = (day + 719_468) % 146_097;
        uint256 year = (inEra - inEra / 1460 + inEra / 36_524 - inEra / 146_096) / 365;
        uint256 inYear = inEra - (365 * year + year / 4 - year / 100);
        uint256 fromMarch = (5 * inYear + 2) / 153;
        dayOfMonth = inYear - (153 * fromMarch + 2) / 5 + 1;
        month = fromMarch < 10 ? fromMarch + 3 : fromMarch - 9;
        if (month != 2) return (month, dayOfMonth, (153 * (fromMarch + 1) + 2) / 5 - (153 * fromMarch + 2) / 5);
        // `year` starts in March, so its February belongs to the next calendar year.
        uint256 ending = year + 1;
        bool isLeap = ending % 4 == 0 && (ending % 100 != 0 || ending % 400 == 0);
        return (month, dayOfMonth, isLeap ? 29 : 28);
    }
}
