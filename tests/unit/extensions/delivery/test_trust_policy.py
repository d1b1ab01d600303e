"""The decisions that the client of a trust policy makes itself."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, cast

import pytest

from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.workflow.identifiers import Address

CURRENT, PENDING = b"\x01" * 32, b"\x02" * 32
NOW, ADMITTED_AT = 1_000, 2_000


@dataclass
class Endpoint:
    """Serves a policy that trusts PENDING as a predecessor until `retired_at`, and admits it again later."""

    retired_at: int
    overrides_time: bool

    async def request(self, method: str, call: Any, block: str, state: Any, overrides: Any) -> str:
        now = int(overrides["time"], 16) if self.overrides_time else NOW
        if call["data"] == "0x" + load_contract("TrustPolicy").encode_call("current").hex():
            return "0x" + (PENDING if now >= ADMITTED_AT else CURRENT).hex()
        return f"0x{now < self.retired_at or now >= ADMITTED_AT:064x}"


@pytest.mark.parametrize(
    ("endpoint", "expected"),
    [
        (Endpoint(ADMITTED_AT, overrides_time=True), True),
        (Endpoint(ADMITTED_AT - 1, overrides_time=True), False),
        (Endpoint(ADMITTED_AT - 1, overrides_time=False), False),
    ],
)
async def test_pending_definition_is_trusted_throughout_only_if_the_endpoint_proves_it(
    endpoint: Endpoint, expected: bool
) -> None:
    policy = TrustPolicy(cast(Any, SimpleNamespace(rpc=endpoint)), Address(b"\x03" * 20))
    assert await policy.is_trusted_throughout(PENDING, ADMITTED_AT) is expected
