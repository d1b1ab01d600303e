"""`hourglass avs join` on the stand-ins for EigenLayer, with a secured bus and a real Safe."""

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.real_safe import RealSafe
from support.chain.transactions import transact
from support.closed_port import CLOSED_ADDRESS
from support.guides.avs_launch import Launch
from support.guides.avs_operators import (
    allocation,
    first_run,
    is_member,
    join,
    launch_another,
    make_keystores_cheap,
    waits,
    words,
)
from support.guides.saved_launches import SavedLaunches
from support.servers.secured_bus import agent, aggregator, secured_bus
from typer.testing import CliRunner

from agent.config import AgentConfig
from hourglass.avs.deployment import MANAGER
from hourglass.avs.membership.joining import METADATA_TOPIC, Core
from hourglass.avs.networks import BASE, BUILT_IN
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.settings.loading import load_settings
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.processes


OTHER = "0x" + "11" * 20
UNSTAKED = "0x" + "22" * 20
EMITTER = "0x60403603806040 5f37 602035 5f35 825f a2".replace(" ", "")
"""Code that emits its calldata as a log with two topics."""


async def launch_two_sets(launch: Launch) -> None:
    (first,) = launch.settings()["operator_sets"]
    sets, operators = [first, first | {"id": 2, "curve": "ecdsa"}], [launch.address("operator-1")]
    launch.edit(bus=None, chains=[], operator_sets=sets, operators=operators)
    await launch.apply("owner")


@pytest.fixture
async def launch(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Launch]:
    make_keystores_cheap(monkeypatch)
    async with launches.restore(tmp_path, launch_two_sets) as restored:
        yield restored


def edit_invitation(launch: Launch, **changes: Any) -> dict[str, Any]:
    file = launch.file.with_name("invitation.yaml")
    before: dict[str, Any] = yaml.safe_load(file.read_text())
    file.write_text(yaml.safe_dump(before | changes))
    return before


async def test_an_operator_is_told_each_wait_until_the_agent_is_ready(launch: Launch, tmp_path: Path) -> None:
    async with secured_bus(tmp_path / "bus", aggregator()) as bus:
        served = bus.config(aggregator())
        assert served.tls
        assert served.tls.ca_file
        edit_invitation(launch, bus={"url": served.url, "ca_certificate": served.tls.ca_file.read_text()})
        answer = await join(launch, *first_run(launch), "--operator-set", "2", "--allocation-delay", "5")
        assert waits(answer) == {"allocation", "bus credentials"}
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
        assert not await is_member(launch, answer), "the table that a new member causes would lack the stake"
        await launch.source.request("anvil_mine", 5)
        assert waits(await join(launch, "--allocate", "25%")) == {"table", "bus credentials"}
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
    assert (config.operator, config.operator_key) == (answer["operator"], None)
    assert config.releases
    assert all(creator.delay_s is None for creator in config.releases.creators)
    assert not any(
        path.stat().st_mode & 0o077 for path in (tmp_path / "operator").iterdir() if path.suffix != ".pem"
    )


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
    with pytest.raises(ConfigError, match="exclude each other"):
        await join(launch, *as_safe, "--admin", str(safe.address))
    answer = await join(launch, *first_run(launch), "--admin", str(safe.address))
    assert "admin" in waits(answer)
    (batch,) = (await join(launch, *as_safe, "--allocate", "10%"))["batches"]
    assert await allocation(launch, answer) == 0
    await safe.execute_file(batch["file"])
    assert await allocation(launch, answer) == 10**17
    refused = await join(launch, "--allocate", "20%")
    assert (refused["sent"], "admin" in waits(refused)) == ([], True)


async def test_stake_becomes_slashable_only_by_explicit_allocation(launch: Launch) -> None:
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
    assert waits(await join(launch)) == {"deallocation delay"}
    await launch.source.request("anvil_mine", 51)
    assert (await join(launch))["sent"] == []
    (sent,) = (await join(launch, "--allocate", "50%"))["sent"]
    assert re.search("join operator set 1 .* allocation of 50.00%", sent)


async def test_forged_invitation_is_rejected_before_anything_is_written(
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
        ({"bus": {"url": f"tls://{CLOSED_ADDRESS}", "nkey_seed_file": "../owner.key"}}, "nkey_seed_file"),
        ({"chain": chain | {"rpc_headers": {"env": "TOKEN"}}}, "rpc_headers"),
        ({"operator_sets": [first | {"curve": "ecdsa"}]}, "does not use ecdsa keys"),
        ({"operator_sets": [first, first]}, "twice"),
        ({"name": "a" * 2**20}, "larger than 1 MiB"),
    ]
    for changes, message in cases:
        (tmp_path / "invitation.yaml").write_text(yaml.dump(good | changes, Dumper=yaml.CSafeDumper))
        with pytest.raises(ConfigError, match=message):
            await join(launch, *first_run(launch))
    assert not (tmp_path / "operator").exists()
    assert await launch.nonces("operator-1") == [0, 0]


