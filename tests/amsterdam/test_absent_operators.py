"""A keeper of 100 operators acts with the default settings while some are absent, and every operator is paid.

Run with `-s`, the tests print the figures of "Gas with 100 operators" in docs/benchmarks.md.
"""

import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partialmethod
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest
from amsterdam.test_default_limits import (
    PRICE,
    THRESHOLD,
    deploy,
    equal_stakes,
    report_hash,
    report_of,
    table_of,
)
from support.projects.bench_keepers import (
    KEEPER,
    MAX_LOSS_GAS,
    ON_WEEKLY_TABLES,
    act,
    now,
    open_funded,
    operator_set_of,
)

from aggregator.config import AggregatorConfig
from aggregator.extensions.delivery.jobs.reports import CrossChainDeliveries
from hourglass import Consumer
from hourglass.certificate.certificates import CACHED_OPERATOR_INFO, Certificate
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, build_call
from hourglass.chain.fees.terms import MARGIN_GAS
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.devtools.bench import template_service
from hourglass.devtools.bench.monthly_gas import Scenario, measure_month
from hourglass.devtools.bench.template_service import (
    GWEI,
    WEEK_S,
    Execution,
    GasMarket,
    Sent,
    Step,
    TemplateService,
)
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.extensions.delivery.contracts.reimbursement import ReimbursedReport, Reimbursements
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.extensions.services.facts import FeedFacts, Receiver
from hourglass.extensions.services.receivers import ReceiverReader
from hourglass.localnet.deployment import OperatorRegistration
from hourglass.operations.gas_deposits import DEFAULT_MAX_GAS
from hourglass.operations.review.funding_review import forecast_on_network
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, SET

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

Fork = Callable[[str], None]
REFUND_GAS = 12_000
"""The sender keeps the storage refund of the template's upkeep."""


async def count_proofs(service: TemplateService) -> int:
    """Return the number of Merkle proofs in the action of the latest block."""
    (sent,) = (await service.anvil.request("eth_getBlockByNumber", "latest", True))["transactions"]
    *_, proof = load_contract("GasDeposits").decode_arguments("updateFeed", bytes.fromhex(sent["input"][2:]))
    witnesses = Certificate.decode(StreamProof.decode(proof).certificate).non_signer_witnesses
    return sum(witness.operator_info != CACHED_OPERATOR_INFO for witness in witnesses)


async def status_of(execution: Execution) -> str:
    """Return what `hourglass status` says about the forwarder, after an aggregator has reported an idle tick."""
    service = execution.service
    tick = (await now(service) - execution.view.started_at) // execution.ticks.interval_s + 2
    idle = await execution._prove(tick, b"")
    record = {"execution": "run", "phase": 0, "checked_at": 1, "idle_proof": "0x" + idle.encode().hex()}
    sources: Any = SimpleNamespace(chain=service.chain, deliveries=service.deliveries, reports=None)
    window: Any = SimpleNamespace(chain=service.chain, logs=AsyncMock(return_value=()))
    run: Any = SimpleNamespace(label="run", version=service.registered)
    reader = ReceiverReader(
        sources,
        window,
        service.deliveries.address,
        service.registered,
        (),
        [run],
        (),
        (),
        run,
        window,
        [{"forwarders": [record]}],
    )
    receiver = Receiver(
        service.chain.chain_id, service.contracts["Forwarder"], FIRST, feed=FeedFacts(0, False)
    )
    return " ".join(obstacle.detail for obstacle in (await reader._add_sending(receiver)).obstacles)


