"""Loads an unpacked bundle in the sandbox, as an agent would: `python -m agent.releases.trial_load OPTIONS`.

`hourglass release build` and `publish` start this program, so that the library needs no import of the agent. The
manifest is on standard input. Standard output is one JSON value: the failure, "" if the bundle loads, or null if this
machine has no sandbox.
"""

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

import structlog

from agent.releases.loading import load_release
from agent.sandbox.quota import Quota
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.releases.manifest import Manifest


async def find_failure(manifest: Manifest, options: dict[str, Any]) -> str | None:
    """Start and stop the release's process with an operator's default quota."""
    digest = bytes.fromhex(options["digest"])
    code = Path(options["code"])
    packages = Path(options["packages"])
    try:
        try:
            async with load_release(digest, manifest, code, packages, options["environment"], Quota()):
                return ""
        except ExceptionGroup as group:
            raise group.exceptions[0] from None
    except ConfigError as error:
        return None if error.reason is Reason.SANDBOX_UNAVAILABLE else error.detail


if __name__ == "__main__":
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    failure = asyncio.run(find_failure(Manifest.decode(sys.stdin.buffer.read()), parse_json(sys.argv[1])))
    json.dump(failure, sys.stdout)
