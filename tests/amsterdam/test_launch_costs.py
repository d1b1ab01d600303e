"""The launch guide under the Amsterdam fork's rules costs each account what the AVS file's reference states."""

import re
import sys
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from support.folders import ROOT
from support.guides.launch_guide import Reader

pytestmark = [pytest.mark.soak, pytest.mark.network, pytest.mark.timeout(600)]

PAGE = ROOT / "docs/reference/avs-file.md"
ROWS = {"owner": "`key`, or an owner", "creators": "The author", "operators": "Each operator"}
"""The start of the table's row for the accounts in each setting of the AVS file."""


@pytest.mark.parametrize("has_destination", [False, True], ids=["one chain", "two chains"])
async def test_each_account_uses_the_documented_gas(
    tmp_path: Path, on_fork: Callable[[str], None], has_destination: bool
) -> None:
    on_fork("amsterdam")
    async with AsyncExitStack() as stack:
        reader = Reader(tmp_path / "launch", stack, has_destination=has_destination)
        await reader.follow(until_first_value=True)
    file, gas = reader.settings("avs.yaml"), reader.counts.gas_by_sender
    accounts = {"owner": file["owner"]} | {
        name: file[name][0] for name in ("creators", "operators", "aggregators")
    }
    measured = {
        name: [gas[chain, account.lower()] / 10**6 for chain in reader.chains]
        for name, account in accounts.items()
    }
    sys.stdout.write(f"Millions of gas: {measured}. By sender: {dict(gas)}\n")
    for name, start in ROWS.items():
        (row,) = re.findall(rf"(?m)^\| {re.escape(start)}.*", PAGE.read_text("utf-8"))
        cell = row.split(" | ")[3 if has_destination else 1].replace("none", "0")
        stated = list(map(float, re.findall(r"[\d.]+", cell)))
        assert measured[name] == pytest.approx(stated, rel=0.1), name
