"""Finds out whether this process can start workers, by starting a worker that loads no workflow.

The probe takes the same path as every other worker, so it meets the same system call filters, limits and event loop.
It runs no author's code, so no release can make it fail.
"""

from agent.performers.python import PythonPerformer
from agent.sandbox.confinement import Confinement, MissingSandboxError
from hourglass.errors import ConfigError
from hourglass.reasons import Reason


async def probe_worker(confinement: Confinement | None) -> int:
    """Start and stop a worker. Return the Landlock ABI version that confined it, or 0 without a confinement.

    Raises:
        ConfigError: SANDBOX_UNAVAILABLE or WORKER_CANNOT_START, with the cause.
    """
    try:
        async with PythonPerformer.start((), {}, confinement=confinement) as performer:
            return performer.landlock_abi
    except ExceptionGroup as group:
        match group.exceptions:
            case [ConfigError(reason=Reason.SANDBOX_UNAVAILABLE) as error]:
                raise error from None
            case [ConfigError() as error]:
                raise ConfigError(Reason.WORKER_CANNOT_START, error.detail) from None
        raise


async def probe_sandbox() -> int:
    """Start a confined worker, and return the Landlock ABI version in use. Raises ConfigError."""
    return await probe_worker(Confinement())


async def find_missing_sandbox() -> str | None:
    """Return the cause if this system has no sandbox. Any other failure to start a worker returns None."""
    try:
        await probe_sandbox()
    except ConfigError as error:
        if isinstance(error, MissingSandboxError):
            return error.detail
    return None
