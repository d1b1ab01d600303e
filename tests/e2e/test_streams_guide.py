"""The guide docs/developers/streams.md, followed command by command."""

import json
import re
from pathlib import Path

import pytest
from commands import Shell, local_network, until
from guides import blocks, done

GUIDE = "docs/developers/streams.md"
OWNER = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
pytestmark = pytest.mark.timeout(400)  # Ten commands, each a process of its own.


def found_in(printed: str, name: str) -> str:
    found = re.search(rf"^{name} +(0x\w+)$", printed, re.MULTILINE)
    assert found is not None, printed
    return found[1]


def first_value(shell: Shell, line: str) -> dict:
    """The guide's command would go on until Ctrl-C."""
    return json.loads(done(shell, f"{line} --once -o json"))


@pytest.mark.slow
def test_the_guide_does_what_it_says(tmp_path: Path) -> None:
    serve, *lines = [line for block in blocks(GUIDE, "sh") for line in block.splitlines()]
    assert serve == "hourglass dev --workflow ticker.py"
    register, execute, look, deploy_policy, deploy, register_again, execute_again, look_at_feed, by_hand = (
        lines
    )
    program = blocks(GUIDE, "python")[0]
    (edited,) = (block for block in blocks(GUIDE, "text") if "deliver_to=" in block)
    (tmp_path / "ticker.py").write_text(program, "utf-8")
    with local_network(tmp_path, "ticker.py", operators=3) as shell:
        done(shell, register)
        done(shell, execute)
        assert first_value(shell, look)["value"] == "500100"
        policy = found_in(done(shell, deploy_policy.replace("OWNER", OWNER)), "policy")
        feed = found_in(done(shell, deploy.replace("POLICY", policy)), "feed")

        arguments = edited.partition("…, ")[2].strip().replace("0x…", feed)
        shell.file("ticker.py", program.replace(",\n)\n", f", {arguments}\n"))
        done(shell, register_again)
        execution = json.loads(done(shell, f"{execute_again} -o json"))["execution"]
        until("the price in the feed", lambda: "5001.00" in done(shell, look_at_feed, feed))
        until(
            "its status",
            lambda: f"kept up to date in {feed}" in shell.ask("status", execution)[0]["delivery"],
        )
        assert not done(shell, f"{by_hand} --once", feed), "its price is new enough"
