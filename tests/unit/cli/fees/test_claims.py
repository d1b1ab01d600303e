"""What keeps the share of one phase back keeps back no other's."""

from typing import Any, cast

import pytest
import samples

from hourglass.cli.fees.claims import ClaimResult, FeeClaimer
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import PhaseIndex


class Vault:
    """Whose first phase can't be asked about."""

    def __init__(self, reason: Reason) -> None:
        self.reason = reason

    async def reward_pool(self, _execution: bytes, phase: PhaseIndex) -> None:
        if phase == 0:
            raise ChainError(self.reason, "Its root is disabled.")


def claims(reason: Reason) -> FeeClaimer:
    nobody = cast(Any, None)
    return FeeClaimer(nobody, cast(Any, Vault(reason)), samples.SLOT.execution_id, samples.OPERATORS[0])


async def test_a_phase_whose_table_is_gone_says_so_and_the_next_one_is_looked_at() -> None:
    about = claims(Reason.TABLE_UNAVAILABLE)
    first, second = await about.claim(PhaseIndex(0)), await about.claim(PhaseIndex(1))
    assert (first.claimed, first.outcome.startswith("not claimed: ")) == (False, True)
    assert "Its root is disabled." in first.outcome
    assert second == ClaimResult(
        False, "", "not settled: the phase has not completed, or nothing was paid for it"
    )


async def test_a_chain_that_does_not_answer_ends_it_at_once() -> None:
    with pytest.raises(ChainError):
        await claims(Reason.CHAIN_UNREACHABLE).claim(PhaseIndex(0))
