"""A life's models respond as the template's real feed and the real gas deposit do."""

from dataclasses import dataclass, replace
from types import SimpleNamespace

import pytest
from integration import test_shipped_settings as shipped
from support.chain.shared_chain import evm
from support.chain.transactions import transact

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, build_call
from hourglass.chain.fees.gas_reserves import COST_MARGIN_PERCENT
from hourglass.errors import RevertedError
from life.feed import UPDATE_GAS, Feed, GasDeposit
from life.launch import DAY, ETHER, GWEI, MINUTE

service = shipped.service
ORDINARY, URGENT = "updateFeed", "updateFeedFromReserve"
STEPS = (
    # The wait, the price, the gas price in gwei, the function, and the error.
    (MINUTE, 5_000, 1, ORDINARY, None),
    (MINUTE, 4_900, 500, ORDINARY, "GasPriceAboveCap"),
    (MINUTE, 4_900, 500, URGENT, "UpdateNotUrgent"),
    (MINUTE, 4_600, 200, ORDINARY, None),
    (MINUTE, 4_500, 200, ORDINARY, None),  # A small move leaves the window, and halts the feed.
    (15, 4_400, 1, ORDINARY, "FeedNotAdvanced"),
    (MINUTE, 4_500, 200, ORDINARY, "RelayerShareSpent"),
    (MINUTE, 4_500, 500, URGENT, None),
    (MINUTE, 2_250, 500, URGENT, None),
    (38 * MINUTE, 2_250, 500, URGENT, "UpdateNotUrgent"),
    (MINUTE, 2_250, 500, URGENT, "ReserveSpent"),
    (MINUTE, 2_250, 1, ORDINARY, None),
    (45 * MINUTE, 1_125, 500, URGENT, None),  # The bounds have widened, so the feed does not halt.
    (DAY, 1_100, 200, ORDINARY, None),
)


