"""An operator serves a stream only if the workflow's creator sponsors the account that started it."""

import asyncio
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.reading.causes import CauseChecks
from agent.rules.checks import Rejection
from agent.verification.pipeline import ExecutionOrigin
from hourglass.certificate.slots import ContractKind
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId

CREATOR, STARTER = Address(b"\1" * 20), Address(b"\2" * 20)


@dataclass
class Chain:
    """Serves an execution that STARTER started, and answers for the authorization contracts too."""

    is_sponsored: bool
    accounts: object = "deployed"
    owner: Address = STARTER
    checks: int = 0

    async def execution(self, _: ExecutionId) -> Any:
        return SimpleNamespace(workflow_id=bytes(32), initiator=STARTER, payload=b"")

    async def workflow(self, _: bytes) -> Any:
        return SimpleNamespace(creator=CREATOR)

    async def owner_of(self, _: Address) -> Address:
        self.checks += 1
        await asyncio.sleep(0)
        return self.owner

    async def has_authorized_any(self, creator: Address, *_: Address) -> bool:
        assert creator == CREATOR
        return self.is_sponsored


def origin_at(block: int, is_stream: bool = True) -> ExecutionOrigin:
    head = BlockNumber(block), ChainTime(12 * block)
    return ExecutionOrigin(ContractKind.PHASE, ExecutionId(bytes(32)), head, b"", is_stream)


def checks_on(chain: Chain) -> CauseChecks:
    return CauseChecks(cast(Any, chain), cast(Any, chain), confirmations=0)


@pytest.mark.parametrize("is_stream", [True, False])
async def test_unsponsored_start_is_rejected_only_for_a_stream(is_stream: bool) -> None:
    verdict = await checks_on(Chain(is_sponsored=False)).check(origin_at(1, is_stream))
    reason = verdict.reason if isinstance(verdict, Rejection) else verdict
    assert reason is (Reason.START_UNAUTHORIZED if is_stream else None)


async def test_withdrawn_sponsorship_stops_a_stream_at_the_next_block() -> None:
    checks = checks_on(chain := Chain(is_sponsored=True))
    assert await checks.check(origin_at(1)) is None
    chain.is_sponsored = False
    assert isinstance(await checks.check(origin_at(2)), Rejection)


@pytest.mark.parametrize(("owner", "expected"), [(CREATOR, 1), (STARTER, 3)])
async def test_streams_share_one_trusted_starter_check_and_check_own_schedules_once(
    owner: Address, expected: int
) -> None:
    checks = checks_on(chain := Chain(is_sponsored=owner != CREATOR, owner=owner))
    for block in (1, 2, 3):
        origins = (replace(origin_at(block), execution_id=ExecutionId(bytes([n]) * 32)) for n in range(5))
        assert await asyncio.gather(*map(checks.check, origins)) == [None] * 5
    assert chain.checks == expected
