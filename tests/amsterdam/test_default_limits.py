"""Default gas limits hold on the Amsterdam fork while a third of the stake is absent.

Run with `-s`, the tests print the gas figures for streams and reports in docs/benchmarks.md.
"""

import asyncio
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from e2e import test_templates
from integration.cli import test_change_account
from support.chain.backends import open_anvil_chain, operator_registrations
from support.projects.bench_keepers import assert_the_shipped_funding_acts_at_100_gwei

from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams.latest import ProvenStreamValue
from hourglass import Consumer, moved_by
from hourglass.certificate.digests import expiring_report_id, message_hash, report_id
from hourglass.certificate.report_expiry import next_expiry
from hourglass.certificate.slots import report_slot
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.batches import MAX_BATCH_CALLS
from hourglass.chain.transactions.measured_gas import max_certificate_gas
from hourglass.common.keccak import keccak
from hourglass.devtools.bench import gas as bench_gas
from hourglass.extensions.delivery.contracts.reimbursement import Reimbursements
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import deploy_local
from hourglass.operations.feeds.consumers import STARTER_GAS
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, SET, THIRD_PARTY
from hourglass.workflow.definition import DEFAULT_CONSUMER_GAS
from hourglass.workflow.identifiers import Address, OperatorSetId
from hourglass.workflow.streams.latest import StreamValue

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

Fork = Callable[[str], None]
THRESHOLD = 6_667
RULE = moved_by("1%", or_older_than="1h")
PRICE = (5_008).to_bytes(32, "big")
SIZES = [("osaka", 5, 1), ("amsterdam", 5, 1), ("amsterdam", 31, 10), ("amsterdam", 100, 33)]
"""The fork, the number of operators with equal stake, and the most that may be absent."""


def equal_stakes(network: Any, operators: int) -> Any:
    return network(operators - 4, weight=1_000)


async def deploy(opened: Any, contract: str, *arguments: object) -> Address:
    code = load_contract(contract).encode_creation_code(*arguments)
    await deploy_if_missing(opened.chain, opened.sender, code)
    return compute_create2_address(code)


async def table_of(opened: Any) -> Any:
    view = await opened.chain.phase(await opened.started(), FIRST)
    return await opened.chain.operator_table(view.operator_set, view.reference_timestamp)


@pytest.mark.parametrize(("fork", "operators", "absent"), SIZES)
@pytest.mark.soak
async def test_aggregator_updates_a_stream_feed(
    on_fork: Fork, network: Any, fork: str, operators: int, absent: int
) -> None:
    on_fork(fork)
    async with equal_stakes(network, operators) as opened:
        chain, me, table = opened.chain, opened.sender.account.address, await table_of(opened)
        source = StreamSource(
            chain.chain_id, chain.state_machine, me, "ticker", FIRST, b"", table.operator_set
        )
        stream = chain.chain_id, str(chain.state_machine), str(me), keccak(b"ticker"), FIRST, keccak(b"")
        quorum = (str(opened.deployed.avs), SET), str(opened.deployed.operator_table), False, THRESHOLD, 3_600
        terms = (*stream, *quorum), 1, 600, 2, bytes(32), "ETH / USD", (1, 86_400)
        feed, gas = await deploy(opened, "StreamFeedWithLimits", *terms), []

        async def consumer_of(*_: object) -> Consumer:
            return Consumer(feed)

        async def send(call: Any) -> Any:
            receipt = await opened.send(call)
            gas.append(receipt.gas_used)
            return receipt

        work = StreamFeedWork(
            turns=LeaderRotation(me, allowlist=(me,)),
            chain=chain,
            consumer_of=consumer_of,
            send=send,
            sender=me,
            creators=frozenset({me}),
            reimbursements=Reimbursements(chain, me),
        )
        key, now = (bytes(32), FIRST, keccak(b"")), (await chain.head()).timestamp
        for tick, missing in enumerate((0, 0, absent, absent), start=1):
            price = 1_000 * tick
            proof = StreamProof(
                1, 1, me, 1, tick, 0, StreamValue(now + tick, tick, price.to_bytes(32, "big")), b""
            )
            certificate = opened.certify(table, proof.message_hash(source), missing)
            proof = replace(proof, certificate=certificate.encode())
            allowance = max_certificate_gas(certificate, operators)
            work.on_value_certified(
                key,
                ProvenStreamValue(proof.compute_execution_id(source), "price", proof, me, 1, RULE, allowance),
            )
            await work.process_item(work.feeds[key])
            assert await chain.view(load_contract("StreamFeed"), feed, "latestAnswer") == (price,)
    sys.stdout.write(
        f"\n{fork}, {operators} operators: first update, all sign, {absent} absent, again: {gas}\n"
    )
    assert (max(gas) > DEFAULT_CONSUMER_GAS) == (fork == "amsterdam")


