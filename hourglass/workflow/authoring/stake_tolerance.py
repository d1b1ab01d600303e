"""Computes the share of an operator set's stake needed to manipulate a phase's reduced result."""

from dataclasses import dataclass, replace
from enum import Enum
from fractions import Fraction
from typing import Any

from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.definition import is_stream_metadata
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers.basic import ALL_BPS, Reducer, identical, stake_weighted_median
from hourglass.workflow.reducers.fields import leaf_reducers
from hourglass.workflow.reducers.tolerance import ValueTolerance
from hourglass.workflow.streams.keyed.observations import KEYED


class ManipulationMethod(Enum):
    """The resource that an attacker must control to manipulate a result.

    Values appear in the JSON output of `hourglass workflow validate`.
    """

    SHARE = "share of stake"
    ANY_STAKE = "any stake"
    INPUTS = "inputs"
    """The reducer combines certified results of other phases, not observations."""
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class StakeTolerance:
    """The Byzantine stake that one phase withstands, given its reducer and its threshold."""

    reducer: str
    moved_by: ManipulationMethod
    text: str
    bps: int | None = None
    """The tolerated Byzantine stake in basis points of total stake, rounded down. None if it cannot be quantified."""
    halting_bps: int | None = None
    """The stake that can prevent a result, in basis points of total stake, rounded down. None if it is unknown."""


def stake_tolerance(phase: Phase[Any]) -> StakeTolerance | None:
    """Return the phase's tolerance, or None if it has no reducer."""
    if phase.reducer is None:
        return None
    tolerance = _result_tolerance(phase, phase.reducer)
    threshold = phase.settings.threshold
    tolerance = replace(tolerance, halting_bps=_halting_bps(phase, phase.reducer))
    if phase.value_type is KEYED and threshold:
        return _for_keys(tolerance, phase.tolerance, threshold)
    if phase.tolerance is not None:
        return _with_own_observations(tolerance, phase.tolerance, threshold)
    if not threshold or not PLANS[phase.phase_type].ticks or is_stream_metadata(phase.metadata):
        return tolerance
    return replace(tolerance, text=f"{tolerance.text} {_describe_stops(phase.reducer, threshold)}")


def describe_halting(tolerance: StakeTolerance) -> str:
    """Return a sentence about the stake that can prevent a result."""
    if tolerance.halting_bps is None:
        return "The stake that can halt the phase depends on its reducer."
    stake = f"{tolerance.halting_bps / 100:g}% of all stake" if tolerance.halting_bps else "any stake"
    return f"Halting the phase takes {stake}."


def _halting_bps(phase: Phase[Any], reducer: Reducer[Any]) -> int | None:
    """Return the least stake that can withhold a quorum, make the reducer fail, or move it out of the tolerance."""
    threshold = phase.settings.threshold
    if not PLANS[phase.phase_type].observes:
        return ALL_BPS - threshold
    if identical in leaf_reducers(reducer):
        return 0
    if reducer.tolerance is None or (phase.tolerance is None and not reducer.tolerance.share):
        return None
    return min(ALL_BPS - threshold, int(reducer.tolerance.share_of_total_stake(threshold) * ALL_BPS))


def _for_keys(
    reduced: StakeTolerance, limit: ValueTolerance | None, threshold: BasisPoints
) -> StakeTolerance:
    """Return what a keyed stream withstands."""
    if limit is None:
        advice = f'That stake can give a key any value. With `tolerance="1%"`, forging one takes {threshold / 100:g}%.'
        return replace(reduced, text=f"{reduced.text} {advice}")
    text = (
        f"Forging a value that no honest operator is near takes {threshold / 100:g}% of all stake, because a tick has "
        f"only the keys that a quorum observed within the tolerance ({limit.describe()})."
    )
    return replace(reduced, text=text, bps=threshold, halting_bps=min(threshold, ALL_BPS - threshold))


def _with_own_observations(
    reduced: StakeTolerance, limit: ValueTolerance, threshold: BasisPoints
) -> StakeTolerance:
    """Return what a phase withstands if its operators compare the result with their own observations."""
    text = (
        f"Forging a result that no honest operator is near takes {threshold / 100:g}% of all stake, because operators "
        f"sign only within the tolerance ({limit.describe()})."
    )
    if limit.ignores_fields:
        return replace(reduced, text=f'{text} That excludes the fields marked "any". {reduced.text}')
    return replace(reduced, moved_by=ManipulationMethod.SHARE, text=text, bps=threshold)


def _describe_stops(reducer: Reducer[Any], threshold: BasisPoints) -> str:
    """Describe the stake that decides `has_stop_majority`, or that leaves a tick without a quorum."""
    quorum = Fraction(threshold, ALL_BPS)
    causes = format_percent(quorum / 2)
    prevents = format_percent(min(quorum / 2, 1 - quorum))
    caveat = "" if reducer is stake_weighted_median else ", or any stake that makes the reducer fail"
    return f"Causing an early stop takes {causes} of all stake, and preventing one {prevents}{caveat}."


def _result_tolerance(phase: Phase[Any], reducer: Reducer[Any]) -> StakeTolerance:
    name = reducer.name
    tolerance = reducer.tolerance
    threshold = phase.settings.threshold
    quorum = format_percent(Fraction(threshold, ALL_BPS))
    if not PLANS[phase.phase_type].observes:
        text = (
            f"Its reducer {name!r} combines certified results. Moving the result takes {quorum} of all stake, or the "
            "stake that moves its inputs."
        )
        return StakeTolerance(name, ManipulationMethod.INPUTS, text)
    if threshold == 0:
        text = "Any stake can move the result: without a threshold, one observation is a proposal."
        return StakeTolerance(name, ManipulationMethod.ANY_STAKE, text, 0)
    if tolerance is None:
        text = (
            f"The stake that can move the result is unknown, because {name!r} is not a built-in reducer. An aggregator "
            f"may propose any observations that have {quorum} of all stake."
        )
        return StakeTolerance(name, ManipulationMethod.UNKNOWN, text)
    if tolerance.share == 0:
        text = (
            f"With the reducer {name!r}, any stake can {tolerance.weakness}. Unless that is acceptable, use "
            "`stake_weighted_median` for numbers, or `majority` for values that honest operators agree on."
        )
        return StakeTolerance(name, ManipulationMethod.ANY_STAKE, text, 0)
    share = tolerance.share_of_total_stake(threshold)
    text = (
        f"Moving the result outside the honest operators' range takes {format_percent(share)} of all "
        f"stake: {name!r} yields "
        f"to {format_percent(tolerance.share)} of a proposal, which needs {quorum}."
    )
    return StakeTolerance(name, ManipulationMethod.SHARE, text, int(share * ALL_BPS))


def format_percent(share: Fraction) -> str:
    """Format a share, rounded down to a basis point so that no tolerance is overstated."""
    return f"{int(share * ALL_BPS) / 100:g}%"
