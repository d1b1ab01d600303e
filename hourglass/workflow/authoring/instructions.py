"""Lists the bytecode instructions that an author wrote, without those that the compiler adds to optimize them.

Every analysis of an author's bytecode starts here, so that a new Python's optimizations are handled in one place.
"""

import dis
from collections.abc import Collection, Sequence
from itertools import dropwhile
from types import CodeType
from typing import NamedTuple

FILLERS = ("EXTENDED_ARG", "NOP", "NOT_TAKEN", "PUSH_NULL")
BUILTIN_TEST = ("COPY", "LOAD_COMMON_CONSTANT", "IS_OP", "POP_JUMP_IF_FALSE")
"""The test that precedes a generator in `all`, `any` or `tuple`. It jumps over an inlined copy of the call."""


class Occurrence(NamedTuple):
    """An instruction with its neighbours. A neighbour is None if there is none."""

    before: dis.Instruction | None
    step: dis.Instruction
    after: dis.Instruction | None


def list_instructions(code: CodeType) -> list[dis.Instruction]:
    """Return the instructions of one code object, without its nested functions."""
    steps = [step for step in dis.get_instructions(code) if step.opname not in FILLERS]
    if code.co_name == "__annotate__":
        # The function that evaluates annotations first rejects formats that it does not support.
        steps = list(dropwhile(lambda step: step.opname != "RAISE_VARARGS", steps))[1:]
    written = []
    resume_offset = 0
    for index, step in enumerate(steps):
        if step.offset < resume_offset:
            continue
        test = steps[index : index + len(BUILTIN_TEST)]
        if _is_builtin_test(test):
            resume_offset = test[-1].argval
        else:
            written.append(step)
    return written


def find_instructions(code: CodeType, opnames: Collection[str]) -> list[Occurrence]:
    """Return each of these instructions once, with the neighbours that it has on Python 3.11."""
    steps = list_instructions(code)
    # Only an inlined comprehension saves its variables with this instruction, which has the comprehension's position.
    comprehensions = [step for step in steps if step.opname == "LOAD_FAST_AND_CLEAR"]
    occurrences = {}
    for before, step, after in zip([None, *steps], steps, [*steps[1:], None], strict=False):
        if step.opname not in opnames:
            continue
        # Python 3.11 made each comprehension a function, so an instruction outside it never preceded one inside it.
        is_separated = before is not None and any(
            _contains(comprehension, step) and not _contains(comprehension, before)
            for comprehension in comprehensions
        )
        # The compiler may copy the end of a function into each branch. Only the last copy is where 3.11 had it.
        occurrences[_identify_source(step)] = Occurrence(None if is_separated else before, step, after)
    return list(occurrences.values())


def _is_builtin_test(steps: Sequence[dis.Instruction]) -> bool:
    return tuple(step.opname for step in steps) == BUILTIN_TEST


def _identify_source(step: dis.Instruction) -> object:
    """Return a value that only the copies of this instruction share."""
    has_columns = step.positions is not None and step.positions.col_offset is not None
    return (step.positions, step.argval) if has_columns else step.offset


def _contains(outer: dis.Instruction, inner: dis.Instruction) -> bool:
    """Return True if the source of `inner` lies within the source of `outer`."""
    outer_start, outer_end = _locate(outer)
    inner_start, inner_end = _locate(inner)
    return outer_start <= inner_start and inner_end <= outer_end


def _locate(step: dis.Instruction) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return the line and column at which an instruction's source starts, and those at which it ends."""
    span = step.positions or dis.Positions()
    start = (span.lineno or 0, span.col_offset or 0)
    end = (span.end_lineno or 0, span.end_col_offset or 0)
    return start, end
