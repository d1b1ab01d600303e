"""The jobs for an `AtCostVault`, with two aggregators on the in-memory chain."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock, patch

import pytest
from support.chain.backends import open_memory_chain
from support.chain.vault_jobs import (
    ACCOUNTS,
    ALL_OPERATORS,
    INTERVAL_S,
    STREAM,
    TASK,
    TERMS,
    WATCH,
    WEEK_S,
    Scene,
    open_scene,
    stream_of,
)
from support.waiting import on_virtual_time

from aggregator.attempt.session import PhaseSession
from aggregator.extensions.fees.attendance import Attendance
from aggregator.extensions.fees.metrics import overdue_family
from aggregator.extensions.fees.record_store import MemoryStore
from aggregator.extensions.fees.records import FeeRecords
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.certificate.operator_table import Operator
from hourglass.chain.calls import CancelExecution, CheckPhaseTimeout, SubmitPhaseResult
from hourglass.chain.fees.pools import DAY_S, HOUR_S, PAGE_SIZE, AbsenceReport, Pools, PoolTable
from hourglass.chain.fees.recounts import Recounts
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.vault_reader import VaultEvent
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, MAIN_SET_ID, WEIGHTS, build_phase_definition
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.streams.latest import Latest, encode_stream_result

CHEAP_TICKS = replace(TERMS, tick_fee=10**9)
LONG_TASK = WorkflowDefinition("vote", (build_phase_definition("count", timeout_s=DAY_S),))
IN_PROPORTION = pytest.approx([weight / WEIGHTS[-1] for weight in WEIGHTS])


@dataclass
class Endpoint:
    """Counts the nodes' requests, and fails those in `failing`."""

    requests: Counter[str] = field(default_factory=Counter)
    failing: set[str] = field(default_factory=set)

    async def before(self, method: str) -> None:
        self.requests[method] += 1
        if method in self.failing:
            raise ChainError(Reason.CHAIN_UNREACHABLE)


@asynccontextmanager
async def network(terms: Terms | None = TERMS, endpoint: Endpoint | None = None) -> AsyncIterator[Scene]:
    new_ledger: Any = lambda home, _: Ledger(home, tuple(account.address for account in ACCOUNTS))  # noqa: E731
    async with open_memory_chain(new_ledger) as world:
        chain = MemoryChain(cast(MemoryChain, world.chain).ledger, before=(endpoint or Endpoint()).before)
        async with open_scene(world, AT_COST_VAULT, lambda _: asyncio.sleep(400), chain) as scene:
            if terms is not None:
                await scene.install(terms)
            for node in scene.nodes:
                await node.start()
            yield scene


def counted(*ticks: int) -> dict[int, int]:
    return {tick: count for count, tick in enumerate(ticks, 1)}


async def relative_pay(scene: Scene) -> list[float]:
    paid = await scene.paid()
    return [amount / paid[-1] for amount in paid]


async def restart(scene: Scene, blocks: int = 0, loses_records: bool = False) -> None:
    for node in scene.nodes:
        await node.stop()
        node.store = MemoryStore() if loses_records else node.store
    for _ in range(blocks):
        await scene.world.mine()
    for node in scene.nodes:
        await node.start()


def overdue(scene: Scene) -> dict[str, float]:
    jobs = scene.nodes[0].jobs
    items = jobs.payouts.pools.values(), jobs.refunds.locks.values()
    family = overdue_family(jobs.watch.chain_time, *([item.owed_since for item in kind] for kind in items))
    return {sample.labels["call"]: sample.value for sample in family.samples}


# ── Recounts and refunds ──────────────────────────────────────────────────────────────────────────────────


@on_virtual_time
async def test_a_cancelled_stream_is_recounted_and_refunded_once_and_then_forgotten() -> None:
    async with network() as scene:
        stream = await scene.start(STREAM)
        await scene.tick(stream, counted(1, 2, 4))
        await scene.cancel(stream)
        assert await scene.charged_ticks(stream) == 3
        assert scene.sent == ["Recount"]
        await scene.advance(HOUR_S)
        assert await scene.locked(stream) == 0
        for _ in range(100):
            await scene.world.mine()
        await scene.advance(HOUR_S)
        assert scene.sent == ["Recount", "Refund"]
        for node in scene.nodes:
            assert not node.jobs.refunds.locks
            assert not node.jobs.recounts.streams
            assert not node.jobs.recounts.recorder.records.streams


