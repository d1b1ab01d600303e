"""What Python hashes and signs of a report is what the contracts take. One anvil stands for both chains."""

import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from functools import partial
from unittest.mock import AsyncMock, Mock, patch

import pytest
from support.chain.backends import MEMBERS, ChainUnderTest, open_anvil_chain
from support.chain.consumer_contracts import deploy
from support.chain.fee_vaults import create
from support.chain.shared_chain import SharedChain

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.digests import expiring_report_id, message_hash, report_id
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.report_expiry import MAX_LIFETIME_S, next_expiry
from hourglass.certificate.slots import report_slot
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.checks.node.destination_chains import check_remote_deliveries
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport, is_delivery_complete
from hourglass.extensions.services.facts import Receiver
from hourglass.extensions.services.receivers import probe_delivery
from hourglass.extensions.services.recent_logs import RecentLogs
from hourglass.extensions.services.sources import Window
from hourglass.operations.delivering import Delivery, deliver_on_destination
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    Round,
    WorkflowId,
)

PRICE = (5_008).to_bytes(32, "big")
NO_INPUTS = InputsHash(bytes(32))
TWO_THIRDS = 6_667


@dataclass(frozen=True, slots=True)
class Scene:
    """A phase that has completed, and a price feed that gets its result by a report."""

    world: ChainUnderTest
    chain: EvmChain
    reports: EvmReports
    remote: EvmRemoteDeliveries
    feed: Address
    execution: ExecutionId
    workflow: WorkflowId
    standby: Address
    """A second feed, which is not named."""

    async def wait(self, seconds: int) -> None:
        await self.chain.rpc.request("evm_increaseTime", seconds)
        await self.chain.rpc.request("evm_mine")

    async def report(self) -> bytes:
        which = self.chain.chain_id, self.execution, FIRST, 1, PRICE
        question = load_contract("Reports").encode_call("reportOf", *which)
        answer = await self.chain.call_latest(self.reports.address, question)
        (told,) = load_contract("Reports").decode_result("reportOf", answer)
        expiry = next_expiry(told, (await self.chain.head()).timestamp)
        assert expiry is not None
        return answer + expiry.to_bytes(32, "big")

    async def signed(self, report: bytes, *signers: int) -> Certificate:
        """A certificate of these members of the set."""
        terms, timestamp = await self.remote.read_config(), await self.remote.latest_table_timestamp()
        table = await self.chain.operator_table(terms.operator_set, timestamp)
        assert isinstance(table, OperatorTable)
        (told,) = load_contract("Reports").decode_result("reportOf", report)
        which = expiring_report_id(report_id(terms.operator_set, told), int.from_bytes(report[-32:], "big"))
        slot = report_slot(self.chain.chain_id, self.reports.address, which, timestamp).in_round(Round(0))
        about = message_hash(slot, terms.operator_set, NO_INPUTS, report)
        keys = {member.operator: member.key for member in MEMBERS[terms.operator_set]}
        chosen = [table.operators[index].address for index in signers]
        signatures = {who: sign(keys[who], table.digest(about), default_backend()) for who in chosen}
        return certify(table, about, signatures, default_backend())

    async def prepared(self, report: bytes, certificate: Certificate) -> DeliverReport | DeliveryRefusal:
        return await self.remote.prepare_delivery(
            self.execution, report, certificate.encode(), THIRD_PARTY.address
        )


@pytest.fixture
async def scene(shared_chain: SharedChain) -> AsyncIterator[Scene]:
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        chain, admin = world.chain, world.admin
        assert isinstance(chain, EvmChain)
        machine, deliveries = str(deployed.state_machine), str(deployed.deliveries)
        reports = EvmReports(chain, await deploy(chain, admin, "Reports", machine, deliveries))
        the_set = str(deployed.avs), 1
        believed = chain.chain_id, str(reports.address), str(deployed.operator_table), False, the_set
        code = load_contract("RemoteDeliveries").encode_creation_code(*believed, TWO_THIRDS)
        remote = EvmRemoteDeliveries(chain, await create(chain, admin, code))
        trusted = str(remote.address), str(admin.address), ONE_PHASE.name
        feed = await deploy(chain, admin, "PriceFeed", *trusted, 2, "ETH / USD")
        standby = await deploy(chain, admin, "PriceFeed", *trusted, 2, "standby")
        workflow = await world.register_workflow(ONE_PHASE)
        there = Consumer(feed, 300_000, chain.chain_id, confirmations=3)
        naming = reports.build_set_consumer_call(workflow, FIRST, chain.chain_id, there)
        await TransactionSender(chain, admin).send(naming)
        assert await reports.get_consumer(workflow, FIRST, chain.chain_id) == there
        (named,) = await reports.events(BlockNumber(0), (await chain.head()).number)
        assert (named.chain_id, named.event.consumer) == (chain.chain_id, there)
        execution = await world.execute(workflow)
        await world.send(await world.build_result_submission(execution, FIRST, PRICE))
        yield Scene(world, chain, reports, remote, feed, execution, workflow, standby)


