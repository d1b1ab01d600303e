"""Formats an exception from workflow code: its frames for the author, and Python's traceback for the operator."""

import inspect
import os
import sysconfig
import traceback
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

PACKAGE = Path(__file__).parents[1]
MAX_FRAMES = 16
"""The most lines that an agent publishes about an exception's frames."""
MAX_FRAMES_CHARACTERS = 1_024
"""The most characters of those lines together."""
MAX_TRACEBACK_CHARACTERS = 3_500
MAX_CAUSES = 3
LOAD_ERROR_PREFIX = "load error |"
"""Marks each logged line of a failed load's traceback. `hourglass dev` prints one message instead."""


class Frame(NamedTuple):
    """A line of the author's code. `file` is relative to the import path, so it reveals nothing about the host."""

    file: str
    line: int
    function: str


def first_leaf(error: BaseException) -> BaseException:
    """Return the exception, or the first one inside it if it is a group, whose own message says nothing."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


def own_frames(error: BaseException, code: Any, libraries: Iterable[str]) -> list[Frame]:
    """Return the frames of the author's code, outermost first. `code` is the author's function that was called.

    `libraries` adds to the usual folders of installed packages.
    """
    installed = (*library_folders(), *libraries, str(PACKAGE.parent / "agent"), str(PACKAGE))
    prefixes = tuple(os.path.join(folder, "") for folder in installed)
    entry = getattr(getattr(inspect.unwrap(code), "__code__", None), "co_filename", "")
    frames = []
    for raised in (error,) if (leaf := first_leaf(error)) is error else (error, leaf):
        for frame, line in traceback.walk_tb(raised.__traceback__):
            file = frame.f_code.co_filename
            if file == entry or (
                os.path.isabs(file) and not file.startswith(prefixes) and "site-packages" not in file
            ):
                depth = str(frame.f_globals.get("__name__")).count(".") + 1 + file.endswith("__init__.py")
                frames.append(Frame("/".join(Path(file).parts[-depth:]), line, frame.f_code.co_name))
    return frames


def library_folders() -> list[str]:
    """Return the folders of this interpreter's standard library and installed packages."""
    return [sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib")]


def format_frames(error: BaseException, code: Any, libraries: Iterable[str]) -> str:
    """Return one line for each of the author's frames, after those of the exception's causes.

    The text is published, so it has no source code, no variables, and only the type of each cause.
    """
    lines: list[str] = []
    for raised in _causal_chain(error):
        own = [f"{f.file}, line {f.line}, in {f.function}" for f in own_frames(raised, code, libraries)]
        if own and raised is not error:
            own.append(f"{type(first_leaf(raised)).__name__}, which led to:")
        lines[:0] = own
    return "\n".join(_last_that_fit(lines[-MAX_FRAMES:], MAX_FRAMES_CHARACTERS))


def format_traceback(error: BaseException) -> str:
    """Return the end of Python's traceback."""
    with suppress(Exception):  # an exception's own methods can raise
        return "".join(_last_that_fit(traceback.format_exception(error), MAX_TRACEBACK_CHARACTERS)).rstrip()
    return type(error).__name__


def _causal_chain(error: BaseException) -> Iterator[BaseException]:
    for _ in range(1 + MAX_CAUSES):
        yield error
        error = first_leaf(error)
        cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
        if cause is None:
            return
        error = cause


def _last_that_fit(parts: list[str], limit: int) -> list[str]:
    """Return the last parts that fit, and at least one. A cut inside a part could hide a secret from redaction."""
    size = sum(len(part) + 1 for part in parts)
    for index, part in enumerate(parts[:-1]):
        if size <= limit:
            return parts[index:]
        size -= len(part) + 1
    return parts[-1:]
