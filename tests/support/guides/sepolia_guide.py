"""Follows the Sepolia guide line by line, on a local chain with mocks of EigenLayer's contracts.

Each machine has its own folder and cache, and each account holds only the ether that the guide's table names. All
machines share one key of a provider, which serves no old state.
"""

import asyncio
import re
import shutil
import sys
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from pathlib import Path
from string import Template
from time import monotonic
from typing import NamedTuple

import yaml
from eth_abi.abi import encode
from support.folders import ROOT
from support.guides.launch_guide import PRINTED, READY, Reader, Terminal
from support.providers.loopback import serve_provider
from support.providers.profiles import ALCHEMY_FREE
from support.providers.provider import Provider
from support.waiting import TIMEOUT_S, eventually

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.chain.transactions.account import load_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.full_node import serve_full_node
from hourglass.localnet.nats_server import free_port
from hourglass.localnet.rehearsal import Rehearsal, start_rehearsal
from hourglass.workflow.identifiers import Address, OperatorSetId

PAGE = ROOT / "docs/developers/sepolia.md"
BLOCK = re.compile(r'^```(\w+)(?: title="(.+?)")?\n(.*?)^```$', re.MULTILINE | re.DOTALL)
CHAIN_ID = 1_337
"""Commands reject mocks on Sepolia's own ID, and skip checks and delays on that of a local network."""
MACHINES = 4
MOCK_STAKE = Decimal(100)
"""The ether of stake that the mocks give every operator, without a deposit."""
FUNDING_ROW = re.compile(r"^\| (?:`\$|Each )(\w+)`? \| ([\d.]+) ether \| ([\d.]+) million \|", re.MULTILINE)
PATTERNS = PRINTED | {"TARGET": r"^\W*Target\b.*?(0x\w{40})"}
ADDRESS = r"^address +(0x\w+)"
POLICY_DELAY_S = 60
CHECK_S = 100
"""The time until a check has read the latest block: the keeper's interval and its depth."""
PROVIDER_SPEED = 12
"""How much faster than real time the provider's clock runs. The chain does not wait 12 s for a block either."""


def _show(text: str) -> None:
    sys.stdout.write(f"{text}\n")


def _parse_argument(word: str) -> int | str:
    if word.startswith("0x"):
        return word
    return int(Decimal(word.removesuffix("ether")) * (10**18 if word.endswith("ether") else 1))


class Funding(NamedTuple):
    wei: int
    gas: int


def read_funding(account: str) -> Funding:
    """Return the guide's row for the account with this variable, such as OPERATOR_2."""
    rows = {name.upper(): figures for name, *figures in FUNDING_ROW.findall(PAGE.read_text("utf-8"))}
    ether, millions = map(Decimal, rows[account.partition("_")[0]])
    return Funding(int(ether * 10**18), int(millions * 10**6))


def read_stake_wei() -> int:
    (amount,) = re.findall(r'"deposit\(\)" --value (\S+)', PAGE.read_text("utf-8"))
    return int(_parse_argument(amount))


