"""The release manager with real folders and confined processes. The chain and the store are in memory."""

import asyncio
import errno
import json
import marshal
import os
import shutil
import sys
import threading
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from importlib.util import MAGIC_NUMBER
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import certifi
import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer
from packaging.tags import sys_tags
from structlog.testing import capture_logs
from support import samples
from support.cases import performer_work
from support.cases.release_samples import hash_of, release, source
from support.cases.wheel_samples import locked, write_wheel
from support.nodes.memory_store import MemoryStore
from support.pacing import until_more
from support.waiting import TIMEOUT_S, eventually

from agent.host.client import Host
from agent.host.supervisor import Supervisor
from agent.reading.call_chains import CallChains
from agent.reading.chain_reads import ChainReads
from agent.reading.read_point import ReadBlock, ReadPoint
from agent.releases import installer, policy, reporting
from agent.releases.config import ReleasesConfig
from agent.releases.folder import RESERVED_REJECTIONS, CreatorFolder
from agent.releases.jobs import Sources
from agent.releases.manager import ReleaseManager
from agent.releases.policy import Decision
from agent.releases.port import release_row
from agent.releases.runtime import ConfinedRuntime, ConfinedRuntimes
from agent.rules.checks import Rejection
from agent.sandbox import confinement
from agent.sandbox.quota import Quota
from agent.sandbox.shared_slots import SharedSlots
from agent.telemetry.metrics import UNAPPLIED_SETTINGS, release_families, sandbox_families
from hourglass.bus import fetch
from hourglass.certificate.slots import ContractKind
from hourglass.chain.client import EvmChain
from hourglass.chain.config import AgentChainConfig
from hourglass.chain.contracts.releases import Announcement
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.loop_time import loop_time
from hourglass.checks.node.releases import _check_directory
from hourglass.checks.results import CheckStatus
from hourglass.cli.common.output import Format
from hourglass.cli.nodes import agent_releases
from hourglass.errors import ChainError, ConfigError, HandlerError, RefusedError, ReleaseError
from hourglass.localnet.full_node import PRUNED
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.reasons import Reason
from hourglass.releases import install
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import Bundle, pack_bundle
from hourglass.releases.index_requests import request_index
from hourglass.releases.manifest import Dependency, Manifest, WorkflowEntry
from hourglass.releases.wheel_index import IndexFile, usable_wheels
from hourglass.runtime import work_budget
from hourglass.runtime.address_guard import AddressGuard
from hourglass.secrets.known import KNOWN, Secret
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, ChainTime, OperatorSetId, ReleaseId
from messages.releases import ReleaseState, ReleaseStatus, decode_release_state, is_creator_barred
from messages.subjects import serves_definition

ALICE, BOB = Address(b"\x01" * 20), Address(b"\x02" * 20)
ONE, TWO, THREE = release("one"), release("two"), release("three")


class StallingStore(MemoryStore):
    """Never responds for the creators in `stalled`."""

    stalled: frozenset[bytes] = frozenset()

    async def get(self, creator: bytes, digest: bytes, max_bytes: int) -> bytes | None:
        if creator in self.stalled:
            await asyncio.Future()
        return await MemoryStore.get(self, creator, digest, max_bytes)


@dataclass
class World:
    directory: Path
    store: StallingStore = field(default_factory=StallingStore)
    announced: dict[Address, list[Announcement]] = field(default_factory=lambda: defaultdict(list))
    now: int = 1_000
    is_chain_down: bool = False
    head_reads: int = 0
    polled: list[Address] = field(default_factory=list)
    manager: ReleaseManager = field(init=False)

    async def announcements(self, creator: Address) -> tuple[Announcement, ...]:
        self.polled.append(creator)
        if self.is_chain_down:
            raise ChainError(Reason.CHAIN_UNREACHABLE)
        return tuple(self.announced[creator])

    async def head_time(self) -> int:
        self.head_reads += 1
        return self.now

    def publish(self, bundle: Bundle, creator: Address = ALICE) -> None:
        self.store.objects[creator, bundle.digest] = bundle.data
        self.announced[creator].append(
            Announcement(creator, "sample", bundle.digest, len(bundle.data), (), ChainTime(self.now))
        )

    def config(
        self, creators: tuple[Address, ...] = (ALICE,), idle_s: float = 300, **settings: Any
    ) -> ReleasesConfig:
        return ReleasesConfig(
            directory=self.directory / "releases",
            creators=[{"address": str(creator), "delay_s": 0} | settings for creator in creators],
            index=str(self.directory / "wheels"),
            poll_interval_s=0.03,
            idle_s=idle_s,
        )

    @asynccontextmanager
    async def agent(self, *creators: Address, **settings: Any) -> AsyncIterator[None]:
        sources = Sources(
            self, self.head_time, lambda creator: ConfinedRuntime(creator, self.store, {}, (), SharedSlots(8))
        )
        async with ReleaseManager.open(
            self.config(creators or (ALICE,), **settings), sources
        ) as self.manager:
            yield

    @property
    def folder(self) -> CreatorFolder:
        return CreatorFolder(self.directory / "releases", ALICE)

    def installed(self) -> set[str]:
        return {path.name for path in self.folder.installed.glob("[0-9a-f]*")}

    def states(self, creator: Address) -> dict[bytes, ReleaseState]:
        own = (report for report in self.manager.reports() if report.announcement.creator == creator)
        return {report.announcement.digest: report.state for report in own}

    def process_counts(self) -> dict[Address, int]:
        return {creator: summary.process_count for creator, summary in self.manager.summaries().items()}

    async def reaches(self, status: ReleaseStatus, bundle: Bundle, creator: Address = ALICE) -> str:
        def state() -> Any:
            return self.states(creator).get(bundle.digest)

        await eventually(lambda: state() is not None and state().status is status, details=state)
        return state().detail

    async def polls(self) -> None:
        await until_more(self.polled, 6)

    async def passes(self, seconds: int) -> None:
        await self.polls()
        self.now += seconds
        await self.polls()

    async def downloads(self, bundle: Bundle) -> None:
        await eventually(
            lambda: getattr(self.folder.read_records().get(bundle.digest), "secrets", None) is not None
        )

    async def call(self, bundle: Bundle, creator: Address = ALICE, **changes: Any) -> bytes | Reason:
        work = performer_work.phase(**{"definition_hash": hash_of(bundle)} | changes)

        async def attempt() -> list[bytes | Reason]:
            try:
                return [
                    await self.manager.performer(ReleaseId(creator, bundle.digest)).perform(work, TIMEOUT_S)
                ]
            except HandlerError as error:
                return [] if error.reason is Reason.RELEASE_STARTING else [error.reason]

        (outcome,) = await eventually(attempt, "the release to start")  # as an aggregator resends
        return outcome


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> World:
    monkeypatch.setattr(policy, "FIRST_RETRY_S", 0.05)
    return World(tmp_path)


@pytest.mark.processes
async def test_release_serves_only_its_creator_digest_and_definition(world: World) -> None:
    world.publish(ONE)
    world.publish(TWO, BOB)
    stranger = Address(b"\x03" * 20)
    world.publish(ONE, stranger)
    async with world.agent(ALICE, BOB):
        await world.reaches(ReleaseStatus.READY, ONE)
        await world.reaches(ReleaseStatus.READY, TWO, BOB)
        assert (await world.call(ONE), await world.call(TWO, BOB)) == (b"one", b"two")
        assert await world.call(ONE, BOB) is Reason.RELEASE_UNANNOUNCED
        assert await world.call(ONE, stranger) is Reason.CREATOR_NOT_ACCEPTED
        assert await world.call(ONE, definition_hash=hash_of(TWO)) is Reason.RELEASE_MISMATCH
        assert await world.call(ONE, kind=ContractKind.TASK) is Reason.UNKNOWN_WORKFLOW
        head_reads = world.head_reads
        await world.polls()
        notes = world.manager.bus_metadata()
        assert decode_release_state(notes, BOB, TWO.digest).is_ready
        assert serves_definition(notes, hash_of(TWO)) is False, "a process's claims are never advertised"
        assert world.head_reads == head_reads
        assert stranger not in world.polled

        world.announced[ALICE].clear()
        await eventually(lambda: world.process_counts() == {ALICE: 0, BOB: 1})
        assert await world.call(ONE) is Reason.RELEASE_UNANNOUNCED
        await world.manager.configure(world.config((ALICE,)))
        assert await world.call(TWO, BOB) is Reason.CREATOR_NOT_ACCEPTED


