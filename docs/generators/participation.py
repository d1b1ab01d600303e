"""Generates the reference page on participation outcomes and SLA tiers."""

from inspect import cleandoc

from generators.prose import NOTE, table
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.cli.config.json_schema import collapse_to_one_line
from hourglass.records.scores import Tier
from hourglass.records.standings import ParticipationOutcome

INTRODUCTION = (
    'This page lists the participation outcomes ("standings") and SLA tiers that `hourglass operator score` '
    "reports. [Scores and rewards](slashing.md#scores) explains how they are computed.\n"
)


def page() -> str:
    """Return the contents of docs/reference/participation.md."""
    lines = [NOTE + "# Participation: standings and SLA tiers\n", INTRODUCTION, "## Standings\n"]
    lines += table(
        ("standing", "counts", "meaning"),
        (
            (f"`{standing.value}`", "yes" if standing.counts else "no", standing.meaning)
            for standing in ParticipationOutcome
        ),
    )
    summary, _, terms = cleandoc(Tier.__doc__ or "").partition("\n\n")
    lines += ["## SLA tiers\n", collapse_to_one_line(summary) + "\n"]
    lines += table(
        ("tier", "on-time share, by stake", "95th percentile of latency", "counted phases"),
        (
            (
                tier.title,
                f"at least {_percent(tier.least_share_bps)}" if tier.least_share_bps else "any",
                f"at most {_percent(tier.greatest_p95_bps)} of the timeout"
                if tier.least_share_bps
                else "any",
                f"at least {tier.fewest_phases}" if tier.fewest_phases else "any",
            )
            for tier in Tier
        ),
    )
    lines.append(terms + "\n")
    return "\n".join(lines)


def _percent(bps: int) -> str:
    return f"{bps * 100 / FULL_BASIS_POINTS:g} %"
