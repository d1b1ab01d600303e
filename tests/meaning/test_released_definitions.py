"""Generated workflows compile as they did in release 0.9.0, unless the build says that it corrects them."""

import json

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from meaning import sources
from meaning.comparison import build, following
from meaning.execution import OPERATOR_SET
from meaning.generators import any_workflows, ordinary_workflows
from meaning.test_known_cases import load
from meaning.test_waits import CALLS
from support.effort import EFFORT, share
from support.released_code import RELEASES, run_released, unpack_release

from hourglass.certificate.digests import definition_hash
from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.gate_checks import find_faults
from hourglass.workflow.conditions.stored_waits import WaitForm, wait_of
from hourglass.workflow.release import release_of, with_release
from hourglass.workflow.rules import Rules

VERSION_0_9 = next(commit for commit in RELEASES if commit.startswith("e86bcb3c"))
PROGRAM = """
import dataclasses, decimal, json, pathlib, sys, types
from hourglass.certificate.digests import definition_hash
from hourglass.errors import DefinitionError

Verdict = dataclasses.make_dataclass("Verdict", [("confidence", int)], frozen=True)
hashes = []
for source in json.loads(pathlib.Path(sys.argv[1]).read_text()):
    names = {name: getattr(hourglass, name) for name in hourglass.__all__} | {"__name__": "generated"}
    names.update(Decimal=decimal.Decimal, Verdict=Verdict, OPERATOR_SET=int(sys.argv[2]))
    names["SimpleNamespace"] = types.SimpleNamespace
    names["first"] = hourglass.reducer("first")(lambda results: 1)
    try:
        exec(source, names)
        hashes.append(definition_hash(names["flow"].compile()).hex())
    except DefinitionError:
        hashes.append(None)
print(json.dumps(hashes))
"""


READ_RELEASE = """
import sys, types
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.release import release_of

for metadata in sys.argv[1:]:
    phase = types.SimpleNamespace(phase_type=PhaseType.CONDITIONAL, metadata=bytes.fromhex(metadata))
    print(release_of(types.SimpleNamespace(phases=[phase])) is not None)
"""


def compile_today(source, rules):
    """Return the definition's hash, or None for a refusal, and whether the build is marked as a correction."""
    with following(rules):
        try:
            module, definition = build(source)
        except DefinitionError:
            return None, False
        return definition_hash(definition).hex(), module.flow._is_corrected


def had_lost_join(source):
    """Return True if release 0.9.0 skipped a phase wrongly, which could now deliver after a skipped observation."""
    with following(Rules.AS_PUBLISHED):
        faults = list(find_faults(build(source)[0].flow.phases, Rules.UNSTATED))
    with following(Rules.UNSTATED), pytest.raises(DefinitionError, match="it can deliver its result even if"):
        build(source)
    return any(fault.rule in ("never_runs", "ignores_skip") for fault in faults)


@pytest.mark.processes
def test_an_agent_of_0_9_0_takes_a_waiting_phase_for_a_release_that_it_lacks(tmp_path):
    """It would otherwise find the stored condition true, and sign what a gRPC performer returns."""
    with following(Rules.CHECKED):
        conditions = "at_time(5)", "delivered(expiring)", "PAID"
        flows = [load(f"act = when({each}, timeout=60)", helpers=CALLS).flow.compile() for each in conditions]
    waiting = [phase for flow in flows for phase in flow.phases if wait_of(phase)]
    assert [wait_of(phase).form for phase in waiting] == [
        WaitForm.OPEN_ENDED,
        WaitForm.PLACEHOLDER,
        WaitForm.BOOL,
    ]
    code, listed = unpack_release(VERSION_0_9, tmp_path), (phase.metadata.hex() for phase in waiting)
    assert run_released(code, READ_RELEASE, *listed).split() == ["True"] * 3
    for flow in flows:
        released = with_release(flow, b"r" * 32)
        assert (release_of(flow), release_of(released), with_release(released, None)) == (
            None,
            b"r" * 32,
            flow,
        )


@pytest.mark.processes
@pytest.mark.gate
@pytest.mark.timeout(300 + 3_600 * EFFORT)
def test_a_definition_of_0_9_0_changes_only_in_a_corrected_build(tmp_path):
    written = []

    @settings(max_examples=share(5_000), deadline=None, suppress_health_check=list(HealthCheck))
    @given(st.one_of(any_workflows(), ordinary_workflows().map(lambda drawn: drawn[0])))
    def collect(steps):
        written.append(sources.write(steps))

    collect()
    (listed := tmp_path / "sources.json").write_text(json.dumps(written))
    code = unpack_release(VERSION_0_9, tmp_path)
    released = json.loads(run_released(code, PROGRAM, listed, str(OPERATOR_SET.number)))
    assert sum(map(bool, released)) > len(written) // 4
    for source, earlier in zip(written, released, strict=True):
        if earlier is not None:
            assert compile_today(source, Rules.AS_PUBLISHED)[0] == earlier, source
        rebuilt, is_corrected = compile_today(source, Rules.UNSTATED)
        is_rightly_refused = rebuilt is None and earlier is not None and had_lost_join(source)
        assert is_corrected or rebuilt == earlier or is_rightly_refused, source
