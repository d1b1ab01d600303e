"""`hourglass avs join` on the stand-ins for EigenLayer, with a secured bus and a real Safe."""

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from avs_launch import Launch, start_launch
from real_safe import RealSafe
from secured_bus import agent, aggregator, secured_bus
from typer.testing import CliRunner

from agent.config import AgentConfig
from hourglass.avs.deployment import MANAGER
from hourglass.avs.networks import BASE, BUILT_IN
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.settings.loading import load_settings
from hourglass.testing.rehearsal import STRATEGY
from hourglass.workflow.identifiers import Address

OTHER = "0x" + "11" * 20


@pytest.fixture
async def launch(tmp_path: Path) -> AsyncIterator[Launch]:
    async with start_launch(tmp_path) as started:
        (first,) = started.settings()["operator_sets"]
        sets, operators = [first, first | {"id": 2, "curve": "ecdsa"}], [started.address("operator-1")]
        started.edit(bus=None, chains=[], operator_sets=sets, operators=operators)
        await started.apply("owner")
        yield started


def words(launch: Launch, *more: str) -> list[str]:
    folder = launch.file.parent
    return ["avs", "join", str(folder / "invitation.yaml"), "--folder", str(folder / "operator"), *more]


def first_run(launch: Launch, name: str = "operator-1") -> tuple[str, ...]:
    key = str(launch.file.with_name(f"{name}.key"))
    return "--rpc-url", launch.source.rpc_url, "--key", key, "--operator-set", "1"


async def join(launch: Launch, *more: str) -> Any:
    return await launch.command(*words(launch, "-y", *more))


def waits(answer: Any) -> set[str]:
    return {wait["for"] for wait in answer["waiting"]}


def edit_invitation(launch: Launch, **changes: Any) -> dict[str, Any]:
    file = launch.file.with_name("invitation.yaml")
    before: dict[str, Any] = yaml.safe_load(file.read_text())
    file.write_text(yaml.safe_dump(before | changes))
    return before


async def allocation(launch: Launch, answer: Any, number: int = 1) -> int:
    asked = "getAllocation", answer["operator"], (answer["avs"], number), STRATEGY
    current, pending, _ = await launch.view(MANAGER, launch.rehearsal.addresses.allocation_manager, *asked)
    return int(current + pending)


@pytest.mark.slow  # each run decrypts keystores
async def test_an_operator_is_told_each_wait_until_the_agent_is_ready(launch: Launch, tmp_path: Path) -> None:
    async with secured_bus(tmp_path / "bus", aggregator()) as bus:
        served = bus.config(aggregator())
        assert served.tls
        assert served.tls.ca_file
        edit_invitation(launch, bus={"url": served.url, "ca_certificate": served.tls.ca_file.read_text()})
        answer = await join(launch, *first_run(launch), "--operator-set", "2", "--allocation-delay", "5")
        assert waits(answer) == {"allocation", "table", "bus credentials"}
        assert [await allocation(launch, answer, number) for number in (1, 2)] == [0, 0]

        nonces = await launch.nonces("operator-1")
        unconfirmed = await asyncio.to_thread(CliRunner().invoke, app, words(launch, "--allocate", "25%"))
        assert unconfirmed.exit_code == 2
        for shown in (
            "chain 31337",
            str(launch.rehearsal.addresses.allocation_manager),
            "25 ether of shares",
        ):
            assert shown in unconfirmed.stderr
        assert await launch.nonces("operator-1") == nonces

        answer = await join(launch, "--allocate", "25%")
        assert "allocation delay" in waits(answer)
        assert [await allocation(launch, answer, number) for number in (1, 2)] == [25 * 10**16] * 2
        await launch.source.request("anvil_mine", 5)
        await launch.rehearsal.transport_tables()
        with pytest.raises(ConfigError, match="At most 75%"):
            await join(launch, "--allocate", "80%")
        (wait,) = (await join(launch))["waiting"]
        assert (tmp_path / "operator" / "bus.nk").read_text().strip() not in wait["detail"]
        member = agent(launch.account("operator-1").address, answer["bus public key"])
        assert f"--public-key {member.name}={answer['bus public key']}" in wait["detail"]
        await bus.change(aggregator(), member)
        answer = await join(launch, *first_run(launch), "--allocate", "25%")
    assert (answer["ready"], answer["sent"]) == (True, [])
    config = load_settings(Path(answer["settings"]), AgentConfig)
    assert config.releases
    assert all(creator.delay_s is None for creator in config.releases.creators)
    assert not any(
        path.stat().st_mode & 0o077 for path in (tmp_path / "operator").iterdir() if path.suffix != ".pem"
    )


