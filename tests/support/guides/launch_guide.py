"""Follows the launch guide line by line, with a terminal and a folder for each party, and counts the work."""

import asyncio
import os
import re
import shlex
import sys
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from string import Template
from tempfile import TemporaryFile
from typing import Any

import yaml
from forked import hourglass_program
from support.chain.real_safe import RealSafe
from support.folders import ROOT
from support.waiting import TIMEOUT_S, eventually

from hourglass.cli.avs.files import load_avs
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.nats_server import find_nats_server
from hourglass.localnet.rehearsal import FINALITY_BLOCKS
from hourglass.runtime.process_group import child_process_group, stop_process

PAGE = ROOT / "docs/developers/launch.md"
BLOCK = re.compile(r"^```(\w+)(?: title=\"Part of (\S+)\")?\n(.*?)^```$", re.MULTILINE | re.DOTALL)
HEADINGS = {
    "# The owner": "owner",
    "# The author": "author",
    "# The guardian": "guardian",
    "# A payer": "payer",
    "# Each operator": "operator",
    "# Each aggregator": "aggregator",
}
"""The first line of each shell block, and the role that runs it. Other blocks edit the previous role's files."""
VARIANT = "## Deliver to a second chain"
APPLY = "hourglass avs apply"
SEEDS = "# and twice more"
DESTINATION_OPTION = "--destination-rpc-url $DESTINATION"
OPERATORS_JOIN = "hourglass avs join ../invitation.yaml --key"
COUNTED = ("owner", "author")
FIRST_READING = "hourglass consumer"
"""The command that shows the first paid feed value, and so ends the count."""
PRINTED = {
    "AVS": r"^ *avs +(0x\w+)",
    "AUTHOR": r"^ *account +(0x\w+)",
    "BUS_KEYS": r"((?:agent|aggregator|author)-\w+=U\w+)",
    "DIGEST": r"^ *digest +(0x[0-9a-f]{64})",
    "FEED": r"^ *feed Price on chain $CHAIN +(0x\w+)",
    "EXECUTION": r"^ *started +(0x\w+)",
}
"""The place in a command's output of each value that the guide names. With $CHAIN, each chain has its own."""
PROGRAMS = {"hourglass": hourglass_program, "nats-server": find_nats_server}
READY = {
    "hourglass avs rehearse": "The chains are running",
    "hourglass": "ready",
    "nats-server": "Server is ready",
}
REPEATED: dict[str, Callable[[str], object]] = {
    "hourglass release publish --yes $SIGN": lambda output: "ticker version 1" in output,
    "hourglass consumer": lambda output: re.search(r"5,?001\.00|500,?100", output),
    "hourglass fees ticks": lambda output: output.count("0x") >= 5,
}
"""The commands that the reader repeats, and the output that ends the wait."""
EXIT_CODES = {
    "hourglass release publish --no-wait": (0, 4),
    "hourglass release close": (0, 5),
    "hourglass status --check": (0, 1),
    "hourglass avs check": (0, 1),
    "hourglass health": (0, 1),
    "hourglass doctor": (0, 1),
}
BATCH_FILE = re.compile(r"(\S*safe-(\d+)-\S+\.json|\S*avs\.(\d+)(?:\.part\d+)?\.safe\.json)")


def _lookup(table: dict[str, Any], line: str, default: Any = None) -> Any:
    return next((value for start, value in table.items() if line.startswith(start)), default)


def _add_second_chain(page: str) -> str:
    """Return the guide's steps with the changes that its variant lists."""
    steps, _, changes = page.partition(VARIANT)
    assert "`--chains 2` in place of `--chains 1`" in changes
    assert "The owner runs `apply` twice more" in changes
    assert f"adds `{DESTINATION_OPTION}` to `avs join`" in changes
    steps, applies = re.subn(
        rf"(?m)^{APPLY} [^#\n]*$", rf"\g<0> {SEEDS}", steps.replace("--chains 1", "--chains 2")
    )
    steps, joins = re.subn(
        r"(?m)^(hourglass avs join .* --as .*\$RPC_URL)", rf"\1 {DESTINATION_OPTION}", steps
    )
    assert (applies, joins) == (1, 4)
    return steps


def _merged(settings: Any, part: Any) -> Any:
    if not isinstance(settings, dict) or not isinstance(part, dict):
        return part
    return settings | {name: _merged(settings.get(name), value) for name, value in part.items()}


@dataclass
class Terminal:
    """One party's shell. It sees only its own variables, and the values that other parties have published."""

    name: str
    cwd: Path
    variables: dict[str, str] = field(default_factory=dict)
    safes: dict[str, RealSafe] = field(default_factory=dict)
    """The party's Safe by chain ID, if it signs with one."""
    node: Any = None
    """The latest command that keeps running."""
    exit_code: int = 0
    """The exit code of the latest command that has ended."""
    environment: dict[str, str] = field(default_factory=dict)
    """Further environment variables of the party's commands."""


