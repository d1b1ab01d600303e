"""JetStream reports some temporary states with a 4xx status. They are retried, and never blamed on the node's key."""

import signal
from pathlib import Path
from random import Random
from typing import Any

import pytest
from nats.js.errors import APIError, Error
from support.servers.secured_bus import cluster, secured_bus

from hourglass.bus.buckets import CHUNK_BYTES, MIB, Bucket
from hourglass.bus.nats_client import reason_for_error
from hourglass.bus.nats_store import NatsStore
from hourglass.bus.secured_bus import BusMember
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from messages.node_permissions import author_access, author_name, bucket_admin_access, bucket_admin_name

CREATOR = Address(b"\xcc" * 20)
AUTHOR = BusMember(author_name(CREATOR), author_access(CREATOR, MIB))
ADMIN = BusMember(bucket_admin_name(CREATOR), bucket_admin_access(CREATOR, MIB))


@pytest.mark.parametrize(
    ("status", "code", "description", "reason"),
    [
        (409, 10158, "duplicate message id is in process", Reason.BUS_UNREACHABLE),
        (400, 10124, "stream move already in progress", Reason.BUS_UNREACHABLE),
        (400, 10202, "cluster member change is in progress", Reason.BUS_UNREACHABLE),
        (400, 10226, "stream reconfiguration already in progress", Reason.BUS_UNREACHABLE),
        (400, 10058, "stream name already in use", Reason.BUS_UNREACHABLE),
        (400, 10005, "no suitable peers for placement, peer offline", Reason.BUS_UNREACHABLE),
        (400, 10005, "no suitable peers for placement, insufficient storage", Reason.BUS_FULL),
        (400, 10109, "invalid operation on sealed stream", Reason.BUS_DENIED),
    ],
)
def test_only_a_permanent_rejection_is_a_denial(
    status: int, code: int, description: str, reason: Reason
) -> None:
    with pytest.raises(APIError) as raised:
        APIError.from_error({"code": status, "err_code": code, "description": description})
    assert reason_for_error(raised.value) is reason


@pytest.mark.processes
async def test_upload_completes_if_a_chunk_is_retried_during_its_replication(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with secured_bus(tmp_path, AUTHOR, ADMIN, place=await cluster()) as bus:
        admin = await bus.connect(ADMIN)
        await NatsStore(admin).configure_bucket(CREATOR)
        info = await admin.retry(lambda: admin.fetch_stream_info(Bucket(CREATOR).stream))
        leader = bus.servers[info["cluster"]["leader"]]
        author = await bus.connect(AUTHOR, url=f"tls://localhost:{leader.port}")
        publish, errors = author.jetstream.publish, []

        def signal_followers(number: signal.Signals) -> None:
            for server in bus.servers.values():
                if server is not leader:
                    server.process.send_signal(number)

        def pause_after_first_chunk(sent: int, _: int) -> None:
            if sent == CHUNK_BYTES:
                signal_followers(signal.SIGSTOP)

        async def publish_and_resume_on_error(*arguments: Any, **options: Any) -> Any:
            try:
                return await publish(*arguments, **options)
            except Error as error:
                errors.append(error)
                signal_followers(signal.SIGCONT)
                raise

        monkeypatch.setattr(author.jetstream, "publish", publish_and_resume_on_error)
        store, data = NatsStore(author), Random(0).randbytes(4 * CHUNK_BYTES)
        try:
            digest = await store.put(CREATOR, data, pause_after_first_chunk)
        finally:
            signal_followers(signal.SIGCONT)
        assert errors
        assert await store.get(CREATOR, digest, len(data)) == data
