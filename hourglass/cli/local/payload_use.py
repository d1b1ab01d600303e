"""Finds out whether a workflow reads its payload, so that `hourglass dev` suggests `--input` only where it matters."""

from contextlib import suppress
from types import FunctionType
from typing import TYPE_CHECKING

from hourglass.workflow.authoring.named_phases import code_names
from hourglass.workflow.authoring.workflow import Workflow

if TYPE_CHECKING:
    from hourglass.workflow.authoring.workflow import Workflow

PAYLOAD_NAMES = frozenset({"payload", "payload_as"})


def reads_payload(workflow: Workflow) -> bool:
    """Return True if a handler, or a function of the author that it calls by name, mentions the payload."""
    waiting: list[object] = [code for phase in workflow.phases for code in (phase.handler, phase.watch)]
    seen: set[FunctionType] = set()
    while waiting:
        function = waiting.pop()
        if not isinstance(function, FunctionType) or function in seen:
            continue
        seen.add(function)
        names = code_names(function.__code__)
        if names & PAYLOAD_NAMES:
            return True
        referenced = [*map(function.__globals__.get, names)]
        for cell in function.__closure__ or ():
            with suppress(ValueError):  # The variable has no value yet.
                referenced.append(cell.cell_contents)
        waiting += [value for value in referenced if not _is_ours(value)]
    return False


def _is_ours(value: object) -> bool:
    return isinstance(value, FunctionType) and (value.__module__ or "").startswith("hourglass.")
