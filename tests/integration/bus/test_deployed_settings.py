"""The settings in deploy/nats are ones that a real server takes."""

import asyncio
from datetime import UTC, datetime
from pathlib import Path

import pytest

from hourglass.bus.node_keys import new_seed
from hourglass.bus.tls_certificates import create_certificate_authority, issue_server_certificate
from hourglass.localnet.nats_server import find_nats_server

DEPLOY = Path(__file__).parents[3] / "deploy" / "nats"


@pytest.mark.processes
@pytest.mark.parametrize("kind", ["server", "cluster", "leaf"])
async def test_a_server_takes_the_settings_as_they_stand(kind: str, tmp_path: Path) -> None:
    for file in (DEPLOY / kind).glob("*.conf"):
        (tmp_path / file.name).write_text(
            file.read_text("utf-8").replace("/etc/nats", str(tmp_path)), "utf-8"
        )
    now = datetime.now(UTC)
    authority = create_certificate_authority(now)
    server = issue_server_certificate(authority, ["nats.example.org"], now, in_cluster=True)
    (tmp_path / "authority.pem").write_bytes(authority.certificate)
    (tmp_path / "server.pem").write_bytes(server.certificate)
    (tmp_path / "server.key").write_bytes(server.key)
    (tmp_path / "key.conf").write_text(f"nkey: {new_seed()}", "ascii")
    process = await asyncio.create_subprocess_exec(
        find_nats_server(), "-t", "-c", str(tmp_path / "nats.conf"), stderr=asyncio.subprocess.PIPE
    )
    _, said = await process.communicate()
    assert process.returncode == 0, said.decode()


def test_whatever_keeps_messages_writes_each_to_the_disk() -> None:
    keeping = [file for file in DEPLOY.rglob("*.conf") if "store_dir" in file.read_text("utf-8")]
    assert {file.parent.name for file in keeping} == {"server", "cluster"}
    assert all("sync_interval: always" in file.read_text("utf-8") for file in keeping)
