"""One creator's announcements cannot crash or stall the operator's commands."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from support.cases.release_samples import release
from support.nodes.memory_store import MemoryStore

from agent.egress.config import EgressConfig
from agent.egress.gateway import Gateway
from agent.releases import review as release_review
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.folder import CreatorFolder, write_durably
from agent.releases.policy import Decision
from hourglass.chain.contracts.releases import Announcement
from hourglass.checks.node.releases import _check_egress
from hourglass.cli.common.output import Format
from hourglass.cli.nodes import agent_releases
from hourglass.errors import ConfigError
from hourglass.workflow.identifiers import Address, ChainTime

ALICE = Address(b"\x01" * 20)
OLD, NEW = (release(name, ("new.example",)) for name in ("old", "new"))
pytestmark = pytest.mark.timeout(60)


@pytest.fixture(params=["malformed mirror", "stalled download"])
def folder(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> CreatorFolder:
    """A creator's folder that has NEW's bundle. OLD's cannot be downloaded."""
    folder, egress = CreatorFolder(tmp_path, ALICE), EgressConfig(allowed_hosts=("old.example",))
    creator = CreatorConfig(address=str(ALICE), delay_s=100, egress=egress)
    write_durably(folder.bundle_file(NEW.digest), NEW.data)
    announced = [
        Announcement(ALICE, "p", bundle.digest, len(bundle.data), ("https://[]@/",), ChainTime(1))
        for bundle in (OLD, NEW)
    ]

    async def read(_: object) -> Any:
        async with Gateway(creator.egress) as gateway:
            return release_review._evaluate(announced, creator, folder, gateway, 5_000, frozenset())

    @asynccontextmanager
    async def connect(_: object) -> AsyncIterator[None]:
        yield

    stalled = SimpleNamespace(get=lambda *_: asyncio.Future())
    store = stalled if request.param == "stalled download" else MemoryStore()
    monkeypatch.setattr(agent_releases, "_load", lambda _: SimpleNamespace(bus=None))
    monkeypatch.setattr(agent_releases, "_read", read)
    monkeypatch.setattr(agent_releases, "PREVIOUS_TIMEOUT_S", 0.05)
    monkeypatch.setattr(release_review.NatsBus, "connect", connect)
    monkeypatch.setattr(release_review, "NatsStore", lambda _: store)
    return folder


@pytest.mark.usefixtures("folder")
async def test_unavailable_bundle_does_not_block_the_list(capsys: pytest.CaptureFixture[str]) -> None:
    await agent_releases.releases(None, Format.json)
    rows = json.loads(capsys.readouterr().out)
    assert [row["new_permissions"] for row in rows] == [None, ["host new.example"]]


async def test_unavailable_baseline_does_not_block_the_review(
    folder: CreatorFolder, capsys: pytest.CaptureFixture[str]
) -> None:
    folder.write_decision(OLD.digest, Decision.APPROVED)
    await agent_releases.review(NEW.digest.hex(), None, None, Format.json)
    assert json.loads(capsys.readouterr().out)["compared_with"] is None


@pytest.mark.usefixtures("folder")
async def test_review_names_a_host_that_the_operator_excludes(capsys: pytest.CaptureFixture[str]) -> None:
    await agent_releases.review(NEW.digest.hex(), None, None, Format.table)
    assert "Host new.example is not in `egress.allowed_hosts`" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("egress", "warned"), [({}, ["proxy", "allowed_hosts"]), ({"proxy": None, "allowed_hosts": []}, [])]
)
def test_doctor_warns_that_a_creator_inherits_no_restriction(egress: object, warned: list[str]) -> None:
    local = EgressConfig(proxy="http://proxy.internal:3128", allowed_hosts=())
    creators = [{"address": str(ALICE), "egress": egress}]
    setting = ReleasesConfig.model_validate({"directory": "releases", "creators": creators})
    assert [result.about.split()[0] for result in _check_egress(local, setting)] == warned
    assert not list(_check_egress(EgressConfig(), setting))


async def test_release_that_nobody_could_read_is_no_baseline(folder: CreatorFolder) -> None:
    assert (await agent_releases._read(None))[1].previous is None
    folder.write_decision(OLD.digest, Decision.APPROVED)
    assert (await agent_releases._read(None))[1].previous.digest == OLD.digest


@pytest.mark.usefixtures("folder")
async def test_review_takes_the_short_digest_that_publish_prints(capsys: pytest.CaptureFixture[str]) -> None:
    await agent_releases.review(f"0x{NEW.digest.hex()[:12]}", None, None, Format.json)
    assert NEW.digest.hex() in capsys.readouterr().out


async def test_approve_does_not_override_a_rejection_in_the_settings(
    folder: CreatorFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    creator = CreatorConfig(address=str(ALICE), decisions={f"0x{NEW.digest.hex()}": "rejected"})
    known = [replace(each, creator=creator) for each in await agent_releases._read(None)]
    monkeypatch.setattr(agent_releases, "_read", AsyncMock(return_value=known))
    with pytest.raises(ConfigError, match="as rejected"):
        await agent_releases.approve(NEW.digest.hex(), yes=True)
    assert folder.read_decision(NEW.digest) is None