async def test_a_report_that_a_quorum_has_signed_takes_effect_once(scene: Scene) -> None:
    report = await scene.report()
    certificate = await scene.signed(report, 1, 2, 3, 4)
    ready = await scene.prepared(report, certificate)
    assert isinstance(ready, DeliverReport)
    receipt = await TransactionSender(scene.chain, THIRD_PARTY).send(ready)
    assert receipt.succeeded
    (answer,) = await scene.chain.view(load_contract("PriceFeed"), scene.feed, "latestAnswer")
    assert answer == 5_008
    again = await scene.prepared(report, certificate)
    assert isinstance(again, DeliveryRefusal)
    assert again.outcome is RefusalOutcome.DELIVERED


async def test_a_consumer_that_runs_out_of_gas_gets_the_report_with_the_advised_limit(scene: Scene) -> None:
    async def prepare_with(gas_limit: int) -> DeliverReport | DeliveryRefusal:
        chain_id = scene.chain.chain_id
        consumer = Consumer(scene.feed, gas_limit, chain_id, confirmations=3)
        await scene.world.send(
            scene.reports.build_set_consumer_call(scene.workflow, FIRST, chain_id, consumer)
        )
        report = await scene.report()
        return await scene.prepared(report, await scene.signed(report, 1, 2, 3, 4))

    advised = re.search(
        rf"--chain {scene.chain.chain_id} --gas-limit (\d+)", (await prepare_with(20_000)).error
    )
    with patch(f"{EvmRemoteDeliveries.__module__}.explain_result_gas", side_effect=AssertionError):
        assert advised[0] in (await prepare_with(20_000)).error
    assert isinstance(await prepare_with(int(advised[1])), DeliverReport)


async def test_a_schedule_is_no_obstacle_on_a_destination_that_lists_no_starters(scene: Scene) -> None:
    window = Window(RecentLogs(scene.chain), await scene.chain.head(), 0, 0)
    version, timer = (
        await scene.chain.workflow(scene.workflow),
        Mock(schedule=THIRD_PARTY.address, usage=None),
    )

    async def probe(is_on_source: bool, deliveries: Address = scene.remote.address) -> Reason | None:
        receiver = Receiver(scene.chain.chain_id, scene.feed, FIRST, is_on_source=is_on_source)
        obstacle = await probe_delivery(window, deliveries, version, receiver, timer)
        return obstacle and obstacle.reason

    assert await probe(False) is None
    assert await probe(True) is Reason.START_UNAUTHORIZED
    assert await probe(False, scene.reports.address) is Reason.CONSUMER_FAILED
    with patch.object(Window, "view", AsyncMock(side_effect=[scene.standby, True])):
        assert await probe(False) is Reason.START_UNAUTHORIZED, "a policy's list can be checked"


async def test_a_gas_limit_is_set_only_for_a_report_that_is_undelivered(scene: Scene) -> None:
    sender, sent = TransactionSender(scene.chain, scene.world.admin), []

    async def send(call):
        sent.append(call.to)
        return await sender.send(call)

    async def fetch_report(_arguments) -> tuple[bytes, bytes]:
        report = await scene.report()
        return report, (await scene.signed(report, 1, 2, 3, 4)).encode()

    async def deliver(gas_limit: int) -> Delivery:
        shared = {"address": scene.world.admin.address, "send": send, "progress": Progress()}
        payer = Mock(chain=replace(scene.chain, state_machine=scene.remote.address), **shared)
        source = Mock(chain=scene.chain, **shared)
        return await deliver_on_destination(payer, source, scene.execution, "only", fetch_report, gas_limit)

    (address,) = await scene.chain.view(load_contract("Reports"), scene.reports.address, "deliveries")
    with patch.multiple(
        deliver_on_destination.__module__,
        require_deliveries=AsyncMock(return_value=EvmDeliveries(scene.chain, address)),
        open_reports=AsyncMock(return_value=scene.reports),
    ):
        assert (await deliver(400_000)).has_new_limit
        assert (await deliver(500_000)).was_delivered
    assert sent == [scene.reports.address, scene.remote.address]


