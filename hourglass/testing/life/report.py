"""The summary of a life that has passed. This module does no I/O."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from statistics import median_high

from hourglass.operations.review.funding_review import format_count, format_wei
from hourglass.testing.life.units import format_span


@dataclass(slots=True)
class Report:
    """A service's actions, delays and bill in a life. `str(report)` is the text that `live` prints.

    Attributes:
        days: The days that the life has lasted.
        stories: The number of plays of each story.
        faults: The number of faults of each kind.
        events: The number of events that have matched a trigger.
        retried_events: The events that an outage has cost, and that needed `hourglass workflow retry`.
        executions: The number of executions.
        actions: The number of calls of each function, and of results that each other consumer has taken.
        delays_s: For each story and each view that it has expected, the seconds that each wait has lasted.
        bill_wei: What the author's deposits have paid.
        skipped_bill_wei: The estimated cost of the ticks and frequent timers between the stories, which did not run.
        left_wei: What the deposits hold after both.
        warnings: Findings that may be intended.
        untried_stories: The stories that have met no fault.
        untried_faults: The kinds of fault that concern the project, and that have not happened.
    """

    days: float = 0.0
    stories: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    events: int = 0
    retried_events: int = 0
    executions: int = 0
    actions: Counter[str] = field(default_factory=Counter)
    delays_s: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    bill_wei: int = 0
    skipped_bill_wei: int = 0
    left_wei: int = 0
    warnings: list[str] = field(default_factory=list)
    untried_stories: list[str] = field(default_factory=list)
    untried_faults: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        stories = f"{self.stories.total():,} {'story' if self.stories.total() == 1 else 'stories'}"
        sections = {
            "work": [self._describe_work()],
            "actions": [f"{count:,} of {name}" for name, count in self.actions.most_common()] or ["none"],
            "delays": [_describe_delays(name, delays) for name, delays in self.delays_s.items()],
            "bill": [self._describe_bill()],
            "warning": self.warnings,
            "untried": self._describe_untried(),
        }
        faults = format_count(self.faults.total(), "fault")
        lines = [f"The service has passed {self.days:.1f} days, with {stories} and {faults}."]
        for label, texts in sections.items():
            lines += [f"  {'' if number else label:8} {text}" for number, text in enumerate(texts)]
        return "\n".join(lines)

    def _describe_work(self) -> str:
        text = f"{format_count(self.events, 'event')} and {format_count(self.executions, 'execution')}."
        if self.retried_events:
            text += f" After outages, you had to retry {format_count(self.retried_events, 'event')}."
            text += ' If that work is owed, give its calls `calls_expire="never"`.'
        return text

    def _describe_untried(self) -> list[str]:
        lines = []
        if self.untried_stories:
            lines.append(f"These stories met no fault: {', '.join(self.untried_stories)}.")
        if self.untried_faults:
            lines.append(f"These faults did not happen: {'; '.join(self.untried_faults)}.")
        return [*lines, "Raise `days` to try them."] if lines else []

    def _describe_bill(self) -> str:
        text = format_wei(self.bill_wei)
        if self.skipped_bill_wei:
            text += f", and about {format_wei(self.skipped_bill_wei)} for the ticks and timers between the stories"
        return f"{text}. {format_wei(self.left_wei)} is left."


def _describe_delays(name: str, delays: list[float]) -> str:
    return f"{name}: usually {format_span(median_high(delays))}, at most {format_span(max(delays))}"
