"""Container health check that queries a node's readiness: `python -IS probe.py [URL]`.

Exits with 0 if the node is ready. Otherwise it prints the failing checks and exits with 1. The probe runs every few
seconds with little CPU, so it imports only the standard library, not even its own package.
"""

import json
import sys
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlsplit

NODE = "http://127.0.0.1:9000"
READY = "/readyz"
TIMEOUT_S = 5.0
"""Request timeout, which is longer than the node's own timeout for its checks."""


def complaint(url: str = NODE) -> str | None:
    """Return a description of the node's problems, one line per failing check, or None if the node is healthy.

    If the URL has no path, `/readyz` is requested.
    """
    asked = urlsplit(url)
    if asked.scheme != "http" or asked.hostname is None:
        return f"Invalid URL {url}: expected an HTTP URL such as {NODE}."
    try:
        with closing(HTTPConnection(asked.hostname, asked.port, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", asked.path.rstrip("/") or READY)
            answer = connection.getresponse()
            body = answer.read()
    except (OSError, HTTPException, ValueError) as error:
        why = str(error) or type(error).__name__
        return (
            f"{url} is not responding: {why}. → Check that the node is running and that its settings have an "
            "`api` section."
        )
    return None if answer.status == 200 else _failing(body) or f"{url} returned HTTP status {answer.status}."


def _failing(body: bytes) -> str:
    try:
        checks = json.loads(body)["checks"]
        return "\n".join(f"{name}: {one['says']}" for name, one in checks.items() if not one["passes"])
    except (ValueError, KeyError, TypeError, AttributeError):
        return ""


def main() -> int:
    """Run the probe, print any problems to stderr, and return the exit code."""
    wrong = complaint(*sys.argv[1:2])
    if wrong is not None:
        sys.stderr.write(wrong + "\n")
    return int(wrong is not None)


if __name__ == "__main__":
    sys.exit(main())
