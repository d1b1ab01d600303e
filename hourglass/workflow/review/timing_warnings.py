"""Warnings for phases whose timeout does not fit a network's block time and confirmations."""

from collections.abc import Iterator
from dataclasses import replace
from math import ceil

from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex, Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.review.definition_warnings import ETHEREUM_BLOCK_S, Finding, Severity
from hourglass.workflow.streams.series import tick_schedule_of

RULE = "slow_chain"
ASSUMED_CHAIN_RULE = "little_time"
MIN_CONFIRMATIONS = 2
"""The least number of confirmations for which `hourglass avs join` makes an agent wait on a public chain."""
SPARE_BLOCKS = 2
"""The margin in a suggested timeout. Another aggregator takes over after this many blocks."""


def find_timing_warnings(definition: WorkflowDefinition, block_s: float, confirmations: int) -> list[Finding]:
    """Return a warning for each phase that runs out of time unless it is executed speculatively."""
    waits = f"Blocks take {block_s:g} s, and agents wait for {confirmations} confirmations"
    return [
        Finding(Severity.WARNING, RULE, f"{waits}, so {text}", PhaseIndex(index))
        for index, phase in enumerate(definition.phases)
        for text in _check_phase(phase, block_s, confirmations * block_s)
    ]


def find_ethereum_timing_warnings(definition: WorkflowDefinition) -> list[Finding]:
    """Return the warnings that Ethereum would give, for a review that knows no real chain's block time."""
    return [
        replace(finding, rule=ASSUMED_CHAIN_RULE, text=f"{finding.text} This assumes Ethereum.")
        for finding in find_timing_warnings(definition, ETHEREUM_BLOCK_S, MIN_CONFIRMATIONS)
    ]


def _check_phase(phase: PhaseDefinition, block_s: float, confirmed_s: float) -> Iterator[str]:
    signed_s = confirmed_s
    if PLANS[phase.phase_type].ticks:
        schedule = tick_schedule_of(phase.metadata, 0, phase.timeout_s)
        count = schedule.tick_count
        missed = min(count, int(confirmed_s // schedule.interval_s))
        if missed and 2 * missed >= count:
            yield f"operators miss {missed} of its {count} ticks. Add updates, or lengthen the interval."
        signed_s = max(signed_s, schedule.due_time(Tick(count)))
    needed_s = ceil(signed_s + block_s)
    if phase.timeout_s < needed_s:
        yield (
            f"its result takes {needed_s} s to be mined, but its timeout is {phase.timeout_s} s. Set a timeout of "
            f"{needed_s + ceil(SPARE_BLOCKS * block_s)} s or more."
        )
