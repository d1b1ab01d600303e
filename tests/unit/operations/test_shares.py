"""What keeps the share of one phase back keeps back no other's."""

from typing import Any, cast

import pytest
from support import samples

from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.shares import PhaseShares, Share
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import PhaseIndex


class Vault:
    """Whose first phase can't be asked about."""

    def __init__(self, reason: Reason) -> None:
        self.reason = reason

    async def reward_pool(self, _execution: bytes, phase: PhaseIndex) -> None:
        if phase == 0:
            raise ChainError(self.reason, "Its root is disabled.")


def claims(reason: Reason) -> PhaseShares:
    return PhaseShares(cast(Any, Vault(reason)), samples.SLOT.execution_id, samples.OPERATORS[0])


async def test_phase_with_a_missing_table_is_reported_and_the_next_is_processed() -> None:
    about = claims(Reason.TABLE_UNAVAILABLE)
    first, second = await about.read(PhaseIndex(0)), await about.read(PhaseIndex(1))
    assert (first.call, first.is_declined) == (None, True)
    assert "Its root is disabled." in first.outcome
    assert second == Share("not settled: the phase has not completed, or nothing was paid for it")


async def test_a_chain_that_does_not_answer_ends_it_at_once() -> None:
    with pytest.raises(ChainError):
        await claims(Reason.CHAIN_UNREACHABLE).read(PhaseIndex(0))
