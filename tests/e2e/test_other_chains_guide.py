"""The guide docs/developers/other-chains.md, followed from its first command to its last."""

import re
from pathlib import Path

import pytest
from commands import local_network, until
from guides import blocks, done

GUIDE = "docs/developers/other-chains.md"
pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]  # Seven commands, each a process of its own.


def test_the_guide_does_what_it_says(tmp_path: Path) -> None:
    serve, *lines = [line for block in blocks(GUIDE, "sh") for line in block.splitlines()]
    assert serve == "hourglass dev --chains 2 --workflow prices.py"
    deploy_here, deploy_there, register, execute, look_here, look_there = lines
    (program,), (edited,) = blocks(GUIDE, "python"), blocks(GUIDE, "text")
    (tmp_path / "prices.py").write_text(program, "utf-8")
    with local_network(tmp_path, "prices.py", operators=3, chains=2) as shell:
        feeds = []
        for line in (deploy_here, deploy_there):
            found = re.search(r"^consumer +(0x\w{40})$", done(shell, line), re.MULTILINE)
            assert found is not None
            feeds.append(found[1])

        named = re.search(r"deliver_to=.*\]", edited)
        assert named is not None
        argument = named[0].replace("0x…", feeds[0], 1).replace("0x…", feeds[1], 1)
        changed = program.replace(
            "reduce=stake_weighted_median)", f"reduce=stake_weighted_median, {argument})"
        )
        shell.file("prices.py", changed.replace("import Context", "import Consumer, Context"))
        done(shell, register)
        assert "COMPLETED" in done(shell, execute)
        for line, feed in zip((look_here, look_there), feeds, strict=True):
            until(f"the price at {feed}", lambda line=line, feed=feed: "5001.00" in done(shell, line, feed))
