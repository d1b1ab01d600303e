"""Adds delay and packet loss to a running container's network link, from outside the container."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from containers.packet_queue import RESENT_MARK
from support.system_tools import require_root, unavailable

NETEM = ("tc", "qdisc", "add", "dev", "lo", "root", "netem")
"""A command that succeeds if the kernel has netem."""
PACKET_QUEUE = Path(__file__).with_name("packet_queue.py")
INCOMING_RULE = ("INPUT", "!", "--in-interface", "lo")
OUTGOING_RULE = ("OUTPUT", "!", "--out-interface", "lo", "--match", "mark", "!", "--mark", str(RESENT_MARK))
QUEUE_TARGET = ("--jump", "NFQUEUE", "--queue-bypass")
"""The iptables target. Packets pass unchanged while no process serves the queue."""


@contextmanager
def slow_link(
    container_pid: int, *, delay_ms: float, jitter_ms: float = 0.0, loss: float = 0.0
) -> Iterator[None]:
    """Delay and drop a container's IPv4 packets, in all of its networks, until the context ends.

    Skips the test if the kernel has neither netem nor NFQUEUE.

    Args:
        container_pid: The container's `State.Pid`. A restarted container has a new one, and an unaffected link.
        delay_ms: The delay in each direction, so a round trip takes twice as long.
        jitter_ms: Each delay is drawn uniformly from `delay_ms` ± `jitter_ms`, which reorders packets.
        loss: The share of packets that are dropped in each direction, from 0 to 1.
    """
    if _is_supported(*NETEM):
        variant = _delay_with_netem
    elif _is_supported("iptables", "--append", "OUTPUT", *QUEUE_TARGET):
        variant = _delay_with_queue
    else:
        unavailable("slow links need a kernel with netem or NFQUEUE")
    # The held namespace outlives its container, so that all changes to it can be undone.
    hold = (*require_root(), "nsenter", f"--target={container_pid}", "--net", "sh", "-c", "echo $$; exec cat")
    with subprocess.Popen(hold, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        inside = ("nsenter", f"--target={int(holder.stdout.readline())}", "--net", "--")
        with variant(inside, delay_ms, jitter_ms, loss):
            yield


def _is_supported(*command: str) -> bool:
    """Return True if the command succeeds in a temporary network namespace."""
    isolated = [*require_root(), "unshare", "--net", "--", *command]
    return subprocess.run(isolated, capture_output=True, check=False).returncode == 0


@contextmanager
def _delay_with_netem(
    inside: tuple[str, ...], delay_ms: float, jitter_ms: float, loss: float
) -> Iterator[None]:
    try:
        _shape(inside, "netem", "delay", f"{delay_ms}ms", f"{jitter_ms}ms", "loss", f"{loss:%}")
        yield
    finally:
        _shape(inside, "noqueue")


def _shape(inside: tuple[str, ...], *discipline: str) -> None:
    """Set the queueing discipline on both ends of each link, because netem delays only outgoing packets."""
    outside = {link["ifindex"]: link["ifname"] for link in _links()}
    for link in _links(*inside):
        _run(*inside, "tc", "qdisc", "replace", "dev", link["ifname"], "root", *discipline)
        _run("tc", "qdisc", "replace", "dev", outside[link["link_index"]], "root", *discipline)


def _links(*inside: str) -> list[dict[str, Any]]:
    found = json.loads(_run(*inside, "ip", "-json", "link", "show", "type", "veth"))
    return [link for link in found if link]


@contextmanager
def _delay_with_queue(
    inside: tuple[str, ...], delay_ms: float, jitter_ms: float, loss: float
) -> Iterator[None]:
    numbers = map(str, (delay_ms, jitter_ms, loss))
    command = [*require_root(), *inside, sys.executable, "-I", str(PACKET_QUEUE), *numbers]
    # The process ends with its input, which closes with this context or with this process.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as queue:
        assert queue.stdout is not None
        assert queue.stdout.readline(), "the packet queue did not start"
        try:
            for variant in (INCOMING_RULE, OUTGOING_RULE):
                _run(*inside, "iptables", "--append", *variant, *QUEUE_TARGET)
            yield
            assert queue.poll() is None, "the packet queue ended too early: the link was as fast as ever"
        finally:
            for variant in (INCOMING_RULE, OUTGOING_RULE):
                _run(*inside, "iptables", "--delete", *variant, *QUEUE_TARGET)


def _run(*command: str) -> str:
    done = subprocess.run([*require_root(), *command], capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
    return done.stdout