async def test_a_keeper_acts_while_operators_are_absent_and_all_are_paid(
    on_fork: Fork, tmp_path: Path
) -> None:
    on_fork("amsterdam")
    with operator_set_of(100):
        async with open_funded(tmp_path / "service", "keeper", gwei=0.1) as service:
            execution, operators = await service.start(), service.operators
            costs = (await forecast_on_network(service.vault, [Service.of(service.workflow)])).forwarders[
                None
            ]
            for absent, proofs in ((operators[:10], 10), (operators[:10], 0), (operators[5:25], 15)):
                execution.absent = absent
                assert await act(execution)
                assert await count_proofs(service) == proofs
            actions = service.sent[Step.FORWARDED_CALL]
            sys.stdout.write(
                f"\n10 absent, again, 5 of them and 15 others: {[sent.gas for sent in actions]}\n"
            )
            assert 5_000_000 < actions[0].gas < costs.reserved_gas
            assert all(-MAX_LOSS_GAS < sent.net_wei / sent.price_wei < REFUND_GAS for sent in actions)

            # A cap of release 0.8.0 is reported before a need arises, but only while unstored operators are absent.
            author = TransactionSender(service.chain, service.deployment.admin)
            await author.send(
                build_call(GAS_DEPOSITS, "setTarget", service.contracts["Forwarder"], 5_500_000, 0)
            )
            assert await status_of(execution) == ""
            execution.absent = operators[30:42]
            assert "hourglass gas cover TARGET --max-gas GAS --chain" in await status_of(execution)

            with patch.object(
                Execution, "_certify", partialmethod(Execution._certify, absent=operators[50:60])
            ):
                await execution.finish(None)
            (result,) = service.sent[Step.STREAM_RESULT]
            assert result.gas > 5_000_000
            # The vault does not measure the calldata of proofs, for which the aggregators' margin pays.
            assert -MARGIN_GAS / 2 < result.net_wei / result.price_wei < 0

            before = [await service.chain.balance(operator) for operator in operators]
            await service.advance_to(await now(service) + 5 * WEEK_S)
            await service.pay_out()
            after = [await service.chain.balance(operator) for operator in operators]
            (share,) = {new - old for old, new in zip(before, after, strict=True)}
            assert share > 0
            assert await service.unpaid_wei() < len(operators)


@pytest.mark.soak
async def test_an_absence_costs_the_same_each_time_on_the_avss_own_verifier(
    on_fork: Fork, tmp_path: Path
) -> None:
    on_fork("amsterdam")
    with operator_set_of(100):
        async with open_funded(tmp_path / "service", "keeper", gwei=0.1, has_own_tables=True) as service:
            execution = await service.start()
            for absent in (0, 0, 10, 10, 33):
                execution.absent = service.operators[:absent]
                assert await act(execution)
                assert await count_proofs(service) == absent
    _, none, first, again, third = gas = [sent.gas for sent in service.sent[Step.FORWARDED_CALL]]
    sys.stdout.write(f"\nOwn verifier, with 0, 0, 10, 10 and 33 absent: {gas}\n")
    assert again == pytest.approx(first, abs=50_000)
    assert none < first < third < 2_000_000


@pytest.mark.soak
async def test_the_default_limits_admit_a_first_action_at_20_gwei(on_fork: Fork, tmp_path: Path) -> None:
    on_fork("amsterdam")
    with operator_set_of(100):
        async with open_funded(tmp_path / "service", "keeper", gwei=20) as service:
            execution, sender = (
                await service.start(),
                TransactionSender(service.chain, service.aggregators[0]),
            )
            sender.spending.third_party_budget = RollingBudget(
                int(AggregatorConfig.model_fields["strangers_ether_per_day"].default * 10**18)
            )
            execution.absent = service.operators[:10]
            with patch.object(TemplateService, "send", lambda *both: record(both[0], sender, both[2])):
                assert await act(execution)


@pytest.mark.soak
async def test_a_keeper_acts_with_three_stake_weight_types(on_fork: Fork, tmp_path: Path) -> None:
    def register(address: Any, key: Any, weights: Any) -> OperatorRegistration:
        return OperatorRegistration(address, key, {SET: weights[SET] * 3})

    on_fork("amsterdam")
    with operator_set_of(100), patch.object(template_service, "OperatorRegistration", register):
        async with open_funded(tmp_path / "service", "keeper") as service:
            execution = await service.start()
            execution.absent = service.operators[:10]
            assert await act(execution)
            assert service.sent[Step.FORWARDED_CALL][0].gas > 7_000_000


async def record(service: TemplateService, sender: TransactionSender, call: Any) -> Any:
    receipt = await sender.send(call, TransactionCause.PAYING_STRANGER)
    service.sent[Step.FORWARDED_CALL].append(Sent(receipt.gas_used, 0, receipt.cost_wei, 0))
    return receipt


