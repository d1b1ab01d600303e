"""The bus of a new AVS, which is set up before any operator is in a table, and changed when the tables are old."""

import json
import shlex
from pathlib import Path

import pytest
import yaml
from support.guides.avs_launch import Launch, join, start_launch
from support.guides.pages import blocks
from support.waiting import eventually

from hourglass.avs.deployment import MANAGER
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.tables import operator_sets
from hourglass.chain.transactions.account import Account
from hourglass.errors import ConfigError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.localnet.state_history import RECENT_BLOCKS
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

BLOCKS_PER_DAY = 86_400
"""The empty blocks of a rehearsal with `--block-time 0`."""


async def wait_for_state_file(chain: Anvil, number: int) -> Path:
    """Return the file with a block's state, which anvil writes in the background."""
    name = (await chain.request("eth_getBlockByNumber", hex(number), False))["hash"] + ".json"

    def is_written() -> bool:
        return any(file.read_bytes().endswith(b'"}}') for file in chain.state_folder.rglob(name))

    await eventually(is_written, f"the state of block {number} on disk")
    return next(chain.state_folder.rglob(name))


async def assert_late_operator_gets_access_under_old_table(
    launch: Launch, avs: Address, init: tuple[str, ...]
) -> None:
    # Mining past anvil's default limit of 3,600 states would take minutes.
    arguments = launch.source._process.arguments
    assert int(arguments[arguments.index("--max-persisted-states") + 1]) > BLOCKS_PER_DAY
    await join(launch, "operator-1", avs)
    reference_block = int(await launch.source.request("eth_blockNumber"), 16)
    await launch.rehearsal.transport_tables()
    await launch.source.mine(RECENT_BLOCKS + 10)
    needed, unneeded = [await wait_for_state_file(launch.source, reference_block + n) for n in (0, 1)]
    await launch.rehearsal.prune_states()
    assert not unneeded.exists()

    hidden = needed.rename(needed.with_suffix(".hidden"))
    await join(launch, "operator-2", avs)  # The latest state no longer yields the table.
    with pytest.raises(ConfigError) as failed:
        await launch.command(*init)
    assert failed.value.reason is Reason.TABLE_UNAVAILABLE
    assert f"state of block {reference_block}," in failed.value.detail
    assert "`chain.eigenlayer.rpc_url` to an archive endpoint" in failed.value.advice

    hidden.rename(needed)
    added = {"node": f"agent-{launch.account('operator-1').address.hex()}", "change": "added"}
    assert added in await launch.command(*init)


async def assert_new_account_gets_ether_and_stake(launch: Launch) -> None:
    account = Account(address_of(secret := b"\x07" * 32), secret)
    (request,) = blocks("docs/reference/avs-file.md", "sh", "### Stake and ether")
    body = json.loads(shlex.split(request.replace("$ACCOUNT", str(account.address)))[-1])
    await launch.source.request(body["method"], *body["params"])
    assert int(await launch.source.request("eth_getBalance", str(account.address), "latest"), 16) == 10**20
    manager = launch.rehearsal.addresses.delegation_manager
    await launch.send(account, MANAGER, manager, "registerAsOperator", ZERO_ADDRESS, 0, "")
    shares = await launch.view(MANAGER, manager, "getOperatorShares", account.address, [STRATEGY])
    assert list(shares) == [10**20]


@pytest.mark.processes
async def test_the_bus_starts_without_operators_and_its_authority_reaches_the_network_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network, bus = tmp_path / "network.yaml", tmp_path / "bus"
    init = "bus", "init", str(bus), "--operator-set", "1", "--network", str(network)
    async with start_launch(tmp_path) as launch:
        launch.edit(chains=[], fees=None)
        avs = Address.parse((await launch.apply("owner"))["avs"])
        await launch.command(*init)
        assert await launch.rehearsal.transport_tables()
        await launch.command(*init)

        # The ECDSA stand-in stores no empty table, but reverts for a missing one as EigenLayer does for an empty one.
        async def empty_ecdsa_table(*_: object) -> tuple[Address, int, bool]:
            return Address.parse(str(launch.rehearsal.addresses.ecdsa_verifier)), 1, True

        with monkeypatch.context() as patch:
            patch.setattr(operator_sets, "latest_table_info", empty_ecdsa_table)
            await launch.command(*init)
        assert [node.name.split("-")[0] for node in (bus / "nodes").iterdir()] == ["aggregator"]

        authority = str(bus / "authority.pem")
        launch.edit(bus=launch.settings()["bus"] | {"ca_file": authority})
        await launch.apply()
        await assert_new_account_gets_ether_and_stake(launch)
        await assert_late_operator_gets_access_under_old_table(launch, avs, init)
    assert yaml.safe_load(network.read_text())["bus"]["tls"] == {"ca_file": authority}
