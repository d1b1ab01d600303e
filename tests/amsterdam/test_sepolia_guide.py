"""The Sepolia guide under Sepolia's gas rules, from new keys to a closed keeper, with only its own commands.

All machines share one key of Alchemy's free plan. Of the plans that stay free, it has the shortest log range, and its
error for a missing block has a revert's code. The plan's clock runs fast here, so that no command waits long for the
rate limit. tests/integration/test_templates_on_providers.py meets the exact limits on virtual time.
"""

import re
import signal
import sys
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import pytest
from support.guides.sepolia_guide import SepoliaReader, read_funding
from support.providers.profiles import ALCHEMY_FREE, INFURA_FREE, QUICKNODE_TRIAL, Profile
from support.providers.provider import Provider

from hourglass.common.keccak import keccak

pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]

DEPOSIT_SELECTORS = ["d0e30db0", "095ea7b3", "e7a050aa"]
"""WETH's `deposit` and `approve`, and `depositIntoStrategy` of EigenLayer's StrategyManager."""
BLOCKS_PER_DAY = 7_200


def assert_deposits_reach_the_avs_strategy(reader: SepoliaReader) -> None:
    wrap, approve, deposit = calls = list({words[3]: words[2:] for words in reader.deposits}.values())
    assert [keccak(function.encode())[:4].hex() for _, function, *_ in calls] == DEPOSIT_SELECTORS
    (entry,) = reader.settings("machine-1/avs.yaml")["operator_sets"]
    token, amount = wrap[0], wrap[3]
    assert (approve[0], *approve[2:4]) == (token, deposit[0], amount)
    assert deposit[2:5] == [*entry["strategies"], token, amount]


def assert_machines_share_no_files(reader: SepoliaReader) -> None:
    for terminal in reader.terminals["# Every machine"]:
        named = (terminal.cwd / "operator/agent.yaml").read_text()
        named += " ".join(line for party, line, _ in reader.transcript if party == terminal.name)
        assert set(re.findall(r"machine-\d", named)) == {terminal.name}


def assert_plan_suffices(provider: Provider) -> None:
    units, rejected = provider.profile.cost(provider.all_served()), provider.all_rejected()
    sys.stdout.write(f"{units:,} units for {provider.all_served()}. Rejected: {rejected}\n")
    assert rejected["missing_block"]
    assert not rejected["quota"]
    assert not provider.batches
    if provider.profile is ALCHEMY_FREE:
        assert rejected["log_blocks"]
        assert units < ALCHEMY_FREE.quota.most / 10


async def follow_guide(reader: SepoliaReader) -> None:
    async def stop_an_operator() -> None:
        (agent := reader.terminals["# Every machine"][-1].node).send_signal(signal.SIGTERM)
        assert await agent.wait() == 0

    async def await_health() -> None:
        check = partial(reader.run, reader.team, ["hourglass", "status", "--check"])
        await reader.repeat("status --check", check, lambda _: reader.team.exit_code == 0)
        balances.append(await reader.read_balance("TEAM"))

    balances: list[int] = []
    reader.before |= {"cast send $TARGET": stop_an_operator, "hourglass release close": await_health}
    await reader.follow()
    assert_plan_suffices(reader.provider)
    assert await reader.read_balance("TEAM") - balances[0] > 9 * 10**17, "most of the deposit returns at once"
    assert not reader.before
    assert_deposits_reach_the_avs_strategy(reader)
    assert_machines_share_no_files(reader)
    assert "deploy StreamForwarder to 0x" in reader.output_of("hourglass deploy contracts")
    assert not re.findall(r"^!.*", reader.output_of("hourglass release publish"), re.MULTILINE)


async def test_documented_funding_reaches_an_upkeep_with_one_operator_down(
    tmp_path: Path, on_fork: Callable[[str], None]
) -> None:
    on_fork("amsterdam")
    async with AsyncExitStack() as stack:
        await follow_guide(reader := SepoliaReader(tmp_path / "team", stack))
        gas = await reader.measure_gas()
    sys.stdout.write(f"Gas by account: {dict(gas)}\n")
    for account in reader.accounts:
        # The next execution may or may not start, and be recounted, before the test ends.
        tolerance = {"abs": 450_000} if account == "AGGREGATOR" else {"rel": 0.1}
        assert gas[account] == pytest.approx(read_funding(account).gas, **tolerance), account


@pytest.mark.soak
async def test_the_guide_works_on_a_chain_that_serves_each_blocks_own_state(tmp_path: Path) -> None:
    """The Amsterdam node answers every read from its latest state."""
    async with AsyncExitStack() as stack:
        await follow_guide(SepoliaReader(tmp_path / "team", stack))


@pytest.mark.soak
@pytest.mark.parametrize("profile", [ALCHEMY_FREE, INFURA_FREE, QUICKNODE_TRIAL], ids=lambda each: each.name)
async def test_the_guide_works_on_a_free_plan_after_a_days_pause(
    tmp_path: Path, on_fork: Callable[[str], None], profile: Profile
) -> None:
    on_fork("amsterdam")
    async with AsyncExitStack() as stack:
        provider = Provider(profile)
        await follow_guide(
            SepoliaReader(tmp_path / "team", stack, provider=provider, idle_blocks=BLOCKS_PER_DAY)
        )
