"""`hourglass keys change`, against a core that keeps EigenLayer's rules."""

import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import typer
import yaml
from support.chain.transported_tables import SET, SET_TUPLE, Member, Transported, keys, operator

from hourglass.bls.signatures import SecretKey
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format
from hourglass.cli.keys.rotation import rotate_key
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import SETUP_GAS, DeploymentScript

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("cached_reads")]


DELAY, NEW = 50, SecretKey(987_654_321)


@dataclass(frozen=True)
class Operating:
    """An operator with stake, and the command in its hands."""

    tables: Transported
    folder: Path
    said: pytest.CaptureFixture[str]

    async def change(self, who: str | None = None, yes: bool = True) -> Any:
        """What the command answers."""
        async with AsyncExitStack() as stack:
            context = Context(stack, self.folder / "network.yaml")
            await rotate_key(context, NEW, "1", who, yes, Format.json)
        return json.loads(self.said.readouterr().out)


@pytest.fixture
async def operating(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> AsyncIterator[Operating]:
    async with Anvil.start() as anvil:
        tables = await Transported.deploy(anvil)
        me, (mine, other) = anvil.accounts[1], keys(2).values()
        await tables.set_members([Member(me.address, (60,), mine), Member(operator(1), (40,), other)])
        script = await DeploymentScript.for_account(anvil, anvil.accounts[0])
        script.call("LocalCore", tables.core, SETUP_GAS, "setCurve", SET_TUPLE, 2)
        await script.run()
        await tables.transport()
        (tmp_path / "key").write_text(me.secret.hex())
        (tmp_path / "key").chmod(0o600)
        chain = tables.settings().model_dump(mode="json", exclude_defaults=True)
        settings = {"chain": chain, "key": {"file": str(tmp_path / "key")}}
        (tmp_path / "network.yaml").write_text(yaml.safe_dump(settings))
        yield Operating(tables, tmp_path, capsys)


async def test_an_operator_changes_its_key_by_running_the_command_whenever_it_says_so(
    operating: Operating,
) -> None:
    anvil = operating.tables.anvil
    with pytest.raises(typer.Exit):
        await operating.change(yes=False)
    left = await operating.change()
    assert left["registered key"] != left["new key"]
    assert "Keep the node running with the old key" in left["next"]
    last = int(left["next"].split("block ")[1].split(",")[0])

    waiting = await operating.change()
    assert "done" not in waiting
    newest = int(await anvil.request("eth_blockNumber"), 16)
    assert 0 < last - newest <= DELAY + 1
    await anvil.request("anvil_mine", hex(last - newest))

    joined = await operating.change()
    assert joined["done"]
    assert "Give the node the new key now" in joined["next"]
    await operating.tables.transport()
    over = await operating.change()
    assert over["registered key"] == over["new key"]
    assert "latest operator table contains the new key" in over["next"]
    async with operating.tables.chain() as chain:
        table = await chain.operator_table(SET, await operating.tables.latest_timestamp(chain))
    assert over["new key"] in {"0x" + operator.pubkey_g1.to_bytes().hex() for operator in table.operators}  # type: ignore[union-attr]


async def test_for_another_account_the_calls_are_printed(operating: Operating) -> None:
    told = await operating.change(str(operator(1)))
    assert told["call 1"]["to"] == str(operating.tables.core)
    assert "done" not in told
