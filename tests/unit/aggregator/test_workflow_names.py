"""An aggregator reads names from bundles on demand, and within limits that a creator cannot exceed."""

import asyncio
import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from support.nodes.memory_store import MemoryStore
from support.waiting import eventually

from aggregator.status import workflow_names
from aggregator.status.workflow_names import (
    BURST_READS,
    FIRST_WAIT_S,
    MAX_SOURCES,
    READ_TIMEOUT_S,
    RETRY_S,
    WorkflowNames,
    run_extraction,
)
from hourglass import Context, Workflow
from hourglass.releases.bundle import Bundle, pack_bundle
from hourglass.releases.manifest import Manifest, WorkflowEntry
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address
from hourglass.workflow.release import with_release

ALICE, MALLORY, POOL = (Address(bytes([byte]) * 20) for byte in (0xA1, 0xBA, 0xC0))
NAMED = {"contracts": {"1": {str(POOL): "Pool"}}, "abi": []}
service = Workflow("service")


@service.immediate(operator_set=1, threshold="67%", timeout=60)
async def answer(ctx: Context) -> int:
    return 1


DEFINITION = service.compile()


def version(creator: Address, digest: bytes | None) -> Any:
    return Mock(workflow_id=(creator, digest), creator=creator, definition=with_release(DEFINITION, digest))


def bundle_of(source: str) -> Bundle:
    files = {
        "workflow.py": source.encode(),
        "addresses.json": json.dumps({"1": {"Pool": str(POOL)}}).encode(),
    }
    return pack_bundle(Manifest((WorkflowEntry("service", "workflow.py"),)), files)


@dataclass
class Scene:
    store: MemoryStore = field(default_factory=MemoryStore)
    parsed: list[bytes] = field(default_factory=list)
    changed: Mock = field(default_factory=Mock)

    def __post_init__(self) -> None:
        self.names = WorkflowNames(self.store, {str(ALICE): Path("project")}, 1, self.changed)

    async def extract(self, bundle: bytes, *arguments: str) -> bytes:
        self.parsed.append(bundle)
        await asyncio.sleep(1e6 if bundle == b"endless" else 0.1)
        if bundle == b"invalid":
            raise OSError
        return json.dumps(NAMED).encode()

    async def record(self, creator: Address, digest: bytes | None) -> object:
        return (await self.names.look_up([version(creator, digest)]))[creator, digest].record


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> Scene:
    made = Scene()
    monkeypatch.setattr(workflow_names, "run_extraction", made.extract)
    return made


def test_a_bundle_is_read_once_and_names_only_its_own_creators_workflows(scene: Scene) -> None:
    async def main() -> None:
        digest = await scene.store.put(ALICE, b"bundle")
        await asyncio.sleep(1_000)
        assert scene.parsed == [], "nobody has asked"
        await asyncio.gather(*(scene.record(ALICE, digest) for _ in range(5)))
        await asyncio.sleep(1_000)
        assert (await scene.record(ALICE, digest), await scene.record(MALLORY, digest)) == (NAMED, None)
        assert await scene.record(MALLORY, None) is None, "the folder is another creator's"
        assert (scene.parsed, scene.changed.call_count) == ([b"bundle"], 1)

    run_simulated(main, 0)


@pytest.mark.parametrize("stored", [None, b"other bytes", b"invalid", b"endless"])
def test_a_missing_or_bad_bundle_gives_no_names_and_delays_no_page(
    scene: Scene, stored: bytes | None
) -> None:
    async def main() -> None:
        clock, digest = asyncio.get_running_loop().time, await scene.store.put(MALLORY, stored or b"")
        if stored is None:
            scene.store.objects.clear()
        elif stored == b"other bytes":
            scene.store.objects[MALLORY, digest] = b"forged"
        began = clock()
        assert [await scene.record(MALLORY, digest) for _ in range(3)] == [None] * 3
        assert clock() - began <= FIRST_WAIT_S
        assert scene.parsed == ([stored] if stored in (b"invalid", b"endless") else [])
        await asyncio.sleep(READ_TIMEOUT_S)
        assert await scene.record(ALICE, await scene.store.put(ALICE, b"bundle")) == NAMED

    run_simulated(main, 0)


def test_a_restored_bundle_and_a_folder_are_read_again_after_a_while(scene: Scene) -> None:
    async def main() -> None:
        digest = await MemoryStore().put(ALICE, b"bundle")
        assert (await scene.record(ALICE, digest), await scene.record(ALICE, None)) == (None, NAMED)
        await scene.store.put(ALICE, b"bundle")
        await asyncio.sleep(RETRY_S)
        assert (await scene.record(ALICE, digest), await scene.record(ALICE, None)) == (None, NAMED)
        await asyncio.sleep(1)
        assert (await scene.record(ALICE, digest), scene.parsed) == (NAMED, [b"", b"bundle", b""])

    run_simulated(main, 0)


def test_a_flood_of_releases_is_rationed_and_spares_other_creators(scene: Scene) -> None:
    async def main() -> None:
        flood = [version(MALLORY, await scene.store.put(MALLORY, b"%d" % n)) for n in range(2 * MAX_SOURCES)]
        for _ in range(int(2.5 * RETRY_S)):
            await asyncio.gather(scene.names.look_up(flood), asyncio.sleep(1))
        assert len(scene.parsed) == BURST_READS + 2
        assert await scene.record(ALICE, await scene.store.put(ALICE, b"bundle")) == NAMED

    run_simulated(main, 0)


@pytest.mark.processes
async def test_the_process_reads_a_bundle_without_running_it(tmp_path: Path) -> None:
    store, trace = MemoryStore(), tmp_path / "ran"
    bundle = bundle_of(f"open({str(trace)!r}, 'w')\nABI = 'function pause()'")
    names, workflow = WorkflowNames(store, {}, 1, Mock()), version(ALICE, await store.put(ALICE, bundle.data))

    async def read() -> Any:
        (reading,) = (await names.look_up([workflow])).values()
        return reading.record and reading.names

    found = await eventually(read, "the names")
    assert (found.contracts, [each.signature for each in found.functions.values()]) == (
        {POOL: "Pool"},
        ["pause()"],
    )
    assert not trace.exists()


@pytest.mark.soak
@pytest.mark.processes
@pytest.mark.parametrize(
    "source", ["a\n" * 4_000_000, "[" * 150 + "1," * 200_000 + "]" * 150], ids=["memory", "time"]
)
async def test_a_file_that_exhausts_the_parser_yields_no_declarations(source: str) -> None:
    try:
        output = await run_extraction(bundle_of(source + "\n'pause()'").data)
    except OSError:
        return
    assert json.loads(output)["abi"] == []
