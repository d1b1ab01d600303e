"""A run as a page in Markdown: every fault, every promise, and the command that does it again. Pure."""

from collections.abc import Iterator

from e2e.chaos.run import Outcome

PROMISES = (
    "No node signs or observes twice in one slot, and none releases a signature that its journal does not hold.",
    (
        "No phase is completed twice, no two results have a quorum in one slot, and every result is what honest"
        " operators come to."
    ),
    "Every execution ends, and those that begin after the storm complete.",
    "No node ends by itself, logs an error, or grows without end.",
    (
        "Submissions in vain are rare: at most 20 per 1,000 phases where aggregators are stopped or see an old chain,"
        " at most 1 where they are only killed."
    ),
)


def page(outcome: Outcome) -> str:
    """The whole report."""
    return "\n".join(_lines(outcome)) + "\n"


def summary(outcome: Outcome) -> tuple[str, ...]:
    """What came of it, in a few lines."""
    counts = outcome.counts
    per_thousand = counts.duplicates_per_thousand
    return (
        f"{len(outcome.struck)} faults in {outcome.plan.storm_s:.0f} s",
        f"{counts.executions} executions ended: {counts.completed} completed, {counts.failed} by their deadlines",
        f"{counts.phases} phases completed, {counts.retried} of them in a later attempt than the first",
        f"{counts.submissions} submissions mined, {counts.duplicates} in vain: {per_thousand:.1f} per 1,000 phases",
        f"{counts.attestations} signatures heard on the bus",
        f"{counts.largest_mb:.0f} MB of memory in the largest node",
        f"{len(outcome.broken)} broken promises",
    )


def _lines(outcome: Outcome) -> Iterator[str]:
    plan = outcome.plan
    yield "# Chaos: real processes, real faults"
    yield ""
    yield "Five agents with unequal stake, one of whom lies and one of whom has a signer of its own, two aggregators,"
    yield "NATS and anvil, each a process of its own. Executions of a workflow with all five types of phases begin all"
    yield "the time."
    yield "Made by:"
    yield ""
    yield f"    {plan.command}"
    yield ""
    yield "The seed decides which faults come when; what else happens in that moment is the machine's own."
    yield ""
    yield from (f"- {line}" for line in summary(outcome))
    yield ""
    yield "## What must be true, whatever happens"
    yield ""
    yield from (f"- {promise}" for promise in PROMISES)
    yield ""
    if outcome.broken:
        yield "## Broken promises"
        yield ""
        yield from (f"- {sentence}" for sentence in outcome.broken)
        yield ""
    if outcome.in_vain:
        yield "## Submissions in vain"
        yield ""
        yield from (f"- {fault}" for fault in outcome.in_vain)
        yield ""
    yield "## Every fault"
    yield ""
    yield "| at, s | for, s | whom | what |"
    yield "|---:|---:|---|---|"
    for strike in outcome.struck:
        lasts = f"{strike.fault.lasts_s:.1f}" if strike.fault.lasts_s else "–"
        yield f"| {strike.at_s:.1f} | {lasts} | {strike.whom} | {strike.fault.kind.value} |"
    yield ""
    yield "## Every execution's end"
    yield ""
    yield "| at, s | execution | end |"
    yield "|---:|---|---|"
    for end in outcome.ends:
        yield f"| {end.at_s:.1f} | 0x{end.execution_id.hex()[:8]} | {end.status.name} |"