async def test_joining_revives_no_allocation_of_a_dropped_strategy(launch: Launch) -> None:
    sets, avs = launch.settings()["operator_sets"], Address.parse(edit_invitation(launch)["avs"])
    operator, manager = launch.account("operator-1"), launch.rehearsal.addresses.allocation_manager
    await launch.command(*words(launch, "-y", *first_run(launch), "--allocate", "50%"))
    await launch.send(operator, MANAGER, manager, "deregisterFromOperatorSets", (operator.address, avs, [1]))
    await launch.source.request("anvil_mine", 51)
    launch.edit(operator_sets=[sets[0] | {"strategies": [OTHER]}, sets[1]])
    await launch.settle()

    answer = await launch.command(*words(launch, "-y", "--operator-set", "1"))
    assert "deallocate it first" in str(answer["waiting"])
    assert not await launch.view(MANAGER, manager, "isOperatorSlashable", operator.address, (avs, 1))


async def test_a_changed_allocation_is_applied_or_rejected(launch: Launch) -> None:
    answer = await join(launch, *first_run(launch), "--allocate", "50%")
    lowered = await join(launch, "--allocate", "10%")
    assert (await allocation(launch, answer), len(lowered["sent"])) == (10**17, 1)
    assert lowered["allocated"].startswith("50.00%"), "the rest stays slashable during the delay"
    assert "allocation delay" in waits(await join(launch, "--allocate", "10%"))
    with pytest.raises(ConfigError, match="no other change until then"):
        await join(launch, "--allocate", "20%")
    with pytest.raises(ConfigError, match="none of the chosen operator sets has that strategy"):
        await join(launch, "--allocate", "10%", "--strategy", OTHER)
    await launch.source.request("anvil_mine", 51)
    assert (await join(launch))["allocated"].startswith("10.00%")


async def test_a_chosen_strategy_is_never_ignored(launch: Launch, monkeypatch: pytest.MonkeyPatch) -> None:
    first, second = launch.settings()["operator_sets"]
    await join(launch, *first_run(launch), "--allocate", "50%")
    with pytest.raises(ConfigError, match="needs --allocate"):
        await join(launch, "--strategy", str(STRATEGY))
    launch.edit(operator_sets=[first | {"strategies": [OTHER, UNSTAKED]}, second])
    await launch.settle()
    with pytest.raises(ConfigError, match="none of the chosen operator sets has that strategy"):
        await join(launch, "--allocate", "10%", "--strategy", str(STRATEGY))
    view = Core.view

    # The stand-in gives an operator shares in every strategy.
    async def without_stake(core: Core, name: str, function: str, *arguments: Any) -> tuple[Any, ...]:
        if function == "getOperatorShares":
            return ([int(strategy != Address.parse(UNSTAKED)) for strategy in arguments[1]],)
        return await view(core, name, function, *arguments)

    monkeypatch.setattr(Core, "view", without_stake)
    answer = await join(launch, "--allocate", "10%", "--strategy", OTHER, "--strategy", UNSTAKED)
    assert (OTHER in answer["allocated"], UNSTAKED in answer["allocated"]) == (True, False)
    assert "stake" in waits(answer)


