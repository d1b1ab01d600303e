"""Builds and runs the project `value_uses`. It imports only what every release since 0.8.0 has, so each can run it."""

import asyncio
import json
import runpy
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from agent.performers.port import PerformerCall
from agent.releases.loading import load_release
from agent.sandbox.quota import Quota
from hourglass.errors import HandlerError
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import digest_of, open_bundle, unpack
from hourglass.testing.handlers import context_for
from hourglass.workflow.identifiers import ZERO_ADDRESS
from hourglass.workflow.phases import PhaseType


async def run_bundle(data: bytes, cases: list) -> list[str | None]:
    """Return the result that an agent's sandboxed process gives for each case, or None where the handler raises."""
    bundle = open_bundle(data, digest_of(data))
    with TemporaryDirectory() as parent:
        code, packages = Path(parent, "code"), Path(parent, "packages")
        unpack(bundle, code)
        await asyncio.to_thread(packages.mkdir)
        module = runpy.run_path(str(code / "workflow.py"))
        async with load_release(bundle.digest, bundle.manifest, code, packages, {}, Quota()) as performer:
            (definition,) = performer.definition_hashes
            results: list[str | None] = []
            for case in cases:
                reader = context_for(module["evaluate"], chain=module["STATE"]).chain
                phase = definition, bytes(32), 0, "evaluate", PhaseType.IMMEDIATE, b"", 1, 0
                call = PerformerCall(
                    *phase, json.dumps(case).encode(), (), None, ZERO_ADDRESS, 0, chain=reader
                )
                try:
                    results.append((await performer.perform(call, 60)).decode())
                except HandlerError:
                    results.append(None)
            return results


def main() -> None:
    """Build the project in the first argument, and run the cases in the second, which is a JSON file."""
    project, cases = map(Path, sys.argv[1:3])
    data = build_bundle(project).data
    results = asyncio.run(run_bundle(data, json.loads(cases.read_bytes())))
    cases.with_suffix(".out").write_text(json.dumps({"bundle": data.hex(), "results": results}))
