"""Runs a life once, on a new chain, and returns its report or its failure."""

import asyncio
import traceback
from collections.abc import Callable, Iterator, MutableMapping, Sequence
from contextlib import AsyncExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

import httpx

from hourglass.chain.loop_time import loop_time
from hourglass.errors import HourglassError
from hourglass.localnet.anvil import Anvil
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.testing.life.chain.evm import ANVIL_ARGUMENTS, Evm, EvmStoppedError
from hourglass.testing.life.episodes import Episode, Planner
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.faults import KINDS
from hourglass.testing.life.isolation import isolated
from hourglass.testing.life.observer import Observer
from hourglass.testing.life.playing import Player, name_of
from hourglass.testing.life.report import Report
from hourglass.testing.life.story import Life, Story
from hourglass.testing.life.timeline import Timeline
from hourglass.testing.life.world import Setting, Stage, World, open_world
from hourglass.testing.virtual_time import run_simulated

Api = Callable[[Life, httpx.Request], Any]
"""Returns the response to a handler's request, or None to leave it to the mock price API. It may be async."""


@dataclass(frozen=True, slots=True)
class Script:
    """The course of one run: either stated episodes, or stories for which the seed plans them."""

    seed: int
    length_s: int
    invariant: Story | None
    api: Api | None
    episodes: Sequence[Episode] = ()
    stories: Sequence[Story] = ()
    every_s: int = 0


@dataclass(frozen=True, slots=True)
class Failure:
    """The end of a run that has failed."""

    error: Exception
    at: float
    episodes: Sequence[Episode]
    """The episodes that were begun."""
    is_in_episode: bool
    """False if the life has failed while it was idle after its last episode."""
    timeline: Sequence[str]
    status: Sequence[str]
    """The report of `status` at that moment."""

    @property
    def kind(self) -> object:
        """A value that is equal for two runs that fail in the same way."""
        if isinstance(self.error, CheckError):
            return self.error.check
        return type(self.error), [
            (frame.filename, frame.lineno) for frame in traceback.extract_tb(self.error.__traceback__)
        ][-1:]


@dataclass(slots=True)
class _Run:
    setting: Setting
    script: Script
    stage: Stage
    observer: Observer
    show_time: Callable[[float], None]
    _crash: Exception | None = field(default=None, init=False)

    async def run(self) -> Report | Failure:
        clock = asyncio.get_running_loop().time
        with isolated(clock, self.stage.folder / "cache", self.script.seed, self._hear):
            async with open_world(self.setting, self.stage, self.script.seed) as world:
                try:
                    await world.deploy()
                    await world.launch()
                except Exception as error:
                    # An ExceptionGroup would hide the error from the author's `pytest.raises`.
                    launch_error = error
                else:
                    world.spawn(self._show_progress(world))
                    outcome = await self._play(world)
                    self.observer.finish()
                    return outcome
        raise launch_error

    async def _play(self, world: World) -> Report | Failure:
        script = self.script
        player = Player(world, self.observer, self.script.invariant)
        world.apis.mock = None if script.api is None else partial(script.api, player.life)
        kinds = [name for name, kind in KINDS.items() if kind.concerns(self.setting.project)]
        planner = Planner(script.stories, kinds, Random(script.seed))
        episodes = script.episodes or planner.plan(script.length_s, script.every_s)
        try:
            report = await player.play_all(episodes, script.length_s, planner.record_steps)
            if self._crash is not None:
                raise self._crash
        except Exception as error:
            # An error of the mock or of a node explains whatever has failed after it.
            cause = world.apis.mock_error or self._crash or _find_leaf(error)
            if isinstance(cause, EvmStoppedError):
                raise cause from None
            return Failure(
                cause,
                loop_time(),
                player.played,
                player.is_playing,
                self.stage.timeline.lines(),
                await _read_problems(world),
            )
        if script.stories:
            tried = {episode.story for episode in player.played if episode.faults}
            report.untried_stories = [name_of(story) for story in script.stories if story not in tried]
            report.untried_faults = [kind for kind in kinds if kind not in report.faults]
        return report

    async def _show_progress(self, world: World) -> None:
        while True:
            await world.clock.wait_for_block()
            self.show_time(loop_time())

    def _hear(self, line: MutableMapping[str, Any]) -> None:
        node = line.get("node", "a command")
        text = line["event"]
        if "exception" in line:
            detail = f"{node} has an internal error, which is a bug of Hourglass: {text}\n{line['exception']}"
            self._crash = self._crash or CheckError("crash", detail)
        elif reason := line.get("reason"):
            self.stage.timeline.add(
                f"{node}: {text} ({reason}). {line.get('detail') or ''}", once_for=(text, reason)
            )


def run_once(
    setting: Setting, script: Script, show_time: Callable[[float], None], observer: Observer | None = None
) -> Report | Failure:
    """Run a life. Raises HourglassError if the project cannot be launched, or the error of its `prepare`."""
    observer = observer or Observer()
    with (
        start_anvil() as anvil,
        closing(Evm(anvil.rpc_url)) as evm,
        TemporaryDirectory(prefix="hourglass-life-") as folder,
    ):
        stage = Stage(evm, anvil.accounts, Path(folder), Timeline(), observer)
        return run_simulated(_Run(setting, script, stage, observer, show_time).run, script.seed)


@contextmanager
def start_anvil(chain_id: int = LOCAL_CHAIN) -> Iterator[Anvil]:
    """Virtual time has no subprocesses, so a real event loop holds anvil, and rests during the life."""
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        stack = AsyncExitStack()
        try:
            starting = Anvil.start(chain_id=chain_id, extra_arguments=ANVIL_ARGUMENTS)
            yield runner.run(stack.enter_async_context(starting))
        finally:
            runner.run(stack.aclose())


def _find_leaf(error: Exception) -> Exception:
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    return error


async def _read_problems(world: World) -> list[str]:
    lines = []
    with suppress(HourglassError):
        for health in await world.status.read():
            lines.append(f"{health.name} is {health.state.value.replace('_', ' ')}.")
            lines += [f"{problem.detail} ({problem.reason.code})" for problem in health.problems]
    return lines
