"""A network of real nodes whose chain the test moves through time, and an author who has only the commands."""

import asyncio
import json
import os
import shlex
import shutil
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml
from eth_abi.abi import encode
from support.chain.foundry import COMPILER, forge
from support.chain.transactions import enqueue, transact
from support.commands import run
from support.waiting import eventually

from hourglass.bus.nats import NatsBus
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import load_network
from hourglass.common.keccak import keccak
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.handler_access import HandlerAccess
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.nats_server import free_port
from hourglass.runtime.user_cache import cache_folder
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.streams.latest import StreamValue
from messages.subjects import PHASES
from messages.types import TickCertificate
from messages.wire import decode

TARGETS = Path(__file__).parent.parent / "contracts" / "Targets.sol"
BLOCK_S, MINUTE, HOUR, DAY = 12, 60, 3_600, 86_400
BASE_FEE_WEI = 10**9 // 4
USER_FEES = {"maxFeePerGas": hex(10**12), "maxPriorityFeePerGas": "0x1"}
"""anvil's default would follow the latest block, and so be too low at the start of a spike."""
TIMING = {"redeliver_s": 0.25, "resubmit_s": 0.5}
"""Nodes time their retries with the real clock, which the chain's jumps do not move."""


@dataclass
class World:
    """The network, with the chain's clock."""

    network: LocalNetwork
    bus: NatsBus
    folder: Path
    ticks: set[tuple[str, int]] = field(default_factory=set)
    """The bus subject and time of each certified tick. They pace the clock, and count for the fees."""
    streams: int = 0
    """The number of watches that must tick each minute."""
    base_fee_wei: int = BASE_FEE_WEI

    @property
    def chain(self) -> Anvil:
        return self.network.anvil

    async def now(self) -> int:
        return await self.chain.block_timestamp()

    async def mine_after(self, seconds: int) -> None:
        await self._reset_base_fee()
        await self.chain.increase_time(seconds)

    async def hold_base_fee(self) -> None:
        """Keep the base fee steady until cancelled."""
        while True:
            await self._reset_base_fee()
            await asyncio.sleep(0.25)  # Real time: each second's empty block lowers the base fee.

    async def _reset_base_fee(self) -> None:
        await self.chain.request("anvil_setNextBlockBaseFeePerGas", hex(self.base_fee_wei))

    async def latest_ticks(self) -> list[int]:
        """Return the time of each execution's latest tick."""
        async for kept in self.bus.read(PHASES.name, ("tick.>",)):
            if isinstance(message := decode(kept.data), TickCertificate):
                self.ticks.add((kept.subject, StreamValue.decode(message.certified.value).time))
        return list(dict(sorted(self.ticks)).values())

    async def pass_minutes(self, minutes: int = 1) -> None:
        """Mine each minute's blocks, and wait until every watch has checked in that minute."""
        for _ in range(minutes):
            for _ in range(MINUTE // BLOCK_S):
                await self.mine_after(BLOCK_S)
            await self.await_ticks(await self.now() - MINUTE)

    async def await_ticks(self, after: int) -> None:
        async def have_ticked() -> bool:
            return sum(time > after for time in await self.latest_ticks()) >= self.streams

        await eventually(have_ticked, f"{self.streams} ticks after {after}", details=self.logs)

    async def skip(self, seconds: int) -> None:
        """Jump ahead. Nodes miss the ticks in between, as in an outage."""
        await self.mine_after(seconds)
        await self.pass_minutes()

    async def skip_to_morning(self) -> None:
        """Jump to 01:00 UTC, so that no budget resets during the next steps."""
        await self.mine_after(DAY - (await self.now() - HOUR) % DAY)

    async def pass_until(self, condition: Callable[[], Awaitable[Any]], what: str, minutes: int) -> None:
        """Let up to this many minutes pass. Then stop the clock, so that a slow node still has its turn."""
        for _ in range(minutes):
            if await condition():
                return
            await self.pass_minutes()
        await eventually(condition, what, details=self.logs)

    def logs(self) -> str:
        return "\n".join(f"{name}:\n{log[-3_000:]}" for name, log in self.network.logs().items())

    async def command(self, line: str, folder: Path | None = None) -> subprocess.CompletedProcess[str]:
        words = shlex.split(line)
        if words[0] not in ("new", "keys"):
            words += ["--network", str(self.network.network_file)]
        finished = await asyncio.to_thread(run, *words, cwd=folder or self.folder)
        shown = " ".join(finished.stdout.split()) if "json" in words else finished.stdout
        print(f"\n$ hourglass {line}\n{finished.stderr}{shown}")  # noqa: T201
        return finished

    async def do(self, line: str, folder: Path | None = None) -> str:
        """Run a command that must succeed, and return its output."""
        finished = await self.command(line, folder)
        assert finished.returncode == 0, finished.stdout + finished.stderr
        return finished.stdout

    async def create(self, name: str, template: str) -> Project:
        """Create a project, which can name the contracts of TARGETS."""
        await self.do(f"new {name} --template {template}")
        project = Project(self, self.folder / name)
        await asyncio.to_thread(add_targets, project.folder)
        return project

    async def close(self, *projects: Project) -> None:
        """Close the services, and collect all their money."""
        self.streams = 0

        async def is_all_returned() -> bool:
            codes = {(await self.command("release close --yes", each.folder)).returncode for each in projects}
            assert codes <= {Exit.FINE, Exit.PENDING}
            if codes != {Exit.FINE}:
                await self.pass_minutes(2)
            return codes == {Exit.FINE}

        await eventually(is_all_returned, "the return of all money")

    async def restart_aggregator(self) -> None:
        (node,) = self.network.aggregators
        await node.process.stop()
        await node.process.start()

    async def rotate_aggregator(self) -> None:
        """Follow "Rotate an aggregator's account" in docs/reference/aggregator.md."""
        (node,) = self.network.aggregators
        file = node.process.log.with_name("config.yaml")
        settings, password = yaml.safe_load(file.read_text("utf-8")), self.folder / "password"
        password.touch(0o600)
        password.write_text("a password for a test", "utf-8")
        created = json.loads(await self.do("keys new new.json --kind ecdsa --password-file password -o json"))
        change = f"aggregator change-account new.json --password-file password --from {settings['key']['file']} --yes"
        await self.do(change)
        settings["key"] = {"file": str(self.folder / "new.json"), "password_file": str(password)}
        file.write_text(yaml.safe_dump(settings), "utf-8")
        await node.process.stop()
        old, new = node.account.address.hex(), created["address"][2:].lower()
        (records,) = (cache_folder() / "fees").glob(f"*-{old}.records")
        records.rename(records.with_name(records.name.replace(old, new)))
        await self.do(change)
        await node.process.start()


@dataclass
class Project:
    """An author's folder."""

    world: World
    folder: Path

    async def do(self, line: str) -> str:
        return await self.world.do(line, self.folder)

    async def read_json(self, line: str) -> Any:
        return json.loads(await self.do(f"{line} -o json"))

    def write(self, file: str, text: str) -> None:
        (self.folder / file).write_text(text, "utf-8")

    def edit(self, file: str, old: str, new: str) -> None:
        text = (self.folder / file).read_text("utf-8")
        assert old in text
        self.write(file, text.replace(old, new))

    def address(self, name: str) -> str:
        addresses = json.loads((self.folder / "addresses.json").read_text("utf-8"))
        return addresses[str(self.world.chain.chain_id)][name]

    def target(self, name: str) -> Target:
        return Target(self.world, self.address(name))

    async def launch(self) -> None:
        await self.do("deploy contracts")
        await self.do("release publish --yes")

    async def health(self) -> dict[str, Any]:
        finished = await self.world.command("status --check -o json", self.folder)
        assert finished.stdout, finished.stderr
        (health,) = json.loads(finished.stdout)
        assert finished.returncode == (health["state"] != "healthy")
        return health

    async def expect(self, *reasons: str) -> dict[str, Any]:
        """Wait until `status` names exactly these problems, and return its verdict. Without any, it is healthy."""
        seen: dict[str, Any] = {}

        async def matches() -> bool:
            seen.update(await self.health())
            return {problem["reason"] for problem in seen["problems"]} == {*reasons}

        await eventually(matches, f"the problems {reasons}", details=lambda: json.dumps(seen, indent=1))
        assert (seen["state"] == "healthy") == (not reasons)
        return seen


@dataclass
class Target:
    """A contract of TARGETS, which a third party uses."""

    world: World
    address: str

    async def send(self, function: str, *arguments: object) -> None:
        await transact(self.world.chain.rpc, self._call(function, arguments) | USER_FEES)

    async def send_at(self, timestamp: int, function: str) -> None:
        """Send a transaction in the next block, which gets this timestamp."""
        chain = self.world.chain
        await chain.set_automine(False)
        await enqueue(chain.rpc, self._call(function, ()) | USER_FEES)
        await chain.mine_at(timestamp)
        await chain.set_automine(True)

    async def read(self, view: str) -> int:
        return int(await self.world.chain.request("eth_call", self._call(f"{view}()", ()), "latest"), 16)

    async def until_calls(self, count: int, minutes: int = 0) -> None:
        """Wait until the contract has had exactly this many calls, while at most `minutes` pass."""

        async def has_acted() -> bool:
            return await self.read("calls") >= count

        await self.world.pass_until(has_acted, f"call {count} of {self.address}", minutes)
        assert await self.read("calls") == count

    def _call(self, function: str, arguments: tuple[object, ...]) -> dict[str, str]:
        data = keccak(function.encode())[:4] + encode(
            parse_function_signature(function).input_types, arguments
        )
        return {
            "from": str(self.world.chain.accounts[5].address),
            "to": self.address,
            "data": "0x" + data.hex(),
        }


def add_targets(folder: Path) -> None:
    """Put the build output of TARGETS into a project's folder `targets`."""
    if not (build := folder.with_name("build")).exists():
        (build / "src").mkdir(parents=True)
        shutil.copy(TARGETS, build / "src")
        (build / "foundry.toml").write_text("[profile.default]\n", "utf-8")
        subprocess.run(
            [forge(), "build"], cwd=build, env=os.environ | COMPILER, capture_output=True, check=True
        )
    shutil.copytree(build / "out" / TARGETS.name, folder / "targets")


@asynccontextmanager
async def open_world(
    folder: Path, mock_hosts: dict[str, str] | None = None, operators: int = 1
) -> AsyncIterator[World]:
    """Start equal operators that run releases, and one aggregator that works only for pay, with the default fees."""
    access = HandlerAccess(mock_hosts=mock_hosts or {})
    members = tuple(
        OperatorPlan(f"operator-{number}", 100, (), access=access, releases={})
        for number in range(1, operators + 1)
    )
    plan = NetworkPlan(members, fees=True, free_feeds=False, pace=TIMING, api_port=await free_port())
    async with start_local(plan) as network, NatsBus.connect(load_network(network.network_file).bus) as bus:
        world = World(network, bus, folder)
        await world.skip_to_morning()
        holding = asyncio.create_task(world.hold_base_fee())
        try:
            yield world
        finally:
            holding.cancel()
            await asyncio.wait([holding])
