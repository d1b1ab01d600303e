"""The function that an author calls: it checks its arguments, runs the life, and reduces a failure."""

import asyncio
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from inspect import iscoroutinefunction
from math import ceil
from pathlib import Path

from hourglass.localnet.conventions import MAX_OPERATORS
from hourglass.testing.argument_checks import require_kind
from hourglass.testing.life.episodes import Episode
from hourglass.testing.life.playing import name_of
from hourglass.testing.life.project import Project
from hourglass.testing.life.reducing import reduce_failure
from hourglass.testing.life.report import Report
from hourglass.testing.life.running import Api, Failure, Script, run_once
from hourglass.testing.life.story import Story
from hourglass.testing.life.telling import summarize_failure, tell_failure
from hourglass.testing.life.units import DAY, HOUR, format_moment, parse_seconds
from hourglass.testing.life.world import Setting
from hourglass.testing.mock_http import MockSecret, mock_egress
from hourglass.testing.progress import ProgressLines, show
from hourglass.workflow.phase_arguments import Duration

DEFAULT_OPERATORS = 4
MAX_DAYS = 3_650


def live(
    stories: Sequence[Story] | Sequence[Episode],
    *,
    days: float = 0,
    every: Duration = "1d",
    seed: int = 0,
    invariant: Story | None = None,
    api: Api | None = None,
    secrets: Mapping[str, str | MockSecret] | None = None,
    operators: int = DEFAULT_OPERATORS,
    project: Path | str | None = None,
) -> Report:
    """Publish a project on a new AVS, and play stories on it while ordinary faults happen.

    Production nodes run with the shipped settings on virtual time, against the real contracts. After each story, the
    life checks that no call has acted twice or late, that no event is lost, that `status` is true, and that the money
    lasts. Call it from a plain test function, not an `async` one.

        async def depeg(life: Life) -> None:
            life.prices["USDX-USD"] = 0.9
            await life.send(pool.withdraw(250_000), sender=1)
            await life.expect(pool.paused(), within="5m")

        def test_a_month() -> None:
            live([depeg], days=30)

    Args:
        stories: Async functions that take a `Life`. Each is played at least once, and at first without a fault. A
            story must leave the contracts ready for any other. A list of `Episode` is played exactly as stated.
        days: The length of the life. It goes on until its last story has ended.
        every: The time from one story to the next, at least an hour.
        seed: Chooses the order of the stories, and the faults.
        invariant: An async function that takes the `Life`, and asserts what must hold once a story's work has ended.
        api: A function of the `Life` and an `httpx.Request` that mocks the workflows' hosts. If it is missing or
            returns None, the mock price API of `hourglass dev` answers, with `life.prices`.
        secrets: The values of the workflows' secrets, by name.
        operators: The number of operators, from 4 to 25. They have equal stakes.
        project: A folder of the project. Default: that of the calling file.

    Returns:
        The actions, the delays and the bill, which are also printed.

    Raises:
        AssertionError: A story, the invariant or a check has failed. The message has a test that repeats it.
        ConfigError: The project does not compile, deploy or publish.
    """
    __tracebackhide__ = True  # pytest would print this function before the report.
    _require_no_event_loop()
    script = _build_script(stories, days, parse_seconds(every, "every"), seed, invariant, api)
    if not DEFAULT_OPERATORS <= operators <= MAX_OPERATORS:
        raise ValueError(
            f"`operators` is {operators}, but a life has {DEFAULT_OPERATORS} to {MAX_OPERATORS}, so that two thirds "
            "remain while one reboots."
        )
    caller = sys._getframe(1).f_globals.get("__file__")
    loaded = Project.load(
        Path(project) if project is not None else Path(caller).parent if caller else Path.cwd()
    )
    mock_egress(loaded.permissions, None, secrets)  # This checks the secrets' names.
    setting = Setting(loaded, operators, secrets)
    progress = ProgressLines()

    def show_time(time: float) -> None:
        progress.update(lambda: f"The life is at {format_moment(time)}{f', of {days:g} days' * bool(days)}.")

    outcome = run_once(setting, script, show_time)
    if isinstance(outcome, Report):
        show(f"{outcome}\n")
        return outcome
    reduced = outcome if script.episodes else _reduce(setting, script, outcome)
    options = {
        "days": None if reduced.is_in_episode else str(ceil(reduced.at / DAY)),
        "seed": str(seed),
        "invariant": invariant and name_of(invariant),
        "api": api and name_of(api),
        "secrets": repr(dict(secrets)) if secrets else None,
        "operators": None if operators == DEFAULT_OPERATORS else str(operators),
        "project": None if project is None else repr(str(project)),
    }
    stated = {name: text for name, text in options.items() if isinstance(text, str)}
    raise AssertionError(tell_failure(reduced, outcome.at, stated)) from None


def _reduce(setting: Setting, script: Script, failure: Failure) -> Failure:
    def replay(episodes: Sequence[Episode]) -> Failure | None:
        faults = sum(len(episode.faults) for episode in episodes)
        show(f"Trying again with fewer stories ({len(episodes)}) and faults ({faults}).")
        outcome = run_once(setting, replace(script, episodes=episodes, length_s=0), lambda _: None)
        return outcome if isinstance(outcome, Failure) else None

    if not failure.is_in_episode:
        return failure
    # The reduction can take minutes, and the author may not need it.
    show(summarize_failure(failure))
    return reduce_failure(failure, replay)


def _require_no_event_loop() -> None:
    with suppress(RuntimeError):
        asyncio.get_running_loop()
        raise TypeError("`live` has an event loop of its own: call it from a test without `async`.")


def _build_script(
    stories: Sequence[Story] | Sequence[Episode],
    days: float,
    every_s: int,
    seed: int,
    invariant: Story | None,
    api: Api | None,
) -> Script:
    require_kind("stories", stories, Sequence, "a list of async functions, such as `[depeg]`")
    if not stories:
        raise TypeError("`stories` must be a list of at least one async function, such as `[depeg]`.")
    episodes = [story for story in stories if isinstance(story, Episode)]
    plain = [story for story in stories if not isinstance(story, Episode)]
    if episodes and plain:
        raise TypeError("`stories` has both functions and episodes: list only one kind.")
    for story in (*plain, *(episode.story for episode in episodes), *filter(None, [invariant])):
        if not iscoroutinefunction(story):
            raise TypeError(
                f"{name_of(story)} is not an async function: write `async def`, and do not call it."
            )
    if not 0 <= days <= MAX_DAYS:
        raise ValueError(f"`days` is {days}, but a life lasts at most {MAX_DAYS:,} days.")
    if every_s < HOUR:
        raise ValueError(
            f"`every` is {every_s} s, but stories are at least an hour apart. Put a burst into one story."
        )
    return Script(seed, round(days * DAY), invariant, api, episodes, plain, every_s)
