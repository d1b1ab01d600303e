"""Two aggregators push chosen keys to two chains from gas deposits, through an upgrade, a stop and a resume."""

import json
from pathlib import Path
from typing import Any

import pytest
from e2e.test_stolen_creator_key import DELAY_S, Drill, start_drill

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import builds_of, identify_code
from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]

CHOSEN = ["WILD", *(f"K{number}" for number in range(12))]
"""More keys than fit in one transaction."""
KEYED = """
from hourglass import Consumer, Context, Workflow, moved_by

oracle = Workflow("oracle")


@oracle.continuous(
    operator_set=1, threshold="66.67%", timeout="3h", interval="1s", keep="latest", max_keys=50, deliver_to={feeds},
    deliver_when=[
        moved_by("1%", or_older_than="1d", keys={chosen}),
        moved_by(10, or_older_than="1d", keys=["K9"]),
        moved_by("10.01%", or_older_than="2d", keys=["K10"]),
        moved_by(("1%", 11), or_older_than="1d", keys=["K11"]),
    ],
)
async def prices(ctx: Context) -> dict[str, int]:
    return {{"WILD": {wild}, "K0": 100}} | {{f"K{{number}}": {price} for number in range(1, 20)}}
"""
OTHERS = """
from hourglass import Consumer, Context, Workflow, moved_by

oracle = Workflow("oracle")


@oracle.continuous(
    operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest", sign_definition=True,
    deliver_when=moved_by("1%", or_older_than="2s"),
)
async def stream(ctx: Context) -> int:
    return 100


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def once(ctx: Context) -> int:
    return 42
"""
DEPOSIT_WEI = 10**18


def write(drill: Drill, price: int, wild: int) -> None:
    feeds = None
    if drill.feeds:
        feeds = f'["{drill.feeds[0]}", Consumer("{drill.feeds[1]}", chain_id={drill.chains[1].chain_id})]'
    source = KEYED.format(feeds=feeds, chosen=CHOSEN[:-3], price=price, wild=wild)
    (drill.folder / "project" / "workflow.py").write_text(source)


async def cover(drill: Drill, chain: EvmChain, target: str) -> None:
    on_chain = "--chain", str(chain.chain_id)
    await drill.run_json("gas", "deposit", "1", *on_chain)
    await drill.run_json("gas", "limit", "0.5", *on_chain)
    await drill.run_json("gas", "cover", target, "--interval", "1s", *on_chain)


async def paid_wei(drill: Drill, chain: EvmChain) -> int:
    account = await GasDeposits(chain, await chain.head()).account(drill.play.admin.address)
    return DEPOSIT_WEI - account.balance


async def values(drill: Drill, index: int, *keys: str) -> dict[str, Any]:
    options = (word for key in keys for word in ("--key", key))
    return dict(
        (await drill.run_json("consumer", drill.feeds[index], *options, *drill.chain_options[index]))[
            "values"
        ]
    )


async def until_answers(drill: Drill, index: int, expected: dict[str, str | None]) -> None:
    async def have_arrived() -> bool:
        found = await values(drill, index, *expected)
        return {key: value and value["answer"] for key, value in found.items()} == expected

    await drill.play.until(f"the values {expected}", have_arrived)


async def until_explained(drill: Drill, execution: str, text: str) -> None:
    async def is_explained() -> bool:
        return text in json.dumps(await drill.run_json("why", execution))

    await drill.play.until(f"{text!r} in `why`", is_explained)


