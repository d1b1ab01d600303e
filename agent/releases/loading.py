"""Loads an installed release in the sandbox. Agents and `trial_load.py` share this code."""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from agent.egress.egress import Egress
from agent.performers.python import PythonPerformer
from agent.sandbox.confinement import Confinement
from agent.sandbox.quota import Quota
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.releases.manifest import Manifest
from hourglass.releases.sandbox_waiver import SandboxWaiver
from hourglass.releases.text import quoted


@asynccontextmanager
async def load_release(
    digest: bytes,
    manifest: Manifest,
    code: Path,
    packages: Path,
    environment: Mapping[str, str],
    quota: Quota,
    protected: tuple[Path, ...] = (),
    egress: Egress | None = None,
    waiver: SandboxWaiver | None = None,
) -> AsyncIterator[PythonPerformer]:
    """Start a confined process that can read the release's two folders, and stop it on exit.

    With a `waiver`, the process is not confined, and starts only if the waiver covers the release.

    Raises ConfigError if the workflows do not load, or compile to other definitions than the manifest's.
    """
    if waiver is not None:
        waiver.require_covers(digest)
    confinement = Confinement(
        (code,), (packages,), quota, protected, directory=code, is_waived=waiver is not None
    )
    async with PythonPerformer.start(
        manifest.specs(code),
        environment,
        confinement=confinement,
        release=digest,
        egress=egress,
        release_rules=manifest.applied_rules,
    ) as performer:
        differing = [
            entry.name
            for entry, spec in zip(manifest.workflows, performer.specs, strict=True)
            if entry.definition and performer.plain_definitions[spec] != bytes.fromhex(entry.definition)
        ]
        if not differing:
            performer.release_chains = manifest.chains
            yield performer
            return
    # Raised outside the performer's task group, which would wrap it in an exception group.
    raise ConfigError(
        Reason.INVALID_DEFINITION,
        f"{quoted(differing[0])} compiles to another definition than its author built: its declarations must not "
        "depend on environment variables or the machine.",
    )
