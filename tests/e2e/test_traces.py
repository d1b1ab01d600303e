"""One trace, over real processes, a real bus and a real chain."""

import asyncio
from pathlib import Path

import pytest
from support.nodes.local_network_driver import TWO_OPERATORS, Start
from support.servers.trace_collector import ReceivedSpan, collecting

from hourglass.cli.common.aggregator_reports import fetch_phase_reports
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


OPERATORS = {"operator-1", "operator-2"}
AGGREGATORS = {"aggregator-1", "aggregator-2"}


async def test_one_trace_leads_from_the_contracts_event_through_every_operator_to_the_receipt(
    start: Start, workflows: Path
) -> None:
    async with collecting() as collector:
        spec = f"{workflows / 'unanimous.py'}:unanimous"
        play = await start(spec, aggregators=2, collector=collector.url, weights=TWO_OPERATORS)
        execution = await play.execute(spec, b"quiet")
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED

        async def has_heard_everybody() -> bool:
            reports = await asyncio.to_thread(fetch_phase_reports, play.config, execution)
            answers = [
                operator["signed"] or operator["reason"] == "late"
                for report in reports
                for operator in report["operators"]
            ]
            return sum(map(bool, answers)) == len(AGGREGATORS) * len(OPERATORS)

        await play.until("both aggregators to hear every operator", has_heard_everybody)
        # Nodes that stop tell at once what they have not told yet.
        nodes = (*play.network.agents, *play.network.aggregators)
        await asyncio.gather(*(node.process.stop() for node in nodes))
        phases, answers = collector.named("phase 0"), collector.named("answer PhaseRequest")

        assert {span.trace_id for span in collector.spans} == {execution.hex()[:32]}
        assert collector.orphans() == []
        assert {span.node for span in phases} == AGGREGATORS
        requests = {span.span_id: span for span in collector.named("publish PhaseRequest")}
        assert {span.node for span in answers if span.parent_id in requests} == OPERATORS
        for step in ("check", "handler", "sign", "publish Attestation"):
            assert {_above(span, answers).node for span in collector.named(step)} == OPERATORS, step
        heard = collector.named("hear Attestation")
        said = collector.named("publish Attestation")
        assert {(_above(span, said).node, span.node) for span in heard} == {
            (o, a) for o in OPERATORS for a in AGGREGATORS
        }
        sent = collector.named("send SubmitPhaseResult")
        receipts = [span for span in sent if "hourglass.transaction" in span.attributes]
        assert {_above(span, phases).node for span in receipts} <= AGGREGATORS
        assert receipts, "somebody has seen its transaction mined"


def _above(one: ReceivedSpan, among: list[ReceivedSpan]) -> ReceivedSpan:
    """A span's parent."""
    (parent,) = (other for other in among if other.span_id == one.parent_id)
    return parent
