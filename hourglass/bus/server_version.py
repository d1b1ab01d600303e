"""Compares a NATS server's version with the tested one."""

from typing import Any

TESTED_VERSION = (2, 15, 1)
"""The version in `requirements/run.txt`. CVE-2026-33218 and CVE-2026-33249, among others, affect earlier servers."""
_TESTED = ".".join(map(str, TESTED_VERSION))
UPGRADE_ADVICE = (
    f"Ask the bus administrator to run NATS {_TESTED} or later (the manual's page operators/secure-the-bus)."
)


def describe_outdated(server: Any) -> str | None:
    """Return a warning unless a client's `connected_server_version` is at least the tested version."""
    try:
        version = server.major, server.minor, server.patch
    except ValueError:
        return "The bus server does not report a valid version."
    if version >= TESTED_VERSION:
        return None
    return (
        f"The bus runs NATS {'.'.join(map(str, version))}, which is older than the tested {_TESTED} and may have "
        "published security flaws."
    )
