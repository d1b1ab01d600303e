"""A container health check that asks a node whether it is ready: `python -IS probe.py [URL]`.

The script exits with 0 if the node is ready. Otherwise it prints the failing checks and exits with 1.

The script runs every few seconds and must use little CPU. It therefore imports only the standard library.
"""

import json
import sys
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlsplit

DEFAULT_URL = "http://127.0.0.1:9000"
READY_PATH = "/readyz"
TIMEOUT_S = 5.0
"""Seconds to wait for the node's response. This is longer than the node waits for its own readiness checks."""


def check_node(url: str = DEFAULT_URL) -> str | None:
    """Return a description of the node's problems, one line per failing check, or None if the node is healthy.

    If the URL has no path, `/readyz` is requested.
    """
    return examine_node(url)[0]


def examine_node(url: str) -> tuple[str | None, list[str]]:
    """Return the result of `check_node`, and the node's warnings. A node with warnings can still be ready."""
    parts = urlsplit(url)
    if parts.scheme != "http" or parts.hostname is None:
        return f"Invalid URL {url}: expected an HTTP URL such as {DEFAULT_URL}.", []
    try:
        with closing(HTTPConnection(parts.hostname, parts.port, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", parts.path.rstrip("/") or READY_PATH)
            response = connection.getresponse()
            body = response.read()
    except (OSError, HTTPException, ValueError) as error:
        cause = str(error) or type(error).__name__
        return (
            f"{url} is not responding: {cause}. → Check that the node is running and that its settings have an "
            "`api` section."
        ), []
    problem = _format_failing_checks(body) or f"{url} returned HTTP status {response.status}."
    return None if response.status == 200 else problem, _format_warnings(body)


def _format_warnings(body: bytes) -> list[str]:
    try:
        return [f"{warning['reason']}: {warning['says']}" for warning in json.loads(body)["warnings"]]
    except ValueError, KeyError, TypeError:
        return []


def _format_failing_checks(body: bytes) -> str:
    try:
        checks = json.loads(body)["checks"]
        return "\n".join(f"{name}: {check['says']}" for name, check in checks.items() if not check["passes"])
    except ValueError, KeyError, TypeError, AttributeError:
        return ""


def main() -> int:
    """Run the probe, print any problems to stderr, and return the exit code."""
    problems = check_node(*sys.argv[1:2])
    if problems is not None:
        sys.stderr.write(problems + "\n")
    return int(problems is not None)


if __name__ == "__main__":
    sys.exit(main())
