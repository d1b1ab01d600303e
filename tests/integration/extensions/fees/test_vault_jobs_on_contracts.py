"""The jobs for an `AtCostVault` against the contracts."""

from pathlib import Path

import pytest
from support.chain.at_cost_vault import AtCost
from support.chain.backends import open_anvil_chain
from support.chain.shared_chain import SharedChain
from support.chain.vault_jobs import (
    ACCOUNTS,
    ETHER,
    INTERVAL_S,
    STREAM,
    WEEK_S,
    open_scene,
    skip_delays_until_idle,
)

from aggregator.extensions.fees.record_store import FolderStore
from hourglass.chain.calls import CallContract
from hourglass.chain.fees.pools import DAY_S, HOUR_S, Pools, PoolTable

DELAYS = (
    "late_signatures.LATE_S",
    "attendance.LATE_PHASE_S",
    "tick_recorder.RECORD_INTERVAL_S",
    "vault_work.LEADER_TURNS",
)


async def test_nodes_recount_refund_pay_and_correct_across_restarts(
    shared_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for delay in DELAYS:
        monkeypatch.setattr(f"aggregator.extensions.fees.{delay}", 0)
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        vault = (await AtCost.install(world)).vault
        for account in ACCOUNTS:
            await anvil.fund(account.address, ETHER)
        listing = vault.chain.machine.encode_call("setAggregators", [account.address for account in ACCOUNTS])
        await world.send(CallContract(world.chain.state_machine, listing))
        async with open_scene(world, vault.address, skip_delays_until_idle) as scene:
            await scene.install()
            node = scene.nodes[0]
            node.store = FolderStore(tmp_path)
            await node.start()

            lossy = await scene.start(STREAM)
            await scene.tick(lossy, {1: 1, 2: 2, 3: 3, 6: 1, 7: 2}, absent={0})
            await scene.advance(INTERVAL_S)
            await scene.complete(lossy, last_tick=7, count=2)
            assert await scene.charged_ticks(lossy) == 5

            cancelled = await scene.start(STREAM)
            await scene.tick(cancelled, {1: 1, 2: 2}, absent={0})
            await scene.run_task(node, absent={0})
            await node.stop()
            await scene.cancel(cancelled)
            await scene.advance(2 * HOUR_S)
            await node.start()
            assert await scene.charged_ticks(cancelled) == 2
            assert await scene.locked(lossy) == await scene.locked(cancelled) == 0

            await scene.advance(WEEK_S)
            paid = await scene.paid()
            assert [amount / paid[-1] for amount in paid] == pytest.approx([0, 0.4, 0.6, 0.8, 1])

            await scene.run_task(node, absent={0})
            await node.stop()
            await scene.advance(WEEK_S)
            overstated = {0: 10_000, 1: 10_000}
            call = Pools(vault).build_payout_call(PoolTable.of(lossy.table), lossy.table, 0, overstated)
            await world.send(call, ACCOUNTS[1])
            await node.start()
            await scene.advance(3 * DAY_S)
            paid = await scene.paid()
            assert [amount / paid[-1] for amount in paid] == pytest.approx([0, 0.4, 0.6, 0.8, 1])
            assert scene.sent == [
                "CorrectAbsences",
                *["ForfeitShares"] * 2,
                "PayOut",
                *["Recount"] * 2,
                *["Refund"] * 2,
            ]