async def test_revert_is_reported_by_its_error_name(scene: Scene) -> None:
    report = await scene.report()
    with pytest.raises(ChainError, match=r"ThresholdNotMet\(0, 30, 150, 6667") as caught:
        await scene.prepared(report, await scene.signed(report, 0, 1))
    assert caught.value.reason is Reason.THRESHOLD_NOT_MET
    certificate = await scene.signed(report, 1, 2, 3, 4)
    operator_set = (await scene.remote.read_config()).operator_set
    await scene.world.republish(operator_set, [(20,)] * 5, 0)
    with pytest.raises(ChainError, match=r"OtherTable\("):
        await scene.prepared(report, certificate)
    assert isinstance(await scene.prepared(report, await scene.signed(report, 1, 2, 3, 4)), DeliverReport)


async def test_an_expired_report_is_rejected_and_its_renewal_is_accepted(scene: Scene) -> None:
    report = await scene.report()
    await scene.wait(MAX_LIFETIME_S)
    with pytest.raises(ChainError, match=r"ReportExpired\(") as caught:
        await scene.prepared(report, await scene.signed(report, 1, 2, 3, 4))
    assert caught.value.reason is Reason.REPORT_EXPIRED
    renewed = await scene.report()
    assert isinstance(await scene.prepared(renewed, await scene.signed(renewed, 1, 2, 3, 4)), DeliverReport)


async def test_a_result_stays_owed_after_a_kept_report_reached_the_replaced_consumer(scene: Scene) -> None:
    chain, sender = scene.chain, TransactionSender(scene.chain, scene.world.admin)

    async def deliver(report: bytes) -> bool:
        ready = await scene.prepared(report, await scene.signed(report, 1, 2, 3, 4))
        assert isinstance(ready, DeliverReport)
        await sender.send(ready)
        uncached = EvmRemoteDeliveries(chain, scene.remote.address)
        return await is_delivery_complete(scene.reports, uncached, scene.workflow, FIRST, 1)

    kept = await scene.report()
    await scene.wait(10)
    successor = Consumer(scene.standby, 300_000, chain.chain_id)
    await sender.send(scene.reports.build_set_consumer_call(scene.workflow, FIRST, chain.chain_id, successor))
    assert not await deliver(kept)
    assert await deliver(await scene.report())
    assert await chain.view(load_contract("PriceFeed"), scene.standby, "latestAnswer") == (5_008,)


async def test_doctor_names_a_table_that_is_too_old_or_too_small(scene: Scene) -> None:
    chain = scene.chain
    config = ChainConfig(
        rpc_url=chain.rpc.url,
        chain_id=chain.chain_id,
        state_machine=str(chain.state_machine),
        reports=str(scene.reports.address),
    )
    diagnose = partial(check_remote_deliveries, chain, scene.remote, config)
    assert (await diagnose()).reason is None
    await scene.wait(DEFAULT_TABLE_AGE_S + 1)
    assert (await diagnose()).reason is Reason.TABLE_STALE
    await scene.world.republish((await scene.remote.read_config()).operator_set, [(10,)] * 5, 0)
    assert (await diagnose()).reason is Reason.REQUIRED_STAKE_NOT_MET


async def test_an_address_without_the_contract_or_table_is_named_with_its_chain(scene: Scene) -> None:
    chain = scene.chain
    with pytest.raises(ChainError, match=f"Chain {chain.chain_id}: ") as caught:
        await EvmRemoteDeliveries(chain, scene.feed).read_config()
    assert caught.value.reason in (Reason.CONTRACT_MISSING, Reason.CALL_REFUSED)
    avs = (await scene.remote.read_config()).operator_set.avs
    (table,) = await chain.view(load_contract("RemoteDeliveries"), scene.remote.address, "verifier")
    believed = chain.chain_id, str(scene.reports.address), table, False, (str(avs), 99), TWO_THIRDS
    code = load_contract("RemoteDeliveriesWithLimits").encode_creation_code(*believed, (1, 86_400))
    without = EvmRemoteDeliveries(chain, await create(chain, scene.world.admin, code))
    with pytest.raises(ChainError, match=f"no stake table of operator set {OperatorSetId(avs, 99)}"):
        await without.latest_table_timestamp()
