"""The launch guide, from empty chains to collected fees, with only its own commands.

With Safes, one operator follows the operator quickstart instead.
"""

import re
from contextlib import AsyncExitStack
from decimal import Decimal
from pathlib import Path

import pytest
from support.guides.launch_guide import Reader
from support.guides.operator_quickstart import QuickstartReader

pytestmark = pytest.mark.network


def ether(said: str, label: str = "") -> Decimal:
    found = re.search(rf"{label} +([\d.]+) ETH", said)
    assert found, said
    return Decimal(found[1])


def assert_parties_share_no_files(reader: Reader) -> None:
    for role in reader.terminals.keys() - {"owner"}:
        for terminal in reader.terminals[role]:
            home = reader.folder / terminal.name
            texts = [file.read_text() for file in (home / role).glob("*.yaml")]
            assert texts, terminal.name
            texts += [line for party, line, _ in reader.transcript if party == terminal.name]
            named = " ".join([*texts, *terminal.variables.values()]).replace("../invitation.yaml", "")
            assert "../" not in named
            assert str(reader.folder) not in named.replace(f"{home}/", "")


def assert_counts(reader: Reader) -> None:
    counts = reader.counts
    infrastructure = counts.commands[: counts.commands.index("hourglass new ticker --template blank")]
    # A destination chain's first table is scheduled, and then executed.
    seeding = 2 if reader.has_destination else 0
    assert len(infrastructure) == 8 + seeding, infrastructure
    assert len([line for line in counts.rounds if line in infrastructure]) == (1 + seeding) * reader.has_safe
    assert len(counts.commands) == 11 + seeding, counts.commands
    assert len(counts.rounds) == (3 + seeding) * reader.has_safe, counts.rounds
    # The announcement needs only the source chain.
    assert counts.safe_transactions == (1 + seeding + 2 * len(reader.chains)) * reader.has_safe
    assert all(counts.gas[chain] > 0 for chain in reader.chains)


# Safes need every step that keys need. The Sepolia guide's test launches and publishes with keys.
OWNERS = pytest.mark.parametrize("owner", [pytest.param("key", marks=pytest.mark.soak), "safe"])


@pytest.mark.timeout(600)
@OWNERS
async def test_launch_guide_yields_a_feed_that_pays_every_operator_without_a_transporter_or_an_archive(
    tmp_path: Path, owner: str
) -> None:
    reader = await follow_guide(tmp_path, owner, has_destination=False)
    assert len(reader.chains) == 1
    archive = reader.settings("avs.yaml")["chain"]["rpc_url"]
    for role, file in (("operator", "agent.yaml"), ("aggregator", "aggregator.yaml")):
        for terminal in reader.terminals[role]:
            assert archive not in (reader.folder / terminal.name / role / file).read_text()


@pytest.mark.timeout(600)
@OWNERS
async def test_launch_guide_yields_a_feed_on_both_chains_that_pays_every_operator(
    tmp_path: Path, owner: str
) -> None:
    reader = await follow_guide(tmp_path, owner, has_destination=True)
    assert len(reader.chains) == 2


async def follow_guide(folder: Path, owner: str, *, has_destination: bool) -> Reader:
    """Follow the guide, and assert what both of its forms must achieve."""
    async with AsyncExitStack() as stack:
        has_safe = owner == "safe"
        kind = QuickstartReader if has_safe else Reader
        reader = kind(folder / "launch", stack, has_safe, has_destination=has_destination)
        await reader.follow()

    for chain in reader.chains:
        feed = reader.output_of(f"hourglass consumer {reader.values[chain]['FEED']} --chain {chain}")
        assert re.search(r"answer +5001\.00", feed)
        assert re.search(r"guard state +running", feed)
        deposit = reader.output_of("hourglass gas show", f"--chain {chain}")
        assert Decimal("4.99") < ether(deposit, "balance") < Decimal(5)
        assert "2 ETH of 2 ETH left" in deposit
    operators, aggregators = (
        [terminal.name for terminal in reader.terminals[role]] for role in ("operator", "aggregator")
    )
    assert (len(operators), len(aggregators)) == (5, 2)
    earned = re.findall(r"([\d.]+)\s+ETH", reader.output_of("hourglass fees ticks"))
    assert len([amount for amount in earned if Decimal(amount) > 0]) == len(operators)
    assert ether(reader.output_of("hourglass fees bill"), "locked at the start") > 0
    assert_parties_share_no_files(reader)
    assert_counts(reader)
    failed = set(
        re.findall(r"^(?:fails|unknown) +(\w+)", reader.output_of("hourglass avs check"), re.MULTILINE)
    )
    assert failed == ({"roles"} if owner == "key" else set())
    # The cost is that of the cheapest valid table, which depends on how many operators joined between two tables.
    checked = " ".join(reader.output_of("hourglass avs check").split())
    assert re.search(r"quorum (16\.6675|33\.335|50\.0025|66\.67|83\.3375) ether", checked)
    assert "50% of it is slashed if anyone proves" in reader.output_of("hourglass evidence slashes")
    for operator in operators:
        assert reader.settings(f"{operator}/operator/agent.yaml")["committed_to_judge"]
    assert (reader.folder / "owner.key").exists() == (owner == "key")
    return reader
