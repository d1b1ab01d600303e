"""Lists the bytecode instructions that an author wrote, without those that the compiler adds to optimize them.

Every analysis of an author's bytecode starts here, so that a new Python's optimizations are handled in one place.
"""

import dis
from collections.abc import Sequence
from itertools import dropwhile
from types import CodeType

FILLERS = ("EXTENDED_ARG", "NOP", "NOT_TAKEN", "PUSH_NULL")
BUILTIN_TEST = ("COPY", "LOAD_COMMON_CONSTANT", "IS_OP", "POP_JUMP_IF_FALSE")
"""The test that precedes a generator in `all`, `any` or `tuple`. It jumps over an inlined copy of the call."""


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


def _is_builtin_test(steps: Sequence[dis.Instruction]) -> bool:
    return tuple(step.opname for step in steps) == BUILTIN_TEST
