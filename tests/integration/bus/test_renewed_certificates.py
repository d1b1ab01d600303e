"""Certificates are renewed while servers and nodes go on."""

import asyncio
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from support.servers.nats_reloads import reload_server
from support.servers.secured_bus import (
    ALICE,
    ELECTION_S,
    agent,
    aggregator,
    cluster,
    request_subject,
    secured_bus,
)
from support.waiting import eventually
from typer.testing import CliRunner

from hourglass.bus.certificate_expiry import earliest_certificate_expiry
from hourglass.bus.server_files import ServerFiles
from hourglass.cli.app import app
from hourglass.cli.bus.saved_options import BusOptions, save_options
from hourglass.errors import ConfigError
from messages.subjects import STREAMS

pytestmark = pytest.mark.processes


async def test_the_command_renews_a_running_servers_certificate_and_no_node_is_cut_off(
    tmp_path: Path,
) -> None:
    async with secured_bus(tmp_path) as bus:
        save_options(tmp_path, BusOptions(port=bus.server.port))
        anne = await bus.connect(aggregator())
        await anne.ensure_streams(STREAMS)
        before = await anne.certificate_expiry()
        issued_by = int(time.time())
        await eventually(lambda: int(time.time()) > issued_by)  # Certificates count whole seconds.

        renewed = await asyncio.to_thread(
            CliRunner().invoke, app, ["bus", "renew", str(tmp_path)], catch_exceptions=False
        )

        assert "The server has reloaded it." in renewed.output
        after = await anne.certificate_expiry()
        assert before is not None
        assert after is not None
        assert after > before
        await anne.publish(request_subject(), b"work")
        assert anne.client.stats["reconnects"] == 0
        await bus.connect(agent(ALICE))

        (tmp_path / "authority.key").unlink()
        with pytest.raises(ConfigError, match="for this run: the CA key is needed"):
            CliRunner().invoke(app, ["bus", "renew", str(tmp_path)], catch_exceptions=False)


async def test_the_servers_of_a_cluster_reload_theirs_and_still_admit_each_other(tmp_path: Path) -> None:
    async with secured_bus(tmp_path, place=await cluster()) as bus:
        anne = await bus.connect(aggregator(), publish_timeout_s=ELECTION_S)
        await anne.ensure_streams(STREAMS)
        before = await anne.certificate_expiry()
        later = datetime.now(UTC) + timedelta(minutes=30)
        ServerFiles.open(tmp_path, bus.place, later).renew()
        for server in bus.servers.values():
            await reload_server(server)
        assert before is not None
        for server in bus.servers.values():
            alone = anne.config.model_copy(update={"url": server.url})
            assert (await earliest_certificate_expiry(alone) or 0) > before + 1_700
        assert anne.client.stats["reconnects"] == 0

        first, *_ = bus.servers.values()
        await first.kill()
        await first.start_process()
        await anne.publish(request_subject(), b"work")
        found = (await anne.jetstream.stream_info("PHASES")).cluster
        assert found is not None
        assert len(found.replicas or ()) == 2
