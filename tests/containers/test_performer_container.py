"""The start, restart, resource limits and removal of a performer's container."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from itertools import count
from typing import Any

import aiodocker
import pytest
from support.cases.performer_work import phase, task
from support.closed_port import CLOSED_ADDRESS
from support.servers.foreign_performer_image import performer_image
from support.waiting import TIMEOUT_S, eventually

from agent.performers.config import ContainerConfig, PerformerConfig
from agent.performers.container import OWNER_LABEL, open_docker_engine
from agent.performers.grpc import GrpcPerformer
from agent.performers.restarts import open_launcher, supervise_performer
from hourglass.errors import ConfigError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.containers

OPERATOR, OTHER = Address(b"\x0a" * 20), Address(b"\x0b" * 20)


@pytest.fixture(scope="module")
def image() -> Iterator[str]:
    with performer_image() as name:
        yield name


@pytest.fixture(autouse=True)
def _short_restart_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.performers.restarts.FIRST_DELAY_S", 0.2)


@asynccontextmanager
async def running(image: str, operator: Address = OPERATOR, **settings: Any) -> AsyncIterator[GrpcPerformer]:
    config = PerformerConfig(
        container=ContainerConfig(image=image, **settings),
        health_interval_s=0.2,
        start_timeout_s=TIMEOUT_S,
        patience_s=TIMEOUT_S,
    )
    async with (
        GrpcPerformer.open(config) as performer,
        open_launcher(config, operator) as launch,
        supervise_performer(launch, performer, config),
    ):
        yield performer


async def containers_of(operator: Address) -> list[dict[str, Any]]:
    async with aiodocker.Docker() as docker:
        found = await docker.containers.list(all=1, filters=f'{{"label": ["{OWNER_LABEL}={operator}"]}}')
        return [await container.show() for container in found]


async def test_container_serves_tasks_and_phases_and_is_removed_on_exit(image: str) -> None:
    async with running(image, environment={"L1_RPC_URL": "http://l1", "TASK_MAILBOX": "0x0"}) as performer:
        assert await performer.perform(task(b"abc"), TIMEOUT_S) == b"cba"
        assert await performer.perform(phase(), TIMEOUT_S) == b"payload by phase"
        seen = (await performer.perform(task(b"environment"), TIMEOUT_S)).decode().split(",")
        assert {"L1_RPC_URL", "TASK_MAILBOX"} <= set(seen)
        (shown,) = await containers_of(OPERATOR)
        assert shown["Config"]["Hostname"].startswith("avs-performer-0a0a0a0a-")
        host = shown["HostConfig"]
        assert host["ReadonlyRootfs"]
        assert host["CapDrop"] == ["ALL"]
        assert host["Memory"] == 2_048 * 1024 * 1024
        assert host["PidsLimit"] == 512
        ports = shown["NetworkSettings"]["Ports"]["8080/tcp"]
        assert {binding["HostIp"] for binding in ports} == {"127.0.0.1"}
    assert await containers_of(OPERATOR) == []


async def test_container_killed_mid_task_is_reported_as_crashed_and_restarted(image: str) -> None:
    async with running(image) as performer:
        await performer.perform(task(b"abc"), TIMEOUT_S)
        (first,) = await containers_of(OPERATOR)
        call = asyncio.create_task(performer.perform(task(b"sleep 3600"), TIMEOUT_S))
        other_calls = count(2)  # the first task, and each poll

        async def has_task_arrived() -> bool:
            return int(await performer.perform(task(b"calls"), TIMEOUT_S)) > next(other_calls)

        await eventually(has_task_arrived, "the performer to receive the task")
        async with aiodocker.Docker() as docker:
            await (await docker.containers.get(first["Id"])).kill()
        with pytest.raises(HandlerError) as caught:
            await call
        assert caught.value.reason is Reason.PERFORMER_CRASHED
        assert await performer.perform(task(b"abc"), TIMEOUT_S) == b"cba"
        (second,) = await containers_of(OPERATOR)
        assert second["Id"] != first["Id"]
    assert await containers_of(OPERATOR) == []


async def test_startup_removes_only_the_same_operators_leftover_containers(image: str) -> None:
    async with running(image, OTHER) as others:
        await others.perform(task(b"abc"), TIMEOUT_S)
        async with aiodocker.Docker() as docker:
            left = await docker.containers.create({"Image": image, "Labels": {OWNER_LABEL: str(OPERATOR)}})
            await left.start()
            async with running(image) as performer:
                await performer.perform(task(b"abc"), TIMEOUT_S)
                (shown,) = await containers_of(OPERATOR)
                assert shown["Id"] != left.id
        assert await others.perform(task(b"abc"), TIMEOUT_S) == b"cba"


async def test_performer_is_reachable_on_a_shared_docker_network(image: str) -> None:
    async with aiodocker.Docker() as docker:
        network = await docker.networks.create({"Name": f"hourglass-test-{os.getpid()}"})
        try:
            async with running(image, network=f"hourglass-test-{os.getpid()}") as performer:
                assert await performer.perform(task(b"abc"), TIMEOUT_S) == b"cba"
        finally:
            await network.delete()


async def test_missing_image_is_logged_and_performer_is_unreachable(
    image: str, capsys: pytest.CaptureFixture[str]
) -> None:
    async with running(f"{CLOSED_ADDRESS}/no/such:image") as performer:
        await eventually(
            lambda: f"{CLOSED_ADDRESS}/no/such" in capsys.readouterr().out, "the image in the log"
        )
        with pytest.raises(HandlerError) as caught:
            await performer.perform(task(b"abc"), 0.1)
    assert caught.value.reason is Reason.PERFORMER_UNREACHABLE


@pytest.mark.parametrize(
    "host",
    [pytest.param(f"tcp://{CLOSED_ADDRESS}", id="closed port"), "unix:///no/such/socket", "nonsense", None],
)
async def test_unreachable_docker_engine_is_a_config_error(
    monkeypatch: pytest.MonkeyPatch, host: str | None
) -> None:
    if host is None:
        monkeypatch.delenv("DOCKER_HOST", raising=False)
        monkeypatch.setattr("aiodocker.docker._sock_search_paths", ())
    else:
        monkeypatch.setenv("DOCKER_HOST", host)
    with pytest.raises(ConfigError) as caught:
        async with open_docker_engine(ContainerConfig(image="any:tag"), OPERATOR):
            pass
    assert caught.value.reason is Reason.INVALID_CONFIG
