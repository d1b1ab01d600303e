"""Reads a running agent's releases through its status API, which needs no settings file and no key."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from agent.releases.port import ReleaseReport
from hourglass.chain.contracts.releases import Announcement
from hourglass.errors import ConfigError
from hourglass.releases.bundle import Bundle, open_bundle, parse_digest
from hourglass.runtime.http_fetch import Request, fetch
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, ChainTime
from messages.releases import ReleaseState, ReleaseStatus

SILENCE_TIMEOUT_S, TOTAL_TIMEOUT_S = 30.0, 90.0


@dataclass(frozen=True, slots=True)
class RemoteAgent:
    """A client for one agent's status API. All methods block."""

    url: str

    def releases(self) -> list[ReleaseReport]:
        """Return the agent's releases, each creator's oldest first. Raises ConfigError."""
        try:
            rows = json.loads(self._get("/status"))["releases"]
            announced = {(row["creator"], row["digest"]): _parse_announcement(row) for row in rows}
            return [
                ReleaseReport(
                    announced[row["creator"], row["digest"]],
                    ReleaseState(ReleaseStatus(row["state"]), str(row["detail"]), row["until"]),
                    announced.get((row["creator"], row["compared_with"])),
                    str(row["decision"] or ""),
                    int(row["decided_at"] or 0),
                )
                for row in reversed(rows)
            ]
        except OSError as error:
            raise invalid_config_error(
                f"--url: cannot read the agent's status: {error}. Give the address of its `api` setting, such as "
                "http://127.0.0.1:9000."
            ) from None
        except (ValueError, TypeError, KeyError, RecursionError):
            raise invalid_config_error(
                "--url: the response is not the status of an agent, or that agent has version 0.6.0 or earlier."
            ) from None

    def bundle(self, announcement: Announcement) -> Bundle:
        """Download a bundle and check its digest. Raises ConfigError or ReleaseError."""
        digest = f"0x{announcement.digest.hex()}"
        try:
            data = self._get(f"/releases/{announcement.creator}/{digest}")
        except OSError as error:
            raise invalid_config_error(
                f"The agent did not send the bundle of {digest}: {error}. It may not have downloaded the bundle yet. "
                "`hourglass agent releases` shows a failed download."
            ) from None
        return open_bundle(data, announcement.digest)

    def bundle_if_available(self, announcement: Announcement | None) -> Bundle | None:
        """Return the bundle, or None if the agent does not send it. Raises ReleaseError for the wrong bytes."""
        try:
            return None if announcement is None else self.bundle(announcement)
        except ConfigError:
            return None

    def _get(self, path: str) -> bytes:
        return fetch(Request(self.url.rstrip("/") + path), SILENCE_TIMEOUT_S, TOTAL_TIMEOUT_S)


def _parse_announcement(row: Mapping[str, Any]) -> Announcement:
    """Return the announcement without its size and mirrors, which the status omits."""
    creator, digest = Address.parse(row["creator"]), parse_digest(row["digest"])
    return Announcement(creator, str(row["project"]), digest, 0, (), ChainTime(int(row["announced_at"])))
