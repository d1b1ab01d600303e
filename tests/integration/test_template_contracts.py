"""The contracts of the keeper and yield templates, deployed from their projects and driven by the shipped handlers."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from support.chain.time_of_day import chains_at_fixed_hour

from hourglass.devtools.bench.template_service import open_template_service
from hourglass.workflow.schedules.terms import DAY_S

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("cached_reads")]


CHECKPOINT, SHARE_PRICES = "checkpoint()(uint256,uint256[])", "sharePrices()(uint256[])"
BROKEN_VAULTS = {
    "reverts": "0x5f5ffd",
    "burns all gas": "0xfe",
    "returns nothing": "0x00",
    "returns the largest number": "0x5f195f5260205ff3",
}


@pytest.fixture(autouse=True)
def _start_at_fixed_hour() -> Iterator[None]:
    with chains_at_fixed_hour():
        yield


async def test_each_upkeep_gets_its_own_perform_data(tmp_path: Path) -> None:
    async with open_template_service(tmp_path / "service", "keeper") as service:
        chain, target = service.local, service.contracts["Target"]
        execution = await service.start()
        for duration_s in (10, DAY_S, 10):
            await chain.send(target, "open(uint256)", duration_s, sender=2)
        for after_s, expected in ((60, [True, False, True]), (DAY_S + 120, [True, True, True])):
            await execution.forward_calls(after_s)
            assert [
                not await chain.call(target, "endsAt(uint256)(uint256)", id) for id in range(3)
            ] == expected


async def test_a_broken_vault_has_no_price_and_a_move_renews_the_checkpoint(tmp_path: Path) -> None:
    async with open_template_service(tmp_path / "service", "yield") as service:
        chain, treasury = service.local, service.contracts["Treasury"]
        deployed_at, before = await chain.call(treasury, CHECKPOINT)
        await (await service.start()).finish(DAY_S)
        moved_at, after = await chain.call(treasury, CHECKPOINT)
        assert await chain.call(treasury, "main()(uint256)") == 0
        assert moved_at >= deployed_at + DAY_S
        assert after[0] - before[0] == pytest.approx(4 * (after[1] - before[1]), rel=0.01)

        for fault, code in BROKEN_VAULTS.items():
            await service.anvil.request("anvil_setCode", str(service.contracts["Steady"]), code)
            broken, working = await chain.call(treasury, SHARE_PRICES)
            assert (broken, working >= after[1]) == (0, True), fault


async def test_after_ignore_earlier_only_a_new_execution_can_pause_the_vault(tmp_path: Path) -> None:
    async with open_template_service(tmp_path / "service", "security-monitor") as service:
        chain, vault = service.local, service.contracts["Vault"]
        waiting = await service.start()
        await chain.send(service.contracts["Guard"], "ignoreEarlier()")
        await chain.send(vault, "withdraw(uint256)", 10**18, sender=2)
        with pytest.raises(AssertionError, match="StartedTooEarly"):
            await waiting.finish(60)
        await (await service.start()).finish(6)
        assert await chain.call(vault, "paused()(bool)")