async def test_chosen_keys_reach_two_chains_through_an_upgrade_and_a_stop(tmp_path: Path) -> None:
    async with start_drill(tmp_path, aggregators=2, free_feeds=False) as drill:
        write(drill, 100, 100)
        await drill.in_project("release", "publish")
        await drill.deploy_policies()
        adapters = []
        for chain, policy, options in zip(drill.chains, drill.policies, drill.chain_options, strict=True):
            bounded = "--decimals", "0", "--policy", policy, "--max-change", "50%/1d", "--connect"
            drill.feeds.append(
                (await drill.run_json("deploy", "keyed-feed", "oracle", *bounded, *options))["feed"]
            )
            adapters += await drill.run_json("deploy", "key-adapter", drill.feeds[-1], "K1", *options)
            await cover(drill, chain, drill.feeds[-1])
        assert "deploy keyed-feed" in await drill.refusal("deploy", "stream-feed", "oracle")
        assert "no KeyedFeed" in await drill.refusal("deploy", "key-adapter", drill.policies[0], "K1")
        await drill.execute()
        for index, chain in enumerate(drill.chains):
            await until_answers(drill, index, dict.fromkeys(CHOSEN, "100") | {"K12": None})
            assert await paid_wei(drill, chain) > 0
            codes = [
                await chain.code(Address.parse(address))
                for address in (drill.feeds[index], adapters[index]["adapter"])
            ]
            assert [identify_code(code) for code in codes] == [
                builds_of(name)[-1] for name in ("KeyedFeed", "KeyedFeedAdapter")
            ]

        assert "with --key" in await drill.refusal("stream", "oracle", "--feed", drill.feeds[0])
        by_hand = "--feed", drill.feeds[1], "--key", "K1", "--key", "K12", "--once", *drill.chain_options[1]
        assert list((await drill.in_project("stream", "oracle", *by_hand))["values"]) == ["K12"]

        unmoved = await values(drill, 0, "K0", "K10", "K11")
        write(drill, 110, 1_000)
        assert not (await drill.in_project("release", "publish", code=4))["registered"]
        await drill.advance(DELAY_S + 1)
        (handover,) = (await drill.in_project("release", "publish"))["streams"]
        assert handover["state"] == "replaced"
        execution = handover["replacement"]
        upgraded = dict.fromkeys(CHOSEN, "110") | {"K0": "100", "WILD": None}
        for index, options in enumerate(drill.chain_options):
            await until_answers(drill, index, upgraded | {"K10": "100", "K11": "100"})
            shown = await drill.run_json("consumer", adapters[index]["adapter"], *options)
            assert (shown["answer"], shown["policy"]) == ("110", drill.policies[index])
        assert await values(drill, 0, "K0", "K10", "K11") == unmoved
        await until_explained(drill, execution, "has halted WILD")
        assert list((await drill.run_json("consumer", drill.feeds[0], "--key", "WILD"))["halted keys"]) == [
            "WILD"
        ]

        guard = "Guard", drill.play.network.deployment.guard
        await drill.send(1, drill.guardian, *guard, "stop")
        await until_answers(drill, 1, {"K1": None})
        await until_answers(drill, 0, {"K1": "110"})
        # `why` names only the first failing feed, which is the source chain's.
        await drill.send(0, drill.guardian, *guard, "stop")
        await until_explained(drill, execution, Reason.GUARD_STOPPED.code)
        for index in (0, 1):
            await drill.send(index, drill.owner, *guard, "resume")
            await until_answers(drill, index, upgraded | {"WILD": "1000", "K12": None})


async def test_deposits_pay_for_a_guarded_stream_feed_and_a_guarded_report(tmp_path: Path) -> None:
    async with start_drill(tmp_path, free_feeds=False) as drill:
        (tmp_path / "project" / "workflow.py").write_text(OTHERS)
        await drill.in_project("release", "publish")
        await drill.deploy_policies()
        for command, phase, index in (("stream-feed", "stream", 0), ("price-feed", "once", 1)):
            options = "--phase", phase, "--decimals", "0", "--policy", drill.policies[index], "--connect"
            made = await drill.run_json("deploy", command, "oracle", *options, *drill.chain_options[index])
            drill.feeds.append(made.get("feed") or made["consumer"])
        await cover(drill, drill.chains[0], drill.feeds[0])
        await cover(drill, drill.chains[1], "deliveries")
        await drill.execute()
        await drill.until_prices("100", "42")
        assert all([await paid_wei(drill, chain) > 0 for chain in drill.chains])