async def test_an_operator_without_an_allocation_delay_is_told_to_set_one(
    launch: Launch, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Operators that registered before EigenLayer had slashing have no delay. The stand-in has no such operators."""
    await join(launch, *first_run(launch))
    view = Core.view

    async def without_delay(core: Core, name: str, function: str, *arguments: Any) -> tuple[Any, ...]:
        return (
            (False, 0) if function == "getAllocationDelay" else await view(core, name, function, *arguments)
        )

    monkeypatch.setattr(Core, "view", without_delay)
    with pytest.raises(ConfigError, match=r"no delay in effect.*setAllocationDelay"):
        await join(launch, "--allocate", "10%", "--allocation-delay", "0")
    assert "setAllocationDelay" in str((await join(launch, "--allocate", "10%"))["waiting"])


async def test_changed_account_settings_are_rejected(launch: Launch) -> None:
    options = "--allocation-delay", "5", "--metadata-uri", "https://example.org/a"
    answer = await join(launch, *first_run(launch), *options)
    with pytest.raises(ConfigError, match="has no record"):
        await join(launch, *options)
    # The stand-in lacks EigenLayer's event, so its address emits the event with other code.
    manager = launch.rehearsal.addresses.delegation_manager
    code = await launch.source.request("eth_getCode", manager, "latest")
    await launch.source.request("anvil_setCode", manager, EMITTER)
    for uri in ("https://example.org/old", "https://example.org/a"):
        log = METADATA_TOPIC + encode(["address"], [answer["operator"]]) + encode(["string"], [uri])
        call = {"from": launch.address("deployer"), "to": manager, "data": "0x" + log.hex()}
        await transact(launch.source, call)
        await launch.source.mine()
    await launch.source.request("anvil_setCode", manager, code)

    assert (await join(launch, *options))["sent"] == []
    with pytest.raises(ConfigError, match="updateOperatorMetadataURI"):
        await join(launch, "--allocate", "10%", "--metadata-uri", "https://example.org/old")
    with pytest.raises(ConfigError, match="delay is 5 blocks"):
        await join(launch, "--allocate", "10%", "--allocation-delay", "0")
    assert await allocation(launch, answer) == 0


async def test_second_avs_gets_its_own_agent_and_a_rejected_join_allocates_nothing(
    launch: Launch, tmp_path: Path
) -> None:
    first = await join(launch, *first_run(launch), "--allocate", "50%")
    other = await launch_another(launch, "second")
    await join(other, *first_run(other))
    nonces = await launch.nonces("operator-1")
    with pytest.raises(ConfigError, match="belongs to another AVS"):
        await join(other, "--folder", str(tmp_path / "operator"), *first_run(other), "--allocate", "10%")
    with pytest.raises(ConfigError, match=r"At most 20% .* operator set 2"):
        await join(other, "--operator-set", "1", "--operator-set", "2", "--allocate", "30%")
    with pytest.raises(ConfigError, match="has another operator"):
        await join(other, *first_run(other, "operator-2"), "--allocate", "10%")
    assert await launch.nonces("operator-1") == nonces

    second = await join(other, "--allocate", "25%")
    assert [await allocation(launch, answer) for answer in (first, second)] == [5 * 10**17, 25 * 10**16]
    assert await is_member(launch, first)
    assert await is_member(launch, second)
    one, two = (load_settings(Path(answer["settings"]), AgentConfig) for answer in (first, second))
    assert one.operator == two.operator
    assert one.journal != two.journal
    assert one.operator_sets[0].bls_key != two.operator_sets[0].bls_key


async def test_join_reports_without_the_account_key_and_asks_for_it_to_send(
    launch: Launch, tmp_path: Path
) -> None:
    answer = await join(launch, *first_run(launch), "--allocate", "10%")
    cold = (tmp_path / "operator-1.key").rename(tmp_path / "cold.key")
    assert waits(await join(launch)) == {"table", "bus credentials"}
    assert "account" in waits(await join(launch, "--allocate", "20%"))
    await join(launch, "--allocate", "20%", "--key", str(cold))
    assert await allocation(launch, answer) == 2 * 10**17


async def test_a_safe_is_the_operator_and_joins_once_its_allocation_is_in_effect(
    launch: Launch, tmp_path: Path
) -> None:
    safe = await RealSafe.deploy(launch.source)
    launch.edit(operators=[str(safe.address)])
    await launch.settle()
    options = (
        "--rpc-url",
        launch.source.rpc_url,
        "--operator-set",
        "1",
        "--safe-dir",
        str(tmp_path / "batches"),
    )
    with pytest.raises(ConfigError, match=r"is not a Safe.*A rehearsal has no Safe contracts: pass --key"):
        await join(launch, *options, "--safe", OTHER)
    assert not (tmp_path / "operator").exists()

    options += ("--safe", str(safe.address), "--allocate", "10%", "--allocation-delay", "1")
    written, again = [await join(launch, *options) for _ in range(2)]
    (batch,), answer = written["batches"], written["expected"]
    assert again["batches"][0]["calls"] == batch["calls"], "a batch that awaits signatures stays valid"
    await safe.execute_file(batch["file"])
    assert (await allocation(launch, answer), await is_member(launch, answer)) == (10**17, False)
    await launch.source.mine()
    (batch,) = (await join(launch, *options))["batches"]
    await safe.execute_file(batch["file"])
    assert await is_member(launch, answer)
    assert (await join(launch, *options))["batches"] == []
    assert answer["operator"] == str(safe.address)
    assert {path.name for path in (tmp_path / "operator").iterdir()} == {
        "agent.yaml",
        "bus.nk",
        "keystore.password",
        "set-1.bn254.json",
        "state",
    }
