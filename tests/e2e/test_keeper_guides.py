"""Follows the keeper guide on a fork, and then its rehearsal, with the files and commands taken from the pages."""

import asyncio
import re
import shutil
from pathlib import Path

import pytest
from e2e.test_tutorial import Terminal, wait_for_output
from support.chain.foundry import Author
from support.guides.pages import blocks
from support.waiting import TIMEOUT_S, eventually_blocking

from hourglass.localnet.anvil import Anvil

KEEPERS = "docs/developers/keepers.md"
REHEARSAL = "docs/developers/rehearse-a-release.md"
COUNTER = """
// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

contract Counter {
    address public owner;
    address public keeper;
    uint256 public count;

    constructor(address owner_) { owner = owner_; }

    function setKeeper(address keeper_) external { require(msg.sender == owner); keeper = keeper_; }

    function checker() external view returns (bool, bytes memory) {
        return (count == 0, abi.encodeCall(this.increaseCount, (1)));
    }

    function increaseCount(uint256 amount) external { require(msg.sender == keeper); count += amount; }
}
"""
# The two tests wait for checks at real intervals, which takes several minutes.
pytestmark = [pytest.mark.network, pytest.mark.soak, pytest.mark.timeout(900)]


def create_keeper(folder: Path) -> Terminal:
    """Follow the guide's steps up to its test, and return a terminal in the project."""
    terminal = Terminal(folder)
    create, test, *_ = blocks(KEEPERS, "sh")
    terminal.run(create)
    terminal.save_files(KEEPERS)
    settings = terminal.folder / "hourglass.yaml"
    calls = blocks(KEEPERS, "yaml")[0]
    settings.write_text(re.sub(r"contracts:\n(?: .*\n)+", calls, settings.read_text()))
    output = terminal.run(test)
    assert "1 passed" in output
    assert "0 errors" in output
    return terminal


def write_counter(folder: Path) -> Path:
    """Write a Foundry project with the contract to keep, and return its folder."""
    (folder / "src").mkdir(parents=True)
    (folder / "src" / "Counter.sol").write_text(COUNTER)
    (folder / "foundry.toml").touch()
    return folder


def wait_for_action(terminal: Terminal, status: str) -> None:
    eventually_blocking(
        lambda: "acted through" in terminal.run(status), "the action", timeout_s=4 * TIMEOUT_S
    )


def follow_fork_steps(folder: Path, rpc_url: str) -> None:
    author = Author(rpc_url)
    target = author.create(write_counter(folder / "existing"), "src/Counter.sol:Counter", author.account)
    terminal = create_keeper(folder)
    (terminal.folder / "addresses.json").write_text(re.sub(r"0x\w+", target, blocks(KEEPERS, "json")[0]))
    _, _, serve, status, publish = blocks(KEEPERS, "sh")
    with terminal.running(re.sub(r"https://\S+", rpc_url, serve)) as network:
        wait_for_output(network, "each saved change")
        wait_for_action(terminal, status)
        terminal.run(f"{publish.rstrip()} --yes")
        assert "counter v2 (current)" in terminal.run("hourglass release status")
    assert author.read(target, "count()") == 0


async def test_a_keeper_for_an_existing_contract_acts_and_is_published_on_a_fork(tmp_path: Path) -> None:
    async with Anvil.start(chain_id=1) as real:
        await asyncio.to_thread(follow_fork_steps, tmp_path, real.rpc_url)


def test_a_rehearsal_fails_until_the_copy_of_the_contract_admits_the_forwarder(tmp_path: Path) -> None:
    project, command = create_keeper(tmp_path), "hourglass dev --rehearse --operators 1"
    Terminal(write_counter(tmp_path / "existing")).run("forge build")
    shutil.copy(tmp_path / "existing" / "out" / "Counter.sol" / "Counter.json", project.folder)
    settings, story = project.folder / "hourglass.yaml", project.folder / "story.py"
    mock = blocks(REHEARSAL, "yaml")[0]
    settings.write_text(re.sub(r"stand_ins:.*\n(?: .*\n)+", mock, settings.read_text()))
    assert "must authorize Forwarder" in project.run(f"{command} || [ $? = 1 ]")

    story.write_text(f"{story.read_text()}\n\n{blocks(REHEARSAL, 'python')[0]}")
    with project.running(command) as network:
        wait_for_output(network, "The rehearsal is running")
        wait_for_action(project, "hourglass status")