@pytest.mark.parametrize(("end", "charged"), [("cancellation", 1), ("result without a tick", 0)])
@on_virtual_time
async def test_a_stream_that_ends_before_its_vault_is_found_is_recounted_within_the_shortest_window(
    end: str, charged: int
) -> None:
    async with network(terms=None) as scene:
        wait_for_search, scene.wait_for_jobs = scene.wait_for_jobs, lambda _: asyncio.sleep(1)
        await scene.install(replace(TERMS, window_s=60))
        stream = await scene.start(STREAM)
        if end == "cancellation":
            await scene.tick(stream, counted(1))
            await scene.cancel(stream)
        else:
            scene.nodes[0].sessions[stream.slot.execution_id] = PhaseSession(stream)
            await scene.submit(stream, encode_stream_result(Latest(1, 0)))
        assert not any(node.jobs.watch.vaults for node in scene.nodes)
        await wait_for_search(scene)
        assert (await scene.charged_ticks(stream), scene.sent) == (charged, ["Recount"])


@on_virtual_time
async def test_an_attempt_that_timed_out_is_recounted_while_the_next_one_runs() -> None:
    retried = WorkflowDefinition("retried", (replace(WATCH, options=replace(WATCH.options, max_attempts=2)),))
    async with network() as scene:
        stream = await scene.start(retried)
        await scene.tick(stream, counted(1, 2))
        await scene.world.advance(WATCH.timeout_s)
        await scene.world.send(CheckPhaseTimeout(stream.slot.execution_id, FIRST))
        await scene.settle()
        assert await scene.charged_ticks(stream) == 2


@pytest.mark.parametrize(("terms", "charged"), [(TERMS, 5), (CHEAP_TICKS, 9)])
@on_virtual_time
async def test_lost_and_trailing_ticks_are_taken_off_if_that_returns_more_than_it_costs(
    terms: Terms, charged: int
) -> None:
    async with network(terms) as scene:
        stream = await scene.start(STREAM)
        await scene.tick(stream, {1: 1, 2: 2, 3: 3, 6: 1, 7: 2})
        await scene.advance(2 * INTERVAL_S)
        await scene.complete(stream, last_tick=7, count=2)
        assert await scene.charged_ticks(stream) == charged
        await scene.advance(2 * HOUR_S)
        assert scene.sent == (["Recount", "Refund"] if charged == 5 else [])
        assert await scene.locked(stream) == 0


@on_virtual_time
async def test_a_stream_that_completes_without_any_tick_costs_only_the_phase_fee() -> None:
    async with network() as scene:
        stream = await scene.start(STREAM)
        scene.nodes[0].sessions[stream.slot.execution_id] = PhaseSession(stream)
        await scene.advance(3 * INTERVAL_S)
        await scene.submit(stream, encode_stream_result(Latest(4, 0)))
        assert await scene.charged_ticks(stream) == 0


@on_virtual_time
async def test_a_node_that_missed_the_last_ticks_lowers_no_charge() -> None:
    async with network() as scene:
        stream = await scene.start(STREAM)
        await scene.tick(stream, counted(1, 2))
        await scene.tick(stream, {3: 3, 4: 4}, seen_by=())
        await scene.complete(stream, last_tick=4, count=4)
        assert (await scene.charged_ticks(stream), scene.sent) == (4, [])


@on_virtual_time
async def test_payer_is_refunded_for_a_long_outage_in_which_every_node_restarted() -> None:
    async with network() as scene:
        stream = await scene.start(WorkflowDefinition("long", (replace(WATCH, timeout_s=6 * HOUR_S),)))
        await scene.tick(stream, counted(*range(1, 10)))
        await scene.advance(12 * INTERVAL_S)
        await restart(scene, blocks=1)
        await scene.settle()
        await scene.tick(stream, {24: 10})
        await scene.complete(stream, last_tick=24, count=10)
        assert await scene.charged_ticks(stream) == 10


