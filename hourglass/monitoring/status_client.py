"""HTTP client for the status API of a node: its health, and an aggregator's records of an execution."""

import json
from collections.abc import Iterable
from typing import Any

from hourglass.common.bounded_json import parse_json
from hourglass.runtime.http_fetch import FetchRequest, fetch
from hourglass.workflow.identifiers import ExecutionId

API_TIMEOUT_S = 2.0
"""Socket timeout for status requests. The complete response may take up to five times as long."""
NAMES_TIMEOUT_S = 1.5
"""The time limit for names, which a command can do without."""


def build_request(url: str, token: str) -> FetchRequest:
    """Build an HTTP request, with a bearer token if `token` is not empty."""
    return FetchRequest(url, headers={"Authorization": f"Bearer {token}"} if token else {})


def fetch_names(url: str, execution_id: ExecutionId, token: str) -> object:
    """Fetch the unchecked names of an execution's release, or None."""
    request = build_request(f"{url}/executions/0x{execution_id.hex()}", token)
    try:
        return parse_json(fetch(request, NAMES_TIMEOUT_S, NAMES_TIMEOUT_S))["names"]
    except OSError, ValueError, RecursionError, LookupError, TypeError:
        return None


def send_approval(url: str, execution_id: ExecutionId, phase: int, approval: bytes, token: str) -> str:
    """Submit an approval to an aggregator. Return an error message, or an empty string on success."""
    http_request = build_request(f"{url}/executions/0x{execution_id.hex()}/approvals", token)
    http_request.data = json.dumps({"phase": phase, "approval": "0x" + approval.hex()}).encode("ascii")
    try:
        response = parse_json(fetch(http_request, API_TIMEOUT_S, 5 * API_TIMEOUT_S, any_status=True))
    except (OSError, ValueError, RecursionError) as error:
        return f"no valid response: {type(error).__name__}"
    match response:
        case {"signer": str()}:
            return ""
        case {"detail": str(detail)}:
            return detail
        case _:
            return "the node does not accept approvals"


def fetch_status(url: str, token: str = "") -> dict[str, Any] | None:
    """Fetch a node's status. Return None if the node does not respond."""
    return _get_json(f"{url}/status", token) or None


def fetch_progress(url: str, executions: Iterable[ExecutionId]) -> dict[str, Any]:
    """Fetch an aggregator's report on the executions' open phases. Return an empty dict if it does not respond."""
    query = "&".join(f"execution=0x{execution.hex()}" for execution in executions)
    return _get_json(f"{url}/progress?{query}", "", is_slow=True)


def fetch_readiness(url: str, token: str = "") -> dict[str, dict[str, Any]]:
    """Fetch the result of each of a node's readiness checks. Return an empty dict if the node does not respond."""
    checks = _get_json(f"{url}/readyz", token, any_status=True).get("checks")
    return checks if isinstance(checks, dict) else {}


def fetch_warnings(url: str) -> list[dict[str, Any]]:
    """Fetch the problems that leave a node ready. Return an empty list if the node does not respond."""
    warnings = _get_json(f"{url}/readyz", "", any_status=True).get("warnings")
    return warnings if isinstance(warnings, list) else []


def fetch_records(
    kind: str, url: str, execution_id: ExecutionId, token: str, *, is_slow: bool = False
) -> list[dict[str, Any]] | None:
    """Return one section of an aggregator's records of the execution, or None if it does not respond.

    With `is_slow`, an aggregator that has accepted the connection may use the whole time limit to build its response.
    """
    records = _get_json(f"{url}/executions/0x{execution_id.hex()}", token, is_slow=is_slow).get(kind)
    return records if isinstance(records, list) else None


def _get_json(url: str, token: str, any_status: bool = False, *, is_slow: bool = False) -> dict[str, Any]:
    try:
        request = build_request(url, token)
        response = parse_json(fetch(request, API_TIMEOUT_S, 5 * API_TIMEOUT_S, any_status, is_slow=is_slow))
    except OSError, ValueError, RecursionError:
        return {}  # no valid response
    return response if isinstance(response, dict) else {}
