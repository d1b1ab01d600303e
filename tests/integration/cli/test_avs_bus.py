"""The bus of a new AVS, which is set up before any operator is in a table."""

from pathlib import Path

import pytest
import yaml
from avs_launch import start_launch

from hourglass.chain.tables import operator_sets
from hourglass.workflow.identifiers import Address


async def test_the_bus_starts_without_operators_and_its_authority_reaches_the_network_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network, bus = tmp_path / "network.yaml", tmp_path / "bus"
    init = "bus", "init", str(bus), "--operator-set", "1", "--network", str(network)
    async with start_launch(tmp_path) as launch:
        launch.edit(chains=[], fees=None)
        await launch.apply("owner")
        await launch.command(*init)
        assert await launch.rehearsal.transport_tables()
        await launch.command(*init)

        # The ECDSA stand-in stores no empty table, but reverts for a missing one as EigenLayer does for an empty one.
        async def empty_ecdsa_table(*_: object) -> tuple[Address, int, bool]:
            return Address.parse(str(launch.rehearsal.addresses.ecdsa_verifier)), 1, True

        with monkeypatch.context() as patch:
            patch.setattr(operator_sets, "latest_table_info", empty_ecdsa_table)
            await launch.command(*init)
        assert [node.name.split("-")[0] for node in (bus / "nodes").iterdir()] == ["aggregator"]

        authority = str(bus / "authority.pem")
        launch.edit(bus=launch.settings()["bus"] | {"ca_file": authority})
        await launch.apply()
    assert yaml.safe_load(network.read_text())["bus"]["tls"] == {"ca_file": authority}
