"""The launch guide, from empty chains to collected fees, with only its own commands."""

import re
from contextlib import AsyncExitStack
from decimal import Decimal
from pathlib import Path

import pytest
from effort import PATIENCE
from launch_guide import CHAINS, OPERATORS, Reader


def ether(said: str, label: str = "") -> Decimal:
    found = re.search(rf"{label} +([\d.]+) ETH", said)
    assert found, said
    return Decimal(found[1])


@pytest.mark.timeout(300 * PATIENCE)
@pytest.mark.parametrize("owner", ["key", pytest.param("safe", marks=pytest.mark.slow)])
async def test_the_launch_guide_ends_with_a_feed_on_both_chains_and_everyone_paid(
    tmp_path: Path, owner: str
) -> None:
    async with AsyncExitStack() as stack:
        reader = Reader(tmp_path / "launch", stack, has_safe=owner == "safe")
        await reader.follow()

    for chain in CHAINS:
        feed = reader.output_of(f"hourglass consumer {reader.values[chain]['FEED']} --chain {chain}")
        assert re.search(r"answer +5001\.00", feed)
        assert re.search(r"guard state +running", feed)
        deposit = reader.output_of("hourglass gas show", f"--chain {chain}")
        assert Decimal("0.49") < ether(deposit, "balance") < Decimal("0.5")
    for account in (
        *(f"--network {operator}/agent.yaml" for operator in OPERATORS),
        "--network aggregator.yaml",
        reader.values[""]["SIGN"],
    ):
        assert ether(reader.output_of(f"hourglass fees withdraw {account}")) > 0
    failed = set(
        re.findall(r"^(?:fails|unknown) +(\w+)", reader.output_of("hourglass avs check"), re.MULTILINE)
    )
    assert failed == ({"roles"} if owner == "key" else set())
    # The cost is that of the cheapest valid table, which depends on how many operators joined between two tables.
    checked = " ".join(reader.output_of("hourglass avs check").split())
    assert re.search(r"quorum (16\.6675|33\.335|50\.0025|66\.67|83\.3375) ether", checked)
    assert "50% of it is slashed if anyone proves" in reader.output_of("hourglass evidence slashes")
    for operator in OPERATORS:
        assert reader.settings(f"{operator}/agent.yaml")["committed_to_judge"]
    assert (reader.folder / "owner.key").exists() == (owner == "key")
