"""`hourglass aggregator change-account` on a real chain."""

import json
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
import typer
import yaml
from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import evm
from support.projects.declared_projects import CHAINS, Author

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import CallContract
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.context import Context
from hourglass.cli.common.network import load_network
from hourglass.cli.common.output import Format
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.nodes.aggregator_account import change_account
from hourglass.errors import ConfigError
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.workflow.identifiers import Address

NEW = Account(address_of(b"\x44" * 32), b"\x44" * 32)
OTHER = Address(b"\x55" * 20)


async def test_the_new_account_is_listed_first_and_gets_all_once_the_former_one_has_stopped(
    world: ChainUnderTest, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    chain = evm(world)
    (tmp_path / "key").write_text(world.admin.secret.hex())
    (tmp_path / "key").chmod(0o600)
    where = {
        "rpc_url": chain.rpc.url,
        "chain_id": chain.chain_id,
        "state_machine": str(chain.state_machine),
    }
    network = tmp_path / "network.yaml"
    network.write_text(yaml.safe_dump({"chain": where, "key": {"file": str(tmp_path / "key")}}))

    async def change(new: Address = NEW.address) -> Any:
        async with AsyncExitStack() as stack:
            await change_account(Context(stack, network), THIRD_PARTY, new, True, Format.json)
        return json.loads(capsys.readouterr().out)

    with pytest.raises(ConfigError, match="create a new key"):
        await change(THIRD_PARTY.address)
    before = await chain.balance(THIRD_PARTY.address)
    listed = await change()
    assert "stop the aggregator" in listed["next"]
    assert "hourglass release publish" in listed["gas deposits"]
    assert await chain.aggregators() == (THIRD_PARTY.address, NEW.address)
    assert await chain.balance(NEW.address) == 0

    assert (await change())["next"] == "Start the aggregator with the new account."
    assert await chain.aggregators() == (NEW.address,)
    assert await chain.balance(NEW.address) > before * 0.999
    assert await chain.balance(THIRD_PARTY.address) < before * 0.001


@pytest.mark.parametrize("remedy", ["publish", "force", "another aggregator"])
async def test_the_move_waits_while_a_destination_chains_deposit_pays_only_the_old_account(
    author: Author, remedy: str, capsys: pytest.CaptureFixture[str]
) -> None:
    async def change(force: bool = False) -> tuple[Any, tuple[Address, ...]]:
        capsys.readouterr()
        async with AsyncExitStack() as stack:
            context = Context(stack, author.user.folder / "network.yaml")
            with suppress(typer.Exit):
                await change_account(context, THIRD_PARTY, NEW.address, True, Format.json, force)
            return json.loads(capsys.readouterr().out), await (await context.payer()).chain.aggregators()

    others = (OTHER,) if remedy == "another aggregator" else ()
    async with open_silent_payer(load_network(author.user.folder / "network.yaml")) as admin:
        data = admin.chain.machine.encode_call(
            "setAggregators", list(map(str, (THIRD_PARTY.address, *others)))
        )
        await admin.send(CallContract(admin.chain.state_machine, data), "Listing")
    await author.publish()
    stale = {
        "chain id": CHAINS[1],
        "sponsor": str(author.account.address),
        "pays other aggregators": bool(others),
    }
    assert (await change())[0]["stale deposits"] == [stale]

    if not others:
        shown, listed = await change()
        assert (shown["stale deposits"], "ether moved" in shown) == ([stale], False)
        assert listed == (THIRD_PARTY.address, NEW.address)
    if remedy == "publish":
        await author.publish()
    shown, listed = await change(force=remedy == "force")
    assert listed == (*others, NEW.address)
    assert shown.get("stale deposits") == (None if remedy == "publish" else [stale])