@dataclass
class SepoliaReader(Reader):
    """A team that follows the guide. On machine 1, the operator has a second terminal in the same folder."""

    deposits: list[list[str]] = field(default_factory=list)
    """The `cast` commands for WETH and the StrategyManager, which have no mocks."""
    accounts: dict[str, str] = field(default_factory=dict)
    """The addresses by their variables' names."""
    before: dict[str, Callable[[], Awaitable[object]]] = field(default_factory=dict)
    """The test's own steps, each by the start of the line that it precedes."""
    provider: Provider = field(default_factory=lambda: Provider(ALCHEMY_FREE))
    idle_blocks: int = 0
    """The empty blocks between the deployment and the nodes' start, as if the team paused there."""
    rehearsal: Rehearsal = field(init=False)

    @property
    def chain(self) -> Anvil:
        return self.rehearsal.chains[0]

    @property
    def team(self) -> Terminal:
        return self.terminals["# Machine 1"][0]

    async def follow(self) -> None:
        await self._set_up_machines()
        self.before |= {
            "hourglass bus init": self._check_table,
            "hourglass release publish --yes": partial(
                self.chain.request, "evm_increaseTime", POLICY_DELAY_S
            ),
        }
        page = PAGE.read_text("utf-8").replace("11155111", str(CHAIN_ID))
        for port in (":4222", ":9000"):
            page = page.replace(port, f":{await free_port()}")
        for language, file, text in BLOCK.findall(page):
            if language != "sh":
                self._write_file(file, text)
                continue
            heading, *lines = text.splitlines()
            for line in lines:
                for start in [start for start in self.before if line.startswith(start)]:
                    await self.before.pop(start)()
                earlier = self.provider.all_served()
                await asyncio.gather(
                    *(self._enter_line(terminal, line) for terminal in self.terminals[heading])
                )
                _show(f"All machines' requests during `{line}`: {dict(self.provider.all_served() - earlier)}")

    async def _set_up_machines(self) -> None:
        self.rehearsal = await self.stack.enter_async_context(start_rehearsal(CHAIN_ID))
        tasks = await self.stack.enter_async_context(asyncio.TaskGroup())
        self.stack.callback(tasks.create_task(self.rehearsal.keep_running(_show, block_s=0)).cancel)
        registry = str(self.rehearsal.addresses.cross_chain_registry)
        full_node = await self.stack.enter_async_context(serve_full_node(self.chain.rpc, registry))
        serving = serve_provider(self.provider, full_node, lambda: PROVIDER_SPEED * monotonic())
        self.values[""] = {"RPC_URL": await self.stack.enter_async_context(serving), "HOST": "127.0.0.1"}

        def open_terminal(number: int) -> Terminal:
            (home := self.folder / f"machine-{number}").mkdir(parents=True, exist_ok=True)
            return Terminal(home.name, home, environment={"XDG_CACHE_HOME": str(home / ".cache")})

        self.terminals = {
            "# Machine 1": [open_terminal(1)],
            "# Every machine": [open_terminal(number + 1) for number in range(MACHINES)],
        }

    def _write_file(self, file: str, text: str) -> None:
        # A project file has references of its own, such as $Target.
        text = Template(text).safe_substitute(self.values[""])
        if file == "Part of avs.yaml":
            mocks = {"chain_id": CHAIN_ID, "eigenlayer": self.rehearsal.addresses.model_dump()}
            for part in (yaml.safe_load(text), {"chain": mocks}):
                self.edit(self.team.cwd / "avs.yaml", part)
        else:
            (self.team.cwd / file).write_text(text)

    async def _enter_line(self, terminal: Terminal, line: str) -> None:
        words = self._split(terminal, line)
        if words[0] == "cd":
            terminal.cwd /= words[1]
        elif words[0] == "export":
            terminal.variables.update([words[1].split("=", 1)])
        elif words[-1] == "&":
            await self.start(terminal, words[:-1], READY[words[0]])
        elif words[0] == "cast":
            await self._cast(terminal, words)
        elif line.startswith("hourglass keys new"):
            await self._create_account(terminal, line, await self.run(terminal, words))
        else:
            output = await (self._join if "--allocate" in words else self.run)(terminal, words)
            for name in re.findall(r"\$(\w+)", line.partition("# prints")[2]):
                self._note_value(name, output)
            if line.startswith("hourglass avs apply"):
                for other in self.terminals["# Every machine"][1:]:
                    shutil.copy(terminal.cwd / "invitation.yaml", other.cwd)

    def _note_value(self, name: str, output: str) -> None:
        found = re.search(PATTERNS[name], output, re.MULTILINE)
        assert found, f"${name} is not in:\n{output}"
        earlier = f"{self.values[''].get(name, '')} --public-key " if name == "BUS_KEYS" else ""
        self.values[""][name] = earlier + found[1]

    async def _create_account(self, terminal: Terminal, line: str, output: str) -> None:
        name, *others = re.findall(r"\$(\w+)", line)
        if others:
            name = f"OPERATOR_{terminal.name[-1]}"
        (address,) = re.findall(ADDRESS, output, re.MULTILINE)
        self.values[""][name] = self.accounts[name] = address
        wei = read_funding(name).wei - (read_stake_wei() if others else 0)
        await self.chain.fund(Address.parse(address), wei)

    async def _join(self, terminal: Terminal, words: list[str]) -> str:
        """Join with as much stake as the guide deposits."""
        at = words.index("--allocate") + 1
        words[at] = f"{Decimal(words[at][:-1]) * read_stake_wei() / 10**18 / MOCK_STAKE:f}%"
        output = await self.run(terminal, words)
        assert set(re.findall(r"Waiting for ([\w ]+):", output)) - {"table"} == {"bus credentials"}, output
        return output

    async def _check_table(self) -> None:
        """Require that the guide's own commands have put all operators into the table, with no transporter."""
        avs = Address.parse(self.settings(self.team.cwd / "invitation.yaml")["avs"])
        async with self._connect() as chain:
            assert await chain.has_own_tables()
            table = (await operator_set_state(chain, OperatorSetId(avs, 1))).table
        assert table is not None
        assert len(table.operators) == MACHINES
        assert await self.rehearsal.transport_tables() == []
        if self.idle_blocks:
            await self.chain.mine(self.idle_blocks)

    def _connect(self) -> AbstractAsyncContextManager[EvmChain]:
        machine = self.settings("machine-1/invitation.yaml")["chain"]["contracts"]["state_machine"]
        return EvmChain.connect(
            ChainConfig(rpc_url=self.chain.rpc_url, chain_id=CHAIN_ID, state_machine=machine)
        )

    async def _cast(self, terminal: Terminal, words: list[str]) -> None:
        """Do what `cast` does, because the tests do not install it."""
        _, action, to, function, *rest = words
        if to != self.values[""].get("TARGET"):
            self.deposits.append(words)
        elif action == "send":
            await self._send(
                terminal.cwd / rest[rest.index("--keystore") + 1],
                to,
                function,
                rest[: rest.index("--rpc-url")],
            )
        else:
            await self._await_upkeep(to, function)

    async def _send(self, keystore: Path, to: str, function: str, arguments: list[str]) -> None:
        types = re.findall(r"\w+", function.partition("(")[2])
        data = keccak(function.encode())[:4] + encode(types, list(map(_parse_argument, arguments)))
        async with self._connect() as chain:
            sender = TransactionSender(chain, load_account(KeyConfig(file=keystore)), timeout_s=TIMEOUT_S)
            await sender.send(CallContract(Address.parse(to), data))

    async def _await_upkeep(self, to: str, function: str) -> None:
        call = {"to": to, "data": "0x" + keccak(function[: function.index(")") + 1].encode())[:4].hex()}

        async def is_closed() -> bool:
            return int(await self.chain.request("eth_call", call, "latest"), 16) == 1

        await self.chain.request("evm_increaseTime", CHECK_S)
        await eventually(is_closed, "the upkeep", timeout_s=2 * TIMEOUT_S)

    async def read_balance(self, account: str) -> int:
        return int(await self.chain.request("eth_getBalance", self.accounts[account], "latest"), 16)

    async def measure_gas(self) -> Counter[str]:
        """Return the gas that each account has used, by its variable's name."""
        names = {address.lower(): name for name, address in self.accounts.items()}
        gas = Counter[str]()
        for number in range(int(await self.chain.request("eth_blockNumber"), 16) + 1):
            block = await self.chain.request("eth_getBlockByNumber", hex(number), False)
            for sent in block["transactions"]:
                receipt = await self.chain.request("eth_getTransactionReceipt", sent)
                if name := names.get(receipt["from"].lower()):
                    gas[name] += int(receipt["gasUsed"], 16)
        return gas
