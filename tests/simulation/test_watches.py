"""A `watch` on production nodes: long calls, restarts, its health, its console pages and its audit.

With the default interval, ticks are due at 12 s, 72 s and so on, and each reads the state of 36 s earlier.
"""

import asyncio
import re
from dataclasses import replace
from types import SimpleNamespace

import pytest
from simulation.console_visitor import badges_of, text_of, visit_console
from simulation.keeper_network import Run
from simulation.watch_network import change_target, read_verdict, simulate_watch, target_of, until

from aggregator.extensions.delivery.audit.job import FeedAuditWork
from aggregator.extensions.delivery.audit.witness import Witness
from hourglass import Call
from hourglass.certificate.certification import decode_certificate
from hourglass.chain.transactions.pricing import reimbursable_price
from hourglass.devtools.simulator.watch_target import FORWARDER, SERVE, TARGET, encode_serve
from hourglass.extensions.delivery.contracts.feed_events import read_identity
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.records.progress import parse_progress
from hourglass.testing.fakes.chain import forwarder_rules
from hourglass.workflow.streams.actions import Action, encode_action
from messages.types import Attestation, Refusal

HEALTHY, ALWAYS = ("healthy",), range(2**32)


async def read_calls_progress(run: Run) -> tuple[int | None, bool]:
    """Return the loop time in `calls_since`, and whether the report has `revert_data`."""
    progress = parse_progress(await run.node.report.progress([run.executions[0].execution_id]))
    (phase,) = progress["phases"]
    since = phase.get("calls_since")
    return since and round(since - run.network.epoch), "revert_data" in phase


async def restart_aggregator(run: Run) -> None:
    await run.network.aggregator.stop()
    run.start_aggregator()


def test_a_call_of_2000_bytes_survives_a_restart_of_every_node() -> None:
    """The first aggregator's transaction is lost. Its successor gets the tick from the operators' journals."""

    async def script(run: Run) -> None:
        await until(30)
        run.network.ledger.drop_transactions = True
        await until(74)
        assert run.tick_times == [12, 72]
        await run.network.aggregator.stop()
        for operator in range(5):
            await run.reboot(operator, 0, keeps_disk=True)
        run.network.hub.wipe()
        run.network.ledger.drop_transactions = False
        run.start_aggregator()
        await until(125)

    run = simulate_watch([20], script, padding=2_000)
    assert target_of(run).calls == (encode_serve(b"\0", 2_000),)
    assert {len(signed.result) > 2_000 for signed in run.messages(Attestation) if signed.slot.tick == 2} == {
        True
    }


def test_a_call_that_is_too_long_is_rejected_and_the_service_is_not_healthy() -> None:
    async def script(run: Run) -> None:
        await until(90)
        assert await read_verdict(run) == ("unhealthy", "stream_stalled")

    run = simulate_watch([20], script, every="12s", padding=2_400)
    assert target_of(run).calls == ()
    assert "result_too_large" in {refusal.reason_code for refusal in run.messages(Refusal)}


# ── Health ────────────────────────────────────────────────────────────────────────────────────────────


def test_a_backlog_that_outlasts_the_grace_period_is_healthy_throughout() -> None:
    async def script(run: Run) -> None:
        for time in range(80, 430, 50):
            await until(time)
            assert (await read_verdict(run), await read_calls_progress(run)) == (HEALTHY, (72, False))
        await until(440)
        assert await read_calls_progress(run) == (None, False)

    assert target_of(simulate_watch([20] * 12, script)).served == bytes(range(12))


def test_an_action_of_an_hourly_tick_leaves_the_service_healthy_until_the_next_tick() -> None:
    async def script(run: Run) -> None:
        await until(400)
        assert (await read_verdict(run), await read_calls_progress(run)) == (HEALTHY, (12, False))

    assert target_of(simulate_watch([0], script, every="1h")).served == b"\0"


def test_a_due_call_that_is_never_mined_makes_the_service_unhealthy_until_it_is() -> None:
    async def script(run: Run) -> None:
        await until(30)
        run.network.ledger.drop_transactions = True
        await until(72 + 180 + 15)
        assert await read_verdict(run) == ("unhealthy", "call_overdue")
        run.network.ledger.drop_transactions = False
        await until(400)
        assert await read_verdict(run) == HEALTHY

    assert target_of(simulate_watch([20], script)).served == b"\0"


def test_an_idle_tick_shows_what_would_reject_the_next_call(monkeypatch: pytest.MonkeyPatch) -> None:
    """No view of the forwarder shows this obstacle."""

    async def script(run: Run) -> None:
        await until(80)
        assert await read_verdict(run) == HEALTHY
        monkeypatch.setattr(forwarder_rules, "quorum_reached", lambda *_: False)
        assert await read_verdict(run) == ("unhealthy", "consumer_failed")

    simulate_watch([], script)


@pytest.mark.parametrize(("used_gas", "verdict"), [(320_000, ()), (700_000, ("feed_unpaid",))])
def test_the_deposit_must_pay_for_an_action_like_the_last(
    monkeypatch: pytest.MonkeyPatch, used_gas: int, verdict: tuple[str, ...]
) -> None:
    async def script(run: Run) -> None:
        await until(140)
        chain = run.node.source.chain
        read_receipt = type(chain).receipt

        async def receipt(self, tx_hash):
            return replace(await read_receipt(self, tx_hash), gas_used=used_gas)

        monkeypatch.setattr(type(chain), "receipt", receipt)
        monkeypatch.setattr(forwarder_rules, "DEPOSIT_WEI", 600_000 * reimbursable_price(await chain.fees()))
        assert tuple(code for code in await read_verdict(run) if code == "feed_unpaid") == verdict

    assert target_of(simulate_watch([20], script)).served == b"\0"


