"""With the shipped funding, a crash reaches the feed when gas is expensive, and an alert fires if it could not.

The contracts, commands, feed job, transaction sender, metrics and alert rules are real.
The tests sign in place of the operators.
"""

from contextlib import suppress
from unittest.mock import AsyncMock

import pytest
from integration import test_shipped_settings
from integration.test_shipped_settings import ETHER, NAME, Feed, Service, launch_guide_feed, template_feed
from support.chain.shared_chain import evm

from aggregator.config import AggregatorConfig
from aggregator.extensions.delivery.jobs.halt_funds import HaltFunds
from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.extensions.delivery.metrics import feed_metric_families
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams.latest import ProvenStreamValue
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS_0_7, build_call
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.reimbursement import Reimbursements
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.testing.chain_under_test import FIRST, THIRD_PARTY
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.series import decode_continuous_metadata

pytestmark = pytest.mark.usefixtures("cached_reads")

service = test_shipped_settings.service

GWEI, PRICE = 10**9, 5_000 * 10**8
KEY = bytes(32), FIRST, keccak(b"")
RELAYER = THIRD_PARTY.address


class Relayer:
    """A listed aggregator with the default settings. It restarts before each value, because chain time jumps."""

    def __init__(self, feed: Feed) -> None:
        self.feed, self.service, self.chain = feed, feed.service, evm(feed.service.world)
        self.receipts, self.lost_to_third_parties_wei = [], 0

    async def start_day(self) -> Relayer:
        await self.service.anvil.request("anvil_setBalance", str(RELAYER), hex(ETHER))
        await self.service.world.advance(DAY_S - (await self.chain.head()).timestamp % DAY_S)
        return self

    async def certify(self, price: int, gwei: int, after_s: int = 60) -> int | None:
        """Give the job a certified price at this base fee. Return the price that readers then get, if any."""
        anvil, workflow = self.service.anvil, await self.service.workflow(self.feed.workflow)
        settings = ChainConfig(**self.service.deployed.settings(anvil.rpc_url, anvil.chain_id))
        limit = AggregatorConfig.model_fields["strangers_ether_per_day"].default
        sender = TransactionSender.from_config(self.chain, THIRD_PARTY, settings, limit)
        sender.spending.third_party_budget.spend(-1, self.lost_to_third_parties_wei, loop_time())

        async def send(call):
            await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(gwei * GWEI))
            self.receipts.append(await sender.send(call, TransactionCause.PAYING_STRANGER))
            return self.receipts[-1]

        self.work = StreamFeedWork(
            turns=LeaderRotation(RELAYER, allowlist=(RELAYER,)),
            chain=self.chain,
            consumer_of=AsyncMock(return_value=Consumer(self.feed.address)),
            send=send,
            sender=RELAYER,
            creators=frozenset(),
            reimbursements=Reimbursements(self.chain, RELAYER),
            funds=HaltFunds(sender),
        )
        await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(gwei * GWEI))
        await self.service.world.advance(after_s)
        rule = decode_continuous_metadata(workflow.definition.phases[0].metadata).deliver_when
        proof = await self.feed.prove(price)
        self.work.on_value_certified(
            KEY, ProvenStreamValue(KEY[0], "price", proof, workflow.creator, 6, rule)
        )
        tracked = self.work.feeds[KEY]
        while tracked.is_due and tracked.paid_from <= self.work.now:
            await self.work.process_item(tracked)
        with suppress(RevertedError):
            return await self.feed.read()
        return None

    @property
    def alerts(self) -> set[str]:
        """The alerts that fire if the job's metrics stay as they are for five minutes."""
        groups, history = [AlertGroup(rule, {"instance": "relayer"}) for rule in RULES], MetricHistory()
        for now in (0, 300):
            history.update(list(feed_metric_families([self.work])), now)
            for group in groups:
                group.evaluate(history, lambda *_: None)
        firing = [alert for group in groups for alert in group.alerts.values() if alert.is_firing]
        return {alert.labels["alertname"].removeprefix("Hourglass") for alert in firing}


