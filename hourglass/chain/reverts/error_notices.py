"""Explains custom errors with the notices in their NatSpec, which `make docs` copies to `error_notices.json`."""

from functools import cache
from importlib import resources

from hourglass.chain.encoding.codec import SELECTOR_BYTES
from hourglass.chain.reverts.eigenlayer_errors import ADVICE
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.reasons import Reason


def with_notice(error: RevertedError, data: bytes) -> RevertedError:
    """Make the notice of the error in `data` the advice, unless the error has a reason code of its own."""
    if error.reason is Reason.CALL_REFUSED:
        error.advice = find_notice(data) or error.advice
    return error


def find_notice(data: bytes) -> str | None:
    """Return the advice for revert data from a bundled contract or from EigenLayer, or None."""
    return _notices().get("0x" + data[:SELECTOR_BYTES].hex())


@cache
def _notices() -> dict[str, str]:
    bundled = dict(parse_json(resources.files("hourglass.chain").joinpath("error_notices.json").read_bytes()))
    return bundled | {
        "0x" + keccak(signature.encode())[:SELECTOR_BYTES].hex(): advice
        for signature, advice in ADVICE.items()
    }
