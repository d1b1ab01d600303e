"""Explains custom errors with the notices in their NatSpec, which `make docs` copies to `error_notices.json`."""

import json
from functools import cache
from importlib import resources

from hourglass.chain.codec import SELECTOR_BYTES
from hourglass.errors import RevertedError
from hourglass.reasons import Reason


def with_notice(error: RevertedError, data: bytes) -> RevertedError:
    """Make the notice of the error in `data` the advice, unless the error has a reason code of its own."""
    if error.reason is Reason.CALL_REFUSED:
        error.advice = _notices().get("0x" + data[:SELECTOR_BYTES].hex(), error.advice)
    return error


@cache
def _notices() -> dict[str, str]:
    return dict(json.loads(resources.files("hourglass.chain").joinpath("error_notices.json").read_bytes()))
