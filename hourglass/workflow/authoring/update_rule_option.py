"""Compiles the `deliver_when` option of a stream."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.distance_option import scale_distance
from hourglass.workflow.release import excess_with_release
from hourglass.workflow.streams.feed_updates import KEY_PREFIX_BYTES, MAX_RULES, UpdateRule, combine_rules
from hourglass.workflow.streams.keyed.keys import MAX_PROVEN_KEYS

EXAMPLE = 'moved_by("0.5%", or_older_than="1h")'
ENCODED_KEY_BYTES = KEY_PREFIX_BYTES * 4 // 3
"""The least space that a key takes in base64."""


def compile_update_rules(option: object, decimals: int | None, where: str) -> UpdateRule | None:
    """Return the option as one rule in the signed integer's units, or None if it is unset. Raises DefinitionError."""
    if option is None:
        return None
    rules: Sequence[Any] = option if isinstance(option, Sequence) else [option]
    if not rules or not all(isinstance(rule, UpdateRule) for rule in rules):
        raise DefinitionError(
            f"{where}: `deliver_when` is {option!r:.80}; set when its feeds are updated with `{EXAMPLE}`, or with a "
            "list of such rules."
        )
    if len(rules) > 1:
        _check_tiers(rules, f"{where}: `deliver_when`")
    return combine_rules(
        [
            replace(rule, distance=scale_distance(rule.distance, decimals, f"{where}: `moved_by`"))
            for rule in rules
        ]
    )


def check_room_for_keys(rule: UpdateRule | None, metadata: bytes, where: str) -> None:
    """Raise DefinitionError if the rule's keys leave a release's digest no room in the phase's metadata."""
    if rule is not None and rule.keys and (excess := excess_with_release(metadata)) > 0:
        # One more key makes up for the padding of base64.
        count = -(-excess // ENCODED_KEY_BYTES) + 1
        raise DefinitionError(
            f"{where}: `deliver_when` is {excess} bytes too long for the phase's metadata: use fewer rules, or move "
            f"{count} of its {len(rule.keys)} keys to another stream.",
            "MetadataTooLarge",
        )


def _check_tiers(rules: Sequence[UpdateRule], where: str) -> None:
    if len(rules) > MAX_RULES:
        raise DefinitionError(
            f"{where} has {len(rules)} rules, but at most {MAX_RULES} are allowed: let similar keys share a rule."
        )
    for number, rule in enumerate(rules, 1):
        if not rule.keys:
            raise DefinitionError(
                f"{where} has several rules, but rule {number} has no `keys`: give each rule its own keys. A stream "
                "of single values takes one rule."
            )
    for (first, earlier), (second, later) in combinations(enumerate(rules, 1), 2):
        if shared := earlier.keys & later.keys:
            raise DefinitionError(
                f"{where} has the key {later.key_names[min(shared)]!r} in rules {first} and {second}: keep it in one."
            )
    if (count := sum(len(rule.keys) for rule in rules)) > MAX_PROVEN_KEYS:
        raise DefinitionError(
            f"{where} has {count} keys, but at most {MAX_PROVEN_KEYS} are allowed in all rules together: move some "
            "to another stream."
        )
