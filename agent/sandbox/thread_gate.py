"""Makes a confined process ask the agent before it starts a thread. See seccomp_unotify(2).

The kernel's own limit, RLIMIT_NPROC, counts all threads of a user, so one author could use it up for all others.
"""

import asyncio
import fcntl
import os
import select
import socket
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress

RECEIVE = 0xC0502100
"""SECCOMP_IOCTL_NOTIF_RECV, which is the same on x86-64 and arm64."""
SEND = 0xC0182101
"""SECCOMP_IOCTL_NOTIF_SEND, which is also the same on both."""
NOTIFICATION_BYTES = 80
CONTINUE = 1


async def admit_threads(channel: socket.socket, wait_for_turn: Callable[[], Awaitable[None]]) -> None:
    """Let the process start one thread after each `wait_for_turn`, until it exits. Raises OSError.

    The launcher sends its seccomp listener over `channel` before it runs any author's code.
    """
    await _wait_until_readable(channel.fileno())
    for listener in socket.recv_fds(channel, 1, 1)[1]:
        try:
            os.set_inheritable(listener, False)
            await _answer_requests(listener, wait_for_turn)
        finally:
            os.close(listener)


async def _answer_requests(listener: int, wait_for_turn: Callable[[], Awaitable[None]]) -> None:
    poller = select.poll()
    poller.register(listener, select.POLLIN)
    while True:
        await _wait_until_readable(listener)
        await wait_for_turn()
        # RECEIVE blocks if there is no request, even on a non-blocking descriptor.
        events = dict(poller.poll(0)).get(listener, 0)
        if events & select.POLLHUP:
            return
        if events & select.POLLIN:
            with suppress(FileNotFoundError):  # a signal has interrupted the request
                request = bytearray(NOTIFICATION_BYTES)
                fcntl.ioctl(listener, RECEIVE, request)
                fcntl.ioctl(listener, SEND, bytes(request[:8]) + struct.pack("=qiI", 0, 0, CONTINUE))


async def _wait_until_readable(descriptor: int) -> None:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(descriptor, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(descriptor)
