"""Follows the launch guide line by line, as a reader who plays every party."""

import asyncio
import os
import re
import shlex
import shutil
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from string import Template
from tempfile import TemporaryFile
from typing import Any

import yaml
from commands import PATIENCE_S
from guides import ROOT
from real_safe import RealSafe

from hourglass.runtime.process_group import child_process_group, stop_process
from hourglass.testing.development_chain import DevelopmentChain
from hourglass.testing.fork_server import NodeLaunch
from hourglass.testing.forked_nodes import ForkedNode
from hourglass.testing.nats_server import find_nats_server, free_port

PAGE = ROOT / "docs/developers/launch.md"
BLOCK = re.compile(r"^```(\w+)(?: title=\"Part of (\S+)\")?\n(.*?)^```$", re.MULTILINE | re.DOTALL)
OPERATORS = tuple(f"operator-{number}" for number in range(1, 6))
CHAINS = ("31337", "31338")
PRINTED = {
    "AVS": r"^avs +(0x\w+)",
    "BUS_KEY": r"(agent-\w+=U\w+)",
    "DIGEST": r"(0x[0-9a-f]{64})",
    "POLICY": r"^ *policy +(0x\w+)",
    "FEED": r"^ *feed +(0x\w+)",
    "EXECUTION": r"^ *execution +(0x\w+)",
}
"""The place in a command's output of each value that the guide names."""
PARTIES = dict.fromkeys(("OPERATOR", "BUS_KEY"), OPERATORS) | {"CHAIN": CHAINS}
"""The variables with which a line runs once per operator or per chain."""
READY = {
    "hourglass avs rehearse": "The chains are running",
    "hourglass": "ready",
    "nats-server": "Server is ready",
}
REPEATED: dict[str, Callable[[str], object]] = {
    "hourglass avs join": lambda said: re.findall(r"Waiting for ([\w ]+):", said) == ["bus credentials"],
    "hourglass release publish $SIGN": lambda said: "ticker version 1" in said,
    "hourglass consumer": lambda said: re.search(r"5,?001\.00|500,?100", said),
    "hourglass fees ticks": lambda said: said.count("0x") >= len(OPERATORS),
}
"""The commands that the reader repeats, and the output that ends the wait."""
EXIT_CODES = {"hourglass release publish --no-wait": (0, 4), "hourglass avs check": (0, 1)}


def _lookup(table: dict[str, Any], line: str, default: Any = None) -> Any:
    return next((value for start, value in table.items() if line.startswith(start)), default)


def _merged(settings: Any, part: Any) -> Any:
    if not isinstance(settings, dict) or not isinstance(part, dict):
        return part
    return settings | {name: _merged(settings.get(name), value) for name, value in part.items()}


