"""Aggregates participation in individual attempts into one score per operator and operator set."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.records.standings import Latency, Participation, ParticipationOutcome
from hourglass.workflow.identifiers import Address, OperatorSetId

MEDIAN = 50
P95 = 95
P99 = 99


class Tier(Enum):
    """The SLA tiers, best first. An operator gets the first tier whose criteria it meets.

    Each tier has three criteria:

    - **On-time share**, weighted by the operator's stake in each phase, because quorums depend on stake. Suppose that a
      quorum needs four of five equal operators. If each is on time in 90 % of phases, 9 of 10 attempts reach a quorum.
      At 97 %, 99 of 100 attempts do, and at 99 %, 999 of 1,000.
    - **95th percentile of latency**, as a share of the phase's timeout. Responding within a quarter of the timeout
      leaves time to repeat a failed round. Within half, there is time to repeat a request. Within four fifths, there is
      only time to mine the certificate.
    - **Number of phases**, large enough to make the share statistically meaningful. For example, 300 phases without a
      miss show with 95 % confidence that the miss rate is below 1 %.
    """

    title: str
    least_share_bps: int
    """Minimum stake-weighted share of on-time responses, in basis points."""
    greatest_p95_bps: int
    """Maximum 95th percentile of latency, in basis points of the phase timeout."""
    fewest_phases: int

    def __new__(cls, code: str, title: str, share: int, p95: int, phases: int) -> Tier:
        """Create a tier from its code, display title and criteria."""
        tier = object.__new__(cls)
        tier._value_ = code
        tier.title = title
        tier.least_share_bps = share
        tier.greatest_p95_bps = p95
        tier.fewest_phases = phases
        return tier

    GOLD = "gold", "gold", 9_900, 2_500, 300
    SILVER = "silver", "silver", 9_700, 5_000, 100
    BRONZE = "bronze", "bronze", 9_000, 8_000, 30
    NONE = "none", "none", 0, FULL_BASIS_POINTS, 30
    TOO_EARLY = "too_early", "not enough phases yet", 0, FULL_BASIS_POINTS, 0


def tier_of(phases: int, in_time: int, total: int, p95_bps: int | None) -> Tier:
    """Return the best tier whose criteria are met.

    Args:
        phases: Number of attempts that count.
        in_time: The operator's stake, summed over the attempts with an on-time response.
        total: The operator's stake, summed over all attempts that count.
        p95_bps: 95th percentile of latency in basis points of the timeout, or None if unknown.
    """
    return next(
        tier
        for tier in Tier
        if phases >= tier.fewest_phases
        and in_time * FULL_BASIS_POINTS >= tier.least_share_bps * total
        and (p95_bps is None or p95_bps <= tier.greatest_p95_bps or tier.least_share_bps == 0)
    )


@dataclass(frozen=True, slots=True)
class Score:
    """One operator's participation statistics in one operator set."""

    operator: Address
    operator_set: OperatorSetId
    standings: Mapping[ParticipationOutcome, int]
    """Maps every possible outcome to the number of attempts in which the operator had that outcome."""
    stake_in_time: int
    """The operator's stake, summed over the attempts with an on-time response."""
    stake_counted: int
    """The operator's stake, summed over all attempts that count."""
    reasons: tuple[tuple[str, int], ...]
    """The reason codes of the operator's refusals with their counts, most frequent first."""
    latencies: tuple[Latency, ...]
    ticks: int
    """Number of certified ticks that the operator is known to have signed, out of `ticks_certified`."""
    ticks_certified: int

    @property
    def assigned_count(self) -> int:
        """Total number of attempts assigned to the operator."""
        return sum(self.standings.values())

    @property
    def scored_count(self) -> int:
        """Number of attempts that affect the score."""
        return sum(number for standing, number in self.standings.items() if standing.counts)

    @property
    def share_bps(self) -> int | None:
        """The on-time share of the counted attempts in basis points, rounded down. None if no attempt counts."""
        return _share_in_bps(self.standings[ParticipationOutcome.IN_TIME], self.scored_count)

    @property
    def stake_share_bps(self) -> int | None:
        """The on-time share in basis points, with each attempt weighted by the operator's stake in it."""
        return _share_in_bps(self.stake_in_time, self.stake_counted)

    @property
    def has_exact_latencies(self) -> bool:
        """True if every latency was measured from bus messages. False if any latency is only an upper bound."""
        return all(latency.is_measured for latency in self.latencies)

    def latency_ms(self, percent: int) -> int | None:
        """Return a latency percentile by the nearest-rank method, or None if there are no latencies."""
        return percentile([latency.ms for latency in self.latencies], percent)

    @property
    def tier(self) -> Tier:
        """The operator's SLA tier.

        The tier uses the on-time share weighted by stake. If the operator never had stake, the unweighted share is
        used.
        """
        relative_latencies_bps = [
            latency.ms * FULL_BASIS_POINTS // max(latency.timeout_ms, 1) for latency in self.latencies
        ]
        in_time = self.stake_in_time
        total = self.stake_counted
        if total == 0:
            in_time = self.standings[ParticipationOutcome.IN_TIME]
            total = self.scored_count
        return tier_of(self.scored_count, in_time, total, percentile(relative_latencies_bps, P95))


def compute_scores(participations: Iterable[Participation]) -> list[Score]:
    """Return one score per operator and operator set, sorted by set and then by operator."""
    grouped: dict[tuple[OperatorSetId, Address], list[Participation]] = defaultdict(list)
    for participation in participations:
        grouped[participation.operator_set, participation.operator].append(participation)
    return [_compute_score(*key, grouped[key]) for key in sorted(grouped)]


def _compute_score(
    operator_set: OperatorSetId, operator: Address, participations: Sequence[Participation]
) -> Score:
    standings = Counter(entry.standing for entry in participations)
    reasons = Counter(entry.reason for entry in participations if entry.reason)
    return Score(
        operator,
        operator_set,
        {standing: standings[standing] for standing in ParticipationOutcome},
        sum(entry.stake for entry in participations if entry.standing is ParticipationOutcome.IN_TIME),
        sum(entry.stake for entry in participations if entry.standing.counts),
        tuple(sorted(reasons.items(), key=lambda entry: (-entry[1], entry[0]))),
        tuple(sorted(entry.latency for entry in participations if entry.latency)),
        sum(entry.ticks for entry in participations),
        sum(entry.ticks_certified for entry in participations),
    )


def percentile(values: Sequence[int], percent: int) -> int | None:
    """Return a percentile by the nearest-rank method, or None if there are no values."""
    if not values:
        return None
    return sorted(values)[max(0, -(-len(values) * percent // 100) - 1)]


def _share_in_bps(part: int, whole: int) -> int | None:
    return part * FULL_BASIS_POINTS // whole if whole else None