@pytest.mark.slow  # each run decrypts keystores
async def test_a_new_operator_waits_for_funds_and_for_admission(launch: Launch) -> None:
    answer = await join(launch, "--rpc-url", launch.source.rpc_url, "--operator-set", "2")
    assert waits(answer) == {"funds", "bus credentials"}
    await launch.source.request("anvil_setBalance", answer["operator"], hex(10**18))
    answer = await join(launch, "--allocate", "10%")
    assert waits(answer) == {"admission", "bus credentials"}
    assert await allocation(launch, answer, 2) == 0


async def test_a_safe_joins_as_the_operators_admin(launch: Launch, tmp_path: Path) -> None:
    safe = await RealSafe.deploy(launch.source)
    as_safe = "--safe", str(safe.address), "--safe-dir", str(tmp_path / "batches")
    with pytest.raises(ConfigError, match="only be an operator's admin"):
        await join(launch, *as_safe)
    answer = await join(launch, *first_run(launch), "--admin", str(safe.address))
    assert "admin" in waits(answer)
    (batch,) = (await join(launch, *as_safe, "--allocate", "10%"))["batches"]
    assert await allocation(launch, answer) == 0
    await safe.execute_file(batch["file"])
    assert await allocation(launch, answer) == 10**17
    refused = await join(launch, "--allocate", "20%")
    assert (refused["sent"], "admin" in waits(refused)) == ([], True)


@pytest.mark.slow  # each run decrypts keystores
async def test_only_a_choice_makes_stake_slashable(launch: Launch) -> None:
    listed = edit_invitation(launch)["operator_sets"]
    edit_invitation(launch, operator_sets=[listed[0] | {"strategies": [OTHER]}])
    answer = await join(launch, *first_run(launch), "--allocate", "50%")
    assert await allocation(launch, answer) == 0, "the invitation does not list the set's strategy"
    edit_invitation(launch, operator_sets=listed)
    await join(launch, "--allocate", "50%")
    leaving = "deregisterFromOperatorSets", (answer["operator"], answer["avs"], [1])
    await launch.send(
        launch.account("operator-1"), MANAGER, launch.rehearsal.addresses.allocation_manager, *leaving
    )
    assert "deallocation delay" in waits(await join(launch))
    await launch.source.request("anvil_mine", 51)
    assert (await join(launch))["sent"] == []
    (sent,) = (await join(launch, "--allocate", "50%"))["sent"]
    assert re.search("join operator set 1 .* earlier allocation of 50.00%", sent)


async def test_a_false_invitation_is_refused_before_anything_is_written(
    launch: Launch, tmp_path: Path
) -> None:
    good = edit_invitation(launch)
    chain, (first, _) = good["chain"], good["operator_sets"]
    on_base = chain | {"chain_id": BASE, "eigenlayer": BUILT_IN[BASE]}
    posing = chain | {"chain_id": 1, "eigenlayer": BUILT_IN[1] | {"allocation_manager": OTHER}}
    cases: list[tuple[dict[str, Any], str]] = [
        ({"chain": posing, "stake_chain": posing}, "as EigenLayer's allocation_manager"),
        ({"chain": on_base, "stake_chain": on_base}, "the stake of chain 8453 is on chain 1"),
        ({"avs": OTHER}, "as its avs"),
        ({"name": "../elsewhere"}, "name"),
        ({"bus": {"url": "tls://127.0.0.1:1", "nkey_seed_file": "../owner.key"}}, "nkey_seed_file"),
        ({"chain": chain | {"rpc_headers": {"env": "TOKEN"}}}, "rpc_headers"),
        ({"operator_sets": [first | {"curve": "ecdsa"}]}, "does not use ecdsa keys"),
        ({"operator_sets": [first, first]}, "twice"),
        ({"name": "a" * 2**20}, "larger than 1 MiB"),
    ]
    for changes, message in cases:
        (tmp_path / "invitation.yaml").write_text(yaml.safe_dump(good | changes))
        with pytest.raises(ConfigError, match=message):
            await join(launch, *first_run(launch))
    assert not (tmp_path / "operator").exists()
    assert await launch.nonces("operator-1") == [0, 0]


@pytest.mark.slow
async def test_joining_revives_no_allocation_of_a_dropped_strategy(launch: Launch) -> None:
    sets, avs = launch.settings()["operator_sets"], Address.parse((await launch.apply("owner"))["avs"])
    operator, manager = launch.account("operator-1"), launch.rehearsal.addresses.allocation_manager
    await launch.command(*words(launch, "-y", *first_run(launch), "--allocate", "50%"))
    await launch.send(operator, MANAGER, manager, "deregisterFromOperatorSets", (operator.address, avs, [1]))
    await launch.source.request("anvil_mine", 51)
    launch.edit(operator_sets=[sets[0] | {"strategies": [OTHER]}, sets[1]])
    await launch.settle()

    answer = await launch.command(*words(launch, "-y", "--operator-set", "1"))
    assert "deallocate it first" in str(answer["waiting"])
    assert not await launch.view(MANAGER, manager, "isOperatorSlashable", operator.address, (avs, 1))
