"""Reads nodes' status APIs: a node's health, and an aggregator's records of an execution."""

import json
from typing import Any

from hourglass.runtime.http_fetch import Request, fetch
from hourglass.workflow.identifiers import ExecutionId

API_TIMEOUT_S = 2.0
"""How long a node may say nothing. A whole answer may take five times as long."""


def request(url: str, token: str) -> Request:
    """A request to an aggregator."""
    return Request(url, headers={"Authorization": f"Bearer {token}"} if token else {})


def ask_phases(url: str, execution_id: ExecutionId, token: str) -> list[dict[str, Any]] | None:
    """An aggregator's records of the execution's phases; None if it does not answer."""
    return ask_records("phases", url, execution_id, token)


def ask_approvals(url: str, execution_id: ExecutionId, token: str) -> list[dict[str, Any]]:
    """The approvals that were handed in to an aggregator for the execution; empty if it does not answer."""
    return ask_records("approvals", url, execution_id, token) or []


def send_approval(url: str, execution_id: ExecutionId, phase: int, approval: bytes, token: str) -> str:
    """Hand an approval in to an aggregator. Returns why it was not taken; empty if it was."""
    asked = request(f"{url}/executions/0x{execution_id.hex()}/approvals", token)
    asked.data = json.dumps({"phase": phase, "approval": "0x" + approval.hex()}).encode("ascii")
    try:
        answer = json.loads(fetch(asked, API_TIMEOUT_S, 5 * API_TIMEOUT_S, any_status=True))
    except (OSError, ValueError, RecursionError) as error:
        return f"no answer that can be read: {type(error).__name__}"
    match answer:
        case {"signer": str()}:
            return ""
        case {"detail": str(detail)}:
            return detail
        case _:
            return "it does not take approvals"


def ask_status(url: str, token: str = "") -> dict[str, Any] | None:
    """A node's status; None if it does not answer."""
    return _get(f"{url}/status", token) or None


def ask_readiness(url: str, token: str = "") -> dict[str, dict[str, Any]]:
    """The result of each of a node's checks, also if it is not ready; empty if it does not answer."""
    checks = _get(f"{url}/readyz", token, any_status=True).get("checks")
    return checks if isinstance(checks, dict) else {}


def ask_records(kind: str, url: str, execution_id: ExecutionId, token: str) -> list[dict[str, Any]] | None:
    """Return one section of an aggregator's records of the execution, or None if it does not respond."""
    known = _get(f"{url}/executions/0x{execution_id.hex()}", token).get(kind)
    return known if isinstance(known, list) else None


def _get(url: str, token: str, any_status: bool = False) -> dict[str, Any]:
    try:
        answer = json.loads(fetch(request(url, token), API_TIMEOUT_S, 5 * API_TIMEOUT_S, any_status))
    except (OSError, ValueError, RecursionError):
        return {}  # no node answers there
    return answer if isinstance(answer, dict) else {}
