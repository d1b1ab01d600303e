"""Tells a failure in its author's names, and writes a test that repeats it."""

import traceback
from collections.abc import Iterator, Mapping
from pathlib import Path

import hourglass
from hourglass.testing.life.episodes import LEAD_S, Episode, Fault
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.playing import name_of
from hourglass.testing.life.running import Failure
from hourglass.testing.life.units import format_moment, format_span

LIBRARIES = (Path(hourglass.__file__).parent, Path(traceback.__file__).parent / "asyncio")
INDENT = "    "


def tell_failure(failure: Failure, first_at: float, options: Mapping[str, str]) -> str:
    """Return the report of a failure. `options` has the source text of the other arguments of `live`."""
    lines = [f"The life has failed on {format_moment(first_at)}. {describe_error(failure.error)}"]
    if failure.episodes:
        lines += ["", *_describe_cause(failure)]
    lines += ["", "What happened:", *failure.timeline]
    if failure.status:
        lines += ["", "`hourglass status` at that moment:", *(f"  {line}" for line in failure.status)]
    lines += ["", "This test repeats it:", "", *_write_test(failure, options)]
    return "\n".join(lines)


def summarize_failure(failure: Failure) -> str:
    """Return the error of a failure in a story, with that story and its faults."""
    headline = f"The life has failed on {format_moment(failure.at)}. {describe_error(failure.error)}"
    return "\n".join([headline, *_describe_cause(failure)])


def describe_error(error: Exception) -> str:
    """Return an error's text, with the line of the author's code that has raised it."""
    text = (
        str(error) if isinstance(error, CheckError) else f"{type(error).__name__}: {error}".removesuffix(": ")
    )
    frames = [
        frame
        for frame in traceback.extract_tb(error.__traceback__)
        if not any(Path(frame.filename).is_relative_to(library) for library in LIBRARIES)
        and Path(frame.filename).name != "contextlib.py"
    ]
    return f"{text}\n  ({Path(frames[-1].filename).name}, line {frames[-1].lineno})" if frames else text


def _describe_cause(failure: Failure) -> Iterator[str]:
    *earlier, last = failure.episodes
    faults = "with these faults:" if last.faults else "without any fault."
    before = (
        f", after {len(earlier)} earlier {'story' if len(earlier) == 1 else 'stories'}," if earlier else ""
    )
    yield f"The story {name_of(last.story)}{before} fails {faults}"
    yield from (f"  {_describe_fault(fault)}" for fault in last.faults)


def _describe_fault(fault: Fault) -> str:
    length = f" for {format_span(fault.lasts_s)}" if fault.lasts_s else ""
    side = "into" if fault.at_s >= LEAD_S else "before"
    return f"{fault.kind}{length}, from {format_span(abs(fault.at_s - LEAD_S))} {side} the story"


def _write_test(failure: Failure, options: Mapping[str, str]) -> Iterator[str]:
    yield "from hourglass.testing.life import Episode, Fault, live"
    if "MockSecret(" in options.get("secrets", ""):
        yield "from hourglass.testing.mock_http import MockSecret"
    yield ""
    yield "def test_the_failure() -> None:"
    yield f"{INDENT}episodes = ["
    yield from (f"{INDENT * 2}{_write_episode(episode)}," for episode in failure.episodes)
    yield f"{INDENT}]"
    yield f"{INDENT}live(episodes{''.join(f', {name}={text}' for name, text in options.items())})"


def _write_episode(episode: Episode) -> str:
    faults = ", ".join(
        f'Fault("{fault.kind}", at="{format_span(fault.at_s)}", lasts="{format_span(fault.lasts_s)}")'
        for fault in episode.faults
    )
    start = format_span(episode.start_s)
    return f'Episode({name_of(episode.story)}, start="{start}", faults=[{faults}], seed={episode.seed})'
