"""Runs a module's `case_` functions as the handler of a confined release."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from support.cases.performer_work import phase
from support.effort import PATIENCE
from support.system_tools import unavailable

from agent.egress.egress import Egress
from agent.performers.probe import probe_sandbox
from agent.performers.python import PythonPerformer
from agent.sandbox.confinement import Confinement
from agent.sandbox.quota import Quota
from hourglass.errors import ConfigError, HandlerError

WORKFLOW = """
from hourglass import Context, Workflow

service = Workflow("cases")

@service.immediate(operator_set=1, threshold="67%", timeout=60)
async def act(ctx: Context) -> bytes:
    name, url = ctx.payload.decode().split(" ")
    return str(await globals()["case_" + name](ctx, url)).encode()
"""


@asynccontextmanager
async def confined_cases(
    folder: Path, source: str, packages: tuple[Path, ...] = (), egress: Egress | None = None
) -> AsyncIterator[Callable[[str, str], Awaitable[str]]]:
    """Yield a function that takes a case's name and a URL, and returns the case's value or its error's detail."""
    try:
        await probe_sandbox()
    except ConfigError as error:
        unavailable(f"needs the sandbox: {error.detail}")
    await asyncio.to_thread(folder.mkdir, exist_ok=True)
    (folder / "workflow.py").write_text(WORKFLOW + source)
    confinement = Confinement((folder,), packages, Quota(), (), folder)
    async with PythonPerformer.start(
        ["workflow.py"], {}, confinement=confinement, release=bytes(range(32)), egress=egress
    ) as performer:
        (definition,) = performer.definition_hashes

        async def run(name: str, url: str) -> str:
            call = phase(definition_hash=definition, payload=f"{name} {url}".encode())
            try:
                return (await performer.perform(call, 60 * PATIENCE)).decode()
            except HandlerError as error:
                return error.detail

        yield run
