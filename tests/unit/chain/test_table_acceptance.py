"""Aggregators apply a guarded feed's rule for operator tables, so that they replace the streams that it rejects."""

from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest

from hourglass.chain.endpoints.followed_state import FollowedState
from hourglass.chain.tables import acceptance
from hourglass.chain.tables.acceptance import TableChecker, TableId
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

VERIFIER, GUARD = Address(b"\1" * 20), Address(b"\2" * 20)
TABLE = TableId(OperatorSetId(Address(b"\3" * 20), 1), ReferenceTimestamp(100))


@dataclass
class Views:
    resumed_at: int
    latest_table: int
    chain_id: int = 1
    followed: FollowedState = field(default_factory=FollowedState)

    async def head(self) -> Any:
        return SimpleNamespace(timestamp=400)

    async def is_own_verifier(self, _verifier: Address) -> bool:
        return False

    async def view(self, _contract: object, _to: Address, function: str, *_: object) -> tuple[Any]:
        values = {
            "resumedAt": self.resumed_at,
            "latestReferenceTimestamp": self.latest_table,
            "maxOperatorTableStaleness": 0,
        }
        return ([1] if function == "getTotalStakeWeights" else values[function],)


@pytest.mark.parametrize(
    ("resumed_at", "latest_table", "guard", "is_accepted"),
    [
        (0, 200, GUARD, True),
        (99, 200, GUARD, True),
        (100, 200, GUARD, False),
        (300, 200, GUARD, False),
        (300, 100, GUARD, True),
        (300, 200, None, True),
    ],
)
async def test_a_table_from_before_a_resume_counts_only_while_it_is_the_latest(
    resumed_at: int,
    latest_table: int,
    guard: Address | None,
    is_accepted: bool,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(acceptance, "read_table_updater", AsyncMock(return_value=VERIFIER))
    monkeypatch.setattr(acceptance, "read_validity_from_updater", AsyncMock(return_value=True))
    chain = cast("Any", Views(resumed_at, latest_table))
    assert await TableChecker().accepts(chain, TABLE, VERIFIER, guard) is is_accepted
