"""Reduces a failure to the fewest episodes and faults that still cause it. This module does no I/O."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from hourglass.testing.life.episodes import FIRST_START_S, Episode
from hourglass.testing.life.running import Failure
from hourglass.testing.life.units import DAY, format_span

Replay = Callable[[Sequence[Episode]], Failure | None]
"""Runs a life of these episodes, and returns its failure if it has one."""
MAX_REPLAYED_EPISODES = 60
"""Bounds the time of a reduction. Each run also counts as one episode, for its launch."""
IRREDUCIBLE = frozenset({"money"})
"""The failures that are the sum of a whole life."""


def reduce_failure(failure: Failure, replay: Replay) -> Failure:
    """Return a failure of the same kind, from which no single candidate's episodes or faults can be removed."""
    if isinstance(failure.kind, str) and failure.kind in IRREDUCIBLE:
        return failure
    budget = MAX_REPLAYED_EPISODES
    tried = [list(failure.episodes)]
    while True:
        for candidate in _find_candidates(failure.episodes):
            if candidate in tried or len(candidate) >= budget:
                continue
            tried.append(candidate)
            budget -= len(candidate) + 1
            if (smaller := replay(candidate)) is not None and smaller.kind == failure.kind:
                failure = smaller
                break
        else:
            return failure


def _find_candidates(episodes: Sequence[Episode]) -> Iterator[list[Episode]]:
    """Yield smaller lives, the smallest first. The last episode is the one that has failed."""
    if not episodes:
        return
    *earlier, last = episodes
    calm = [replace(episode, faults=()) for episode in earlier]
    if last.faults:
        yield _move_forward([replace(last, faults=())])
    if earlier:
        yield _move_forward([last])
    for fault in last.faults:
        yield [*earlier, replace(last, faults=[other for other in last.faults if other is not fault])]
    count = 1
    while count < len(earlier):
        yield _move_forward([*calm[-count:], last])
        yield _move_forward([*earlier[-count:], last])
        count *= 2
    if any(episode.faults for episode in earlier):
        yield [*calm, last]
    for number, episode in enumerate(earlier):
        yield [*episodes[:number], *episodes[number + 1 :]]
        if episode.faults:
            yield [*earlier[:number], calm[number], *episodes[number + 1 :]]


def _move_forward(episodes: list[Episode]) -> list[Episode]:
    """Drop the idle days before the first episode. Each keeps its time of day, on which budgets and timers depend."""
    days = max(0, (episodes[0].start_s - FIRST_START_S) // DAY)
    return [replace(episode, start=format_span(episode.start_s - days * DAY)) for episode in episodes]
