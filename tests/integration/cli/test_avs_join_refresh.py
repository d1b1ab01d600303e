"""Any party's `hourglass avs join` sends an overdue refresh of an AVS's own tables."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from support.chain.real_safe import RealSafe
from support.guides.avs_launch import Launch
from support.guides.avs_operators import make_keystores_cheap
from support.guides.avs_own_tables import (
    advance,
    editing,
    join_as,
    latest_table,
    launch_with_own_tables,
    read_invitation,
    verifier_of,
)
from support.guides.saved_launches import SavedLaunches
from typer.testing import CliRunner

from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.quorum_limits import DAY_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refreshing import OwnVerifier
from hourglass.cli.app import app
from hourglass.cli.avs import join_refresh
from hourglass.errors import ChainError
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes

OVERDUE_S = REFRESH_INTERVAL_S + TRANSPORT_GRACE_S + 1


@pytest.fixture
async def launch(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Launch]:
    make_keystores_cheap(monkeypatch)
    async with launches.restore(tmp_path, launch_with_own_tables) as restored:
        yield restored


def refresh_waits(output: Any) -> list[str]:
    return [wait["detail"] for wait in output["waiting"] if wait["for"] == "refresh"]


async def test_a_payer_sends_a_refresh_only_once_it_is_overdue_and_only_with_consent(
    launch: Launch, tmp_path: Path
) -> None:
    before = await latest_table(launch)
    await advance(launch, REFRESH_INTERVAL_S)
    due = await join_as(launch, "payer", key="payer")
    assert (due["ready"], due["sent"]) == (True, []), "the aggregators still have time"

    await advance(launch, TRANSPORT_GRACE_S + 1)
    words = (
        "avs",
        "join",
        str(tmp_path / "invitation.yaml"),
        "--as=payer",
        f"--folder={tmp_path}/joined-payer",
    )
    unconfirmed = await asyncio.to_thread(CliRunner().invoke, app, words)
    assert (unconfirmed.exit_code, verifier_of(launch) in unconfirmed.stderr) == (2, True)
    assert await latest_table(launch) == before

    restored = await join_as(launch, "payer")
    assert (restored["ready"], len(restored["sent"])) == (True, 1), "the empty set 2 needs no table"
    assert await latest_table(launch) >= before + OVERDUE_S
    assert (await join_as(launch, "payer"))["sent"] == []


@pytest.mark.parametrize(
    ("role", "key"),
    [
        ("operator", "operator-1"),
        *(
            pytest.param(role, key, marks=pytest.mark.soak)
            for role, key in {
                "aggregator": "aggregator-1",
                "author": "author",
                "guardian": "guardian",
            }.items()
        ),
    ],
)
async def test_a_later_run_restores_an_expired_table_with_the_saved_key(
    launch: Launch, role: str, key: str
) -> None:
    await join_as(launch, role, *["--operator-set", "2"] * (role == "operator"), key=key)
    before = await latest_table(launch)
    await advance(launch, 11 * DAY_S)
    output = await join_as(launch, role)
    assert (len(output["sent"]), refresh_waits(output)) == (1, [])
    assert await latest_table(launch) > before


async def test_a_party_that_cannot_send_learns_that_the_refresh_is_overdue(
    launch: Launch, tmp_path: Path
) -> None:
    safe, before = await RealSafe.deploy(launch.source), await latest_table(launch)
    with editing((await join_as(launch, "aggregator", key="aggregator-1"))["settings"]) as settings:
        settings["chain"]["send_rpc_url"] = launch.source.rpc_url
    await advance(launch, OVERDUE_S)

    for role in ("payer", "aggregator"):
        output = await join_as(launch, role)
        (wait,) = refresh_waits(output)
        assert (output["ready"], "--as payer --key" in wait) == (False, True)
    for balance_wei in (0, 1):
        await launch.source.request("anvil_setBalance", launch.address("payer"), hex(balance_wei))
        (wait,) = refresh_waits(await join_as(launch, "payer", key="payer"))
        assert launch.address("payer") in wait
    as_safe = "--safe", str(safe.address), "--safe-dir", str(tmp_path / "batches")
    for role, options in (("guardian", ()), ("operator", ("--operator-set", "1"))):
        output = await join_as(launch, role, *as_safe, *options)
        assert verifier_of(launch).lower() not in str(output["batches"]).lower()
        (wait,) = refresh_waits(output.get("expected") or output)
        assert "--as payer --key" in wait
    assert await latest_table(launch) == before


async def test_losing_the_race_is_no_error(launch: Launch, monkeypatch: pytest.MonkeyPatch) -> None:
    await advance(launch, OVERDUE_S)
    find_late_tables, key = join_refresh.find_late_tables, (read_invitation(launch)["avs"], 1)

    async def find_and_lose(*arguments: Any) -> Any:
        (late,) = await find_late_tables(*arguments)
        await launch.send(launch.account("aggregator"), BN254_VERIFIER, verifier_of(launch), "refresh", key)
        return [late]

    monkeypatch.setattr(join_refresh, "find_late_tables", find_and_lose)
    output = await join_as(launch, "payer", key="payer")
    assert (output["ready"], output["sent"]) == (True, [])


async def test_an_endpoints_failure_is_not_read_as_a_punctual_table(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise ChainError(Reason.CHAIN_UNREACHABLE)

    monkeypatch.setattr(OwnVerifier, "operator_sets", fail)
    output = await join_as(launch, "payer", key="payer")
    assert (output["ready"], len(refresh_waits(output))) == (False, 1)
