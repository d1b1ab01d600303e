"""Starts nodes quickly by forking them from a fork server (`fork_server.py`) that has preloaded their code."""

import asyncio
import atexit
import os
import signal
import socket
import subprocess
import sys
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from typing import BinaryIO

from hourglass.localnet.bls_installation import install_missing_bls_library
from hourglass.localnet.fork_server import NodeLaunch
from hourglass.runtime.process_group import child_process_group

FORK_SERVER_COMMAND = (sys.executable, "-P", "-m", "hourglass.localnet.fork_server")
"""`-P` keeps the working directory off the import path, so that local files cannot shadow modules."""
_LOCK = threading.Lock()


@dataclass(slots=True)
class ForkServerClient:
    """Client for a fork server subprocess."""

    process: subprocess.Popen[bytes]
    request_socket: socket.socket

    @classmethod
    def start(cls) -> ForkServerClient:
        """Start the server."""
        client_socket, server_socket = socket.socketpair()
        try:
            with server_socket:
                group = child_process_group()
                template = cls(
                    subprocess.Popen(FORK_SERVER_COMMAND, stdin=server_socket.fileno(), process_group=group),
                    client_socket,
                )
        except BaseException:
            client_socket.close()
            raise
        atexit.register(template.stop)
        return template

    def stop(self) -> None:
        """Stop the fork server. Nodes that were already forked keep running until the current process exits."""
        self.request_socket.close()
        self.process.wait()

    def fork(self, launch: NodeLaunch, descriptors: list[int]) -> int:
        """Fork a node and return its process ID. Blocks for up to a second while the fork server starts. Raises
        OSError.
        """
        socket.send_fds(self.request_socket, [launch.to_json_line()], descriptors)
        response = self.request_socket.recv(32)
        if not response:
            raise ChildProcessError(f"the fork server exited with code {self.process.wait()}")
        return int(response)


_FORK_SERVERS: list[ForkServerClient] = []
"""The running fork server, if any."""


def preload() -> None:
    """Start the fork server early, so that the node code is loaded before the first node is needed."""
    install_missing_bls_library()
    with _LOCK:
        _ensure_fork_server()


def _ensure_fork_server() -> ForkServerClient:
    if not _FORK_SERVERS or _FORK_SERVERS[-1].process.poll() is not None:
        _FORK_SERVERS[:] = [ForkServerClient.start()]
    return _FORK_SERVERS[-1]


def _fork(launch: NodeLaunch, descriptors: list[int]) -> int:
    with _LOCK:
        return _ensure_fork_server().fork(launch, descriptors)


@dataclass(slots=True)
class ForkedNode:
    """A running node, with the interface of asyncio's processes. It may be killed at any time."""

    pid: int
    output: asyncio.StreamReader
    _transport: asyncio.ReadTransport
    returncode: int | None = None
    """The exit code: None while the node runs, or -n if signal n terminated the node."""
    _ended: asyncio.Event = field(default_factory=asyncio.Event)

    @classmethod
    async def start(cls, launch: NodeLaunch, log: BinaryIO) -> ForkedNode:
        """Fork a node that writes its standard error to `log`. Raises OSError on failure."""
        output, output_write_fd = os.pipe()
        end, exit_write_fd = os.pipe()
        try:
            pid = await asyncio.to_thread(_fork, launch, [output_write_fd, log.fileno(), exit_write_fd])
        except BaseException:
            os.close(output)
            os.close(end)
            raise
        finally:
            os.close(output_write_fd)
            os.close(exit_write_fd)
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader()
        transport, _ = await loop.connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(output, "rb", 0)
        )
        node = cls(pid, reader, transport)
        loop.add_reader(end, node._on_exit, end)
        return node

    def _on_exit(self, descriptor: int) -> None:
        asyncio.get_running_loop().remove_reader(descriptor)
        self.returncode = int(os.read(descriptor, 32) or -signal.SIGKILL)
        os.close(descriptor)
        # The last output may have become readable together with the exit code.
        asyncio.get_running_loop().call_soon(self._transport.close)
        self._ended.set()

    async def wait(self) -> int | None:
        """Wait for the node to exit, and return its exit code."""
        await self._ended.wait()
        return self.returncode

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal to the node, unless the node has already exited."""
        if self.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)