def test_a_reverting_call_is_green_on_no_page_until_the_target_accepts_it() -> None:
    async def crawl(run: Run) -> dict[str, str]:
        async with visit_console(run.node) as visitor:
            pages = await visitor.crawl()
        return {re.sub("/0x.*", "", path): page for path, page in pages.items() if not path.endswith(".html")}

    async def script(run: Run) -> None:
        change_target(run, reverts_during=ALWAYS)
        await until(80)
        assert (await read_verdict(run), await read_calls_progress(run)) == (
            ("at_risk", "call_fails"),
            (72, True),
        )
        await until(270)
        assert await read_verdict(run) == ("unhealthy", "call_fails")
        pages = await crawl(run)
        assert badges_of(pages["/console/"]) == [("failed", "Unhealthy"), ("failed", "Calls failing")]
        for path in ("/console/", "/console/streams", "/console/executions"):
            assert {icon for icon, _ in badges_of(pages[path])} == {"failed"}
            assert f"call 0x{SERVE.hex()} to {TARGET} reverts with paused" in text_of(pages[path])
        assert f"100 % {TARGET}.0x{SERVE.hex()}(" in text_of(pages["/console/executions"])

        change_target(run, reverts_during=range(0))
        await until(330)
        assert (await read_verdict(run), (await read_calls_progress(run))[1]) == (HEALTHY, False)
        await crawl(run)  # This view makes the console read the service again.
        await asyncio.sleep(15)  # the reading makes about a hundred requests
        pages = await crawl(run)
        assert badges_of(pages["/console/streams"]) == [("done", "Healthy")]
        assert re.search(
            f"Last effect [^:]*, acted through {FORWARDER} .* Actions 1 ", text_of(pages["/console/"])
        )

    assert target_of(simulate_watch([20], script)).served == b"\0"


# ── The audit ─────────────────────────────────────────────────────────────────────────────────────────


def start_audit(run: Run) -> FeedAuditWork:
    """Attach an audit to the aggregator. Only its log queries are replaced, because they need an EVM."""
    node, chain = run.node, run.node.source.chain

    async def poll(head, _named):
        identity = await read_identity(chain, FORWARDER)
        return [(identity, log) for log in await chain.logs_matching(FORWARDER, (), 0, head.number)]

    async def calls_of(_transaction):
        return []

    shared = {
        name: getattr(chain, name) for name in ("chain_id", "head", "clock", "check_lag", "calldata_of")
    }
    logs = SimpleNamespace(
        chain=SimpleNamespace(**shared, calls_of=calls_of), poll=poll, read_until=None, skipped=()
    )
    return FeedAuditWork(
        turns=node.phases.turns,
        source_chain=chain,
        backend=run.network.ledger.home.backend,
        logs=logs,
        witness=Witness(
            node.edges.streams, lambda: (each.session.terms for each in node.phases.all_drivers())
        ),
        named_feeds=lambda: {FORWARDER},
    )


def forge_action(run: Run, shift_s: int) -> None:
    """Submit another action for the latest tick, as a quorum could. This chain accepts every BLS signature."""
    ledger, (latest,) = run.network.ledger, run.network.streams.latest.values()
    state, head = ledger.latest_block.state, ledger.head
    source = state.forwarders[FORWARDER].source
    action = Action((Call(TARGET, encode_serve(b"\x63")),), FORWARDER, head.number, head.hash, 300_000)
    signed = replace(latest.proof.signed, value=encode_action(action), time=latest.time + shift_s)
    proof = replace(latest.proof, signed=signed)
    certificate = decode_certificate(state.tables[source.operator_set][-1], proof.certificate)
    forged = replace(certificate, message_hash=proof.message_hash(source))
    ledger.send(build_update_call(FORWARDER, replace(proof, certificate=forged.encode())), run.rogue)


async def read_findings(audit: FeedAuditWork) -> list[str]:
    for _ in range(3):
        await audit.poll()
    return [finding.verdict.value for finding in audit.findings.current(audit.now)]


@pytest.mark.parametrize("shift_s", [0, 7], ids=["at an idle tick", "between ticks"])
def test_the_audit_accepts_a_genuine_action_and_reports_a_forged_one(shift_s: int) -> None:
    async def script(run: Run) -> None:
        await until(1)
        audit = start_audit(run)
        await until(140)
        assert (await read_findings(audit), audit.unchecked, target_of(run).served) == ([], 0, b"\0")
        forge_action(run, shift_s)
        await until(150)
        assert (await read_findings(audit), target_of(run).served) == (["uncertified"], b"\0\x63")

    simulate_watch([20], script)


def test_after_a_restart_the_audit_reports_no_earlier_action_but_a_new_forged_one() -> None:
    async def script(run: Run) -> None:
        await until(140)
        await restart_aggregator(run)
        await until(141)
        audit = start_audit(run)
        await until(260)
        assert (await read_findings(audit), audit.unchecked, target_of(run).served) == ([], 1, b"\0")
        forge_action(run, 0)
        await until(270)
        assert await read_findings(audit) == ["uncertified"]

    simulate_watch([20], script)
