"""System calls that behave differently on macOS, emulated from its headers and manual pages."""

import errno
import os
import resource
import socket
import struct
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from agent.performers import python_process, python_worker
from agent.performers.probe import find_missing_sandbox
from agent.sandbox import confinement
from agent.signer import server
from agent.signer.config import SignerListenConfig
from hourglass.errors import ConfigError
from hourglass.runtime.open_files import raise_open_file_limit

MACOS = SimpleNamespace(platform="darwin")


def test_signer_reads_its_peers_user_from_xucred(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "sys", MACOS)
    xucred = struct.pack("IIh16I", 0, 501, 1, *[20] * 16)
    connection = Mock(family=socket.AF_UNIX, getsockopt=lambda *option: {(0, 1, len(xucred)): xucred}[option])
    assert server._peer_uid(Mock(get_extra_info=lambda _: connection)) == 501


async def test_signer_names_a_socket_path_that_is_too_long(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="path too long"):
        await server._listen(SignerListenConfig(socket=tmp_path / ("s" * 108)), Mock())


async def test_probe_names_the_operating_system(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(confinement, "sys", MACOS)
    assert "darwin" in await find_missing_sandbox()


def test_killing_a_group_of_exited_processes_is_no_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "killpg", killpg := Mock(side_effect=PermissionError(errno.EPERM, "")))
    python_process._kill_group(12_345)
    killpg.assert_called_once()


def test_worker_ends_with_its_agent_although_poll_reports_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    system, pipe = Mock(getppid=Mock(side_effect=[7, 7, 7, 1])), Mock(poll=Mock(return_value=[]))
    for name, module in (("os", system), ("select", Mock(poll=lambda: pipe)), ("time", Mock())):
        monkeypatch.setattr(python_worker, name, module)
    python_worker._exit_with_agent(3)
    assert (pipe.poll.call_count, system.killpg.call_count) == (3, 1)


@pytest.mark.parametrize(("needed", "limit"), [(100, 256), (1_024, 1_024), (20_000, 256)])
def test_open_file_limit_rises_within_the_kernels_maximum(
    monkeypatch: pytest.MonkeyPatch, needed: int, limit: int
) -> None:
    limits = [256, resource.RLIM_INFINITY]

    def set_limits(_: int, new: tuple[int, int]) -> None:
        if new[0] > 10_240:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = new

    monkeypatch.setattr(resource, "getrlimit", lambda _: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", set_limits)
    assert raise_open_file_limit(needed) == min(needed, limit)
    assert limits == [limit, resource.RLIM_INFINITY]
