"""The guide docs/developers/other-chains.md, followed from its first command to its last."""

import re
from pathlib import Path

import pytest
from support.commands import Shell, local_network
from support.guides.pages import blocks, run_guide_command
from support.waiting import eventually_blocking

GUIDE = "docs/developers/other-chains.md"
OWNER = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
pytestmark = [pytest.mark.network, pytest.mark.timeout(400)]  # Ten commands, each a process of its own.


def deploy(shell: Shell, line: str, label: str) -> str:
    """Run a command, and return the address that it prints with this label."""
    printed = run_guide_command(shell, line)
    found = re.search(rf"^{label} +(0x\w{{40}})$", printed, re.MULTILINE)
    assert found is not None, printed
    return found[1]


def test_guide_commands_have_the_documented_results(tmp_path: Path) -> None:
    serve, *lines = [line for block in blocks(GUIDE, "sh") for line in block.splitlines()]
    assert serve == "hourglass dev --chains 2 --workflow prices.py"
    register, policy_here, policy_there, feed_here, feed_there, again, execute, look_here, look_there = lines
    (program,), (edited,) = blocks(GUIDE, "python"), blocks(GUIDE, "text")
    (tmp_path / "prices.py").write_text(program, "utf-8")
    with local_network(tmp_path, "prices.py", operators=1, chains=2) as shell:
        run_guide_command(shell, register)
        policies = [
            deploy(shell, line.replace("OWNER", OWNER), "policy") for line in (policy_here, policy_there)
        ]
        feeds = [
            deploy(shell, line.replace("POLICY", policy), "consumer")
            for line, policy in zip((feed_here, feed_there), policies, strict=True)
        ]

        named = re.search(r"deliver_to=.*\]", edited)
        assert named is not None
        argument = named[0].replace("0x…", feeds[0], 1).replace("0x…", feeds[1], 1)
        changed = program.replace("\n)\n", f", {argument}\n)\n")
        shell.file("prices.py", changed.replace("import Context", "import Consumer, Context"))
        run_guide_command(shell, again)
        assert "COMPLETED" in run_guide_command(shell, execute)
        for line, feed in zip((look_here, look_there), feeds, strict=True):
            eventually_blocking(
                lambda line=line, feed=feed: "5001.00" in run_guide_command(shell, line, feed),
                f"the price at {feed}",
            )
