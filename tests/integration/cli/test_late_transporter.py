"""With EigenLayer's tables, `avs plan`, `apply`, `check` and `doctor` report the age of a late root."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from support.guides.avs_launch import Launch
from support.guides.avs_operators import make_keystores_cheap
from support.guides.avs_own_tables import check_avs, examine, join_as
from support.guides.saved_launches import SavedLaunches

from hourglass.chain.quorum_limits import DAY_S
from hourglass.chain.tables.roots import UPDATER
from hourglass.checks.node.destination_chains import check_destination_chains
from hourglass.checks.node.tables import check_table_supply
from hourglass.common.timestamps import format_timestamp
from hourglass.localnet.anvil import Anvil
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes

ORIGINAL = "0x" + "77" * 20
LATE = "transporter is late"


@pytest.fixture
async def launch(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Launch]:
    make_keystores_cheap(monkeypatch)
    async with launches.restore(tmp_path) as restored:
        restored.edit(fees=None, slashing=None, bus=None)
        yield restored


async def set_root_age(launch: Launch, chain: Anvil, days: int) -> str:
    """Give the mock verifier, which is its own updater, EigenLayer's view of the latest root. Return its date."""
    verifier, timestamp = (
        launch.rehearsal.addresses.bn254_verifier,
        await chain.block_timestamp() - days * DAY_S,
    )
    if await chain.request("eth_getCode", ORIGINAL, "latest") == "0x":
        await chain.request("anvil_setCode", ORIGINAL, await chain.request("eth_getCode", verifier, "latest"))
    selector = UPDATER.encode_call("getLatestReferenceTimestamp").hex()
    code = (
        f"5f3560e01c63{selector}14603757"  # If the call is to that view, jump to 0x37.
        f"365f5f375f5f365f73{ORIGINAL[2:]}5af43d5f5f3e604357"  # Otherwise delegate it, and on success jump to 0x43.
        "3d5ffd"  # Revert as the original did.
        f"5b63{timestamp:08x}5f5260205ff3"  # 0x37: Return the timestamp.
        "5b3d5ff3"  # 0x43: Return the original's output.
    )
    await chain.request("anvil_setCode", verifier, f"0x{code}")
    await chain.mine()
    return format_timestamp(timestamp)


async def test_plan_and_apply_warn_of_a_late_root_before_anything_is_deployed(launch: Launch) -> None:
    source, destination = launch.rehearsal.chains
    await set_root_age(launch, source, 7)
    assert LATE not in str(await launch.plan()), "one root is punctual, and the other updater has none"

    dates = await set_root_age(launch, source, 8), await set_root_age(launch, destination, 91)
    first, second = [note for note in (await launch.plan())["notes"] if LATE in note["detail"]]
    assert (first["chain"], second["chain"]) == (source.chain_id, destination.chain_id)
    for text in (dates[0], "8.0 days", "once the tables expire", "`tables: own`"):
        assert text in first["detail"]
    for text in (dates[1], "91.0 days", "No table of the AVS can be valid"):
        assert text in second["detail"]
    with pytest.raises(AssertionError, match=f"(?s){LATE}.*Nothing was changed"):
        await launch.text("avs", "apply", str(launch.file))


async def test_check_and_doctor_warn_of_a_late_root_and_fail_once_no_table_can_be_valid(
    launch: Launch,
) -> None:
    source, destination = launch.rehearsal.chains
    await launch.apply("owner")
    endpoint = f"--destination-rpc-url={destination.chain_id}={destination.rpc_url}"
    aggregator = await join_as(launch, "aggregator", endpoint, key="aggregator-1")
    operator = await join_as(launch, "operator", key="operator-1")
    assert await examine(operator, check_table_supply) == []

    for days, verdict, reason in ((8, "warns", Reason.TABLE_OVERDUE), (14, "fails", Reason.TABLE_STALE)):
        for chain in (source, destination):
            await set_root_age(launch, chain, days)
        rows = await check_avs(launch, "tables", "verifiers")
        assert [row["verdict"] for row in rows if row["check"] == "verifiers"] == ["passes"]
        assert [row["verdict"] for row in rows if LATE in row["seen"]] == [verdict] * 2
        results = await examine(operator, check_table_supply) + await examine(aggregator, check_table_supply)
        results += [each for each in await examine(aggregator, check_destination_chains) if LATE in each.seen]
        assert [(each.verdict.value, each.reason) for each in results] == [(verdict, reason)] * 3