async def funded_template(service: Service) -> Feed:
    write_project(service.folder, "price-oracle")
    await service.command("deploy contracts")
    # No agent runs, so nothing requests the mirror.
    published = await service.command(
        f"release publish --yes --force --mirror {service.anvil.rpc_url.replace('http', 'https')}"
    )
    address = Address.parse(published["feeds"][0]["feed"])
    service.contracts[address] = "GuardedStreamFeed"
    return Feed(service, address, NAME)


async def fund(feed: Feed, deposit: float, per_day: float) -> Relayer:
    for command in (f"deposit {deposit}", f"limit {per_day}", f"cover {feed.address}"):
        await feed.service.command(f"gas {command}")
    return await Relayer(feed).start_day()


@pytest.mark.parametrize("launch", [funded_template, launch_guide_feed])
async def test_price_crash_during_a_gas_spike_invalidates_the_old_price(service: Service, launch) -> None:
    relayer = await Relayer(await launch(service)).start_day()
    (period_s,) = await relayer.feed.view("changePeriod")
    assert await relayer.certify(PRICE, gwei=1) == PRICE
    assert await relayer.certify(PRICE, gwei=500) == PRICE
    assert not relayer.alerts, "no update is due"
    assert await relayer.certify(PRICE * 98 // 100, gwei=500) == PRICE
    assert relayer.alerts == {"FeedUnpaid"}

    assert await relayer.certify(PRICE // 2, gwei=500) is None
    assert relayer.alerts == {"FeedHalted"}
    halt = relayer.receipts[-1]
    assert halt.cost_wei > halt.gas_used * 500 * GWEI, "the transaction has a tip"
    assert 0.9 < halt.credited_wei / halt.cost_wei < 1
    assert await relayer.certify(PRICE // 2, gwei=500, after_s=8 * period_s) == PRICE // 2
    assert not relayer.alerts
    # After a quiet spell, the bound admits the next crash.
    assert await relayer.certify(PRICE // 4, gwei=500, after_s=8 * period_s) == PRICE // 4

    if launch is funded_template:
        await relayer.start_day()
        price = PRICE // 4
        while price > PRICE // 8:
            price = price * 90 // 100
            assert await relayer.certify(price, gwei=500, after_s=600) == price


async def test_price_crash_halts_the_feed_after_third_parties_exhaust_their_limit(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The previous test covers the template's trial load.
    monkeypatch.setattr("hourglass.operations.releases.checking.load_bundle", AsyncMock(return_value=None))
    relayer = await Relayer(await funded_template(service)).start_day()
    assert await relayer.certify(PRICE, gwei=1) == PRICE
    relayer.lost_to_third_parties_wei = ETHER
    assert await relayer.certify(PRICE // 2, gwei=500) is None
    assert relayer.alerts == {"FeedHalted"}


async def test_falling_market_leaves_enough_gas_to_invalidate_the_old_price(service: Service) -> None:
    """The commands' defaults, with the smallest deposit that the manual shows."""
    relayer, price = await fund(await template_feed(service), deposit=0.5, per_day=0.02), PRICE
    while await relayer.certify(price, gwei=10) == price:
        price = price * 994 // 1_000
    assert relayer.alerts == {"FeedUnpaid"}
    assert await relayer.certify(PRICE // 2, gwei=500, after_s=1) is None
    await relayer.certify(PRICE // 2, gwei=1)
    assert {"FeedHalted", "FeedReserveLow"} == relayer.alerts

    with pytest.raises(ConfigError, match="leaves nothing"):
        await service.command(f"gas cover {relayer.feed.address} --reserve 1")
    shown = await service.command(f"gas cover {relayer.feed.address} --reserve 0.25")
    assert shown["reserves"] == [f"{relayer.feed.address}: 0.25 ETH of 0.25 ETH left today"]
    await service.anvil.request("anvil_setBalance", str(RELAYER), hex(ETHER // 10))
    await relayer.certify(PRICE // 2, gwei=1)
    assert relayer.alerts == {"FeedHalted", "HaltUnaffordable"}


async def test_gas_show_warns_if_a_reserve_is_too_low_or_takes_the_whole_balance(service: Service) -> None:
    async def read_warnings(command: str) -> str:
        return " ".join((await service.run(f"gas {command}")).stderr.split())

    feed = await template_feed(service)
    await fund(feed, deposit=0.5, per_day=0.02)
    await service.command(f"gas cover {feed.address} --reserve 0.25")
    assert "reserve" not in await read_warnings("show")

    await service.command("gas withdraw 0.25")
    warnings = await read_warnings("show")
    assert "The whole balance is reserved" in warnings
    assert f"`hourglass gas deposit ETHER --chain {service.anvil.chain_id}`" in warnings

    await service.command(f"gas cover {feed.address} --reserve 0.001")
    warnings = await read_warnings("show")
    assert f"The reserve for {feed.address} on chain {service.anvil.chain_id} holds 0.001 ETH" in warnings
    assert "whole balance" not in warnings


async def test_a_released_deposit_keeps_paying_and_gains_a_reserve_when_it_moves(service: Service) -> None:
    relayer, world = await Relayer(await template_feed(service)).start_day(), service.world
    assert await relayer.certify(PRICE, gwei=1) is None
    assert not relayer.alerts, "nobody has funded the feed"
    released = Build("GasDeposits", "2766dd98").contract.bytecode
    await deploy_if_missing(evm(world), TransactionSender(evm(world), world.admin), released)
    await world.send(build_call(GAS_DEPOSITS_0_7, "deposit", world.admin.address, value_wei=ETHER))
    await world.send(build_call(GAS_DEPOSITS_0_7, "setTerms", ETHER // 10, 20 * GWEI, [RELAYER]))
    await world.send(build_call(GAS_DEPOSITS_0_7, "setTarget", relayer.feed.address, 1_000_000, 3_600))
    assert await relayer.certify(PRICE, gwei=1) == PRICE
    assert relayer.receipts[-1].credited_wei
    assert relayer.alerts == {"FeedReserveLow"}
    await service.command("gas move")
    assert await relayer.certify(PRICE + PRICE // 100, gwei=1) > PRICE
    assert not relayer.alerts
    assert await relayer.certify(PRICE // 2, gwei=1) is None, "a halt does not wait for the interval"


async def test_price_crash_of_many_keys_halts_them_all(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = ["ETH/USD", *(f"K{number}" for number in range(29))]

    def tree(price: int) -> KeyedTree:
        return KeyedTree.from_mapping(dict.fromkeys(names, (price, 0)))

    monkeypatch.setattr(Feed, "_tree", staticmethod(tree))
    write_project(service.folder, "price-oracle")
    file = service.folder / "markets.py"
    rule = f'deliver_when=hourglass.moved_by("1%", or_older_than="30m", keys={names}), '
    file.write_text(
        "import hourglass\n" + file.read_text("utf-8").replace(".continuous(", f".continuous({rule}"), "utf-8"
    )
    await service.command("deploy contracts")
    await service.command("workflow register markets.py")
    feed = Feed(
        service, read_addresses(service.folder, service.anvil.chain_id)["MarketFeed"], f"{NAME}-markets"
    )
    service.contracts[feed.address] = "KeyedFeed"
    relayer = await fund(feed, deposit=20, per_day=1)
    await feed.update(PRICE)
    await relayer.certify(PRICE // 2, gwei=500)
    assert all((await feed.view("rejectedAt", tree(1).keys.ids))[0])
    assert len(relayer.receipts) > 1
    await relayer.certify(PRICE // 2, gwei=500, after_s=2_400)
    assert not any((await feed.view("rejectedAt", tree(1).keys.ids))[0])


async def test_a_due_update_raises_an_alert_if_the_deposit_lists_only_former_aggregators(
    service: Service,
) -> None:
    relayer = await fund(await template_feed(service), deposit=5, per_day=1)
    assert await relayer.certify(PRICE, gwei=1) == PRICE
    await service.command(f"gas limit 1 --relayer 0x{'11' * 20}")
    await relayer.certify(PRICE, gwei=1)
    assert not relayer.alerts, "no update is due"
    assert await relayer.certify(PRICE // 2, gwei=1) == PRICE
    assert relayer.alerts == {"FeedUnpaid"}
