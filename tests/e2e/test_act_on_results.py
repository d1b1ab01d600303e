"""The guide docs/developers/act-on-results.md, followed from its first line to its last on one local network."""

import asyncio
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from commands import PATIENCE_S, Shell, local_network, until
from fee_vaults import open_vault
from foundry import COMPILER, Author, forge
from guides import ROOT, blocks

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network, load_paying_account

GUIDE = ROOT / "docs" / "developers" / "act-on-results.md"
NAMED = re.compile(r"(?:#|//) (\w+\.\w+)\n")
SERVED = ("prices.py", "checked.py")
CONTRACTS = Path(__file__).parent / "contracts"
pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]  # A dozen commands, each a process of its own.


@dataclass(slots=True)
class Reader:
    """Does what the guide says, in a folder of its own."""

    shell: Shell
    author: Author
    chain: dict[str, str]
    """Of the network's file."""

    @contextmanager
    def running(self, line: str, address: str = "0x…") -> Iterator[subprocess.Popen[str]]:
        """A command as it stands in the guide. `address`: what the reader puts in the place of 0x…"""
        told = line.replace("0x…", address).replace("http://127.0.0.1:…", self.chain["rpc_url"])
        tools = f"{Path(sys.executable).parent}:{forge().parent}"
        with subprocess.Popen(
            ["bash", "-c", f"exec {told}"],
            cwd=self.shell.folder,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, **COMPILER, "PATH": f"{tools}:{os.environ['PATH']}", "COLUMNS": "240"},
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(self, line: str, address: str = "0x…") -> str:
        """What it prints until its end."""
        with self.running(line, address) as process:
            printed, _ = process.communicate(timeout=PATIENCE_S)
        assert process.returncode == 0, f"{line}\n{printed}"
        return printed

    def change(self, name: str, old: str, new: str) -> None:
        """Edit a file."""
        text = (self.shell.folder / name).read_text("utf-8")
        assert old in text
        self.shell.file(name, text.replace(old, new))


def commands() -> list[str]:
    """Of the guide, in order, each on one line."""
    return [line for block in blocks(GUIDE, "sh") for line in block.replace("\\\n", "").splitlines()]


@pytest.fixture(scope="module")
def reader(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Reader]:
    folder = tmp_path_factory.mktemp("empty")
    for block in (*blocks(GUIDE, "python"), *blocks(GUIDE, "solidity")):
        if f"compile-only\n{block}" in GUIDE.read_text("utf-8"):
            continue  # A fragment. tests/integration/client/test_service.py runs its calls.
        named = NAMED.match(block)
        assert named is not None, f"a reader does not know where to save this:\n{block}"
        (folder / named[1]).write_text(block, "utf-8")
    with local_network(folder, *SERVED, operators=1) as shell:
        chain = yaml.safe_load(shell.network_file.read_text("utf-8"))["chain"]
        yield Reader(shell, Author(chain["rpc_url"]), chain)


def test_the_guide_does_what_it_says(reader: Reader) -> None:
    """Its commands in their order, which this test would miss if one were added or left out."""
    lines = [line for line in commands() if not line.startswith("hourglass fees")]
    serve, feed, register, execute, look, guard, starter, install, create, again, ask, follow = lines
    assert serve == f"hourglass dev --workflow {SERVED[0]}"

    price_feed = address_in(reader.run(feed))
    (edited,) = blocks(GUIDE, "text")
    before = next(line for line in blocks(GUIDE, "python")[0].splitlines() if line.startswith("@"))
    reader.change("prices.py", before, edited.strip().replace("0x…", price_feed))
    reader.run(register)
    assert "COMPLETED" in reader.run(execute)
    until("the price", lambda: "5001.00" in reader.run(look, price_feed))

    vault = reader.author.create(reader.shell.folder, f"{CONTRACTS}/Vault.sol:Vault")
    assert f"call pause() on {vault}" in reader.run(guard, vault)
    address_in(reader.run(starter))

    reader.run(install)
    own = address_in(reader.run(create, reader.chain["deliveries"]))
    reader.change("prices.py", price_feed, own)
    reader.run(register)
    reader.run(execute)
    until("the price in a contract of one's own", lambda: reader.author.read(own, "price()") == 500_100)

    assert again.startswith(register)
    assert reader.run(ask, reader.chain["state_machine"]) == "500100\n"
    with reader.running(follow, reader.chain["state_machine"]) as following:
        assert following.stdout is not None
        until("the program's start", (reader.shell.folder / "prices.cursor").exists)
        reader.run(ask, reader.chain["state_machine"])
        assert following.stdout.readline() == "ETH/USD 500100\n"


def test_a_phase_of_the_guide_waits_for_a_delivery(reader: Reader) -> None:
    (mentioned,) = re.findall(r"`(hourglass deploy price-feed checked\.py[^`]*)`", GUIDE.read_text("utf-8"))
    made = address_in(reader.run(mentioned))
    reader.change("checked.py", "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", made)
    reader.shell.ask("workflow", "register", "checked.py")
    assert reader.shell.ask("workflow", "execute", "update-then-validate")["status"] == "COMPLETED"


async def test_the_guide_s_reader_pays_for_deliveries_where_there_is_a_fee_vault(reader: Reader) -> None:
    config = load_network(reader.shell.network_file)
    async with EvmChain.connect(config.chain) as chain:
        await open_vault(chain, load_paying_account(config))
    said = [await asyncio.to_thread(reader.run, line) for line in commands() if "hourglass fees" in line]
    assert "0.02 ETH" in said[-1]


def address_in(printed: str) -> str:
    """Of the contract that a command has deployed."""
    found = re.search(r"^(?:consumer|Deployed to:) +(0x\w{40})$", printed, re.MULTILINE)
    assert found is not None, printed
    return found[1]
