"""The guide docs/developers/streams.md, followed command by command."""

import asyncio
import json
import re
from pathlib import Path

import pytest
from e2e.test_tutorial import Terminal, wait_for_output
from support.chain.foundry import Author
from support.commands import Shell, local_network
from support.guides.pages import blocks, run_guide_command
from support.waiting import eventually_blocking

from hourglass.cli.common.network import load_network, load_paying_account
from hourglass.cli.local.code_changes import read_consumers

GUIDE = "docs/developers/streams.md"
OWNER = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
pytestmark = [pytest.mark.network, pytest.mark.timeout(400)]  # Twenty commands, each a process of its own.


def found_in(printed: str, name: str) -> str:
    found = re.search(rf"^{name} +(0x\w+)$", printed, re.MULTILINE)
    assert found is not None, printed
    return found[1]


def first_value(shell: Shell, line: str) -> dict:
    """The guide's command would go on until Ctrl-C."""
    return json.loads(run_guide_command(shell, f"{line} --once -o json"))


def pull_a_price(shell: Shell, lines: list[str], feed: str) -> None:
    """Deploy the guide's contract, and submit a proof through it."""
    author = Author(load_network(shell.network_file).chain.rpc_url)
    install, create, fetch, send, look = (
        line.replace("RPC_URL", author.rpc_url).replace("CREATOR", author.account).replace("FEED", feed)
        for line in lines
    )
    empty = run_guide_command(shell, look)
    assert re.search(r"^contract +GuardedStreamFeed$", empty, re.MULTILINE)
    assert "reads revert with NoRound" in empty
    run_guide_command(shell, install)
    reader = found_in(Terminal(shell.folder).run(create), "Deployed to:")
    author.cast(
        send.replace("READER", reader).replace("PROOF", json.loads(run_guide_command(shell, fetch))["proof"])
    )
    assert author.read(reader, "cents()") == 500_100
    shown = shell.run_json("consumer", feed)
    assert (shown["contract"], shown["answer"]) == ("StreamFeed", "5001.00")
    assert "no answer" not in shown


def test_guide_commands_have_the_documented_results(tmp_path: Path) -> None:
    (serve,), start, (watch,), (deploy_policy, deploy), pull, push, (by_hand,) = (
        block.splitlines() for block in blocks(GUIDE, "sh")
    )
    assert serve == "hourglass dev --workflow ticker.py"
    (register, execute, look), (register_again, execute_again, status) = start, push
    program = blocks(GUIDE, "python")[0]
    (edited,) = (block for block in blocks(GUIDE, "text") if "deliver_to=" in block)
    terminal = Terminal(tmp_path)
    terminal.save_files(GUIDE)
    with local_network(tmp_path, "ticker.py", operators=1) as shell:
        run_guide_command(shell, register)
        run_guide_command(shell, execute)
        assert first_value(shell, look)["value"] == "500100"
        with terminal.running(watch) as watching:
            wait_for_output(watching, " 500100$")
        policy = found_in(run_guide_command(shell, deploy_policy.replace("OWNER", OWNER)), "policy")
        deploy = deploy.replace("POLICY", policy)
        pull_a_price(shell, pull, found_in(run_guide_command(shell, deploy), "feed"))

        # An empty feed shows that an aggregator has pushed the price.
        feed = found_in(run_guide_command(shell, f"{deploy} --description pushed"), "feed")
        arguments = edited.partition("…, ")[2].strip().replace("FEED", feed)
        shell.file("ticker.py", program.replace(",\n)\n", f", {arguments}\n"))
        run_guide_command(shell, register_again)
        creator = load_paying_account(load_network(shell.network_file)).address
        assert asyncio.run(read_consumers(shell.network_file, creator, "ticker")) == [feed]
        execution = json.loads(run_guide_command(shell, f"{execute_again} -o json"))["execution"]
        eventually_blocking(
            lambda: shell.run_json("consumer", feed)["answer"] == "5001.00", "the price in the feed"
        )
        status = status.replace("EXECUTION", f"{execution} -o json")
        eventually_blocking(
            lambda: (
                f"kept up to date in {feed}" in json.loads(run_guide_command(shell, status))[0]["delivery"]
            ),
            "its status",
        )
        assert not run_guide_command(shell, f"{by_hand.replace('FEED', feed)} --once"), (
            "its price is new enough"
        )