@on_virtual_time
async def test_a_count_that_is_too_low_is_raised_whatever_the_gas() -> None:
    async with network(CHEAP_TICKS) as scene:
        await scene.nodes[0].stop()
        stream = await scene.start(STREAM)
        await scene.tick(stream, counted(1, 2, 3, 4))
        await scene.complete(stream, last_tick=4, count=4)
        await scene.advance(HOUR_S - 120)
        await scene.world.send(Recounts(scene.vault).build_recount_call(stream_of(stream), ()), ACCOUNTS[0])
        assert await scene.charged_ticks(stream) == 0
        await scene.advance(HOUR_S // 2)
        assert await scene.charged_ticks(stream) == 4


@pytest.mark.parametrize("liar", [0, 1])
@on_virtual_time
async def test_small_raises_do_not_postpone_the_turn_of_an_honest_recount(liar: int) -> None:
    async with network() as scene:
        await scene.nodes[liar].stop()
        stream = await scene.start(STREAM)
        records, proofs = scene.nodes[1 - liar].jobs.recounts.recorder.records, []
        for tick in range(1, 9):
            await scene.tick(stream, {tick: tick})
            proofs += records.streams[stream_of(stream)].proofs
        await scene.world.send(CancelExecution(stream.slot.execution_id))
        scene.wait_for_jobs = lambda _: asyncio.sleep(scene.timing.turn_s)
        for proof in proofs[:-1]:
            if not scene.sent:
                call = Recounts(scene.vault).build_recount_call(stream_of(stream), [proof.signed])
                await scene.world.send(call, ACCOUNTS[liar])
                await scene.settle()
        assert await scene.charged_ticks(stream) == 8


@pytest.mark.parametrize("loses_records", [False, True])
@on_virtual_time
async def test_a_stream_that_ended_while_all_nodes_were_down_is_recounted_before_its_refund(
    loses_records: bool,
) -> None:
    async with network() as scene:
        stream = await scene.start(STREAM)
        await scene.tick(stream, counted(1, 2, 3))
        for node in scene.nodes:
            await node.stop()
        await scene.cancel(stream)
        await scene.advance(DAY_S)
        await restart(scene, blocks=100, loses_records=loses_records)
        assert await scene.charged_ticks(stream) == (0 if loses_records else 3)
        assert await scene.locked(stream) == 0


@on_virtual_time
async def test_a_recount_that_a_reorg_removes_is_sent_again() -> None:
    async with network() as scene:
        stream = await scene.start(STREAM)
        await scene.tick(stream, counted(1, 2))
        await scene.cancel(stream)
        await scene.world.reorg(1)
        assert await scene.charged_ticks(stream) == 0
        await scene.advance(HOUR_S // 2)
        assert await scene.charged_ticks(stream) == 2


# ── Payouts ───────────────────────────────────────────────────────────────────────────────────────────────


@on_virtual_time
async def test_operators_that_missed_every_certificate_but_took_part_need_no_report() -> None:
    async with network() as scene:
        stream = await scene.start(STREAM)
        await scene.tick(stream, counted(1, 2))
        await scene.complete(stream, last_tick=2, count=2)
        await scene.run_task(scene.nodes[0], overtaken={0})
        await scene.run_task(scene.nodes[1], overtaken={0})
        await scene.advance(5 * DAY_S)
        assert scene.sent == []
        await scene.advance(2 * DAY_S)
        assert scene.sent == ["PayOut"]
        assert await relative_pay(scene) == IN_PROPORTION
        assert await scene.events("AbsencesReported") == []


@on_virtual_time
async def test_a_returning_operator_is_excused_from_every_execution_that_began_before_its_return() -> None:
    async with network() as scene:
        await scene.nodes[1].stop()
        for terms in [await scene.start(LONG_TASK) for _ in range(2)]:
            await scene.run_task(scene.nodes[0], returning={0}, started=terms)
            await scene.advance(HOUR_S)
        await scene.advance(WEEK_S)
        assert await relative_pay(scene) == IN_PROPORTION


@pytest.mark.parametrize(("second", "paid"), [("returning", 1 / 4), ("overtaken", 2 / 4), ("signed", 3 / 4)])
@on_virtual_time
async def test_only_a_signature_renews_the_excuse_of_a_returning_operator(second: str, paid: float) -> None:
    async with network() as scene:
        await scene.nodes[1].stop()
        for response in ("returning", second, "returning", "returning"):
            await scene.run_task(scene.nodes[0], **({} if response == "signed" else {response: {0}}))
            await scene.advance(HOUR_S)
        await scene.advance(WEEK_S)
        assert await relative_pay(scene) == pytest.approx([0.2 * paid, 0.4, 0.6, 0.8, 1])


@on_virtual_time
async def test_a_signature_in_another_aggregators_certificate_renews_the_excuse() -> None:
    async with network() as scene:
        watching, other = scene.nodes
        await other.stop()
        await scene.run_task(watching, returning={0})
        await scene.advance(HOUR_S)
        with patch("support.chain.vault_jobs.QUORUM", tuple(ALL_OPERATORS)):
            await scene.run_task(other)
        await scene.advance(HOUR_S)
        await scene.run_task(watching, returning={0})
        await scene.advance(WEEK_S)
        assert await relative_pay(scene) == IN_PROPORTION


@pytest.mark.parametrize("fault", ["absent", "forged"])
@on_virtual_time
async def test_an_absent_operator_earns_nothing_after_a_restart_and_its_share_is_forfeited(
    fault: str,
) -> None:
    async with network() as scene:
        for leader in scene.nodes:
            await scene.run_task(leader, **{fault: {0}})
        stream = await scene.start(STREAM)
        await scene.tick(stream, counted(1, 2), absent={0})
        await scene.cancel(stream)
        await restart(scene, blocks=100)
        await scene.advance(WEEK_S)
        await restart(scene, blocks=100)
        await scene.advance(3 * DAY_S)
        assert await relative_pay(scene) == pytest.approx([0, 0.4, 0.6, 0.8, 1])
        assert scene.sent == ["ForfeitShares", "PayOut", "Recount", "Refund"]


@on_virtual_time
async def test_absences_are_weighted_by_fees() -> None:
    async with network(replace(TERMS, phase_fee=TERMS.tick_fee)) as scene:
        stream = await scene.start(STREAM)
        await scene.tick(stream, {1: 1}, absent={1})
        await scene.tick(stream, {2: 2, 3: 3, 4: 4})
        await scene.cancel(stream)
        await scene.run_task(scene.nodes[0])
        await scene.advance(WEEK_S)
        assert await relative_pay(scene) == pytest.approx([0.2, 0.4 * 4 / 5, 0.6, 0.8, 1])


@pytest.mark.parametrize("damaged", [(0,), (1,), (0, 1)])
@on_virtual_time
async def test_damaged_records_cost_no_honest_operator_its_pay(damaged: tuple[int, ...]) -> None:
    async with network() as scene:
        for leader in scene.nodes:
            await scene.run_task(leader, absent={0})
        for node in (scene.nodes[index] for index in damaged):
            await node.stop()
            node.store.write("records", cast(bytes, node.store.read("records"))[:-9])
            await node.start()
        await scene.advance(WEEK_S)
        assert await relative_pay(scene) == pytest.approx([0.2 if len(damaged) == 2 else 0, 0.4, 0.6, 0.8, 1])


@on_virtual_time
async def test_an_overstated_absence_is_corrected_and_a_true_one_stays() -> None:
    async with network() as scene:
        await scene.nodes[0].stop()
        await scene.run_task(scene.nodes[1], absent={0})
        await scene.run_task(scene.nodes[0], absent={0})
        await scene.nodes[1].stop()
        await scene.advance(WEEK_S)
        (opened,) = await scene.events("PoolOpened")
        table = PoolTable(*opened["table"])
        members = await scene.world.chain.operator_table(MAIN_SET_ID, table.reference_timestamp)
        missed = {0: 10_000, 1: 10_000, 4: 5_000}
        await scene.world.send(Pools(scene.vault).build_payout_call(table, members, 0, missed), ACCOUNTS[0])
        await scene.nodes[1].start()
        await scene.advance(DAY_S)
        assert await relative_pay(scene) == pytest.approx([0, 0.4, 0.6, 0.8, 1])
        assert scene.sent == ["CorrectAbsences"]


@on_virtual_time
async def test_aggregator_cannot_mark_an_operator_absent_by_omitting_it_from_certificates() -> None:
    async with network() as scene:
        liar, honest = scene.nodes
        await liar.stop()
        await scene.run_task(liar)
        with patch("support.chain.vault_jobs.QUORUM", tuple(ALL_OPERATORS)):
            await scene.run_task(honest)
        await honest.stop()
        await scene.advance(WEEK_S)
        (opened,) = await scene.events("PoolOpened")
        table = PoolTable(*opened["table"])
        members = await scene.world.chain.operator_table(MAIN_SET_ID, table.reference_timestamp)
        await scene.world.send(
            Pools(scene.vault).build_payout_call(table, members, 0, {0: 5_000}), ACCOUNTS[0]
        )
        await honest.start()
        await scene.advance(DAY_S)
        assert await relative_pay(scene) == IN_PROPORTION


@pytest.mark.parametrize("liar", [0, 1])
@on_virtual_time
async def test_small_corrections_do_not_postpone_an_honest_correction(liar: int) -> None:
    async with network() as scene:
        await scene.nodes[liar].stop()
        await scene.run_task(scene.nodes[1 - liar])
        await scene.nodes[1 - liar].stop()
        await scene.advance(WEEK_S)
        (opened,) = await scene.events("PoolOpened")
        pools, table = Pools(scene.vault), PoolTable(*opened["table"])
        members = await scene.world.chain.operator_table(MAIN_SET_ID, table.reference_timestamp)
        await scene.world.send(pools.build_payout_call(table, members, 0, {0: 10_000}), ACCOUNTS[liar])
        (reported,) = await scene.events("AbsencesReported")
        scene.wait_for_jobs = lambda _: asyncio.sleep(scene.timing.turn_s)
        await scene.nodes[1 - liar].start()
        for missed in range(9_999, 9_970, -1):
            if not scene.sent:
                call = pools.build_correct_call(AbsenceReport.decode(reported["report"]), {0: missed})
                await scene.world.send(call, ACCOUNTS[liar])
                await scene.settle()
        assert scene.sent == ["CorrectAbsences"]


@on_virtual_time
async def test_the_pools_of_old_tables_in_a_replaced_vault_are_paid_by_the_one_node_that_is_left() -> None:
    async with network() as scene:
        await scene.run_task(scene.nodes[0])
        await scene.world.republish(MAIN_SET_ID, [(weight,) for weight in WEIGHTS], 0)
        await scene.run_task(scene.nodes[0])
        await scene.set_vault(ZERO_ADDRESS)
        await restart(scene, blocks=100, loses_records=True)
        await scene.nodes[0].stop()
        await scene.advance(WEEK_S)
        assert len({paid["pool"] for paid in await scene.events("PoolPaid")}) == 2
        await restart(scene, blocks=100)
        assert not scene.nodes[0].jobs.payouts.pools


@on_virtual_time
async def test_a_small_pool_waits_four_weeks_without_an_alert() -> None:
    async with network() as scene:
        price = await scene.nodes[0].jobs.payouts.read_gas_price()
        await scene.install(replace(TERMS, phase_fee=1_200_000 * price))
        await scene.run_task(scene.nodes[0])
        await scene.advance(WEEK_S)
        await scene.advance(2 * WEEK_S)
        assert (scene.sent, overdue(scene)["payout"]) == ([], 0)
        await scene.advance(WEEK_S)
        assert scene.sent == ["PayOut"]


@pytest.mark.parametrize(("streams", "sent"), [(1, ["PayOut"]), (4, ["PayOut", "SealPool"])])
@on_virtual_time
async def test_only_a_pool_that_stays_held_is_sealed(streams: int, sent: list[str]) -> None:
    async with network() as scene:
        await scene.run_task(scene.nodes[0])
        await scene.world.advance(WEEK_S)
        for number in range(streams):
            for node in scene.nodes if not number else ():
                await node.stop()
            stream = await scene.start(STREAM)
            await scene.tick(stream, {1: 1})
            await scene.complete(stream, last_tick=1, count=1)
            for node in scene.nodes if not number else ():
                await node.start()
            await scene.advance(HOUR_S - 300)
        await scene.advance(2 * HOUR_S)
        assert scene.sent == sent


@on_virtual_time
async def test_work_that_cannot_be_sent_is_overdue_until_it_is_done() -> None:
    endpoint = Endpoint()
    async with network(endpoint=endpoint) as scene:
        await scene.run_task(scene.nodes[0])
        await scene.cancel(await scene.start(STREAM))
        await scene.nodes[1].stop()
        ledger = cast(MemoryChain, scene.world.chain)
        healthy, ledger.before = ledger.before, Endpoint(failing={"estimate_gas"}).before
        await scene.advance(WEEK_S)
        await scene.advance(DAY_S)
        assert overdue(scene) == {"payout": DAY_S, "refund": DAY_S}
        ledger.before = healthy
        await scene.settle()
        assert overdue(scene) == {"payout": 0, "refund": 0}
        assert scene.sent == ["PayOut", "Refund"]


@pytest.mark.parametrize(("terms", "most"), [(TERMS, 3 * 24 + 1), (None, 0)])
@on_virtual_time
async def test_an_idle_day_takes_few_requests(terms: Terms | None, most: int) -> None:
    endpoint = Endpoint()
    async with network(terms, endpoint) as scene:
        await scene.run_task(scene.nodes[0])
        await scene.nodes[1].stop()
        endpoint.requests.clear()
        for _ in range(48):
            await scene.advance(HOUR_S // 2)
        assert endpoint.requests.total() <= most


@on_virtual_time
async def test_a_large_table_is_paid_in_pages() -> None:
    keys, backend = [SecretKey(50_000 + index) for index in range(PAGE_SIZE + 6)], default_backend()
    public = [key.public_key(backend) for key in keys]
    rows = tuple(
        Operator(Address(bytes([100 + n]) * 20), key.g1, key.g2, (1,)) for n, key in enumerate(public)
    )
    async with network() as scene:
        cast(MemoryChain, scene.world.chain).ledger.publish_table(MAIN_SET_ID, rows)
        terms = await scene.start(TASK)
        signed = phase_message_hash(terms.slot.in_round(0), terms.operator_set, terms.inputs_hash, b"done")
        signatures = {
            row.address: sign(key, terms.table.digest(signed), backend)
            for row, key in zip(rows, keys, strict=True)
        }
        certificate = certify(terms.table, signed, signatures, backend)
        await scene.world.send(
            SubmitPhaseResult(terms.slot.execution_id, FIRST, 0, b"done", certificate), ACCOUNTS[0]
        )
        await scene.advance(WEEK_S)
        assert scene.sent == ["PayOut", "PayOut"]
        assert {share["account"] for share in await scene.events("SharePaid")} >= {
            row.address for row in rows
        }


@on_virtual_time
async def test_the_signers_of_an_ecdsa_certificate_are_matched_by_their_keys() -> None:
    rows = tuple(
        EcdsaOperator(Address(bytes([n]) * 20), Address(bytes([9 - n]) * 20), (1,)) for n in (1, 2, 3)
    )
    members = EcdsaOperatorTable(MAIN_SET_ID, 1, 0, rows, bytes(32))
    table, records = PoolTable.of(members), FeeRecords()
    attendance = Attendance(records, Mock(operator_table=AsyncMock(return_value=members)), Mock(), Mock())
    result = {"executionId": bytes(32), "phaseIndex": 0}
    signed = VaultEvent(1, "PhaseSigned", result | {"signers": [rows[0].key, rows[2].key]})
    paid = VaultEvent(1, "ResultPaid", result | {"pool": table.key, "fees": 7})
    await attendance.count(AT_COST_VAULT, (signed, paid), {table.key: table}, 7, 0)
    assert records.tally_of(AT_COST_VAULT, table.key, 0).phases.unseen == {1: 7}
