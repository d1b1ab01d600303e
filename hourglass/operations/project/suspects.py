"""Ties the faults that an earlier build of a workflow would have to the source files that show them."""

import inspect
from collections.abc import Callable, Iterable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from types import FunctionType

from hourglass.workflow.authoring.phase_lists import resolve_phases
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.review.suspected_faults import Suspect, find_suspects


def list_suspects(workflow: Workflow) -> tuple[Suspect, ...]:
    """Return the faults that an earlier build of this workflow would have, each with the hashes of its files."""
    suspects = []
    for suspect in find_suspects(workflow.phases):
        phases = resolve_phases((suspect.fault.phase, *suspect.fault.others), workflow.phases)
        functions = (function for phase in phases for function in (phase.handler, phase.when) if function)
        suspects.append(suspect._replace(code=frozenset(map(_hash_source, _list_files(functions)))))
    return tuple(suspects)


def _list_files(functions: Iterable[Callable[..., object]]) -> set[Path]:
    return {
        Path(function.__code__.co_filename)
        for function in map(inspect.unwrap, functions)
        if isinstance(function, FunctionType) and not str(function.__module__).startswith("hourglass.")
    }


def _hash_source(file: Path) -> bytes:
    with suppress(OSError):
        return hash_code(file.read_bytes())
    return b""  # Code without a file matches no bundled file.


def hash_code(content: bytes) -> bytes:
    """Return a source file's hash. It ignores the line endings, which a build converts."""
    return sha256(content.replace(b"\r\n", b"\n")).digest()
