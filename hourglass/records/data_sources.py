"""Recognizes the exceptions of a handler that its data source caused, and that no change to its code would prevent."""

import re

HOST = r"(?P<host>[A-Za-z0-9._:-]{1,253})"
RETRY = "Check that API, or read a second one as a fallback."
DIAGNOSES = {
    rf"The request to {HOST} took over (?P<cause>[0-9.e+-]{{1,9}}) s": "{host} did not respond within {cause} s. "
    f"{RETRY} A request's own `timeout` and the operators' `egress.timeout_s` limit the wait.",
    rf"ConnectError: {HOST}: (?P<cause>the [A-Za-z ]{{1,40}})\.": "{host} is unreachable: {cause}. " + RETRY,
    rf"ReadError: {HOST} sent no valid response": "{host} sent no valid response. " + RETRY,
    rf"error '(?P<cause>429|5[0-9][0-9])[^']*' for url 'https?://{HOST}": "{host} responded with HTTP {cause}. "
    + RETRY,
}
"""The advice for each message of the agent's gateway, and of httpx's `raise_for_status`."""


def advise_on_data_source(exception: str) -> str:
    """Return the advice for an exception's untrusted text, or "" if no data source caused it."""
    for pattern, advice in DIAGNOSES.items():
        if match := re.search(pattern, exception):
            return advice.format_map(match.groupdict())
    return ""
