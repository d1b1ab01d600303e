"""Builds and runs the project `earlier_faults`. It imports only what release 0.9.0 has, so that release can run it."""

import asyncio
import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from agent.performers.port import PerformerCall
from agent.releases.loading import load_release
from agent.sandbox.quota import Quota
from hourglass.certificate.digests import definition_hash
from hourglass.errors import HandlerError
from hourglass.project.workflow_files import load_workflow
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import digest_of, open_bundle, unpack
from hourglass.workflow.conditions.trigger_conditions import Always, is_dynamic
from hourglass.workflow.conditions.trigger_encoding import decode, with_computed
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.identifiers import ZERO_ADDRESS
from hourglass.workflow.release import with_release

VALUES = 5, 50, 500, 2**255 - 1


async def run_bundle(data: bytes, definition, values) -> list[list[str]]:
    """Return the phases that run for each value. An agent's sandboxed process must load this definition."""
    bundle = open_bundle(data, digest_of(data))
    registered = definition_hash(with_release(definition, bundle.digest))
    with TemporaryDirectory() as parent:
        code, packages = Path(parent, "code"), Path(parent, "packages")
        unpack(bundle, code)
        await asyncio.to_thread(packages.mkdir)
        async with load_release(bundle.digest, bundle.manifest, code, packages, {}, Quota()) as performer:
            assert performer.definition_hashes == {registered}
            return [await _execute(performer, registered, definition, value) for value in values]


async def _execute(performer, registered: bytes, definition, value: int) -> list[str]:
    results: dict[int, bytes] = {}
    for index, phase in enumerate(definition.phases):
        inputs = tuple((each, results.get(each)) for each in phase.dependencies)
        slot = registered, bytes(32), index, phase.name, phase.phase_type, phase.metadata, 1, 0
        call = PerformerCall(*slot, str(value).encode(), inputs, None, ZERO_ADDRESS, 0)
        condition = (
            decode(phase.trigger_condition, phase.dependencies) if phase.trigger_condition else Always()
        )
        if is_dynamic(condition):
            try:
                condition = with_computed(condition, await performer.compute_condition(call, 60))
            except HandlerError:
                continue  # The branch is skipped at its deadline.
        if evaluate_from_results(condition, inputs):
            results[index] = await performer.perform(call, 60)
    return [definition.phases[index].name for index in results]


def values_for(name: str) -> tuple[int, ...]:
    return (*VALUES, 2**256 - 1) if name == "signed" else VALUES


def main() -> None:
    """Build and run each named workflow of the project in the first argument, and print the outcomes as JSON."""
    project, outcomes = Path(sys.argv[1]), {}
    for name in sys.argv[2:]:
        data = build_bundle(project, [f"{name}.py"]).data
        definition = load_workflow(str(project / f"{name}.py")).compile()
        outcomes[name] = data.hex(), asyncio.run(run_bundle(data, definition, values_for(name)))
    sys.stdout.write(json.dumps(outcomes))