@dataclass
class Reader:
    """A reader of the guide. With `has_safe`, a real Safe replaces the rehearsal's owner key."""

    folder: Path
    stack: AsyncExitStack
    has_safe: bool = False
    said: list[tuple[str, str]] = field(default_factory=list)
    """Every command so far, with its output."""
    values: dict[str, dict[str, str]] = field(default_factory=lambda: {"": {}})
    """The shell variables: everyone's under "", and those of each operator and chain."""
    chains: dict[str, DevelopmentChain] = field(default_factory=dict)
    safes: dict[str, RealSafe] = field(default_factory=dict)
    cwd: Path = ROOT
    _running: dict[str, Any] = field(default_factory=dict)
    _replacements: dict[str, str] = field(default_factory=dict)

    async def follow(self) -> None:
        ports = {port: str(await free_port()) for port in ("4222", "9000")}
        self._replacements, self.cwd = {"/tmp/launch": str(self.folder), **ports}, self.folder.parent
        self.values |= {name: {"OPERATOR": name} for name in OPERATORS} | {
            name: {"CHAIN": name} for name in CHAINS
        }
        for step in self.steps():
            await step()

    def steps(self) -> Iterator[Callable[[], Awaitable[None]]]:
        page = re.sub(
            "|".join(self._replacements), lambda found: self._replacements[found[0]], PAGE.read_text("utf-8")
        )
        for language, file, text in BLOCK.findall(page):
            if language == "sh":
                yield from (lambda line=line: self.enter(line) for line in text.splitlines())
            elif language == "yaml":
                yield lambda file=file, text=text: asyncio.to_thread(self.edit, file, yaml.safe_load(text))
            else:
                yield lambda text=text: asyncio.to_thread((self.cwd / text.split()[1]).write_text, text)

    def settings(self, file: str) -> Any:
        return yaml.safe_load((self.folder / file).read_text("utf-8"))

    def edit(self, file: str, part: dict[str, Any]) -> None:
        (self.folder / file).write_text(yaml.safe_dump(_merged(self.settings(file), part)), "utf-8")

    def output_of(self, start: str, end: str = "") -> str:
        """Return the output of the latest command that starts and ends like this."""
        return next(
            said for line, said in reversed(self.said) if line.startswith(start) and line.endswith(end)
        )

    async def enter(self, line: str) -> None:
        """Run a line of the guide, for each party that it applies to."""
        parties = next(
            (PARTIES[name] for name in re.findall(r"\$(\w+)", line.split("#")[0]) if name in PARTIES), ("",)
        )
        if parties is OPERATORS and "bus init" not in line:
            await asyncio.gather(*(self._enter_as(party, line) for party in parties))
        else:
            for party in parties:
                await self._enter_as(party, line)
        if line.startswith("hourglass avs rehearse"):
            await self._read_rehearsal()

    async def _enter_as(self, party: str, line: str) -> None:
        words = shlex.split(line, comments=True)
        words = [Template(word).substitute(self.values[""] | self.values[party]) for word in words]
        if words[0] == "cd":
            self.cwd = (self.cwd / words[1]).resolve()
        elif words[0] == "export":
            self.values[""].setdefault(*words[1].split("=", 1))
        elif words[0] == "cp":
            (source,) = self.cwd.glob(words[1])
            shutil.copy(source, self.cwd / words[2])
        elif line.startswith("hourglass avs rehearse"):
            # With Ethereum's block time, the guide's transactions would take a quarter of an hour.
            await self.start([*words[:-1], "--block-time=0"], _lookup(READY, line))
        elif words[-1] == "&":
            await self.start(words[:-1], _lookup(READY, line))
        elif self.has_safe and words[-1] == "owner.key":
            for chain_id, safe in self.safes.items():
                await safe.execute_file(self.folder / f"avs.{chain_id}.safe.json")
        else:
            if words[-2:] == ["--network", "aggregator.yaml"]:
                self._running["aggregator"].send_signal(signal.SIGTERM)
                assert await self._running["aggregator"].wait() == 0
            async with asyncio.timeout(PATIENCE_S):
                while not _lookup(REPEATED, line, lambda _: True)(said := await self.run(words)):
                    await asyncio.sleep(1)
            for name in re.findall(r"# prints \$(\w+)", line):
                found = re.search(PRINTED[name], said, re.MULTILINE)
                assert found, f"{line}\n{said}"
                self.values[party][name] = found[1]

    async def run(self, words: list[str]) -> str:
        """Run a command to its end, let the Safe execute the batches that it wrote, and return its output."""
        line = " ".join(words)
        with TemporaryFile() as log:
            process, output = await self.spawn(words, log)
            said = (await output.read()).decode()
            code = await process.wait()
            log.seek(0)
            said += log.read().decode()
        self.record(line, said)
        assert code in _lookup(EXIT_CODES, line, (0,)), f"{line} exited with {code}:\n{said}"
        for file, chain_id in dict.fromkeys(re.findall(r"(\S*safe-(\d+)-\S+\.json)", said)):
            await self.safes[chain_id].execute_file(self.cwd / file)
        return said

    def record(self, line: str, said: str) -> None:
        self.said.append((line, said))
        sys.stdout.write(f"$ {line}\n{said}\n")
        sys.stdout.flush()

    async def start(self, words: list[str], ready: str) -> None:
        """Start a command that keeps running, and wait until it says that it is ready."""
        name = re.sub(r"\W+", "-", " ".join(words[:5]).replace(str(self.folder), ""))
        log = self.stack.enter_context((self.folder.parent / f"{name}.log").open("w+b"))
        process, output = await self.spawn(words, log)
        self._running[words[1]], said = process, ""
        async with asyncio.timeout(PATIENCE_S):
            while ready not in said:
                said += (more := (await output.readline()).decode())
                assert more, f"{words} ended:\n{said}{await asyncio.to_thread(Path(log.name).read_text)}"
        self.record(" ".join(words), said)

    async def spawn(self, words: list[str], log: Any) -> tuple[Any, asyncio.StreamReader]:
        environment = {
            **os.environ,
            "COLUMNS": "240",
            "HOURGLASS_NETWORK": self.values[""].get("HOURGLASS_NETWORK", ""),
        }
        if words[1:3] == ["agent", "run"]:
            # Tests that run at the same time have the same operator accounts, on chains of their own.
            environment["HOURGLASS_KEY_LOCKS"] = str(self.folder)
        if words[0] == "hourglass":
            # Forking saves the second that each of the guide's commands would spend on imports.
            node = await ForkedNode.start(NodeLaunch(tuple(words[1:]), environment, str(self.cwd)), log)
            self.stack.push_async_callback(node.wait)
            self.stack.callback(node.send_signal, signal.SIGTERM)
            return node, node.output
        process = await asyncio.create_subprocess_exec(
            find_nats_server() if words[0] == "nats-server" else words[0],
            *words[1:],
            cwd=self.cwd,
            env=environment,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            process_group=child_process_group(),
        )
        self.stack.push_async_callback(stop_process, process)
        assert process.stdout is not None
        return process, process.stdout

    async def _read_rehearsal(self) -> None:
        """Take the values that the guide tells the reader to look up, and choose the owner."""
        file = self.settings("avs.yaml")
        for chain in (file["chain"], *file["chains"]):
            connecting = DevelopmentChain.connect(chain["rpc_url"])
            self.chains[str(chain["chain_id"])] = await self.stack.enter_async_context(connecting)
        owner, owners = file["owner"], None
        if self.has_safe:
            (self.folder / "owner.key").unlink()
            for chain_id, chain in self.chains.items():
                safe = self.safes[chain_id] = await RealSafe.deploy(chain, owners)
                owner, owners = str(safe.address), safe.owners
            self.values[""]["SIGN"] = f"--safe={owner}"
        bus = {"url": file["bus"]["url"].replace("4222", self._replacements["4222"])}
        self.edit("avs.yaml", {"owner": owner, "creators": [owner], "bus": bus})
        self.values[""] |= {"OWNER": owner, "RPC_URL": file["chain"]["rpc_url"]}
