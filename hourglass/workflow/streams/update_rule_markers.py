"""The markers that store `deliver_when` in a stream's metadata.

`deliver=` and `deliver_keys=` state one percentage and one heartbeat for all keys. For a list of rules or an absolute
distance, they state the smallest of each, and `rules=` has the details. An aggregator of release 0.7.0 reads only the
first two markers, so it may update a feed early, but never late.
"""

import re
from base64 import b64decode, b64encode
from dataclasses import replace

from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.streams.feed_updates import KEY_PREFIX_BYTES, MAX_RULES, UpdateRule, combine_rules

DELIVERY_RULE_PATTERN = re.compile(r"deliver=([0-9]{1,5}),([0-9]{1,6}) ")
"""Matches the deviation in basis points and the heartbeat in seconds."""
DELIVERED_KEYS_PATTERN = re.compile(r"deliver_keys=([A-Za-z0-9+/=]+) ")
"""Matches the keys' hash prefixes in base64. They are in the order of the rules, and sorted within a rule."""
_RULE = r"[0-9]{1,3},[0-9]{1,5},[1-9][0-9]{0,5}(?:,[0-9]{1,77})?"
DETAILS_PATTERN = re.compile(rf"rules=({_RULE}(?:;{_RULE}){{0,{MAX_RULES - 1}}}) ")
"""Matches each rule's number of keys, deviation, heartbeat and any absolute distance.

The marker directly precedes the reducer's name, because deployed trust policies find a tolerance only after the markers
that they know.
"""
RULES_FEATURE = "update_rules"
"""The entry in an aggregator's `features` that shows that it reads `rules=`."""


def rule_marker(rule: UpdateRule | None) -> str:
    """Return the marker `deliver=`, or "" if there is no rule."""
    return "" if rule is None else f"deliver={rule.deviation},{rule.heartbeat_s} "


def keys_marker(rule: UpdateRule | None) -> str:
    """Return the marker `deliver_keys=`, or "" if there are no keys."""
    if rule is None or not rule.keys:
        return ""
    joined = b"".join(prefix for part in rule.parts for prefix in sorted(part.keys))
    return f"deliver_keys={b64encode(joined).decode()} "


def details_marker(rule: UpdateRule | None) -> str:
    """Return the marker `rules=`, or "" if the other two markers state the whole rule."""
    if rule is None or not (rule.tiers or rule.distance):
        return ""
    texts = (
        f"{len(part.keys)},{part.deviation},{part.heartbeat_s}"
        + (f",{part.distance}" if part.distance else "")
        for part in rule.parts
    )
    return f"rules={';'.join(texts)} "


def split_rule(name: str) -> tuple[UpdateRule | None, str]:
    """Return the rule in a leading `deliver=`, and the rest of the name."""
    if (match := DELIVERY_RULE_PATTERN.match(name)) is None:
        return None, name
    return UpdateRule(BasisPoints(int(match[1])), int(match[2])), name[match.end() :]


def split_keys(name: str) -> tuple[list[bytes], str]:
    """Return the prefixes in a leading `deliver_keys=`, and the rest of the name. Raises ValueError."""
    if (match := DELIVERED_KEYS_PATTERN.match(name)) is None:
        return [], name
    joined = b64decode(match[1])
    starts = range(0, len(joined), KEY_PREFIX_BYTES)
    return [joined[at : at + KEY_PREFIX_BYTES] for at in starts], name[match.end() :]


def split_details(name: str, rule: UpdateRule, prefixes: list[bytes]) -> tuple[UpdateRule, str]:
    """Complete the rule with its keys and with a leading `rules=`. Return the rule and the rest of the name.

    A marker that contradicts the other two stays in the name, and has no effect on updates.
    """
    rule = replace(rule, keys=frozenset(prefixes))
    if (match := DETAILS_PATTERN.match(name)) is None:
        return rule, name
    parts = []
    start = 0
    for text in match[1].split(";"):
        count, deviation, heartbeat_s, *distance = map(int, text.split(","))
        keys = frozenset(prefixes[start : start + count])
        start = start + count
        parts.append(UpdateRule(BasisPoints(deviation), heartbeat_s, keys, distance[0] if distance else 0))
    detailed = combine_rules(parts)
    is_consistent = (
        start == len(prefixes) == len(rule.keys)
        and rule_marker(detailed) == rule_marker(rule)
        and all(tier.keys for tier in detailed.tiers)
    )
    return (detailed, name[match.end() :]) if is_consistent else (rule, name)