@pytest.mark.parametrize(("fork", "operators", "absent"), SIZES)
@pytest.mark.soak
async def test_report_reaches_a_price_feed(
    on_fork: Fork, network: Any, fork: str, operators: int, absent: int
) -> None:
    """One chain stands for both. Its verifier learns of the absent operators only from the reports."""
    on_fork(fork)
    async with equal_stakes(network, operators) as opened:
        chain, deployed, me = opened.chain, opened.deployed, opened.sender.account.address
        reports = await deploy(opened, "Reports", str(chain.state_machine), str(deployed.deliveries))
        trusted = chain.chain_id, str(reports), str(deployed.operator_table), False, (str(deployed.avs), SET)
        remote = EvmRemoteDeliveries(chain, await deploy(opened, "RemoteDeliveries", *trusted, THRESHOLD))
        feed = await deploy(opened, "PriceFeed", str(remote.address), str(me), ONE_PHASE.name, 2, "ETH / USD")
        table, gas = await table_of(opened), []
        for missing in (0, 0, absent, absent):
            submission = await opened.submission(PRICE, absent=0)
            execution = await chain.execution(submission.execution_id)
            consumer = Consumer(feed, chain_id=chain.chain_id, confirmations=0)
            await opened.send(
                EvmReports(chain, reports).build_set_consumer_call(
                    execution.workflow_id, FIRST, chain.chain_id, consumer
                )
            )
            await opened.send(submission)
            report = await report_of(opened, reports, submission.execution_id, number=len(gas) + 2)
            certificate = opened.certify(table, report_hash(opened, reports, table, report), missing)
            ready = await remote.prepare_delivery(submission.execution_id, report, certificate.encode(), me)
            assert isinstance(ready, DeliverReport), ready
            gas.append((await opened.send(ready)).gas_used)
            assert await chain.view(load_contract("PriceFeed"), feed, "latestRound") == (len(gas),)
    sys.stdout.write(
        f"\n{fork}, {operators} operators: first report, all sign, {absent} absent, again: {gas}\n"
    )


async def report_of(opened: Any, reports: Address, execution: bytes, number: int) -> bytes:
    contract, chain = load_contract("Reports"), opened.chain
    answer = await chain.call_latest(
        reports, contract.encode_call("reportOf", chain.chain_id, execution, FIRST, number, PRICE)
    )
    (report,) = contract.decode_result("reportOf", answer)
    return answer + next_expiry(report, (await chain.head()).timestamp).to_bytes(32, "big")


def report_hash(opened: Any, reports: Address, table: Any, report: bytes) -> bytes:
    (fields,) = load_contract("Reports").decode_result("reportOf", report)
    operator_set: OperatorSetId = table.operator_set
    which = expiring_report_id(report_id(operator_set, fields), int.from_bytes(report[-32:], "big"))
    slot = report_slot(opened.chain.chain_id, reports, which, table.reference_timestamp).in_round(0)
    return message_hash(slot, operator_set, bytes(32), report)


@pytest.mark.parametrize(
    ("operators", "absent", "results"),
    [(5, 1, MAX_BATCH_CALLS), (10, 3, MAX_BATCH_CALLS), (31, 10, 8), (61, 20, 5)],
)
async def test_results_share_one_transaction(
    on_fork: Fork, network: Any, operators: int, absent: int, results: int
) -> None:
    """The first call of the batch stores all absent operators."""
    on_fork("amsterdam")
    async with equal_stakes(network, operators) as opened:
        calls = [await opened.submission(b"\x07" * 32, absent) for _ in range(results)]
        receipts = await asyncio.gather(*map(opened.send, calls))
    assert len({receipt.tx_hash for receipt in receipts}) == 1


@pytest.mark.parametrize(("operators", "absent"), [(61, 20), (100, 33)])
@pytest.mark.soak
async def test_results_that_exceed_one_batch_are_all_mined(
    on_fork: Fork, network: Any, operators: int, absent: int
) -> None:
    on_fork("amsterdam")
    async with equal_stakes(network, operators) as opened:
        calls = [await opened.submission(b"\x07" * 32, absent) for _ in range(MAX_BATCH_CALLS)]
        receipts = await asyncio.gather(*map(opened.send, calls))
    assert all(receipt.succeeded for receipt in receipts)


async def test_ready_made_consumers_fit_the_limits_that_deploy_suggests(
    on_fork: Fork, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_fork("amsterdam")
    measure = bench_gas.DeliveryMeter._measure

    async def with_its_limit(meter: Any, name: str, *rest: Any) -> None:
        limit = STARTER_GAS if name == "WorkflowStarter" else DEFAULT_CONSUMER_GAS
        monkeypatch.setattr(bench_gas, "CONSUMER_GAS", limit)
        await measure(meter, name, *rest)

    monkeypatch.setattr(bench_gas.DeliveryMeter, "_measure", with_its_limit)
    delivered = {row["transaction"] for row in await bench_gas.measure(None)}
    assert {f"deliver, to {name}" for name in ("PriceFeed", "FixedCall", "WorkflowStarter")} <= delivered


async def test_keeper_template_funding_pays_one_aggregator_at_100_gwei(on_fork: Fork, tmp_path: Path) -> None:
    on_fork("amsterdam")
    await assert_the_shipped_funding_acts_at_100_gwei(tmp_path / "service")


@pytest.mark.parametrize("template", ["keeper", "security-monitor", "governance", "yield", "fraud-desk"])
@pytest.mark.soak
def test_template_consumer_acts_within_its_limit(on_fork: Fork, template: str, tmp_path: Path) -> None:
    on_fork("amsterdam")
    test_templates.test_a_new_project_does_on_the_chain_what_it_is_for(template, (), tmp_path)


@pytest.mark.soak
async def test_change_account_moves_ether_to_an_account_that_does_not_exist_yet(
    on_fork: Fork, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    on_fork("amsterdam")
    async with Anvil.start() as anvil:
        deployed = await deploy_local(anvil, operator_registrations(), [THIRD_PARTY.address])
        async with open_anvil_chain(anvil, deployed) as world:
            await test_change_account.test_the_new_account_is_listed_first_and_gets_all_once_the_former_one_has_stopped(
                world, tmp_path, capsys
            )
