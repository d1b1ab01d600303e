"""Deviation and heartbeat rules that decide when a stream's value is pushed to a price feed."""

from collections.abc import Iterable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from decimal import Decimal
from functools import lru_cache

from hourglass.common.keccak import keccak
from hourglass.errors import DefinitionError
from hourglass.workflow.distance_option import DistanceOption, split_distance
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.limits import MAX_KEYS
from hourglass.workflow.phase_arguments import Duration, parse_seconds
from hourglass.workflow.streams.keyed.keys import MAX_PROVEN_KEYS, parse_chosen_keys
from hourglass.workflow.streams.latest import StreamValue

FULL_BPS = 10_000
"""100% in basis points."""
MAX_HEARTBEAT_S = 7 * 86_400
MAX_RULES = 16
KEY_PREFIX_BYTES = 5
"""A rule identifies a key by this many leading bytes of its ID's hash, so that 100 keys fit in a phase's metadata.
The ID is hashed because IDs such as padded numbers share their leading bytes.
"""
accepts_key_mappings = ContextVar("accepts_key_mappings", default=False)
"""True in an operator's handler process. A published release may pass a mapping as `keys`, and must keep running."""


@dataclass(frozen=True, slots=True)
class TimedPrice:
    """A price and its timestamp."""

    price: int
    time: int
    """The price's Unix timestamp, or 0 if the feed has no price yet."""


NO_PRICE = TimedPrice(0, 0)


def decode_price(signed: StreamValue) -> TimedPrice:
    """Decode a stream value as the signed integer price that a feed would read."""
    return TimedPrice(int.from_bytes(signed.value, "big", signed=True), signed.time)


@dataclass(frozen=True, slots=True)
class PriceBound:
    """The bounds of a feed that halts when it verifies a price beyond them."""

    max_change: int
    """The largest change in one period, in basis points of the lower price, or 0 for no limit."""
    allows_non_positive: bool

    def is_outlier(self, new: int, known: int) -> bool:
        """Return True if `new` has a forbidden sign, or differs from `known` by more than one period's limit."""
        if new <= 0:
            return not self.allows_non_positive
        return bool(self.max_change) and abs(new - known) * FULL_BPS > self.max_change * min(new, known)


@dataclass(frozen=True, slots=True)
class UpdateRule:
    """The rule for updating a price feed. An update is due when the price has moved far enough, or when the feed's
    price is too old.
    """

    deviation: BasisPoints
    """The minimum change from the feed's price that triggers an update, in basis points."""
    heartbeat_s: int
    """The age in seconds at which the feed's price is updated even if it has not changed."""
    keys: frozenset[bytes] = frozenset()
    """The hash prefixes of the keys to update in a keyed feed. Empty for a stream of single values."""
    distance: int | Decimal = 0
    """The minimum absolute change, which a move must reach as well. Compiling the phase scales a Decimal to an int."""
    tiers: tuple[UpdateRule, ...] = ()
    """The rules of a list, each with its own keys. See `combine_rules`."""
    key_names: Mapping[bytes, str] = field(default_factory=dict, compare=False, repr=False)
    """The author's name for each prefix, for error messages. A definition does not store the names."""
    _given_keys: object = field(default=None, compare=False, repr=False)
    """The argument `keys`, for the warning about a mapping."""

    @property
    def parts(self) -> tuple[UpdateRule, ...]:
        """The rules that the author wrote."""
        return self.tiers or (self,)

    @property
    def heartbeats_s(self) -> frozenset[int]:
        """The distinct heartbeats. While prices are steady, keys with the same heartbeat share their transactions."""
        return frozenset(part.heartbeat_s for part in self.parts)

    def for_key(self, id: bytes) -> UpdateRule:
        """Return the rule that applies to this key."""
        return next((tier for tier in self.tiers if _key_prefix(id) in tier.keys), self)

    def is_update_due(self, new: TimedPrice, known: TimedPrice) -> bool:
        """Return True if the feed, which currently holds `known`, should be updated to `new`."""
        if new.time <= known.time:
            return False
        moved = abs(new.price - known.price)
        has_moved = moved >= (self.distance or 1) and moved * FULL_BPS >= self.deviation * abs(known.price)
        return not known.time or has_moved or new.time - known.time >= self.heartbeat_s

    def select(self, ids: Iterable[bytes]) -> list[bytes]:
        """Return the IDs that the rule applies to: at most 100, even if prefixes collide."""
        return [id for id in ids if _key_prefix(id) in self.keys][:MAX_PROVEN_KEYS]

    def due_keys(self, new: Mapping[bytes, TimedPrice], known: Mapping[bytes, TimedPrice]) -> list[bytes]:
        """Return the IDs that should be updated, starting with the oldest, so that busy keys cannot starve others."""
        due = (
            id for id, price in new.items() if self.for_key(id).is_update_due(price, known.get(id, NO_PRICE))
        )
        return sorted(due, key=lambda id: known.get(id, NO_PRICE).time)


