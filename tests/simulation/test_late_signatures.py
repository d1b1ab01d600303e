"""An operator that is late: waited for where gas is dear, and left out of the certificate where it is cheap."""

import asyncio

import pytest
from support.waiting import on_virtual_time

from hourglass import Context, Workflow
from hourglass.certificate.certificates import Certificate
from hourglass.chain.calls import SubmitPhaseResult
from hourglass.testing import memory_nodes
from hourglass.testing.fakes.chain import chain as memory
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.identifiers import Address

GWEI = 10**9
LATE_S = 0.8
"""Longer than the aggregator waits when it does not know the gas price."""


def workflow_with_one_late(late: list[Address], may_answer: asyncio.Event) -> Workflow:
    made = Workflow("late")

    @made.immediate(operator_set=1, threshold="66.67%", timeout=600)
    async def answer(ctx: Context) -> int:
        if ctx.operator in late:
            await may_answer.wait()
        return 7

    return made


def missing_in_certificate(made: MemoryNetwork) -> int:
    """How many operators the contract was shown as non-signers."""
    blocks = (made.ledger.get_block(number) for number in range(made.ledger.head.number + 1))
    sent = [transaction.call for block in blocks if block is not None for transaction in block.transactions]
    (certificate,) = (
        transaction.certificate for transaction in sent if isinstance(transaction, SubmitPhaseResult)
    )
    assert isinstance(certificate, Certificate)
    return len(certificate.non_signer_witnesses)


@pytest.fixture(autouse=True)
def by_gas_price(monkeypatch: pytest.MonkeyPatch) -> None:
    """Aggregators wait as they do by default, with turns that leave a slow machine enough time."""
    monkeypatch.delitem(memory_nodes.FAST_TIMING_CONFIG, "grace_s")
    monkeypatch.setitem(memory_nodes.FAST_TIMING_CONFIG, "turn_s", 80.0)


@on_virtual_time
async def test_where_gas_is_dear_a_late_signature_is_in_the_certificate() -> None:
    late, may_answer = list[Address](), asyncio.Event()
    async with memory_network(workflow_with_one_late(late, may_answer)) as made:
        made.ledger.base_fee_wei = 50 * GWEI
        late.append(made.operators[-1])
        execution = await made.execute()
        asyncio.get_running_loop().call_later(LATE_S, may_answer.set)
        await made.ended(execution)
        assert missing_in_certificate(made) == 0


@on_virtual_time
async def test_where_gas_is_cheap_nobody_waits_for_a_late_signature(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory, "PRIORITY_FEE_WEI", GWEI // 1_000)
    late, may_answer = list[Address](), asyncio.Event()
    async with memory_network(workflow_with_one_late(late, may_answer)) as made:
        made.ledger.base_fee_wei = GWEI // 1_000
        late.append(made.operators[-1])
        execution = await made.execute()
        await made.ended(execution)
        assert missing_in_certificate(made) == 1
        may_answer.set()