@dataclass
class Comparison:
    """The contracts and their models, which receive the same calls."""

    feed: shipped.Feed
    models: dict

    async def update(self, time, price, gas_price_wei, function, relayer=None):
        """Send an update, and return the names of the contract's error and of the model's."""
        service, deposit = self.feed.service, self.models[GAS_DEPOSITS]
        rpc, relayer, sponsor = service.anvil.rpc, relayer or deposit.relayers[0], service.world.admin.address
        await rpc.request("anvil_setNextBlockBaseFeePerGas", hex(gas_price_wei))
        await rpc.request("evm_mine", time)
        proof = await self.feed.prove(price)
        paid = build_call(GAS_DEPOSITS, function, sponsor, self.feed.address, proof.encode())
        call = {"from": str(relayer), "to": str(GAS_DEPOSITS), "data": "0x" + paid.data.hex()}
        call |= {"gas": hex(10**6), "gasPrice": hex(gas_price_wei)}
        try:
            await rpc.request("eth_call", call, "latest")
        except RpcRefusedError as error:
            real, gas = load_contract("GasDeposits").error_name(error.data[:4]), UPDATE_GAS
        else:
            estimate = await service.world.chain.estimate_gas(paid, relayer)
            await rpc.request("anvil_setNextBlockBaseFeePerGas", hex(gas_price_wei))
            await rpc.request("evm_setNextBlockTimestamp", time)
            await transact(rpc, call)
            real, gas = (
                None,
                (deposit.balance - await evm(service.world).balance(GAS_DEPOSITS)) // gas_price_wei,
            )
            assert 100 * gas <= (100 + COST_MARGIN_PERCENT) * estimate, "the margin must cover the charge"
        try:
            state = SimpleNamespace(models=self.models)
            self.models |= replace(deposit, update_gas=gas).transact(
                state, paid.data, relayer, time, gas_price_wei
            )
        except RevertedError as error:
            return real, error.error_name
        return real, None

    async def compare_views(self, price):
        chain, feed = self.feed.service.world.chain, self.feed.address
        sponsor, relayer = self.feed.service.world.admin.address, self.models[GAS_DEPOSITS].relayers[0]
        probes = [("withinBounds", price * percent // 100) for percent in (50, 90, 95, 100, 105, 111, 200)]
        terms = [("accountOf", sponsor), ("shareOf", sponsor, feed, relayer)]
        views = {
            (feed, "GuardedStreamFeed"): [("stored",), ("rejectedAt",), *probes],
            (GAS_DEPOSITS, "GasDeposits"): [
                *terms,
                ("targetOf", sponsor, feed),
                ("reserveOf", sponsor, feed),
            ],
        }
        head = await chain.head()
        for (address, name), calls in views.items():
            for call in calls:
                data = load_contract(name).encode_call(*call)
                real = await chain.call_at_block(address, data, head)
                assert self.models[address].view(data, head.timestamp) == real, (price, call)


async def test_contract_models_match_the_contracts_through_price_crashes(
    service, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(Feed, "verify", lambda *_: None)  # It reads the in-memory chain's operator tables.
    feed, relayers = (
        await shipped.template_feed(service),
        tuple(each.address for each in service.anvil.accounts[6:8]),
    )
    bounds = [(await feed.view(name))[0] for name in ("maxAge", "staleAfter", "maxChange", "changePeriod")]
    deposit = GasDeposit(2 * ETHER, ETHER * 3 // 10, 250 * GWEI, relayers, 10**6, 12, reserve=ETHER // 2)
    await service.command("gas deposit 2")
    for call in (
        ("setTerms", deposit.per_day, deposit.max_gas_price, relayers),
        ("setTarget", feed.address, deposit.max_gas, deposit.interval_s),
        ("setReserve", feed.address, deposit.reserve, b""),
    ):
        await service.send(GAS_DEPOSITS, "GasDeposits", *call)
    both = Comparison(feed, {feed.address: Feed(feed.address, 0, 0, 0, *bounds), GAS_DEPOSITS: deposit})
    time = ((await service.world.chain.head()).timestamp // DAY + 1) * DAY
    for wait_s, price, gwei, function, error in STEPS:
        time += wait_s
        assert await both.update(time, price, gwei * GWEI, function) == (error, error), (wait_s, price)
        await both.compare_views(price)


async def test_the_deposit_model_matches_the_contract_through_a_rotation_and_with_a_reserve_for_actions(
    service, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(Feed, "verify", lambda *_: None)
    feed, machine = await shipped.template_feed(service), evm(service.world).state_machine
    first, second, third = (each.address for each in service.anvil.accounts[6:9])
    bounds = [(await feed.view(name))[0] for name in ("maxAge", "staleAfter", "maxChange", "changePeriod")]
    state = SimpleNamespace(aggregators=())
    ledger = SimpleNamespace(latest_block=SimpleNamespace(state=state))
    terms = 2 * ETHER, ETHER // 5, 250 * GWEI, ()
    deposit = GasDeposit(*terms, 10**6, 0, reserve=ETHER // 10, is_for_actions=True, ledger=ledger)
    await service.command("gas deposit 2")
    for call in (
        ("setTermsWithAggregators", *terms[1:], machine),
        ("setTarget", feed.address, deposit.max_gas, 0),
        ("setReserve", feed.address, deposit.reserve, b"calls"),
    ):
        await service.send(GAS_DEPOSITS, "GasDeposits", *call)
    both = Comparison(feed, {feed.address: Feed(feed.address, 0, 0, 0, *bounds), GAS_DEPOSITS: deposit})
    time = ((await service.world.chain.head()).timestamp // DAY + 1) * DAY
    for wait_s, state.aggregators, relayer, error in (
        (MINUTE, (first, second), first, None),
        (MINUTE, (first, second), third, "RelayerNotSponsored"),
        (MINUTE, (first, second), first, None),  # The reserve adds to the share.
        (MINUTE, (third, first), first, "RelayerShareSpent"),
        (MINUTE, (third, first), third, None),
        (MINUTE, (third, first), second, "RelayerNotSponsored"),
        (DAY, (third, first), first, None),
    ):
        time += wait_s
        await service.send(machine, "WorkflowStateMachine", "setAggregators", state.aggregators)
        assert await both.update(time, 5_000, 225 * GWEI, ORDINARY, relayer) == (error, error)
        await both.compare_views(5_000)
