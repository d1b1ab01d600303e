"""Every parser of an author's URL returns a value or a typed error. These tests open no socket."""

from collections.abc import Callable
from random import Random

import pytest

from agent.egress.requests import parse_request
from hourglass.errors import HourglassError
from hourglass.operations.releases.publishing import check_mirrors
from hourglass.runtime.address_guard import AddressGuard, parse_private_host

PIECES = [
    *"[[]]@@::/?#%.\\-é℀\ud800",
    "[]",
    "[::]",
    "::1",
    "a.example",
    "xn--",
    "%zz",
    "443",
    "99999",
    "v1.",
    "a" * 64,
]
GUARD = AddressGuard()
PARSERS: dict[str, Callable[[str], object]] = {
    "guard": lambda text: GUARD.check_url(f"https://{text}"),
    "request": lambda text: parse_request(["GET", f"https://{text}", [], b"", None, None], GUARD, 1),
    "mirror": lambda text: check_mirrors([f"https://{text}"]),
    "private_host": parse_private_host,
}


@pytest.mark.parametrize("parser", PARSERS)
def test_malformed_url_is_a_typed_error(parser: str) -> None:
    random = Random(0)
    texts = ["".join(random.choices(PIECES, k=random.randint(1, 6))) for _ in range(10_000)]
    refused = set()
    for text in ("[]@/", "[::]@", "a.example", *texts):
        try:
            PARSERS[parser](text)
        except HourglassError:
            refused.add(text)
    assert {"[]@/", "[::]@"} <= refused
    assert "a.example" not in refused
