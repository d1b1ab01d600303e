"""Prepares a local network or a rehearsal for releases on a system without the sandbox."""

from agent.performers.probe import find_missing_sandbox
from hourglass.cli.common.screen import err
from hourglass.releases.sandbox_waiver import create_waiver


async def waive_missing_sandbox() -> None:
    """If this system has no sandbox, let local agents run the user's own releases unconfined, and print a warning."""
    if cause := await find_missing_sandbox():
        create_waiver()
        err.print(
            "Warning: this system has no sandbox, so local operators run the releases that you publish here "
            "unconfined. A release and its dependencies can use your files and your network. Operators on a real "
            f"network always confine releases. {cause}",
            style="yellow",
        )
