"""What an aggregator takes from the bus, and what it counts of it."""

import asyncio
from types import SimpleNamespace
from typing import Any

from support.waiting import eventually, on_virtual_time

from aggregator.leader_rotation import FailoverTracker
from aggregator.metrics import AggregatorMetrics, operator_traffic_metrics
from aggregator.responses import ResponseRouter
from hourglass.certificate.slots import ContractKind
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.workflow.identifiers import Address
from messages.subjects import STREAMS
from messages.wire import MAX_RESPONSE_BYTES

OPERATOR = Address(b"\xaa" * 20)
SUBJECT = f"attest.{'11' * 20}-1.{'00' * 32}.0.{OPERATOR.hex()}"


@on_virtual_time
async def test_an_answer_that_is_too_long_is_not_read_and_each_operators_are_counted() -> None:
    bus = MemoryBus(MemoryHub())
    await bus.ensure_streams(STREAMS)
    phases: Any = SimpleNamespace(failover=FailoverTracker())
    answers = ResponseRouter(bus, Address(b"\x99" * 20), AggregatorMetrics(), {ContractKind.PHASE: phases})
    receiving = asyncio.create_task(answers.receive_all())
    for size in (MAX_RESPONSE_BYTES + 1, MAX_RESPONSE_BYTES):
        await bus.publish(SUBJECT, bytes(size))
    await eventually(lambda: answers.refused.total() >= 2)
    receiving.cancel()
    assert answers.refused == {Reason.OVERSIZED: 1, Reason.MALFORMED: 1}
    counted = {
        (sample.name.removeprefix("hourglass_aggregator_operator_"), sample.labels["operator"]): sample.value
        for family in operator_traffic_metrics(answers.intake.traffic)
        for sample in family.samples
    }
    me = str(OPERATOR)
    assert counted == {
        ("messages_total", me): 2,
        ("bytes_total", me): 2 * MAX_RESPONSE_BYTES + 1,
        ("ignored_total", me): 0,
    }