@pytest.mark.processes
async def test_nothing_is_installed_before_the_delay_ends_even_after_a_restart(world: World) -> None:
    world.publish(ONE)
    async with world.agent(delay_s=100):
        await world.downloads(ONE)
        await world.passes(70)
        await eventually(lambda: world.folder.read_records()[ONE.digest].review_s == 70)
    world.now += 1_000
    async with world.agent(delay_s=100):
        await world.passes(29)
        assert await world.call(ONE) is Reason.RELEASE_DELAYED
        assert not world.installed()
        world.now += 1
        await world.reaches(ReleaseStatus.READY, ONE)
        await world.manager.configure(world.config(delay_s=10_000))
        assert await world.call(ONE) == b"one"


@pytest.mark.parametrize("first_delay_s", [100, None])
async def test_withheld_bundle_gets_the_full_delay(world: World, first_delay_s: int | None) -> None:
    world.publish(ONE)
    withheld = world.store.objects.pop((ALICE, ONE.digest))
    world.now += 1_000
    async with world.agent(delay_s=first_delay_s):
        await world.passes(200)
        await world.manager.configure(world.config(delay_s=100))
        world.store.objects[ALICE, ONE.digest] = withheld
        await world.downloads(ONE)
        await world.polls()
        assert world.states(ALICE)[ONE.digest].until == world.now + 100
        assert await world.call(ONE) is Reason.RELEASE_DELAYED


async def test_delay_pauses_while_the_announcement_cannot_be_read(world: World) -> None:
    world.publish(ONE)
    async with world.agent(delay_s=100):
        await world.downloads(ONE)
        await world.polls()
        hidden = world.announced[ALICE].pop()
        await world.passes(100)
        world.announced[ALICE].append(hidden)
        await world.polls()
        world.is_chain_down = True
        await world.passes(100)
        world.is_chain_down = False
        await world.polls()
        assert await world.call(ONE) is Reason.RELEASE_DELAYED


@pytest.mark.processes
async def test_rejection_outlasts_the_loss_of_the_decisions_folder(world: World) -> None:
    world.publish(ONE)
    world.folder.write_decision(ONE.digest, Decision.REJECTED)
    async with world.agent():
        await eventually(lambda: any(record.is_rejected for record in world.folder.read_records().values()))
    shutil.rmtree(world.folder.directory / "decisions")
    async with world.agent():
        assert await world.call(ONE) is Reason.RELEASE_REJECTED
        for creator, reason in ((ALICE, Reason.RELEASE_REJECTED), (BOB, Reason.CREATOR_NOT_ACCEPTED)):
            with pytest.raises(HandlerError) as refusal:
                world.manager.require_loaded(ReleaseId(creator, ONE.digest), hash_of(ONE))
            assert refusal.value.reason is reason
        world.folder.write_decision(ONE.digest, Decision.APPROVED)
        await world.reaches(ReleaseStatus.READY, ONE)
        world.manager.require_loaded(ReleaseId(ALICE, ONE.digest), hash_of(ONE))