@pytest.mark.soak
async def test_a_report_is_reimbursed_and_omits_the_destinations_stored_proofs(
    on_fork: Fork, network: Any
) -> None:
    on_fork("amsterdam")
    async with equal_stakes(network, 100) as opened:
        chain, deployed, me = opened.chain, opened.deployed, opened.sender.account.address
        reports = await deploy(opened, "Reports", str(chain.state_machine), str(deployed.deliveries))
        trusted = chain.chain_id, str(reports), str(deployed.operator_table), False, (str(deployed.avs), SET)
        remote = EvmRemoteDeliveries(chain, await deploy(opened, "RemoteDeliveries", *trusted, THRESHOLD))
        feed = await deploy(opened, "PriceFeed", str(remote.address), str(me), ONE_PHASE.name, 2, "ETH / USD")
        await deploy_if_missing(chain, opened.sender, load_contract("GasDeposits").bytecode)
        await opened.send(build_call(GAS_DEPOSITS, "deposit", me, value_wei=10**18))
        await opened.send(build_call(GAS_DEPOSITS, "setTerms", 10**18, 500 * GWEI, ()))
        await opened.send(build_call(GAS_DEPOSITS, "setTarget", remote.address, DEFAULT_MAX_GAS, 0))
        source, table, sent = EvmReports(chain, reports), await table_of(opened), []
        job = CrossChainDeliveries(chain, AsyncMock(), source, remote, AsyncMock(), Reimbursements(chain, me))
        for number in (2, 3):
            submission = await opened.submission(PRICE, absent=0)
            workflow = (await chain.execution(submission.execution_id)).workflow_id
            consumer = Consumer(feed, chain_id=chain.chain_id, confirmations=0)
            await opened.send(source.build_set_consumer_call(workflow, FIRST, chain.chain_id, consumer))
            await opened.send(submission)
            report = await report_of(opened, reports, submission.execution_id, number)
            signed = SimpleNamespace(
                report=report,
                certificate=opened.certify(table, report_hash(opened, reports, table, report), 10),
            )
            arguments = replace(
                DeliveryArguments(submission.execution_id, FIRST, number, PRICE), workflow_id=workflow
            )
            with patch.object(CrossChainDeliveries, "certify_report", AsyncMock(return_value=signed)):
                call = await job.prepare_delivery(arguments, me)
            assert isinstance(call, ReimbursedReport)
            sent.append((len(call.data), (await opened.send(call)).gas_used))
    sys.stdout.write(f"\nBytes and gas of a report with 10 absent, and again: {sent}\n")
    assert sent[0][1] > 5_000_000
    assert sent[0][0] - sent[1][0] >= 10 * 7 * 32


@pytest.mark.soak
@pytest.mark.parametrize("fork", ["osaka", "amsterdam"])
@pytest.mark.parametrize("gwei", [0.1, 0.5])
@pytest.mark.parametrize("keeper", [KEEPER, ON_WEEKLY_TABLES["keeper"]], ids=["own tables", "weekly tables"])
async def test_a_months_balances_add_up(on_fork: Fork, keeper: Scenario, fork: str, gwei: float) -> None:
    on_fork(fork)
    with operator_set_of(100):
        month = await measure_month(keeper, GasMarket.at_price(int(gwei * GWEI)))
    balances = month.as_balances()
    sys.stdout.write(f"\n{fork}, {gwei} gwei: {balances}, payouts: {month.total(Step.PAYOUT).gas:,} gas\n")
    parties = "author", "operators", "aggregators", "AVS", "gas", "unpaid"
    assert abs(sum(balances[party] for party in parties)) < 0.00005
    assert len(set(month.balances.operators)) == 1
    if keeper.has_own_tables and gwei == 0.5 and min(month.balances.operators) == 0:
        # One keeper's earnings in 80 hours can be worth too little for 100 payments. They then stay in the vault.
        assert balances["unpaid"] > 0.02
    else:
        assert min(month.balances.operators) > 0