def combine_rules(rules: Sequence[UpdateRule]) -> UpdateRule:
    """Return one rule that has these as its tiers, with all their keys and the smallest deviation and heartbeat."""
    if len(rules) == 1:
        return rules[0]
    return UpdateRule(
        min(rule.deviation for rule in rules),
        min(rule.heartbeat_s for rule in rules),
        frozenset(key for rule in rules for key in rule.keys),
        tiers=tuple(rules),
    )


def moved_by(
    share: DistanceOption, *, or_older_than: Duration, keys: Sequence[str] | None = None
) -> UpdateRule:
    """Create the `deliver_when` rule of a stream from a deviation threshold and a heartbeat.

    Args:
        share: Update a feed when the price differs from the feed's price by at least this percentage, such as "0.5%".
            For values near zero, give an absolute distance such as 50, or both as `("0.5%", 50)`, of which the
            greater applies. A distance is in the units that the handler returns, so it is a `Decimal` if the phase
            has `decimals`.
        or_older_than: Also update a feed when its price reaches this age, from 1 second to 7 days.
        keys: For a keyed stream, the 1 to 100 keys to update. The rule applies to each key separately.
            `deliver_when` also takes a list of up to 16 rules with different keys, and at most 100 keys in all.

    Returns:
        The update rule.

    Raises:
        DefinitionError: An argument is malformed or out of range.

    Example:
        ```python
        rule = moved_by("0.5%", or_older_than="1h")
        ```
    """
    if (parsed := split_distance(share)) is None:
        raise DefinitionError(
            'moved_by: `share` must be a percentage such as "0.5%" with at most two decimals, a distance such as 50 '
            f'or Decimal("0.01"), or both as ("0.5%", 50), not {share!r}.'
        )
    deviation, distance = parsed
    heartbeat_s = parse_seconds(or_older_than, "moved_by", "`or_older_than`")
    if deviation > FULL_BPS:
        raise DefinitionError(f"moved_by: `share` must be at most 100%, not {share}.")
    if not 1 <= heartbeat_s <= MAX_HEARTBEAT_S:
        raise DefinitionError(f"moved_by: `or_older_than` must be 1 s to 7 days, not {heartbeat_s} s.")
    names = {} if keys is None else _names_by_prefix(keys)
    return UpdateRule(deviation, heartbeat_s, frozenset(names), distance, key_names=names, _given_keys=keys)


@lru_cache(16 * MAX_KEYS)
def _key_prefix(id: bytes) -> bytes:
    return bytes(keccak(id))[:KEY_PREFIX_BYTES]


def _names_by_prefix(keys: object) -> dict[bytes, str]:
    if isinstance(keys, str) or not isinstance(keys, Iterable):
        raise DefinitionError(f'moved_by: `keys` must be a list such as ["BTC/USD"], not {keys!r}.')
    values = keys.values() if isinstance(keys, Mapping) else ()
    if any(str(value).endswith("%") for value in values) and not accepts_key_mappings.get():
        raise DefinitionError(
            "moved_by: `keys` is a mapping, whose values would be ignored. Give `deliver_when` a list of rules, one "
            "`moved_by` for each deviation, or write `keys=list(…)` to apply this rule to all the keys."
        )
    listed = list(keys)
    if not all(isinstance(key, str) for key in listed):
        raise DefinitionError('moved_by: `keys` must hold strings, such as "BTC/USD".')
    try:
        return {_key_prefix(id): name for id, name in parse_chosen_keys(listed).items()}
    except ValueError as error:
        raise DefinitionError(f"moved_by: `keys` cannot be used: {error}.") from error
