"""Plays a life's episodes one after the other, and checks the service after each."""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from random import Random

from hourglass.chain.loop_time import loop_time
from hourglass.extensions.services.health import ServiceHealth, ServiceState
from hourglass.testing.life.audit import Audit
from hourglass.testing.life.caretaker import Caretaker
from hourglass.testing.life.episodes import LEAD_S, Episode, Fault
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.faults import KINDS
from hourglass.testing.life.money import Books
from hourglass.testing.life.observer import Observer
from hourglass.testing.life.obstacles import Obstacle
from hourglass.testing.life.report import Report
from hourglass.testing.life.story import Life, Story
from hourglass.testing.life.units import DAY, MINUTE, format_span
from hourglass.testing.life.world import World

VISIBLE_AFTER_S = 15 * MINUTE
"""The length of an outage after which `status` must show it."""


@dataclass(slots=True)
class Player:
    """Plays the episodes of one life in a launched world."""

    world: World
    observer: Observer
    invariant: Story | None
    report: Report = field(default_factory=Report)
    played: list[Episode] = field(default_factory=list)
    """The episodes so far, including the current one."""
    is_playing: bool = False
    life: Life = field(init=False)
    _caretaker: Caretaker = field(init=False)
    _audit: Audit = field(init=False)
    _books: Books = field(init=False)

    def __post_init__(self) -> None:
        world = self.world
        chain = self.world.chain
        self._caretaker = Caretaker(world, self.report)
        self._audit = Audit(world.history, self.report)
        self._books = Books(world, self.report)
        self.life = Life(
            chain.rpc,
            chain.accounts,
            chain.say,
            chain.block_s,
            chain.feeds,
            chain.prices,
            _world=world,
            _caretaker=self._caretaker,
            _report_wait=self._record_wait,
        )

    async def play_all(
        self, episodes: Iterable[Episode], length_s: int, record_steps: Callable[[Episode, list[int]], None]
    ) -> Report:
        """Play the episodes, and then idle until the life's end. Raises the error of a story or a check.

        `record_steps` receives the times in an episode at which something was mined.
        """
        await self.observer.start(self.world, self.report)
        await self._books.open(await self.world.status.read())
        for episode in episodes:
            await self._idle_until(episode.start_s)
            self.played.append(episode)
            self.is_playing = True
            record_steps(episode, await self._play(episode))
            self.is_playing = False
        if length_s > loop_time():
            await self._idle_until(length_s)
            self._begin()
            await self._check(loop_time())
        self.report.days = loop_time() / DAY
        return self.report

    async def _idle_until(self, time: float) -> None:
        author = self.world.author
        start = loop_time()
        if time > start + 10 * MINUTE:
            await author.pause_frequent_timers()
            await self.world.clock.until(time)
            await author.resume_timers()
            self._books.paused_s += time - start
        await self.world.clock.until(time)

    def _begin(self) -> None:
        world = self.world
        world.obstacles.past_and_present.clear()
        world.history.active_at.clear()
        world.history.forget_old(loop_time())
        world.hub.evict_old_messages()
        world.stage.timeline.restart()

    async def _play(self, episode: Episode) -> list[int]:
        world = self.world
        if episode.has_upgrade:
            await self._idle_until(await world.author.propose_release())
        await self._idle_until(await self.observer.prepare(episode))
        self._begin()
        start = loop_time()
        self.life.random.seed(episode.seed)
        world.apis.random.seed(episode.seed)
        async with asyncio.TaskGroup() as watch:
            inspecting = watch.create_task(self._caretaker.keep_inspecting())
            async with asyncio.TaskGroup() as group:
                for fault in episode.faults:
                    group.create_task(self._cause(fault, Random(f"{episode.seed} {fault.kind}")))
                await world.clock.sleep(LEAD_S)
                world.stage.timeline.add(f"the story {name_of(episode.story)} begins")
                await episode.story(self.life)
            inspecting.cancel()
        await self._check(start)
        self.report.stories[name_of(episode.story)] += 1
        return [round(time - start) for time in world.history.active_at]

    async def _check(self, start: float) -> None:
        healths = await self._caretaker.wait_until_settled()
        self._audit.check_actions()
        self._audit.check_account(healths, start)
        if self.invariant is not None:
            await self.invariant(self.life)
        healths = await self._caretaker.wait_until_healthy(healths)
        self._books.check(healths)
        if self.world.apis.mock_error is not None:
            raise self.world.apis.mock_error

    async def _cause(self, fault: Fault, random: Random) -> None:
        world = self.world
        kind = KINDS[fault.kind]
        await world.clock.sleep(fault.at_s)
        world.stage.timeline.add(f"FAULT: {fault.kind}")
        obstacle = Obstacle(loop_time())
        if kind.is_obstacle:
            world.obstacles.past_and_present.append(obstacle)
        async with kind.cause(world, random):
            await world.clock.sleep(fault.lasts_s)
            if kind.is_visible and fault.lasts_s >= VISIBLE_AFTER_S:
                _require_shown(fault, await world.status.read())
        obstacle.end = loop_time()
        world.clock.note_change()
        world.stage.timeline.add(f"FAULT ENDS: {fault.kind}")
        self.report.faults[fault.kind] += 1

    def _record_wait(self, view: str, start: float, within_s: int) -> None:
        story = name_of(self.played[-1].story) if self.played else "the invariant"
        self.report.delays_s[f"{view} in {story}"].append(loop_time() - start)
        self.observer.record_wait(view, start, within_s)


def _require_shown(fault: Fault, healths: list[ServiceHealth]) -> None:
    for health in (health for health in healths if health.state is ServiceState.HEALTHY):
        text = f"`status` reports {health.name} as healthy, although {fault.kind} for {format_span(fault.lasts_s)}."
        raise CheckError("hidden outage", text)


def name_of(function: object) -> str:
    """Return a function's name in its author's code."""
    return getattr(function, "__name__", None) or repr(function)
