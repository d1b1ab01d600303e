"""Every decoder of what somebody else wrote, given thousands of nearly valid inputs: a value, or a typed refusal."""

from pathlib import Path

import pytest
from fuzzing.__main__ import reported
from fuzzing.changes import some_bytes
from fuzzing.engine import MAX_INPUT_BYTES, Finding, HungError, Target, fuzz
from fuzzing.forms import Form
from fuzzing.targets import TARGETS
from support.effort import EFFORT

CPU_S = 4 * EFFORT
"""For each target. `python -m fuzzing` gives a minute and a million inputs to each."""
FINDINGS = Path(__file__).parents[2] / "fuzz-findings"


@pytest.mark.timeout(0)
@pytest.mark.parametrize("name", TARGETS)
def test_fuzzed_input_violates_no_decoder_invariant(name: str) -> None:
    try:
        tally = fuzz(TARGETS[name], seed=0, cpu_s=CPU_S)
    except Finding as finding:
        pytest.fail(reported(finding, FINDINGS), pytrace=False)
    assert tally.accepted > tally.inputs / 100, "hardly any input is accepted: the changes are too coarse"


@pytest.mark.parametrize("error", [MemoryError, HungError, None])
def test_an_input_without_end_is_left_out_and_the_others_still_come(
    error: type[BaseException] | None,
) -> None:
    written = 0

    def write(tree: bytes) -> bytes:
        nonlocal written
        written += 1
        if written % 3:
            return tree
        if error is not None:
            raise error
        return bytes(MAX_INPUT_BYTES + 1)

    def decode(data: bytes) -> str:
        assert len(data) <= MAX_INPUT_BYTES
        return data.hex()

    target = Target("any", decode, (), Form(bytes, write, some_bytes), (b"a sample",))
    assert fuzz(target, seed=0, inputs=100).inputs >= 100
