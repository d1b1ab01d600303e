"""Which agents run which releases on a system without the sandbox."""

import os
from pathlib import Path
from typing import Any, cast

import pytest
from support.cases.release_samples import release, source
from support.closed_port import CLOSED_URL
from support.machines.without_linux import without_sandbox
from support.system_tools import unavailable

from agent.config import AgentConfig
from agent.performers.probe import find_missing_sandbox
from agent.releases.config import ReleasesConfig
from agent.releases.loading import load_release
from agent.releases.local_waiver import find_local_waiver
from agent.sandbox.quota import Quota
from hourglass.chain.config import ConnectionConfig
from hourglass.cli.common.missing_sandbox import waive_missing_sandbox
from hourglass.errors import ConfigError
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.reasons import Reason
from hourglass.releases.bundle import unpack
from hourglass.releases.sandbox_waiver import SandboxWaiver, create_waiver, find_waiver


def settings(**chain: Any) -> AgentConfig:
    """Return the settings that decide about a waiver. Nothing connects to their endpoints."""
    connection = ConnectionConfig(**{"rpc_url": CLOSED_URL, "chain_id": LOCAL_CHAIN} | chain)
    return AgentConfig.model_construct(
        chain=cast("Any", connection), releases=ReleasesConfig.model_construct()
    )


@pytest.fixture
def waiver(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SandboxWaiver:
    for name, value in without_sandbox(tmp_path).items():
        monkeypatch.setenv(name, value)
    create_waiver()
    found = find_waiver(LOCAL_CHAIN)
    assert found is not None
    return found


@pytest.mark.processes
async def test_only_an_agent_of_a_local_chain_on_this_machine_gets_the_waiver(waiver: SandboxWaiver) -> None:
    assert await find_local_waiver(settings()) == waiver
    for chain in (
        {"chain_id": 1},
        {"chain_id": 11_155_111},
        {"rpc_url": "http://chain.invalid"},
        {"rpc_url": "http://127.0.0.1.invalid"},
        {"fallback_rpc_urls": ("http://chain.invalid",)},
    ):
        assert await find_local_waiver(settings(**chain)) is None, chain


@pytest.mark.parametrize("fault", ["missing", "writable", "link", "foreign"])
async def test_waiver_list_not_owned_by_the_user_is_ignored(
    waiver: SandboxWaiver, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    waiver.add(bytes(32))
    if fault == "writable":
        waiver.folder.chmod(0o770)
    elif fault == "foreign":
        monkeypatch.setattr(os, "getuid", lambda: waiver.folder.stat().st_uid + 1)
    else:
        moved = waiver.folder.rename(waiver.folder.with_name("moved"))
        if fault == "link":
            waiver.folder.symlink_to(moved)
    assert await find_local_waiver(settings()) is None
    with pytest.raises(ConfigError):
        waiver.require_covers(bytes(32))


@pytest.mark.processes
async def test_working_sandbox_is_never_waived(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if cause := await find_missing_sandbox():
        unavailable(f"this system has no sandbox. {cause}")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    await waive_missing_sandbox()
    assert find_waiver(LOCAL_CHAIN) is None
    create_waiver()
    assert await find_local_waiver(settings()) is None


@pytest.mark.processes
async def test_crashed_launcher_does_not_waive_the_sandbox(tmp_path, monkeypatch):
    (launcher := tmp_path / "launcher.py").write_text("raise MemoryError")
    monkeypatch.setattr("agent.sandbox.confinement.LAUNCHER", launcher)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    await waive_missing_sandbox()
    assert find_waiver(LOCAL_CHAIN) is None


@pytest.mark.processes
@pytest.mark.parametrize(("has_waiver", "is_own"), [(True, True), (True, False), (False, True)])
async def test_release_runs_unconfined_only_with_a_waiver_that_lists_it(
    waiver: SandboxWaiver, tmp_path: Path, has_waiver: bool, is_own: bool
) -> None:
    mark, code, reasons = tmp_path / "ran", tmp_path / "code", []
    bundle = release("", code=f"open({str(mark)!r}, 'w').close()\n" + source("b''"))
    unpack(bundle, code)
    waiver.add(bundle.digest if is_own else release("another").digest)
    given = waiver if has_waiver else None
    try:
        async with load_release(
            bundle.digest, bundle.manifest, code, tmp_path / "packages", {}, Quota(), waiver=given
        ):
            pass
    except* ConfigError as group:
        reasons = [error.reason for error in group.exceptions]
    assert (mark.exists(), reasons) == (
        (True, []) if has_waiver and is_own else (False, [Reason.SANDBOX_UNAVAILABLE])
    )
