"""The forecast counts what the actions of a `watch` cost its gas deposit."""

from dataclasses import replace
from pathlib import Path

import pytest

from hourglass import Call, Consumer, Context, Workflow
from hourglass.chain.transactions.storage_costs import AMSTERDAM, STANDARD_PRICES, StoragePrices
from hourglass.cli.workflow.review import review_funding
from hourglass.extensions.costs.executions import ASSUMED_TARIFF
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.delivery.contracts.measured_gas import ACTION
from hourglass.operations.declared.split import Needs, split_funding
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.review.forecast import ASSUMED_BASE_FEE_WEI, forecast
from hourglass.operations.review.funding_review import FundingReview

FORWARDER, GWEI = "0x" + "f0" * 20, 10**9
SHIPPED = "{deposit: 1 ether, per_day: 1 ether}"


def review(
    folder: Path,
    funding: str = SHIPPED,
    forwarder: Consumer = Consumer(FORWARDER),  # noqa: B008
    base_fee_wei: int = ASSUMED_BASE_FEE_WEI,
    storage: StoragePrices = STANDARD_PRICES,
    every: str = "1m",
) -> FundingReview:
    keeper = Workflow("keeper", operator_set=1, threshold="66.67%", chains=[8453])

    @keeper.watch(every=every, deliver_to=forwarder)
    async def upkeep(ctx: Context) -> Call | None:
        return None

    (folder / "hourglass.yaml").write_text(f"funding: {funding}")
    (folder / "workflow.py").touch()
    found = forecast([Service.of(keeper)], replace(ASSUMED_TARIFF, storage=storage), base_fee_wei)
    return review_funding(str(folder / "workflow.py"), found, 1, None)


def gas_rules(found: FundingReview) -> list[str]:
    return [finding.rule for finding in found.findings() if "gas deposit" in finding.text]


@pytest.mark.parametrize("storage", [STANDARD_PRICES, AMSTERDAM])
def test_one_ether_covers_both_accounts_and_the_forecast_speaks_of_actions(
    tmp_path: Path, storage: StoragePrices
) -> None:
    found = review(tmp_path, storage=storage)
    assert list(found.findings()) == []
    assert found.advised_per_day <= 10**18
    (forwarder,) = found.as_json()["forwarders"]
    assert int(forwarder["action"]) == (ACTION.gas + 100_000) * 6 * GWEI // 10
    assert forwarder["actions per day and aggregator"] > 288
    assert f"about {forwarder['actions']:,} actions" in " ".join(found.lines())
    assert not {"heartbeats", "feed", "update"} & set(" ".join(found.lines()).replace(".", "").split())


@pytest.mark.parametrize(
    ("options", "rules"),
    [
        ({"funding": "{deposit: 0.5 ether, per_day: 1 ether}"}, ["low_deposit"]),
        ({"funding": "{deposit: 1 ether, per_day: 0.5 ether}"}, ["low_budget"]),
        ({"funding": "{deposit: 1 ether, gas: {deposit: 0.1 ether, per_day: 1 ether}}"}, ["low_deposit"]),
        ({"forwarder": Consumer(FORWARDER, gas_limit=2_000_000)}, ["low_budget", "low_deposit"]),
        ({"base_fee_wei": 5 * GWEI}, ["low_budget"]),
        ({"base_fee_wei": 5 * GWEI, "every": "1h"}, []),
    ],
)
def test_a_gas_deposit_that_one_aggregator_could_exhaust_gets_a_warning(
    tmp_path: Path, options: dict, rules: list[str]
) -> None:
    assert gas_rules(review(tmp_path, **options)) == rules


@pytest.mark.parametrize("gwei", [0.05, 5, 100])
def test_the_advised_budget_ends_every_warning_about_a_budget(tmp_path: Path, gwei: float) -> None:
    advised = review(tmp_path, base_fee_wei=int(gwei * GWEI)).advised_per_day
    found = review(tmp_path, f"{{deposit: 90 ether, per_day: {advised} wei}}", base_fee_wei=int(gwei * GWEI))
    assert list(found.findings()) == []


def test_a_forwarder_on_a_destination_chain_takes_nothing_of_the_source_chains_deposit(
    tmp_path: Path,
) -> None:
    found = review(tmp_path, forwarder=Consumer(FORWARDER, chain_id=8453))
    assert (found.balance, found.gas) == (10**18, None)
    (forwarder,) = found.as_json()["forwarders"]
    assert (forwarder["chain id"], forwarder["gas"], forwarder["action"]) == (
        8453,
        ACTION.gas + 100_000,
        None,
    )
    assert "on chain 8453" in " ".join(found.lines())


@pytest.mark.parametrize(
    ("feeds", "forwarders", "gas"), [(False, True, (24, 20)), (True, False, (45, 30)), (True, True, (45, 30))]
)
def test_forwarders_get_less_than_feeds_but_more_than_their_daily_limit(
    feeds: bool, forwarders: bool, gas: tuple[int, int]
) -> None:
    funding = FundingConfig.model_validate({"deposit": "60 wei", "per_day": "60 wei"})
    split = split_funding(funding, Needs(1, feeds=feeds, forwarders=forwarders), 1)
    assert (split.gas.deposit, split.gas.per_day) == gas
    assert (split.balance.deposit, split.balance.per_day) == (60 - gas[0], 60 - gas[1])
