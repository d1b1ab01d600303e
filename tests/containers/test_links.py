"""Delay and packet loss on real links between containers."""

import json
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import aiodocker
import pytest
from aiodocker.containers import DockerContainer
from containers import links
from containers.links import slow_link
from support.servers.foreign_performer_image import performer_image

pytestmark = pytest.mark.containers

ECHO = Path(__file__).with_name("echo.py").read_text("utf-8")


@dataclass(frozen=True, slots=True)
class Measurement:
    """The round-trip measurements between two containers."""

    round_trip_ms: float
    lost: float
    whole: bool


@dataclass(frozen=True, slots=True)
class Host:
    """An echo server in a container without capabilities."""

    container: DockerContainer
    program: tuple[str, ...]
    pid: int
    address: str

    async def measure(self, other: Host) -> Measurement:
        execution = await self.container.exec([*self.program, other.address])
        printed = b""
        async with execution.start() as stream:
            while (message := await stream.read_out()) is not None:
                printed += message.data
        return Measurement(**json.loads(printed))


@pytest.fixture(scope="module")
def image() -> Iterator[str]:
    with performer_image() as name:
        yield name


@asynccontextmanager
async def running(docker: aiodocker.Docker, image: str) -> AsyncIterator[Host]:
    python, *_ = (await docker.images.inspect(image))["Config"]["Entrypoint"]
    program = (python, "-c", ECHO)
    container = await docker.containers.create(
        {"Image": image, "Entrypoint": program, "HostConfig": {"CapDrop": ["ALL"]}}
    )
    try:
        await container.start()
        async for _ready in container.log(stdout=True, stderr=True, follow=True):
            break
        shown = await container.show()
        yield Host(container, program, shown["State"]["Pid"], shown["NetworkSettings"]["IPAddress"])
    finally:
        await container.delete(force=True)


@pytest.fixture
async def hosts(image: str) -> AsyncIterator[tuple[Host, Host]]:
    async with AsyncExitStack() as stack:
        docker = await stack.enter_async_context(aiodocker.Docker())
        first = await stack.enter_async_context(running(docker, image))
        yield first, await stack.enter_async_context(running(docker, image))


async def test_slow_link_delays_and_drops_packets_both_ways_and_tcp_delivers_all_data(
    hosts: tuple[Host, Host],
) -> None:
    here, there = hosts
    before = await here.measure(there)
    with slow_link(there.pid, delay_ms=150, jitter_ms=50, loss=0.05):
        slow = await here.measure(there)
    after = await here.measure(there)
    # One way alone could add 200 ms at most, and lose 5 %.
    assert slow.round_trip_ms > before.round_trip_ms + 250
    assert slow.round_trip_ms > after.round_trip_ms + 250
    assert 0.06 < slow.lost < 0.15
    assert before.lost < 0.01
    assert after.lost < 0.01
    assert slow.whole


async def test_slow_link_exits_cleanly_after_its_container_is_killed(hosts: tuple[Host, Host]) -> None:
    _, there = hosts
    with slow_link(there.pid, delay_ms=150):
        await there.container.kill()
        await there.container.wait()


async def test_failed_packet_queue_passes_packets_and_raises_an_error(
    hosts: tuple[Host, Host], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    here, there = hosts
    failing = tmp_path / "failing.py"
    failing.write_text("print('ready')")
    monkeypatch.setattr(links, "PACKET_QUEUE", failing)
    monkeypatch.setattr(links, "NETEM", ("false",))
    with pytest.raises(AssertionError, match="ended too early"), slow_link(there.pid, delay_ms=150, loss=1):
        measured = await here.measure(there)
    assert measured.whole
