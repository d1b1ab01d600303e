"""Plans which story is played when, and with which faults."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from random import Random

from hourglass.testing.life.faults import KINDS, UPGRADE
from hourglass.testing.life.story import Story
from hourglass.testing.life.units import BLOCK_S, HOUR, MINUTE, format_span, parse_seconds
from hourglass.workflow.phase_arguments import Duration

FIRST_START_S = HOUR
SECOND_FAULT_CHANCE = 0.3
LEAD_S = MINUTE
"""How long before its story a fault can begin."""
MAX_AIMS = 24


@dataclass(frozen=True, slots=True)
class Fault:
    """One ordinary fault during a story, as a failure's report prints it.

    Attributes:
        kind: The fault, in the words of the report, such as "the bus is down".
        at: When it begins. The story begins at "1m".
        lasts: How long it lasts, unless it has steps of its own.
    """

    kind: str
    at: Duration = 0
    lasts: Duration = 0

    def __post_init__(self) -> None:
        if self.kind not in KINDS:
            raise ValueError(f"There is no fault {self.kind!r}: choose from {', '.join(map(repr, KINDS))}.")
        parse_seconds(self.at, "at")
        parse_seconds(self.lasts, "lasts")

    @property
    def at_s(self) -> int:
        """`at` in seconds."""
        return parse_seconds(self.at, "at")

    @property
    def lasts_s(self) -> int:
        """`lasts` in seconds."""
        return parse_seconds(self.lasts, "lasts")


@dataclass(frozen=True, slots=True)
class Episode:
    """One play of a story with stated faults, as a failure's report prints it.

    Attributes:
        story: The story.
        start: The time since the life began. The episode begins later if the one before it has not ended.
        faults: The faults.
        seed: Chooses `life.random`, and the machines that a fault hits.
    """

    story: Story
    start: Duration = FIRST_START_S
    faults: Sequence[Fault] = ()
    seed: int = 0

    @property
    def start_s(self) -> int:
        """`start` in seconds."""
        return parse_seconds(self.start, "start")

    @property
    def has_upgrade(self) -> bool:
        """True if a release is published during the story. Its proposal delays the story by the policies' delay."""
        return any(fault.kind == UPGRADE for fault in self.faults)


@dataclass(slots=True)
class Planner:
    """Deals stories and faults from shuffled decks, so that each comes once before any comes again."""

    stories: Sequence[Story]
    kinds: Sequence[str]
    random: Random
    steps_s: dict[Story, Sequence[int]] = field(default_factory=dict)
    """For each story that has been played without a fault, the times in its episode at which something was mined."""

    def plan(self, length_s: int, every_s: int) -> Iterator[Episode]:
        """Yield one episode in each period, and at least one of each story. Each is planned after the one before."""
        stories = self._deal(self.stories)
        kinds = self._deal(self.kinds)
        for number in range(max(length_s // every_s, len(self.stories))):
            offset_s = self.random.randrange(0, max(1, every_s // 2), MINUTE) if number else 0
            start = format_span(FIRST_START_S + number * every_s + offset_s)
            story = next(stories)
            faults = []
            # The first play shows that the story is right, and where its steps are.
            if story in self.steps_s:
                chosen = [next(kinds)]
                if self.random.random() < SECOND_FAULT_CHANCE:
                    chosen.append(
                        self.random.choice([kind for kind in self.kinds if _can_overlap(chosen[0], kind)])
                    )
                faults = [self._aim(kind, story) for kind in chosen]
            yield Episode(story, start, faults, self.random.randrange(1_000))

    def record_steps(self, episode: Episode, steps_s: Sequence[int]) -> None:
        """Record when something was mined in an episode, if it is its story's first."""
        self.steps_s.setdefault(episode.story, steps_s)

    def _deal[T](self, cards: Sequence[T]) -> Iterator[T]:
        while True:
            yield from self.random.sample(cards, len(cards))

    def _aim(self, kind: str, story: Story) -> Fault:
        """Let a fault begin before the story, just before one of its steps, or in the middle of a long wait."""
        steps = [LEAD_S, *self.steps_s[story][:MAX_AIMS]]
        aims = [0, *(step - BLOCK_S // 2 for step in steps[1:]), *(step + BLOCK_S // 2 for step in steps[1:])]
        aims += [(first + last) // 2 for first, last in pairwise(steps) if last - first > 5 * MINUTE]
        lasts_s = self.random.choice(KINDS[kind].lengths_s)
        # Unlike `choice`, this draws one number for any length, so one more step changes no later fault.
        at_s = aims[int(self.random.random() * len(aims))]
        return Fault(kind, format_span(max(0, at_s)), format_span(lasts_s))


def _can_overlap(first: str, second: str) -> bool:
    return first != second and KINDS[first].parts.isdisjoint(KINDS[second].parts)