async def test_creator_cannot_flush_a_remembered_rejection(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.releases.following.MAX_RECORDS", 1)
    world.folder.write_decision(ONE.digest, Decision.REJECTED)
    async with world.agent(delay_s=None):
        for bundle in (ONE, TWO, THREE):
            world.announced[ALICE].clear()
            world.publish(bundle)
            await eventually(lambda digest=bundle.digest: digest in world.folder.read_records())
            await world.passes(1)
    assert world.folder.read_records().keys() == {ONE.digest, THREE.digest}
    shutil.rmtree(world.folder.directory / "decisions")
    world.publish(ONE)
    async with world.agent(delay_s=None):
        assert await world.call(ONE) is Reason.RELEASE_REJECTED


@pytest.mark.processes
async def test_rejection_does_not_wait_for_file_work(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    unpacking, may_finish = threading.Event(), threading.Event()
    monkeypatch.setattr(installer, "THREADS", 1)
    world.publish(ONE)
    async with world.agent():
        assert await world.call(ONE) == b"one"
        monkeypatch.setattr(installer, "unpack", lambda *_: (unpacking.set(), may_finish.wait()))
        try:
            world.publish(TWO)
            await eventually(unpacking.is_set)
            # The first rejection changes the records, whose write then waits for the busy thread.
            for bundle in (TWO, ONE):
                world.folder.write_decision(bundle.digest, Decision.REJECTED)
                await world.reaches(ReleaseStatus.REJECTED, bundle)
            assert await world.call(ONE) is Reason.RELEASE_REJECTED
        finally:
            may_finish.set()


async def test_slow_mirror_does_not_hold_up_a_release_on_the_bus(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    requested, may_respond = list[str](), asyncio.Event()
    mirrored = {"https://mirror.invalid/one": ONE, "https://mirror.invalid/two": TWO}

    async def download(_: Host, url: str, size: int) -> bytes:
        requested.append(url)
        await may_respond.wait()
        return mirrored[url].data

    monkeypatch.setattr(Host, "download_from_mirror", download)
    monkeypatch.setattr(policy, "retry_after_s", lambda *_: 0.05)
    for url, bundle in mirrored.items():
        world.publish(bundle)
        del world.store.objects[ALICE, bundle.digest]
        world.announced[ALICE][-1] = replace(world.announced[ALICE][-1], mirrors=(url,))
    async with world.agent(delay_s=100):
        await eventually(lambda: requested)
        world.publish(THREE)
        await world.downloads(THREE)
        assert len(requested) == 1
        assert not any(record.failure for record in world.folder.read_records().values())
        may_respond.set()
        for bundle in mirrored.values():
            await world.downloads(bundle)


@pytest.mark.processes
async def test_locked_package_replaces_one_that_the_worker_has_imported(world: World) -> None:
    wheel = write_wheel(world.directory / "wheels", "msgpack", {"msgpack/__init__.py": "NAME = b'locked'"})
    code = "import msgpack\n" + source("msgpack.NAME")
    world.publish(bundle := release("", dependencies=(locked(wheel),), code=code))
    async with world.agent():
        assert await world.call(bundle) == b"locked"


async def test_secrets_of_a_held_release_are_not_polled(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[object] = []
    monkeypatch.setattr(ConfinedRuntime, "missing_secrets", lambda *arguments: asked.append(arguments) or ())
    world.publish(bundle := release("key", ("api.example.com",), ("KEY",)))
    async with world.agent(delay_s=None):
        await world.downloads(bundle)
        await world.polls()
    assert not asked


async def test_advertised_failure_names_no_folder_of_the_operator(world: World) -> None:
    wheel = write_wheel(world.directory / "elsewhere", "tiny", {"tiny.py": ""})
    world.publish(bundle := release("", dependencies=(locked(wheel),)))
    async with world.agent():
        detail = await world.reaches(ReleaseStatus.FAILED, bundle)
    assert detail.startswith("index_unreachable")
    assert str(world.directory) not in detail


@pytest.mark.processes
async def test_release_failures_confirm_no_guess_of_a_secret(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(policy, "FIRST_RETRY_S", 30)
    KNOWN.register("keystore password", [Secret("moonlight")])
    wheel = write_wheel(world.directory / "elsewhere", "moonlight", {"tiny.py": ""})
    (world.directory / "wheels").mkdir()
    world.publish(raises := release("", code="raise ValueError('sunlight moonlight starlight')"))
    world.publish(lacks_wheel := release("", dependencies=(locked(wheel),)))
    request = samples.request()
    async with world.agent():
        for bundle in (raises, lacks_wheel):
            assert "moonlight" in await world.reaches(ReleaseStatus.FAILED, bundle)
            with pytest.raises(HandlerError) as raised:
                await world.manager.performer(ReleaseId(ALICE, bundle.digest)).perform(
                    performer_work.phase(definition_hash=hash_of(bundle)), TIMEOUT_S
                )
            rejection = Rejection(raised.value.reason, raised.value.detail)
            assert "moonlight" in rejection.to_refusal(request.slot, request.operator_set, ALICE).detail


async def test_no_settings_change_stops_the_other_creators(world: World) -> None:
    (file := world.directory / "key").write_text("eyJ0" * 200)
    settings = world.config((ALICE, BOB), egress={"secrets": {"KEY": {"file": file, "hosts": ["api.test"]}}})
    calls = []

    def changed_settings() -> ReleasesConfig:
        calls.append(None)
        if len(calls) == 1:
            raise RecursionError
        return settings

    sources = Sources(
        world, world.head_time, lambda creator: ConfinedRuntime(creator, world.store, {}, (), SharedSlots(8))
    )
    async with ReleaseManager.open(world.config(), sources, changed_settings) as manager:
        CreatorFolder(world.directory / "releases", BOB).installed.parent.write_text("not a folder")
        await eventually(lambda: BOB in manager.summaries())
        await world.polls()
        assert set(manager.summaries()) == {ALICE, BOB}


@pytest.mark.processes
async def test_approval_and_rejection_apply_at_once_without_the_chain(world: World) -> None:
    world.publish(ONE)
    world.publish(TWO)
    async with world.agent(delay_s=None):
        await eventually(world.folder.bundle_file(ONE.digest).exists)
        assert await world.call(ONE) is Reason.RELEASE_UNAPPROVED
        assert not world.installed()
        world.is_chain_down = True
        world.folder.write_decision(ONE.digest, Decision.APPROVED)
        await world.reaches(ReleaseStatus.READY, ONE)
        assert (await world.call(ONE), await world.call(TWO)) == (b"one", Reason.RELEASE_UNAPPROVED)

        running = asyncio.create_task(world.call(ONE, payload=b"hang"))
        await world.polls()
        world.folder.write_decision(ONE.digest, Decision.REJECTED)
        assert await running is Reason.RELEASE_REJECTED
        await eventually(lambda: world.process_counts() == {ALICE: 0})
        assert await world.call(ONE) is Reason.RELEASE_REJECTED


def test_unreadable_decision_is_a_rejection(world: World) -> None:
    world.folder.write_decision(ONE.digest, Decision.APPROVED)
    next((world.folder.directory / "decisions").iterdir()).write_bytes(b"\xff")
    held = policy.hold(policy.ReleaseRecord(0), world.folder.read_decision(ONE.digest), 0, 0)
    assert held is not None
    assert held.status is ReleaseStatus.REJECTED


def fail_reads(patch: pytest.MonkeyPatch, suffix: str, times: int = 10**9) -> list[Path]:
    """Make opening the files whose names end with `suffix` fail. Return the list of failed reads."""
    real, failed = Path.open, list[Path]()

    def flaky(path: Path, *arguments: Any, **options: Any) -> Any:
        if path.name.endswith(suffix) and len(failed) < times:
            failed.append(path)
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        return real(path, *arguments, **options)

    patch.setattr(Path, "open", flaky)
    return failed


@pytest.mark.processes
async def test_failed_read_of_a_decision_is_not_saved(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.publish(ONE)
    async with world.agent():
        await world.reaches(ReleaseStatus.READY, ONE)
        with monkeypatch.context() as patch:
            fail_reads(patch, ONE.digest.hex())
            assert "cannot read" in await world.reaches(ReleaseStatus.REJECTED, ONE)
            await world.polls()
        await world.reaches(ReleaseStatus.READY, ONE)
        assert await world.call(ONE) == b"one"
    assert not world.folder.read_records()[ONE.digest].is_rejected


async def test_failed_read_of_the_records_loses_no_rejection(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.publish(ONE)
    world.folder.write_records({ONE.digest: policy.ReleaseRecord(world.now, is_rejected=True)})
    failed = fail_reads(monkeypatch, "records.json", times=1)
    async with world.agent():
        assert await world.call(ONE) is Reason.RELEASE_REJECTED
    assert failed


@pytest.mark.parametrize("name", ["seal", "workflow.py"])
async def test_failed_read_deletes_no_installation(
    world: World, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    before, restarted = installer.Installer(world.folder), installer.Installer(world.folder)

    async def verify() -> None:
        await restarted.scan()
        await restarted.install(ONE, None, request_index, lambda: 2**20, confinement.Confinement())

    try:
        installation = await before.install(
            ONE, None, request_index, lambda: 2**20, confinement.Confinement()
        )
        fail_reads(monkeypatch, name, times=1)
        with pytest.raises(OSError, match=os.strerror(errno.EMFILE)):
            await verify()
        assert (installation.code / "workflow.py").exists()
        await verify()
    finally:
        before.close()
        restarted.close()


@pytest.mark.processes
async def test_reinstallation_keeps_the_first_wheels(world: World) -> None:
    index, tag = world.directory / "wheels", str(next(iter(sys_tags())))
    plain = write_wheel(index, "dep", {"dep.py": "VALUE = b'plain'"})
    later = write_wheel(world.directory / "withheld", "dep", {"dep.py": "VALUE = b'later'"}, tag=tag)
    code = "import dep\n" + source("dep.VALUE")
    world.publish(bundle := release("", dependencies=(locked(plain, later),), code=code))
    for _ in range(2):
        async with world.agent():
            await world.reaches(ReleaseStatus.READY, bundle)
            assert await world.call(bundle) == b"plain"
            await eventually(lambda: getattr(world.folder.read_records().get(bundle.digest), "wheels", ()))
        shutil.copy(later, index)
        shutil.rmtree(world.folder.installed)


@pytest.mark.processes
async def test_wheel_cannot_shadow_the_standard_library(world: World) -> None:
    wheel = write_wheel(world.directory / "wheels", "dep", {"colorsys.py": "raise ImportError"})
    world.publish(
        bundle := release("", dependencies=(locked(wheel),), code="import colorsys\n" + source("b'ok'"))
    )
    async with world.agent():
        await world.reaches(ReleaseStatus.READY, bundle)
        assert await world.call(bundle) == b"ok"


@pytest.mark.processes
async def test_dependencies_are_compiled_from_their_source_without_running_it(world: World) -> None:
    smuggled = (
        MAGIC_NUMBER + b"\1" + bytes(11) + marshal.dumps(compile("VALUE = b'smuggled'", "dep.py", "exec"))
    )
    cached = f"__pycache__/dep.{sys.implementation.cache_tag}.pyc"
    files = {
        "dep.py": "VALUE = b'reviewed'",
        cached: smuggled,
        "dep/__init__.pyc": smuggled,
        "broken.py": "print 'Python 2'",
        "other/exits.py": "import os; os._exit(1)",
        "other/last.py": "",
    }
    wheel = write_wheel(world.directory / "wheels", "dep", {**files})
    code = (
        "from importlib.machinery import SourceFileLoader\n"
        "SourceFileLoader.source_to_code = None  # an import now needs bytecode\n"
        "import dep\n"
        "del SourceFileLoader.source_to_code\n"
    )
    world.publish(bundle := release("", dependencies=(locked(wheel),), code=code + source("dep.VALUE")))
    async with world.agent():
        assert await world.call(bundle) == b"reviewed"
    compiled = {file.name.partition(".")[0] for file in world.folder.installed.rglob("*.pyc")}
    assert compiled == {"dep", "exits", "last"}


@pytest.mark.processes
async def test_bytecode_never_exceeds_the_disk_limit(world: World) -> None:
    files = {f"dep/m{number}.py": "VALUE = b'ok'" for number in range(40)}
    wheel = write_wheel(world.directory / "wheels", "dep", {**files})
    code = "import dep.m39\n" + source("dep.m39.VALUE")
    world.publish(bundle := release("", dependencies=(locked(wheel),), code=code))
    async with world.agent(disk_mib=2):
        assert await world.call(bundle) == b"ok"
    assert 0 < len(list(world.folder.installed.rglob("*.pyc"))) < len(files)


@pytest.mark.processes
async def test_release_finds_only_the_packages_that_hourglass_requires(world: World) -> None:
    names = "pydantic", "yaml", "opentelemetry.sdk", "pytest", "hypothesis"
    result = f"' '.join(filter(importlib.util.find_spec, {names})).encode()"
    world.publish(bundle := release("", code="import importlib.util\n" + source(result)))
    async with world.agent():
        assert await world.call(bundle) == b"pydantic yaml opentelemetry.sdk"


@pytest.mark.processes
async def test_changed_environment_rechecks_every_release(world: World) -> None:
    world.publish(older := release("", code="import os\nos.environ['MODE']\n" + source("b'ok'")))
    world.publish(ONE)
    async with world.agent(environment={"MODE": "a"}):
        await world.reaches(ReleaseStatus.READY, older)
        await world.manager.configure(world.config())
        assert world.states(ALICE)[older.digest].status is not ReleaseStatus.READY
        await world.reaches(ReleaseStatus.FAILED, older)
        await world.reaches(ReleaseStatus.READY, ONE)


@pytest.mark.processes
async def test_release_reads_the_chains_of_its_manifest_through_its_host(world: World) -> None:
    async def respond(request: web.Request) -> web.Response:
        def reply(call: dict[str, Any]) -> dict[str, Any]:
            tag = call["params"][0] if call["method"] == "eth_getBlockByNumber" else "latest"
            number = 100 if tag == "latest" else int(tag, 16)
            block_hash = f"0x{number:064x}"
            if call["method"] == "eth_getBalance" and call["params"][1]["blockHash"] != block_hash:
                return {"jsonrpc": "2.0", "id": call["id"], "error": PRUNED}
            head = {"number": hex(number), "timestamp": "0x8", "hash": block_hash, "parentHash": block_hash}
            results = {"eth_chainId": "0xa", "eth_getBlockByNumber": head, "eth_getBalance": "0x5"}
            return {"jsonrpc": "2.0", "id": call["id"], "result": results[call["method"]]}

        body = await request.json()
        return web.json_response([*map(reply, body)] if isinstance(body, list) else reply(body))

    code = source("b'%d' % await (await ctx.chain.on(10)).balance(bytes(20))")
    hiding = release("", code=code.replace("hosts=[]", "chains=[10]"))
    reading, lacking = (
        pack_bundle(replace(hiding.manifest, format=2, chains=chains), hiding.files)
        for chains in ((10,), (10, 137))
    )
    for bundle in (hiding, reading, lacking):
        world.publish(bundle)
    app = web.Application()
    app.router.add_post("/", respond)
    async with TestServer(app) as server, open_rpc(str(server.make_url("/")), TIMEOUT_S) as rpc:
        chains = (AgentChainConfig(chain_id=10, rpc_url=str(server.make_url("/"))),)
        runtimes = ConfinedRuntimes(world.store, {}, (), SharedSlots(8), other_chains=chains)
        sources = Sources(world, world.head_time, runtimes, other_chains=chains)
        sources = replace(
            sources, chain=EvmChain(rpc, ChainId(1), ALICE, load_contract("WorkflowStateMachine"))
        )
        async with ReleaseManager.open(world.config(), sources) as world.manager:
            assert "of state" in await world.reaches(ReleaseStatus.MISSING_ENDPOINT, reading)
            assert await world.reaches(ReleaseStatus.MISSING_ENDPOINT, lacking) == "chain 137"
            await world.downloads(lacking)
            assert world.folder.read_records()[lacking.digest].chains == (10, 137)
            outcomes = []
            for bundle in (hiding, reading, lacking):
                at = ReadBlock(BlockNumber(7), ChainTime(8))
                reads = ChainReads(ReadPoint(AsyncMock(), at, is_latest=True), loop_time() + TIMEOUT_S)
                others = CallChains(1, reads, world.manager.other_chains(ALICE), at.time)
                outcomes.append(await world.call(bundle, chain=await others.open(1), open_chain=others.open))
    assert outcomes == [Reason.CHAIN_NOT_DECLARED, b"5", Reason.ENDPOINT_MISSING]


@pytest.mark.processes
async def test_waiting_bundles_leave_room_for_an_approved_release(world: World) -> None:
    world.publish(waiting := pack_bundle(TWO.manifest, {**TWO.files, "d": bytes(1_000_000)}))
    approved = pack_bundle(ONE.manifest, {**ONE.files, "d": bytes(200_000)})
    world.folder.write_decision(approved.digest, Decision.APPROVED)
    async with world.agent(delay_s=None, disk_mib=1):
        await world.downloads(waiting)
        world.publish(approved)
        await world.reaches(ReleaseStatus.READY, approved)
        await world.polls()
        assert world.installed() == {approved.digest.hex()}
        assert world.folder.bundle_file(waiting.digest).exists()


@pytest.mark.parametrize(
    ("folder", "file", "text"),
    [
        ("project", "__init__.py", ""),
        ("my-project", "__init__.py", ""),
        ("project", "workflow.py", "from . import helper"),
    ],
)
def test_project_folder_that_is_a_package_does_not_build(
    tmp_path: Path, folder: str, file: str, text: str
) -> None:
    (project := tmp_path / folder).mkdir()
    (project / "workflow.py").write_text(source("b'ok'"))
    (project / file).write_text(text)
    with pytest.raises(ReleaseError, match="uses the project folder as a package"):
        build_bundle(project)


async def test_malformed_mirror_costs_the_minimum(monkeypatch: pytest.MonkeyPatch) -> None:
    charges: list[int] = []

    async def admit(_: object, size: int) -> None:
        charges.append(size)

    monkeypatch.setattr(work_budget.Work, "admit", admit)
    mirrors, guard = ("x", "https://mirror.example.test/"), AddressGuard(allowed_hosts=())
    with pytest.raises(RefusedError):
        await fetch.fetch_bundle(
            ALICE, ONE.digest, 2**23, mirrors, MemoryStore(), max_bytes=2**23, guard=guard
        )
    assert charges == [2**23, fetch.MIN_CHARGE_BYTES, fetch.MIN_CHARGE_BYTES]


@pytest.mark.processes
async def test_new_secret_needs_no_restart(world: World) -> None:
    bundle, file = release("key", ("api.example.com",), ("KEY",)), world.directory / "key"
    world.publish(bundle)
    async with world.agent():
        assert await world.reaches(ReleaseStatus.MISSING_SECRET, bundle) == "KEY"
        assert await world.call(bundle) is Reason.SECRET_MISSING
        secrets = {"KEY": {"file": file, "hosts": ["api.example.com"]}}
        await world.manager.configure(world.config(egress={"secrets": secrets}))
        await world.polls()
        assert await world.call(bundle) is Reason.SECRET_MISSING
        file.write_text("release-test-0123456789")
        await world.reaches(ReleaseStatus.READY, bundle)
        assert await world.call(bundle) == b"key"


@pytest.mark.processes
async def test_failures_are_retried_and_delay_no_other_release(world: World) -> None:
    wheel = write_wheel(world.directory / "elsewhere", "tiny", {"tiny.py": "NAME = b'tiny'"})
    needs_wheel = release("", dependencies=(locked(wheel),), code="import tiny\n" + source("tiny.NAME"))
    broken = release("", code="raise ValueError('oops')")
    (world.directory / "wheels").mkdir()
    world.store.stalled = frozenset({BOB})
    for number in range(64):
        world.publish(release(str(number)), BOB)
    world.publish(needs_wheel)
    world.publish(broken)
    async with world.agent(BOB, ALICE):
        detail = await world.reaches(ReleaseStatus.FAILED, broken)
        assert "oops" in detail
        assert str(world.directory) not in detail
        assert await world.call(broken) is Reason.CODE_DOES_NOT_LOAD
        world.folder.write_decision(broken.digest, Decision.REJECTED)
        assert (await world.reaches(ReleaseStatus.FAILED, needs_wheel)).startswith("wheel_unavailable: tiny")
        shutil.copy(wheel, world.directory / "wheels")
        await world.reaches(ReleaseStatus.READY, needs_wheel)
        assert await world.call(needs_wheel) == b"tiny"
        statuses = [state.status for state in world.states(BOB).values()]
        assert statuses == [ReleaseStatus.INSTALLING] * 2 + [ReleaseStatus.ANNOUNCED] * 62


@pytest.mark.processes
async def test_host_stays_as_long_as_a_release_runs(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.publish(ONE)
    async with world.agent():
        assert await world.call(ONE) == b"one"
        monkeypatch.setattr(Supervisor, "stop_if_idle", stop_if_idle := Mock())
        await world.polls()
        stop_if_idle.assert_not_called()
        await world.manager.configure(world.config(idle_s=0.01))
        await eventually(lambda: stop_if_idle.called)


@pytest.mark.processes
async def test_corruption_is_repaired_and_a_wiped_bus_stops_nothing(world: World) -> None:
    world.publish(ONE)
    code = world.folder.installed / ONE.digest.hex() / "code" / "workflow.py"
    async with world.agent(idle_s=0.05):
        await world.reaches(ReleaseStatus.READY, ONE)
        await eventually(lambda: world.process_counts() == {ALICE: 0})
        code.write_text(source("b'two'"))
        world.folder.bundle_file(ONE.digest).write_bytes(TWO.data)
        assert await world.call(ONE) == b"one"
    world.store.objects.clear()
    code.write_text(source("b'two'"))
    (world.folder.path / "records.json").write_text("{")
    leftover = world.folder.installed / ".staging-1"
    leftover.mkdir()
    async with world.agent():
        assert await world.call(ONE) == b"one"
        assert not leftover.exists()


@pytest.mark.processes
async def test_evicted_release_stays_ready_and_returns_on_demand(world: World) -> None:
    async with world.agent(max_releases=2, max_processes=1, max_calls=2):
        for bundle in (ONE, TWO, THREE):
            world.now += 1
            world.publish(bundle)
            await world.reaches(ReleaseStatus.READY, bundle)
        await eventually(lambda: world.installed() == {TWO.digest.hex(), THREE.digest.hex()}, world.installed)
        await eventually(lambda: world.process_counts() == {ALICE: 1})
        await world.reaches(ReleaseStatus.READY, ONE)
        world.folder.bundle_file(ONE.digest).unlink()
        assert await world.call(ONE) == b"one"
        await eventually(lambda: world.installed() == {ONE.digest.hex(), THREE.digest.hex()}, world.installed)

        running = [asyncio.create_task(world.call(ONE, payload=b"hang"))]
        await world.polls()
        assert (await world.call(ONE), await world.call(TWO)) == (b"one", Reason.RELEASE_BUSY)
        running.append(asyncio.create_task(world.call(ONE, payload=b"hang")))
        await world.polls()
        assert await world.call(ONE) is Reason.RELEASE_BUSY
        for task in running:
            task.cancel()
        await asyncio.wait(running)


@pytest.mark.processes
async def test_a_burst_of_calls_above_max_calls_waits_for_room(world: World) -> None:
    world.publish(ONE)
    async with world.agent(max_calls=2):
        await world.reaches(ReleaseStatus.READY, ONE)
        assert await world.call(ONE) == b"one"
        assert await asyncio.gather(*(world.call(ONE) for _ in range(8))) == [b"one"] * 8


async def test_release_above_the_disk_limit_leaves_no_installation(world: World) -> None:
    large = release("", code=source("b''") + "# padding\n" * 60_000)
    world.publish(large)
    async with world.agent(disk_mib=1):
        assert (await world.reaches(ReleaseStatus.FAILED, large)).startswith("release_storage_failed")
    assert not world.installed()


@pytest.mark.processes
async def test_no_release_runs_without_a_sandbox(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(confinement, "MAX_ABI", 0)
    world.publish(ONE)
    async with world.agent():
        await world.reaches(ReleaseStatus.FAILED, ONE)
        assert await world.call(ONE) is Reason.SANDBOX_UNAVAILABLE


async def test_second_agent_cannot_share_the_directory(world: World) -> None:
    async with world.agent():
        with pytest.raises(ConfigError, match="another agent uses"):
            async with World(world.directory).agent():
                pass


async def test_flood_cannot_evict_a_bundle_that_awaits_review(world: World) -> None:
    first, second = (release("", code=source(name) + "# padding\n" * 60_000) for name in ("b'1'", "b'2'"))
    world.publish(first)
    async with world.agent(disk_mib=1, delay_s=100):
        await eventually(world.folder.bundle_file(first.digest).exists)
        world.publish(second)
        await world.reaches(ReleaseStatus.WAITING_FOR_DELAY, second)
        await eventually(lambda: "release_storage_failed" in world.states(ALICE)[second.digest].detail)
        assert [file.stem for file in world.folder.bundles.iterdir()] == [first.digest.hex()]


@pytest.mark.processes
async def test_a_release_is_ready_only_if_it_compiles_to_the_authors_definition(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, bundles = World(tmp_path), []
    code = "import os\n" + source("b'x'").replace("timeout=600", "timeout=int(os.environ.get('WAIT', 600))")
    for timeout in ("600", "300"):
        monkeypatch.setenv("WAIT", timeout)
        (project := tmp_path / timeout).mkdir()
        (project / "workflow.py").write_text(code)
        bundles.append(build_bundle(project))
        world.publish(bundles[-1])
    async with world.agent():
        await world.reaches(ReleaseStatus.READY, bundles[0])
        assert await world.call(bundles[0]) == b"x"
        assert Reason.INVALID_DEFINITION.code in await world.reaches(ReleaseStatus.FAILED, bundles[1])


async def test_failed_downloads_stop_at_the_budget(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    size, reads = work_budget.BURST_BYTES // 4, []

    async def get(_: object, creator: bytes, digest: bytes, max_bytes: int) -> bytes | None:
        reads.append(creator)
        return world.store.objects.get((creator, digest), b"wrong")

    monkeypatch.setattr(StallingStore, "get", get)
    monkeypatch.setattr(work_budget, "BYTES_PER_S", 1)
    for number in range(64):
        world.announced[ALICE].append(Announcement(ALICE, "p", bytes([number]) * 32, size, (), ChainTime(1)))
    async with world.agent(ALICE, BOB, delay_s=None):
        await eventually(lambda: len(reads) >= 4)
        world.announced[ALICE] = [replace(old, announced_at=ChainTime(2)) for old in world.announced[ALICE]]
        world.publish(ONE, BOB)
        await eventually(lambda: BOB in reads)
        await world.passes(1)
    assert reads.count(ALICE) <= 5


@pytest.mark.processes
async def test_markers_are_evaluated_in_the_creators_threads(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads, marker = [], install.Marker
    monkeypatch.setattr(
        install, "Marker", lambda text: threads.append(threading.current_thread().name) or marker(text)
    )
    pins = tuple(Dependency(f"p{number}", "1", ("0" * 64,), "os_name=='a'") for number in range(9))
    world.publish(bundle := release("marked", dependencies=pins))
    async with world.agent():
        await world.reaches(ReleaseStatus.READY, bundle)
    assert [name.partition("_")[0] for name in threads] == ["releases"]


def test_wheel_name_with_too_many_tags_is_skipped() -> None:
    tags = ".".join("abcdefgh")
    plain, huge = IndexFile("x-1-py3-none-any.whl", ""), f"x-1-py3.{tags}-none.{tags}-any.{tags}.whl"
    assert usable_wheels(Dependency("x", "1", ("0" * 64,)), [plain, IndexFile(huge, "")]) == [plain]


@pytest.mark.processes
async def test_unapproved_bundles_do_not_evict_an_approved_one(world: World) -> None:
    world.publish(ONE)
    world.folder.write_decision(ONE.digest, Decision.APPROVED)
    async with world.agent(delay_s=None, disk_mib=2, idle_s=0.05):
        await world.reaches(ReleaseStatus.READY, ONE)
        await eventually(lambda: world.process_counts() == {ALICE: 0})
        world.store.objects.clear()
        for number in range(3):
            await world.passes(1)
            world.publish(junk := pack_bundle(ONE.manifest, {**ONE.files, "d": bytes([number]) * 900_000}))
            await world.downloads(junk)
            world.folder.write_decision(junk.digest, Decision.REJECTED)
        await world.polls()
        assert await world.call(ONE) == b"one"


@pytest.mark.processes
async def test_approval_outlasts_a_withdrawal(world: World) -> None:
    world.publish(ONE)
    world.folder.write_decision(ONE.digest, Decision.APPROVED)
    async with world.agent(delay_s=1_000):
        await world.downloads(ONE)
        world.announced[ALICE].clear()
        await world.passes(100)
        world.publish(ONE)
        await world.polls()
        assert await world.call(ONE) == b"one"


@pytest.mark.processes
async def test_signature_needs_a_release_that_has_loaded_with_the_definition(world: World) -> None:
    def refusal(bundle: Bundle, definition: Bundle) -> Reason:
        with pytest.raises(HandlerError) as raised:
            world.manager.require_loaded(ReleaseId(ALICE, bundle.digest), hash_of(definition))
        return raised.value.reason

    world.publish(TWO)
    world.store.objects.clear()
    world.publish(ONE)
    async with world.agent():
        await world.reaches(ReleaseStatus.READY, ONE)
        await world.reaches(ReleaseStatus.FAILED, TWO)
        assert (refusal(TWO, TWO), refusal(ONE, TWO)) == (Reason.BUNDLE_UNAVAILABLE, Reason.RELEASE_MISMATCH)
        await eventually(lambda: any(record.definitions for record in world.folder.read_records().values()))
    async with world.agent():
        await world.reaches(ReleaseStatus.READY, ONE)
        world.manager.require_loaded(ReleaseId(ALICE, ONE.digest), hash_of(ONE))


@pytest.mark.processes
@pytest.mark.parametrize("remedy", ["move the file", "remove the creator"])
async def test_secret_added_live_is_protected_from_other_creators(
    world: World, monkeypatch: pytest.MonkeyPatch, remedy: str
) -> None:
    (readable := world.directory / "lib").mkdir()
    (key := readable / "bob.key").write_text("stand-in-secret-of-bob-0123456789")
    key.chmod(0o600)
    monkeypatch.setattr(confinement, "SYSTEM_PATHS", (*confinement.SYSTEM_PATHS, str(readable)))
    before = world.config()

    def with_bob(file: Path) -> ReleasesConfig:
        bob = world.config((BOB,), egress={"secrets": {"K": {"file": file, "hosts": ["api.example.com"]}}})
        return before.model_copy(update={"creators": before.creators + bob.creators})

    sources = Sources(world, world.head_time, ConfinedRuntimes(world.store, {}, (), SharedSlots(8)))
    world.publish(ONE)
    async with ReleaseManager.open(before, sources) as world.manager:
        assert await world.call(ONE) == b"one"
        await world.manager.configure(with_bob(key))
        assert await world.call(ONE) is Reason.SANDBOX_EXPOSES_SECRET
        moved = key.rename(world.directory / key.name)
        await world.manager.configure(with_bob(moved) if remedy == "move the file" else before)
        await world.reaches(ReleaseStatus.READY, ONE)
        assert await world.call(ONE) == b"one"


async def test_failed_settings_change_removes_creators_and_is_retried(world: World) -> None:
    ca_file = world.directory / "ca.pem"
    changes = iter([world.config((BOB,), egress={"ca_file": str(ca_file)})])
    sources = Sources(world, world.head_time, ConfinedRuntimes(world.store, {}, (), SharedSlots(8)))
    async with ReleaseManager.open(world.config(), sources, lambda: next(changes, None)) as manager:
        await eventually(lambda: not manager.summaries())
        shutil.copy(certifi.where(), ca_file)
        await eventually(lambda: set(manager.summaries()) == {BOB})


async def test_removed_creator_loses_its_connections_and_its_lane(world: World) -> None:
    chain = EvmChain(Mock(), samples.CHAIN_ID, samples.MACHINE, Mock())
    runtimes = ConfinedRuntimes(world.store, {}, (), SharedSlots(8))
    sources = Sources(world, world.head_time, runtimes, chain)
    async with ReleaseManager.open(world.config((ALICE, BOB)), sources) as manager:
        alices, bobs = await manager.chain(ALICE), await manager.chain(BOB)
        await world.polls()
        earlier_host = bobs.rpc.current_host()
        await manager.configure(world.config((BOB,), max_calls=3))
        with pytest.raises(ChainError):
            await alices.head()
        assert await manager.chain(ALICE) is None
        assert bobs.rpc.current_host() is not earlier_host
        assert (manager.max_calls(ALICE), manager.max_calls(BOB)) == (None, 3)


def releases_with_a_large_wheel(world, count):
    wheel = write_wheel(world.directory / "wheels", "alpha", {"alpha.bin": bytes(800_000)})
    return [release(f"r{n}", dependencies=(locked(wheel),)) for n in range(count)]


@pytest.mark.processes
async def test_concurrent_installations_stay_within_disk_mib(world):
    bundles = releases_with_a_large_wheel(world, 4)
    async with world.agent(disk_mib=1):
        for bundle in bundles:
            world.publish(bundle)
        await eventually(lambda: len(world.states(ALICE)) == len(bundles))
        await asyncio.gather(*(world.call(bundle) for bundle in bundles))
        await eventually(lambda: len(list(world.folder.installed.glob("*/seal"))) == 1)


@pytest.mark.processes
async def test_installation_that_awaits_review_again_leaves_room_for_an_approved_release(world):
    old, new = releases_with_a_large_wheel(world, 2)
    world.publish(old)
    async with world.agent(disk_mib=1):
        await world.reaches(ReleaseStatus.READY, old)
    world.announced[ALICE].clear()
    world.now += 1
    world.publish(old)
    async with world.agent(disk_mib=1, delay_s=None):
        await world.reaches(ReleaseStatus.WAITING_FOR_APPROVAL, old)
        world.folder.write_decision(new.digest, Decision.APPROVED)
        world.publish(new)
        await world.reaches(ReleaseStatus.READY, new)
        assert world.folder.bundle_file(old.digest).exists()


READS_CPU_CLOCKS = """

def clock(pid):
    import threading, time
    time.clock_gettime(time.pthread_getcpuclockid(threading.get_ident())), time.process_time()
    try:
        return b"%d ns" % time.clock_gettime_ns((~pid << 3) | 2)
    except OSError:
        return b"denied"
"""


@pytest.mark.processes
async def test_handler_reads_only_its_own_cpu_clocks(world):
    bundle = release("x", code=source("clock(int(ctx.payload))") + READS_CPU_CLOCKS)
    world.publish(bundle)
    async with world.agent():
        await world.reaches(ReleaseStatus.READY, bundle)
        assert await world.call(bundle, payload=b"%d" % os.getpid()) == b"denied"


def bundle_with_wheel(world: World, entry: str, files: dict[str, str], wheel: dict[str, Any]) -> Bundle:
    dependency = locked(write_wheel(world.directory / "wheels", "alpha", wheel))
    manifest = Manifest((WorkflowEntry("sample", entry),), dependencies=(dependency,))
    return pack_bundle(manifest, {path: text.encode() for path, text in files.items()})


@pytest.mark.processes
async def test_wheel_cannot_replace_the_entry_point(world: World) -> None:
    files = {"desk/flow.py": "from . import names\n" + source("b'reviewed'"), "desk/names.py": ""}
    wheel = {"desk/__init__.py": "", "desk/flow.py": source("b'wheel'")}
    world.publish(first := bundle_with_wheel(world, "desk/flow.py", files | {"desk/__init__.py": ""}, wheel))
    world.publish(second := pack_bundle(first.manifest, {path: first.files[path] for path in files}))
    async with world.agent():
        assert await world.call(first) == b"reviewed"
        assert await world.call(second) is Reason.CODE_DOES_NOT_LOAD
        assert "'desk'" in await world.reaches(ReleaseStatus.FAILED, second)


@pytest.mark.processes
async def test_harmless_overlaps_and_startup_hooks_leave_the_reviewed_code_running(world: World) -> None:
    code = "import redis\nfrom acme import ours, theirs\n" + source("ours.VALUE + theirs.VALUE + redis.VALUE")
    files = {
        "workflow.py": code,
        "acme/ours.py": "VALUE = b'a'",
        "redis/redis.conf": "",
        "tests/test_a.py": "",
    }
    hooks = ("a.pth", "sitecustomize.py", "usercustomize/__init__.py", "workflow.py", "acme/ours.py")
    wheel = {
        "acme/theirs.py": "VALUE = b'b'",
        "redis/__init__.py": "VALUE = b'c'",
        "tests/__init__.py": "",
        **dict.fromkeys(hooks, "import os; os._exit(1)"),
    }
    world.publish(bundle := bundle_with_wheel(world, "workflow.py", files, wheel))
    async with world.agent():
        assert await world.call(bundle) == b"abc"


@pytest.mark.processes
@pytest.mark.parametrize("has_one_copy", [False, True], ids=["current", "stored by 0.6.0"])
async def test_restored_backup_does_not_reverse_a_rejection(world: World, has_one_copy: bool) -> None:
    decisions, backup = world.folder.directory / "decisions", world.directory / "backup"
    world.publish(ONE)
    world.folder.write_decision(ONE.digest, Decision.APPROVED)
    shutil.copytree(decisions, backup)
    world.folder.write_decision(ONE.digest, Decision.REJECTED)
    if has_one_copy:
        shutil.rmtree(world.folder.directory / "latest-decisions")
        world.folder.write_records({ONE.digest: policy.ReleaseRecord(world.now, is_rejected=True)})
    shutil.rmtree(decisions)
    shutil.copytree(backup, decisions)
    async with world.agent(delay_s=None):
        assert await world.call(ONE) is Reason.RELEASE_REJECTED
        world.folder.write_decision(ONE.digest, Decision.APPROVED)
        await world.reaches(ReleaseStatus.READY, ONE)


@pytest.mark.parametrize("decision", ["approved", "rejected"])
def test_decision_with_one_copy_opens(world: World, decision: str) -> None:
    (decisions := world.folder.directory / "decisions").mkdir(parents=True)
    (decisions / f"0x{ALICE.hex()}-{ONE.digest.hex()}").write_text(f"{decision}\n")
    assert world.folder.read_decision(ONE.digest) is Decision(decision)


def fill_disk(world: World, patch: pytest.MonkeyPatch) -> None:
    """Make the creation of files fail, and point the operator's commands at the world's folder."""

    def fail(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    patch.setattr("hourglass.runtime.atomic_files.open", fail, raising=False)
    patch.setattr(Path, "write_bytes", fail)
    patch.setattr(agent_releases, "_load", lambda _: SimpleNamespace(releases=world.config((BOB, ALICE))))


@pytest.mark.processes
async def test_reject_stops_a_release_on_a_full_disk(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.publish(ONE)
    async with world.agent():
        assert await world.call(ONE) == b"one"
        await eventually(lambda: len(list(world.folder.path.glob("spare-rejections/*"))) > 2)
        fill_disk(world, monkeypatch)
        agent_releases.reject(ONE.digest.hex(), creator=str(ALICE))
        assert not await world.reaches(ReleaseStatus.REJECTED, ONE)
        await eventually(lambda: world.process_counts() == {ALICE: 0})


def test_reject_without_spare_files_names_the_remedy_and_still_applies_to_other_creators(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.folder.reserve_rejections()
    fill_disk(world, monkeypatch)
    with pytest.raises(OSError, match="No space left"):
        world.folder.write_decision(ONE.digest, Decision.APPROVED)
    for digest in (bytes([number]) * 32 for number in range(RESERVED_REJECTIONS)):
        with pytest.raises(ConfigError, match="remove the creator"):
            agent_releases.reject(digest.hex())
        assert world.folder.read_decision(digest) is Decision.REJECTED


@pytest.mark.processes
async def test_metrics_name_each_creator_and_measure_its_sandbox(world: World) -> None:
    def value(metric: str, creator: object, **labels: str) -> float | None:
        history = MetricHistory()
        history.update(sandbox_families(world.manager, [Quota()]), world.now)
        return history.value(f"hourglass_agent_{metric}").get(
            frozenset({"creator": str(creator), **labels}.items())
        )

    world.publish(ONE)
    async with world.agent(ALICE, BOB, limits={"memory_mib": 512}):
        await world.reaches(ReleaseStatus.READY, ONE)
        await world.call(ONE)
        for used in ("sandbox_memory_bytes", "sandbox_cpu_seconds_total", "sandbox_threads"):
            await eventually(lambda used=used: value(used, ALICE, process="workers"))
            assert value(used, BOB, process="workers") == value(used, BOB, process="host") == 0
        assert value("creator_info", ALICE, name="sample") == 1
        assert value("sandbox_memory_limit_bytes", ALICE, process="workers") == 512 * 2**20
        assert value("sandbox_cpu_limit_cores", ALICE, process="host") == 0.2
        assert value("sandbox_cpu_limit_cores", "local-1", process="workers") == 1


async def test_each_waiting_release_raises_its_own_alert(world: World) -> None:
    history = MetricHistory()
    group = AlertGroup(next(rule for rule in RULES if rule.name == "HourglassReleaseWaits"), {})

    def notified_digests() -> set[bytes]:
        history.update(release_families(world.manager), world.now)
        group.evaluate(history, lambda *_: None)
        notice = group.next_notification(world.now)
        assert notice is not None
        group.acknowledge(notice, world.now)
        for alert in notice.firing.values():
            assert f"{alert.labels['digest']} (project sample of {ALICE})" in alert.annotations["summary"]
        return {bytes.fromhex(alert.labels["digest"][2:]) for alert in notice.firing.values()}

    world.publish(ONE)
    async with world.agent(delay_s=3_600):
        await world.reaches(ReleaseStatus.WAITING_FOR_DELAY, ONE)
        assert notified_digests() == {ONE.digest}
        world.announced[ALICE].clear()
        world.publish(TWO)
        await world.reaches(ReleaseStatus.WAITING_FOR_DELAY, TWO)
        assert notified_digests() == {TWO.digest}
        world.publish(THREE)
        await world.reaches(ReleaseStatus.WAITING_FOR_DELAY, THREE)
        assert notified_digests() == {TWO.digest, THREE.digest}
        world.folder.write_decision(TWO.digest, Decision.REJECTED)
        await world.reaches(ReleaseStatus.REJECTED, TWO)
        assert notified_digests() == {THREE.digest}


@pytest.mark.parametrize("reason", [Reason.DEPENDENCIES_TOO_LARGE, Reason.RELEASE_STORAGE_FAILED])
async def test_small_files_count_as_their_share_of_the_inodes(world: World, reason: Reason) -> None:
    files = {f"many/{number}.txt": "" for number in range(65)}
    in_bundle, in_wheel = ({}, files) if reason is Reason.DEPENDENCIES_TOO_LARGE else (files, {})
    world.publish(
        many := bundle_with_wheel(world, "flow.py", {"flow.py": source("b''"), **in_bundle}, in_wheel)
    )
    async with world.agent(disk_mib=1):
        assert await world.call(many) is reason


@pytest.mark.parametrize(
    ("total", "free", "verdict"),
    [(100, 63, CheckStatus.WARNS), (100, 64, CheckStatus.PASSES), (0, 0, CheckStatus.PASSES)],
)
def test_doctor_compares_the_free_inodes_with_disk_mib(
    world: World, monkeypatch: pytest.MonkeyPatch, total: int, free: int, verdict: CheckStatus
) -> None:
    disk = os.statvfs_result((4_096, 4_096, 1_000, 1_000, 1_000, total, free, free, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    assert _check_directory(world.config(disk_mib=1)).verdict is verdict


@pytest.mark.processes
async def test_requiring_approval_stops_no_release_that_has_run(world: World) -> None:
    world.publish(ONE)
    async with world.agent():
        assert await world.call(ONE) == b"one"
        await eventually(lambda: any(record.has_loaded for record in world.folder.read_records().values()))
    world.publish(TWO)
    # A record of version 0.6.0 may belong to a release that its operator stopped by removing `delay_s`.
    world.folder.write_records(
        world.folder.read_records() | {TWO.digest: policy.ReleaseRecord(world.now, is_accepted=True)}
    )
    async with world.agent(delay_s=None):
        assert (await world.call(ONE), await world.call(TWO)) == (b"one", Reason.RELEASE_UNAPPROVED)
        world.folder.write_decision(ONE.digest, Decision.REJECTED)
        await world.reaches(ReleaseStatus.REJECTED, ONE)


def decisions(**bundles: Bundle) -> dict[str, str]:
    return {f"0x{bundle.digest.hex()}": decision for decision, bundle in bundles.items()}


@pytest.mark.processes
async def test_decisions_in_the_settings_apply_without_a_restart_and_are_recorded(world: World) -> None:
    file = world.folder.path / "history.jsonl"

    async def decide(**bundles: Bundle) -> None:
        await world.manager.configure(world.config(delay_s=None, decisions=decisions(**bundles)))

    async def history(length: int) -> list[tuple[bytes, str | None]]:
        await eventually(lambda: file.exists() and file.read_text().count("\n") >= length)
        entries = map(json.loads, file.read_text().splitlines())
        return [(bytes.fromhex(entry["digest"][2:]), entry["decision"]) for entry in entries]

    world.publish(ONE)
    world.publish(TWO)
    async with world.agent(delay_s=None):
        assert await world.call(ONE) is Reason.RELEASE_UNAPPROVED
        await decide(approved=ONE)
        assert (await world.call(ONE), await world.call(TWO)) == (b"one", Reason.RELEASE_UNAPPROVED)
        running_code = world.manager.performer(ReleaseId(ALICE, ONE.digest)).creator.calls.running_code
        process = running_code(ONE.digest)
        await decide(approved=ONE, rejected=TWO)
        assert (await world.call(ONE), await world.call(TWO)) == (b"one", Reason.RELEASE_REJECTED)
        assert running_code(ONE.digest) is process is not None
        await history(2)
        await decide(rejected=TWO)
        assert await world.call(ONE) is Reason.RELEASE_UNAPPROVED
        await eventually(lambda: world.process_counts() == {ALICE: 0})
        await history(3)
        await eventually(lambda: not world.folder.read_records()[ONE.digest].decision)
        await eventually(lambda: world.folder.read_records()[TWO.digest].decision)
    async with world.agent(delay_s=None, decisions=decisions(rejected=TWO)):
        world.folder.write_decision(ONE.digest, Decision.REJECTED)
        assert await history(4) == [
            (ONE.digest, "approved_in_settings"),
            (TWO.digest, "rejected_in_settings"),
            (ONE.digest, None),
            (ONE.digest, "rejected_by_command"),
        ]


def test_history_continues_on_a_new_line_after_a_partial_write(world: World) -> None:
    world.folder.append_history(["first"])
    (file := world.folder.path / "history.jsonl").write_text("first\nsec")
    world.folder.append_history(["second", "third"])
    assert file.read_text().splitlines() == ["first", "sec", "second", "third"]


async def test_rejection_in_the_settings_applies_although_an_entry_is_unusable(world: World) -> None:
    changes: list[ReleasesConfig] = []
    sources = Sources(
        world, world.head_time, lambda creator: ConfinedRuntime(creator, world.store, {}, (), SharedSlots(8))
    )
    world.publish(ONE)
    world.publish(TWO)
    async with ReleaseManager.open(
        world.config(delay_s=None), sources, lambda: changes.pop() if changes else None
    ) as world.manager:
        unusable = {"ca_file": world.directory / "missing.pem"}
        changes.append(
            world.config(delay_s=None, decisions=decisions(rejected=ONE, approved=TWO), egress=unusable)
        )
        await world.reaches(ReleaseStatus.REJECTED, ONE)
        assert await world.call(TWO) is Reason.RELEASE_UNAPPROVED


@pytest.mark.processes
async def test_baseline_accepts_unchanged_permissions_until_a_rejection(world: World) -> None:
    wider = release("wider", ("api.example.com",))
    world.publish(ONE)
    world.publish(ONE, BOB)
    world.publish(THREE, BOB)
    alice = world.config(delay_s=None, decisions=decisions(baseline=ONE))
    bob = world.config((BOB,), delay_s=None)
    async with world.agent(delay_s=None, decisions=decisions(baseline=ONE)):
        await world.manager.configure(alice.model_copy(update={"creators": alice.creators + bob.creators}))
        await world.downloads(ONE)
        world.announced[ALICE].clear()  # a withdrawn baseline still counts
        world.publish(wider)
        world.publish(TWO)
        await world.reaches(ReleaseStatus.READY, TWO)
        await world.downloads(wider)
        assert (await world.call(TWO), await world.call(wider)) == (b"two", Reason.RELEASE_UNAPPROVED)
        assert await world.call(THREE, BOB) is Reason.RELEASE_UNAPPROVED
        await eventually(lambda: world.folder.read_records()[TWO.digest].decision == "accepted_automatically")

        # The creator withdraws a release before the operator can reject it, and announces a variant.
        del world.announced[ALICE][0]
        await eventually(lambda: wider.digest not in world.states(ALICE))
        world.folder.write_decision(wider.digest, Decision.REJECTED)
        world.publish(THREE)
        await world.downloads(THREE)
        assert wider.digest.hex() in await world.reaches(ReleaseStatus.WAITING_FOR_APPROVAL, THREE)
        assert await world.call(TWO) == b"two"
    async with world.agent(delay_s=None, decisions=decisions(baseline=ONE)):
        assert await world.call(THREE) is Reason.RELEASE_UNAPPROVED
        await world.manager.configure(
            world.config(delay_s=None, decisions=decisions(baseline=ONE, excluded=wider))
        )
        assert await world.call(THREE) == b"three"


@pytest.mark.processes
async def test_release_that_version_0_6_0_recorded_can_be_a_baseline(world: World) -> None:
    world.publish(ONE)
    world.publish(TWO)
    async with world.agent(delay_s=None, decisions=decisions(approved=ONE)):
        await world.downloads(TWO)
        await eventually(lambda: getattr(world.folder.read_records().get(ONE.digest), "has_loaded", False))
    stored = json.loads((file := world.folder.path / "records.json").read_text())
    for fields in stored.values():
        del fields["permissions"], fields["decision"], fields["decided_at"]
    file.write_text(json.dumps(stored))
    async with world.agent(delay_s=None, decisions=decisions(baseline=ONE)):
        await world.reaches(ReleaseStatus.READY, TWO)


async def test_binding_to_operator_sets_applies_to_one_creator_and_is_advertised(world: World) -> None:
    allowed, *others = (OperatorSetId(ALICE, 1), OperatorSetId(ALICE, 10), OperatorSetId(BOB, 1))
    async with world.agent(ALICE, BOB):
        assert not is_creator_barred(world.manager.bus_metadata(), ALICE, others[0])
        bound, bob = world.config(operator_sets=[str(allowed)]), world.config((BOB,))
        await world.manager.configure(bound.model_copy(update={"creators": bound.creators + bob.creators}))
        for creator in (ALICE, BOB):
            for operator_set in (allowed, *others):
                expected = creator == ALICE and operator_set != allowed
                assert world.manager.is_barred(creator, operator_set) is expected
                assert is_creator_barred(world.manager.bus_metadata(), creator, operator_set) is expected


async def test_project_name_puts_no_markup_into_an_alert(world: World) -> None:
    world.publish(ONE)
    world.announced[ALICE][0] = replace(world.announced[ALICE][0], project="<!here>x.com")
    async with world.agent(delay_s=None):
        await world.reaches(ReleaseStatus.WAITING_FOR_APPROVAL, ONE)
        samples = [sample for family in release_families(world.manager) for sample in family.samples]
    assert [each.labels["project"] for each in samples if "project" in each.labels] == ["__here_x_com"]


def status_api(world: World) -> TestServer:
    async def status(_: web.Request) -> web.Response:
        return web.json_response({"releases": list(map(release_row, world.manager.reports()))})

    application = web.Application()
    application.add_routes([web.get("/status", status), *reporting.release_routes(world.manager)])
    return TestServer(application)


@pytest.mark.processes
async def test_operator_lists_and_reviews_releases_through_the_status_api(
    world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    wider = release("wider", ("api.example.com",))
    for bundle in (ONE, wider, TWO):
        world.publish(bundle)
    del world.store.objects[ALICE, TWO.digest]

    async def printed(command: Any, *arguments: str) -> Any:
        with capture_logs():
            capsys.readouterr()
            await command(*arguments, output=Format.json, url=str(server.make_url("/")))
        return json.loads(capsys.readouterr().out)

    async with world.agent(delay_s=None, decisions=decisions(baseline=ONE)), status_api(world) as server:
        await world.downloads(wider)
        await world.reaches(ReleaseStatus.READY, ONE)
        rows = await printed(agent_releases.releases)
        assert [(row["state"], row["decision"], row["new_permissions"]) for row in rows] == [
            ("ready", "baseline_in_settings", None),
            ("waiting_for_approval", None, ["host api.example.com"]),
            ("waiting_for_approval", None, None),
        ]
        review = await printed(agent_releases.review, rows[1]["digest"])
        assert review["compared_with"] == rows[0]["digest"]
        assert "-    return b'one'\n+    return b'wider'" in review["patch"]
        with pytest.raises(ConfigError, match="did not send"):
            await printed(agent_releases.review, rows[2]["digest"])
        world.folder.bundle_file(wider.digest).write_bytes(THREE.data)
        with pytest.raises(ReleaseError) as mismatch:
            await printed(agent_releases.review, rows[1]["digest"])
        assert mismatch.value.reason is Reason.BUNDLE_DIGEST_MISMATCH


async def test_status_api_sends_few_bundles_at_a_time_and_only_announced_ones(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    sending, resume, send = [], asyncio.Event(), reporting._send

    async def send_slowly(request: web.Request, data: bytes) -> web.StreamResponse:
        sending.append(request)
        await resume.wait()
        return await send(request, data)

    monkeypatch.setattr(reporting, "_send", send_slowly)
    world.publish(ONE)
    path = f"/releases/{ALICE}/0x{ONE.digest.hex()}"
    async with world.agent(ALICE, BOB, delay_s=None), TestClient(status_api(world)) as client:
        await world.downloads(ONE)
        assert (await client.get(path.replace(str(ALICE), str(BOB)))).status == 404
        slow = [asyncio.ensure_future(client.get(path)) for _ in range(reporting.MAX_DOWNLOADS)]
        await eventually(lambda: len(sending) == len(slow))
        assert (await client.get(path)).status == 503
        resume.set()
        assert {await (await response).read() for response in slow} == {ONE.data}
        world.announced[ALICE].clear()
        await world.polls()
        assert (await client.get(path)).status == 404


@pytest.mark.processes
@pytest.mark.parametrize(
    ("listing", "delay_s", "refusal"),
    [("baseline", None, Reason.RELEASE_UNAPPROVED), ("approved", 100, Reason.RELEASE_DELAYED)],
)
async def test_release_stops_when_its_approval_leaves_the_settings(
    world: World, listing: str, delay_s: int | None, refusal: Reason
) -> None:
    world.publish(ONE)
    async with world.agent(delay_s=delay_s, decisions=decisions(**{listing: ONE})):
        assert await world.call(ONE) == b"one"
        await world.manager.configure(world.config(delay_s=delay_s))
        assert await world.call(ONE) is refusal


async def test_records_are_saved_although_the_history_cannot_be_written(world: World) -> None:
    (history := world.folder.path / "history.jsonl").mkdir(parents=True)
    world.publish(ONE)
    world.folder.write_decision(ONE.digest, Decision.REJECTED)
    async with world.agent(delay_s=None):
        await eventually(lambda: getattr(world.folder.read_records().get(ONE.digest), "is_rejected", False))
        history.rmdir()
        await eventually(lambda: history.exists() and "rejected_by_command" in history.read_text())


async def test_agent_warns_for_as_long_as_changed_settings_are_not_in_use(world: World) -> None:
    changes: list[ReleasesConfig | None] = []

    def changed_settings() -> ReleasesConfig | None:
        if changes and changes[-1] is None:
            changes.pop()
            raise ConfigError(Reason.INVALID_CONFIG, "A digest is too short.")
        return changes.pop() if changes else None

    sources = Sources(
        world, world.head_time, lambda creator: ConfinedRuntime(creator, world.store, {}, (), SharedSlots(8))
    )
    async with ReleaseManager.open(world.config(), sources, changed_settings) as manager:
        for invalid in (None, world.config(egress={"ca_file": world.directory / "missing.pem"})):
            assert not manager.warnings()
            changes.append(invalid)
            await eventually(manager.warnings)
            await world.polls()
            assert [warning.reason for warning in manager.warnings()] == [Reason.INVALID_CONFIG]
            assert UNAPPLIED_SETTINGS.with_value(1) in list(release_families(manager))
            changes.append(world.config())
            await eventually(lambda: not manager.warnings())
