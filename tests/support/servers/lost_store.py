"""Makes a NATS server lose its storage."""

import shutil

from hourglass.localnet.nats_server import NatsServer


def delete_store(server: NatsServer) -> None:
    """Delete a stopped server's store: streams, consumers and messages."""
    shutil.rmtree(server.folder / "jetstream", ignore_errors=True)
