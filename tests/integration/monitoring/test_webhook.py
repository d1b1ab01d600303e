"""A webhook is alerts sent, and a node does not mind one that is away."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from random import Random

import pytest
from prometheus_client.metrics_core import Metric as Family
from structlog.testing import capture_logs
from support.servers.webhook_receiver import PATH, TOKEN, Pager, open_pager
from support.waiting import TIMEOUT_S, eventually

from aggregator.metrics import BALANCE, COMMON, EVIDENCE_AT
from hourglass.errors import ConfigError, WebhookError
from hourglass.monitoring.alerts import watch, webhook
from hourglass.monitoring.alerts.watch import send_alerts
from hourglass.monitoring.alerts.webhook import Webhook
from hourglass.monitoring.config import AlertsConfig
from hourglass.monitoring.metrics import MetricsExporter
from hourglass.monitoring.readiness import NodeDependencies, Readiness
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import Faults, MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.workflow.identifiers import Address, ChainId

NOBODY = Address(b"\x11" * 20)


class Node:
    """A node's numbers, to be turned by hand."""

    def __init__(self) -> None:
        self.ether = 1.0
        self.evidence_at: float | None = None
        self.looked_at = 0
        self.defect = False

    def families(self) -> Iterator[Family]:
        self.looked_at += 1
        if self.defect:
            raise ZeroDivisionError
        yield BALANCE.with_value(self.ether)
        yield EVIDENCE_AT.with_value(self.evidence_at)

    async def until_looked_at(self, times: int = 3) -> None:
        until = self.looked_at + times
        await eventually(lambda: self.looked_at >= until)


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("EVALUATION_INTERVAL_S", "RETRY_S", "RETRY_CEILING_S"):
        monkeypatch.setattr(watch, name, 0.02)


@pytest.fixture
async def pager() -> AsyncIterator[Pager]:
    async with open_pager() as opened:
        yield opened


@pytest.fixture
def token(tmp_path: Path) -> Path:
    file = tmp_path / "token"
    file.write_text(TOKEN + "\n")
    return file


def watched(node: Node, config: AlertsConfig) -> AbstractAsyncContextManager[None]:
    home = StateMachineSettings(ChainId(31_337), NOBODY, NOBODY, NOBODY)
    surroundings = NodeDependencies(MemoryChain(Ledger(home, ())), MemoryBus(MemoryHub(Random(0), Faults())))
    exposition = MetricsExporter(COMMON, config, surroundings, Readiness(lambda: None, ()), node.families)
    return send_alerts(config, exposition, {"instance": "0xaa"})


def at_once(url: str, token: Path | None) -> AlertsConfig:
    return AlertsConfig(url=url, token_file=token, after_s={"HourglassBalanceLow": 0})


def states(pager: Pager, alert: str) -> list[str]:
    return [status for status, _ in pager.alerts_named(alert)]


async def test_webhook_receives_firing_and_resolved_alerts(pager: Pager, token: Path) -> None:
    node = Node()
    async with watched(node, at_once(pager.url, token)):
        node.ether = 0.01
        await pager.until(lambda pager: states(pager, "HourglassBalanceLow") == ["firing"])
        node.ether, node.evidence_at = 1.0, time.time()
        await pager.until(lambda pager: states(pager, "HourglassBalanceLow") == ["firing", "resolved"])
        await pager.until(lambda pager: states(pager, "HourglassEvidenceFound") == ["firing"])
    (_, alert), _ = pager.alerts_named("HourglassBalanceLow")
    assert alert["annotations"]["summary"] == "The account of 0xaa has 0.01 ether left."


async def test_webhook_outage_blocks_nothing_logs_once_and_ends_with_current_alerts(
    pager: Pager, token: Path
) -> None:
    node = Node()
    node.ether, pager.status = 0.01, 503
    with capture_logs() as logs:
        async with watched(node, at_once(pager.url, token)):
            await pager.until(lambda pager: pager.rejected_count >= 5)
            await node.until_looked_at()
            node.evidence_at = time.time()
            await node.until_looked_at()
            pager.status = 200
            await pager.until(
                lambda pager: bool(
                    pager.alerts_named("HourglassBalanceLow") and pager.alerts_named("HourglassEvidenceFound")
                )
            )
    warnings = [entry for entry in logs if entry["log_level"] == "warning"]
    assert [entry["reason"] for entry in warnings] == ["webhook_unreachable"]
    assert warnings[0]["detail"].endswith(": HTTP status 503.")
    assert TOKEN not in str(logs)
    assert PATH not in str(logs)


async def test_a_defect_in_what_is_looked_at_ends_no_node(pager: Pager, token: Path) -> None:
    node = Node()
    node.defect = True
    with capture_logs() as logs:
        async with watched(node, at_once(pager.url, token)):
            await node.until_looked_at()
            node.defect, node.ether = False, 0.01
            await pager.until(lambda pager: states(pager, "HourglassBalanceLow") == ["firing"])
    assert "alerts were not looked for" in {entry["event"] for entry in logs}


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        (401, Reason.WEBHOOK_REFUSED),
        (307, Reason.WEBHOOK_REFUSED),
        (429, Reason.WEBHOOK_UNREACHABLE),
        (502, Reason.WEBHOOK_UNREACHABLE),
    ],
)
async def test_webhook_status_maps_to_its_reason(
    pager: Pager, token: Path, status: int, reason: Reason
) -> None:
    pager.status = status
    with pytest.raises(WebhookError) as raised:
        await Webhook.from_config(at_once(pager.url, token)).post({})
    assert raised.value.reason is reason
    assert PATH not in str(raised.value)


async def test_one_that_never_answers_is_waited_for_a_while_and_ends_with_the_node(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(webhook, "REQUEST_TIMEOUT_S", 0.05)
    asked = asyncio.Event()

    async def silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked.set()
        await reader.read()
        writer.close()

    async with await asyncio.start_server(silent, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        with pytest.raises(WebhookError) as raised:
            await Webhook.from_config(at_once(url, None)).post({})
        assert raised.value.reason is Reason.WEBHOOK_UNREACHABLE

        monkeypatch.setattr(webhook, "REQUEST_TIMEOUT_S", 3_600)
        asked.clear()
        node = Node()
        node.ether = 0.01
        async with asyncio.timeout(TIMEOUT_S), watched(node, at_once(url, None)):
            await asked.wait()
            await node.until_looked_at()


@pytest.mark.parametrize("text", ["", "two\nlines", "naïve"])
def test_a_file_without_a_token_is_rejected_and_not_shown(tmp_path: Path, text: str) -> None:
    file = tmp_path / "token"
    file.write_text(text, "utf-8")
    with pytest.raises(ConfigError) as raised:
        Webhook.from_config(at_once("https://alerts.example.org", file))
    assert raised.value.reason is Reason.KEY_UNUSABLE
    assert not text or text not in str(raised.value)
