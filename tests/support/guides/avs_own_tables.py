"""Launches an AVS with its own tables, and grades it."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml
from support.guides.avs_launch import Launch, join
from typer.testing import CliRunner

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from hourglass.chain.client import EvmChain
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.checks.node.resources import NodeKeys, NodeResources, OpenedResource
from hourglass.checks.results import CheckResult
from hourglass.cli.app import app
from hourglass.errors import BusError
from hourglass.reasons import Reason
from hourglass.settings.loading import load_settings
from hourglass.workflow.identifiers import Address


def choose_own_tables(launch: Launch, **settings: Any) -> None:
    """Edit a file that has a destination chain and EigenLayer's tables."""
    sets = [
        {name: value for name, value in entry.items() if name != "max_staleness_s"}
        for entry in launch.settings()["operator_sets"]
    ]
    launch.edit(**{"tables": "own", "chains": [], "operator_sets": sets} | settings)


async def launch_with_own_tables(launch: Launch) -> None:
    """Launch a BN254 set whose table has `operator-2` and `operator-3`, and an ECDSA set that stays empty."""
    choose_own_tables(launch, bus=None)
    (first,) = launch.settings()["operator_sets"]
    launch.edit(operator_sets=[first, first | {"id": 2, "curve": "ecdsa"}])
    avs = Address.parse((await launch.apply("owner"))["avs"])
    for name in ("operator-2", "operator-3"):
        await join(launch, name, avs)
    await advance(launch, 2)
    await launch.apply()


async def advance(launch: Launch, seconds: int) -> None:
    await launch.source.increase_time(seconds)
    await launch.source.mine()


def read_invitation(launch: Launch) -> dict[str, Any]:
    return dict(yaml.safe_load(launch.file.with_name("invitation.yaml").read_text()))


def verifier_of(launch: Launch, curve: str = "bn254") -> str:
    return str(read_invitation(launch)["chain"]["contracts"][f"{curve}_verifier"])


async def latest_table(launch: Launch) -> int:
    """Return the timestamp of the latest table of operator set 1."""
    key = read_invitation(launch)["avs"], 1
    return int(await launch.view(BN254_VERIFIER, verifier_of(launch), "latestReferenceTimestamp", key))


async def join_as(launch: Launch, role: str, *options: str, key: str | None = None) -> Any:
    """Run `avs join` in the folder `joined-ROLE`, with a rehearsal party's key."""
    folder = launch.file.parent
    options += ("--as", role, "--folder", str(folder / f"joined-{role}"), "--rpc-url", launch.source.rpc_url)
    options += ("--key", str(folder / key / "account.key")) if key else ()
    return await launch.command("avs", "join", str(folder / "invitation.yaml"), "--yes", *options)


async def check_avs(launch: Launch, *names: str, options: tuple[str, ...] = ()) -> list[dict[str, Any]]:
    """Return the rows of `avs check` that belong to these checks, or all rows."""
    words = "avs", "check", str(launch.file), *options, "-o", "json"
    ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
    return [row for row in json.loads(ran.stdout)["checks"] if not names or row["check"] in names]


async def examine(
    joined: Any, check: Callable[[NodeResources], AsyncIterator[CheckResult]]
) -> list[CheckResult]:
    """Run one check of `hourglass doctor` that needs no bus, on the settings that `avs join` has reported."""
    model = AgentConfig if "operator" in joined else AggregatorConfig
    settings = load_settings(Path(joined["settings"]), model)
    keys = NodeKeys(Address.parse(joined.get("operator") or joined["account"]))
    async with EvmChain.connect(settings.chain) as chain:
        bus = OpenedResource("the bus", BusError(Reason.BUS_UNREACHABLE))
        resources = NodeResources(
            settings, OpenedResource("keys", keys), OpenedResource("the chain", chain), bus
        )
        return [result async for result in check(resources)]


@contextmanager
def editing(file: Path | str) -> Iterator[Any]:
    """Yield the values of a YAML or JSON file, and write them back."""
    path = Path(file)
    values = yaml.safe_load(path.read_text())
    yield values
    path.write_text(json.dumps(values) if path.suffix == ".json" else yaml.safe_dump(values))


def move_keys_to_a_signer(agent_file: Path) -> Path:
    """Give a joined operator a standalone signer, as the guide to keys does. Return the signer's settings file."""
    socket = str(agent_file.with_name("signer.sock"))
    with editing(agent_file) as agent:
        signer = {name: agent["chain"].get(name) for name in ("chain_id", "state_machine", "reports")}
        signer |= {name: agent.pop(name) for name in ("operator", "journal", "operator_sets")}
        signer |= {"listen": {"socket": socket}, "key_locks": str(agent_file.parent)}
        agent["signer"] = {"operator": signer["operator"], "socket": socket}
        agent["operator_sets"] = [
            {"avs": entry["avs"], "number": entry["number"]} for entry in signer["operator_sets"]
        ]
    file = agent_file.with_name("signer.yaml")
    file.write_text(yaml.safe_dump(signer))
    return file
