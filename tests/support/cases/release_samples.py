"""Builds small releases whose handlers return the release's name."""

from hourglass.certificate.digests import definition_hash
from hourglass.releases.bundle import Bundle, pack_bundle
from hourglass.releases.manifest import Dependency, Manifest, WorkflowEntry
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.release import with_release

SOURCE = """\
import asyncio

from hourglass import Context, Workflow

workflow = Workflow("sample", hosts={hosts!r}, secrets={secrets!r})


@workflow.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def work(ctx: Context) -> bytes:
    await asyncio.sleep(3600 if ctx.payload == b"hang" else 0)
    return {result}
"""


def source(result: str, hosts: tuple[str, ...] = (), secrets: tuple[str, ...] = ()) -> str:
    """Return a workflow whose handler returns this expression."""
    return SOURCE.format(result=result, hosts=list(hosts), secrets=list(secrets))


def release(
    name: str,
    hosts: tuple[str, ...] = (),
    secrets: tuple[str, ...] = (),
    dependencies: tuple[Dependency, ...] = (),
    code: str | None = None,
) -> Bundle:
    """Return a bundle whose handler returns `name`, unless `code` replaces the workflow."""
    manifest = Manifest((WorkflowEntry("sample", "workflow.py"),), hosts, secrets, dependencies)
    return pack_bundle(
        manifest, {"workflow.py": (code or source(repr(name.encode()), hosts, secrets)).encode()}
    )


def definition(bundle: Bundle | None) -> WorkflowDefinition:
    """Return the sample workflow's definition for a release, or for a local file."""
    names: dict = {}
    exec(source("b''"), names)
    return with_release(names["workflow"].compile(), bundle and bundle.digest)


def hash_of(bundle: Bundle) -> bytes:
    """Return the definition hash of the sample workflow in this release."""
    return definition_hash(definition(bundle))
