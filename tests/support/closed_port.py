"""An address that refuses connections. This process holds the port, so no other program can be listening on it."""

import atexit
import socket


def _hold_closed_port() -> int:
    # The port is one end of a connection, because macOS ignores a connection to a port that is only bound.
    held = socket.socket()
    held.bind(("127.0.0.1", 0))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        held.connect(listener.getsockname())
        peer, _ = listener.accept()
    atexit.register(held.close)
    atexit.register(peer.close)
    return int(held.getsockname()[1])


CLOSED_PORT = _hold_closed_port()
"""The port differs between workers, so a parametrized test that contains it needs explicit `ids`."""
CLOSED_ADDRESS = f"127.0.0.1:{CLOSED_PORT}"
CLOSED_URL = f"http://{CLOSED_ADDRESS}"