@dataclass
class Counts:
    """The work from empty chains to the first paid feed value."""

    commands: list[str] = field(default_factory=list)
    """Every program that the owner or the author ran. `cd` and `export` start none, and a command that is repeated
    while it waits for the operators counts once.
    """
    rounds: list[str] = field(default_factory=list)
    """The commands after which the launch waited for a Safe. One command's batches on all chains are one round."""
    safe_transactions: int = 0
    gas: dict[str, int] = field(default_factory=dict)
    """All parties' gas by chain ID, without the deployment of the Safes."""
    gas_by_sender: Counter[tuple[str, str]] = field(default_factory=Counter)
    """The same gas by chain ID and lowercase address."""


@dataclass
class Reader:
    """A reader of the guide. With `has_safe`, real Safes replace the keys of the owner and the author."""

    folder: Path
    stack: AsyncExitStack
    has_safe: bool = False
    start_chains: Callable[[Reader], Awaitable[None]] | None = None
    """Replaces `avs rehearse`: starts other development chains, and fills `folder` as that command does."""
    has_destination: bool = False
    """Follow the variant with a second chain."""
    transcript: list[tuple[str, str, str]] = field(default_factory=list)
    """Every command so far: the party, the line and the output."""
    values: dict[str, dict[str, str]] = field(default_factory=lambda: {"": {}})
    """The published values: those of all chains under "", and those of each chain under its ID."""
    chains: dict[str, DevelopmentChain] = field(default_factory=dict)
    terminals: dict[str, list[Terminal]] = field(default_factory=dict)
    """The terminals of each role."""
    counts: Counts = field(default_factory=Counts)
    _first_blocks: dict[str, int] = field(default_factory=dict)
    _is_counting: bool = True

    async def follow(self, *, until_first_value: bool = False) -> None:
        self.terminals["owner"] = [Terminal("owner", self.folder.parent)]
        for step in self.steps():
            await step()
            if until_first_value and not self._is_counting:
                return

    def steps(self) -> Iterator[Callable[[], Awaitable[None]]]:
        role, page = "owner", PAGE.read_text("utf-8").replace("/tmp/launch", str(self.folder))
        for language, file, text in BLOCK.findall(_add_second_chain(page) if self.has_destination else page):
            if language == "sh":
                heading, *lines = text.splitlines()
                role = HEADINGS[heading]
                yield from (partial(self.enter, role, line) for line in lines)
            else:
                yield partial(asyncio.to_thread, self._write, role, file, text)

    def _write(self, role: str, file: str, text: str) -> None:
        """Merge a "Part of" block into its file, or replace the file that a block's first line names."""
        for terminal in self.terminals[role]:
            if file:
                self.edit(terminal.cwd / file, yaml.safe_load(self._substitute(terminal, text)))
            else:
                (terminal.cwd / text.split()[1]).write_text(text)

    def settings(self, file: str | Path) -> Any:
        return yaml.safe_load((self.folder / file).read_text("utf-8"))

    def edit(self, file: str | Path, part: dict[str, Any]) -> None:
        (self.folder / file).write_text(yaml.safe_dump(_merged(self.settings(file), part)), "utf-8")

    def output_of(self, start: str, end: str = "", party: str | None = None) -> str:
        """Return the output of the latest command that starts and ends like this."""
        return next(
            output
            for name, line, output in reversed(self.transcript)
            if line.startswith(start) and line.endswith(end) and party in (None, name)
        )

    async def enter(self, role: str, line: str) -> None:
        """Run a line of the guide in each terminal of a role. A line with $CHAIN runs once per chain."""
        for chain in self.chains if "$CHAIN" in line else ("",):
            runs = [partial(self._enter_as, terminal, chain, line) for terminal in self.terminals[role]]
            if role == "operator":
                await asyncio.gather(*(run() for run in runs))
            else:
                for run in runs:
                    await run()
            if line.startswith(FIRST_READING) and self._is_counting:
                await self._stop_counting()

    def _substitute(self, terminal: Terminal, text: str, chain: str = "") -> str:
        own = terminal.variables | {"PWD": str(terminal.cwd)}
        return Template(text).substitute(self.values[""] | self.values[chain] | own)

    def _split(self, terminal: Terminal, line: str, chain: str = "") -> list[str]:
        return shlex.split(self._substitute(terminal, line.partition(" # ")[0], chain))

    async def _enter_as(self, terminal: Terminal, chain: str, line: str) -> None:
        words = self._split(terminal, line, chain)
        if words[0] == "cd":
            terminal.cwd = (terminal.cwd / words[1]).resolve()
        elif words[0] == "export":
            terminal.variables.setdefault(*words[1].split("=", 1))
        elif line.startswith("hourglass avs rehearse"):
            await self._start_chains(terminal, words[:-1])
        elif words[-1] == "&":
            await self.start(terminal, words[:-1], _lookup(READY, line))
        else:
            if terminal.safes and words[-2:] == ["--key", "owner.key"]:
                words = words[:-2]
            is_expected = _lookup(REPEATED | {OPERATORS_JOIN: self.has_joined}, line, lambda _: True)
            output = await self.repeat(line, partial(self.run, terminal, words), is_expected)
            for name in re.findall(r"\$(\w+)", line.partition("# prints")[2]):
                self._note_printed(name, line, output)
            if line.endswith(SEEDS):
                await self._seed_destination(terminal, words)

    async def _seed_destination(self, owner: Terminal, words: list[str]) -> None:
        """Run `apply` once the table is finalized, and again after the timelock's delay."""
        source, destination = self.chains.values()

        async def await_time(timestamp: int) -> None:
            async def has_passed() -> bool:
                return await destination.block_timestamp() > timestamp

            await eventually(has_passed, "the second chain's clock")

        # The Amsterdam node finalizes each block at once.
        if (await source.request("eth_getBlockByNumber", "finalized", False))["number"] != hex(
            await source.head_number()
        ):
            await source.request("anvil_mine", FINALITY_BLOCKS, 0)
        await await_time(await source.block_timestamp())
        await self.run(owner, words)
        await await_time(
            await destination.block_timestamp() + load_avs(self.folder / "avs.yaml")[0].timelock_delay_s
        )
        await self.run(owner, words)

    def has_joined(self, output: str) -> bool:
        """Return True if an operator's `avs join` waits only for what the owner does next."""
        waits = set(re.findall(r"Waiting for ([\w ]+):", output))
        return waits - {"table"} == {"bus credentials"}

    async def repeat(
        self, line: str, run: Callable[[], Awaitable[str]], is_expected: Callable[[str], object]
    ) -> str:
        """Run a command until its output is the expected one, and return that output."""
        output = ""

        async def check() -> object:
            nonlocal output
            output = await run()
            return is_expected(output)

        # All operators run a command at the same time, and some commands wait for several transactions. An agent
        # reads announcements every two minutes, and then still installs the release.
        await eventually(check, f"`{line}`", timeout_s=3 * TIMEOUT_S, details=lambda: output)
        return output

    def _note_printed(self, name: str, line: str, output: str) -> None:
        for chain in self.chains if "$CHAIN" in PRINTED[name] else ("",):
            found = re.search(PRINTED[name].replace("$CHAIN", chain), output, re.MULTILINE)
            assert found, f"{line}\n{output}"
            earlier = f"{self.values[''].get(name, '')} --public-key " if name == "BUS_KEYS" else ""
            self.values[chain][name] = earlier + found[1]

    async def run(self, terminal: Terminal, words: list[str]) -> str:
        """Run a command to its end, let the party's Safe execute the batches that it wrote, and return its output."""
        line = " ".join(words)
        with TemporaryFile() as log:
            process, stdout = await self.spawn(terminal, words, log)
            output = (await stdout.read()).decode()
            code = terminal.exit_code = await process.wait()
            log.seek(0)
            output += log.read().decode()
        self.record(terminal, line, output)
        assert code in _lookup(EXIT_CODES, line, (0,)), f"{line} exited with {code}:\n{output}"
        batches = {file: chain_id or other for file, chain_id, other in BATCH_FILE.findall(output)}
        for file, chain_id in batches.items():
            await terminal.safes[chain_id].execute_file(terminal.cwd / file)
        if batches and terminal.name in COUNTED and self._is_counting:
            self.counts.rounds.append(line)
            self.counts.safe_transactions += len(batches)
        return output

    def record(self, terminal: Terminal, line: str, output: str) -> None:
        self.transcript.append((terminal.name, line, output))
        is_repeated = self.counts.commands[-1:] == [line] and not line.startswith(APPLY)
        if terminal.name in COUNTED and self._is_counting and not is_repeated:
            self.counts.commands.append(line)
        sys.stdout.write(f"{terminal.name}$ {line}\n{output}\n")
        sys.stdout.flush()

    async def start(self, terminal: Terminal, words: list[str], ready: str) -> None:
        """Start a long-running command, and wait until it prints `ready`."""
        name = re.sub(r"\W+", "-", " ".join([terminal.name, *words[:3]]))
        log = self.stack.enter_context((self.folder.parent / f"{name}.log").open("w+b"))
        terminal.node, stdout = await self.spawn(terminal, words, log)
        output = ""
        async with asyncio.timeout(TIMEOUT_S):
            while ready not in output:
                output += (more := (await stdout.readline()).decode())
                assert more, f"{words} ended:\n{output}{await asyncio.to_thread(Path(log.name).read_text)}"
        self.record(terminal, " ".join(words), output)

    async def spawn(self, terminal: Terminal, words: list[str], log: Any) -> tuple[Any, asyncio.StreamReader]:
        environment = {
            **os.environ,
            "COLUMNS": "240",
            "HOURGLASS_NETWORK": terminal.variables.get("HOURGLASS_NETWORK", ""),
            **terminal.environment,
        }
        if words[1:3] == ["agent", "run"]:
            # Tests that run at the same time have the same operator accounts, on chains of their own.
            environment["HOURGLASS_KEY_LOCKS"] = str(self.folder)
        process = await asyncio.create_subprocess_exec(
            PROGRAMS[words[0]]() if words[0] in PROGRAMS else words[0],
            *words[1:],
            cwd=terminal.cwd,
            env=environment,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=log if words[0] == "hourglass" else asyncio.subprocess.STDOUT,
            process_group=child_process_group(),
        )
        self.stack.push_async_callback(stop_process, process)
        assert process.stdout is not None
        return process, process.stdout

    async def _start_chains(self, owner: Terminal, words: list[str]) -> None:
        """Start the chains, open the other parties' terminals, and set the values that the guide's table names."""
        if self.start_chains:
            await self.start_chains(self)
            self.record(owner, "hourglass avs init", "")
        else:
            # With Ethereum's block time, the guide's transactions would take a quarter of an hour.
            await self.start(owner, [*words, "--block-time=0"], READY["hourglass avs rehearse"])
        file = self.settings("avs.yaml")
        source, destinations = file["chain"], file.get("chains", [])
        assert file["tables"] == "own"
        for chain in (source, *destinations):
            name, connecting = str(chain["chain_id"]), DevelopmentChain.connect(chain["rpc_url"])
            self.chains[name], self.values[name] = (
                await self.stack.enter_async_context(connecting),
                {"CHAIN": name},
            )
        full_node = re.search(r"full node +(\S+)", self.transcript[-1][2])
        assert full_node or self.start_chains
        self.values[""]["RPC_URL"] = full_node[1] if full_node else source["rpc_url"]
        for destination in destinations:
            self.values[""]["DESTINATION"] = f"{destination['chain_id']}={destination['rpc_url']}"
        for role in set(HEADINGS.values()) - {"owner"}:
            folders = sorted(path for path in self.folder.glob(f"{role}*") if path.is_dir())
            self.terminals[role] = [Terminal(path.name, self.folder.parent) for path in folders]
        for role in ("operator", "aggregator"):
            for terminal in self.terminals[role]:
                terminal.variables[role.upper()] = terminal.name
        if self.has_safe:
            owner_safe = await self._use_safe(owner, "owner.key")
            author_safe = await self._use_safe(self.terminals["author"][0], "author/account.key")
            self.edit("avs.yaml", {"owner": owner_safe, "creators": [author_safe]})
        for name, chain in self.chains.items():
            self._first_blocks[name] = int(await chain.request("eth_blockNumber"), 16) + 1

    async def _use_safe(self, terminal: Terminal, key_file: str) -> str:
        (self.folder / key_file).unlink()
        signers = None
        for chain_id, chain in self.chains.items():
            safe = terminal.safes[chain_id] = await RealSafe.deploy(chain, signers, 20 * 10**18)
            signers = safe.owners
        terminal.variables["SIGN"] = f"--safe={safe.address}"
        return str(safe.address)

    async def _stop_counting(self) -> None:
        self._is_counting = False
        for name, chain in self.chains.items():
            transporter = str(chain.accounts[0].address).lower()
            blocks = range(self._first_blocks[name], int(await chain.request("eth_blockNumber"), 16) + 1)
            for number in blocks:
                for sent in (await chain.request("eth_getBlockByNumber", hex(number), False))["transactions"]:
                    receipt = await chain.request("eth_getTransactionReceipt", sent)
                    if (sender := receipt["from"].lower()) != transporter:
                        self.counts.gas_by_sender[name, sender] += int(receipt["gasUsed"], 16)
            self.counts.gas[name] = sum(
                gas for key, gas in self.counts.gas_by_sender.items() if key[0] == name
            )
        sys.stdout.write(
            f"To the first paid feed value: {len(self.counts.commands)} commands, {len(self.counts.rounds)} signing "
            f"rounds, {self.counts.safe_transactions} Safe transactions, and gas by chain {self.counts.gas}.\n"
        )
