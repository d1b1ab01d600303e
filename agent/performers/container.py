"""Launches a gRPC performer as a Docker container. This is the only module that imports aiodocker.

Docker's restart policy is disabled, because the agent restarts the container itself, with logging and backoff.
Containers are labeled with the operator's address, so that leftovers from an earlier run can be found and removed.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import aiodocker
import aiohttp
import structlog
from aiodocker.containers import DockerContainer

from agent.performers.config import ContainerConfig
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import LOOKAHEAD, split_outside_secrets, truncate
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

OWNER_LABEL = "hourglass.operator"
PULL_TIMEOUT_S = 600.0
ENGINE_TIMEOUT_S = 60.0
"""Timeout for all Docker operations except image pulls."""
STOP_GRACE_S = 1
"""Grace period for stopping the container. It is short because the performer has no state to save and must not delay
shutdown.
"""
NOT_FOUND = 404
MAX_LINE_LENGTH = 64 * 1024
"""Maximum number of output characters buffered while waiting for the end of a line."""
MEBIBYTE = 1024 * 1024
LOOPBACK = "127.0.0.1"

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Container:
    """A running performer container."""

    address: str
    container: DockerContainer

    async def wait_for_exit(self) -> str:
        """Wait for the container to exit, and return a description of how it exited."""
        with _translate_docker_errors():
            code = (await self.container.wait())["StatusCode"]
        with suppress(aiodocker.DockerError):
            if (await self.container.show())["State"]["OOMKilled"]:
                return f"The container ran out of memory and ended with exit code {code}."
        return f"The container ended with exit code {code}."


@dataclass(frozen=True, slots=True)
class ContainerLauncher:
    """Launches one operator's performer container on a Docker engine."""

    docker: aiodocker.Docker
    config: ContainerConfig
    operator: Address

    @asynccontextmanager
    async def launch(self) -> AsyncIterator[Container]:
        """Start a container, and stop and remove it on exit. Raises HandlerError(PERFORMER_UNREACHABLE)."""
        container = None
        try:
            with _translate_docker_errors():
                async with asyncio.timeout(PULL_TIMEOUT_S):
                    if not await _image_exists(self.docker, self.config.image):
                        log.info("the performer's image is pulled", image=self.config.image)
                        await self.docker.images.pull(self.config.image)
                async with asyncio.timeout(ENGINE_TIMEOUT_S):
                    await self.remove_leftover_containers()
                    container = await self.docker.containers.create(self._container_settings())
                    await container.start()
                    address = await self._container_address(container)
            output = asyncio.create_task(_log_output(container))
            try:
                yield Container(address, container)
            finally:
                output.cancel()
                await asyncio.wait({output})
        finally:
            if container is not None:
                await asyncio.shield(_remove_container(container))

    async def remove_leftover_containers(self) -> None:
        """Remove all containers labeled with this operator's address. An agent runs only one container."""
        leftovers = await self.docker.containers.list(
            all=1, filters=f'{{"label": ["{OWNER_LABEL}={self.operator}"]}}'
        )
        for container in leftovers:
            log.warning("a performer of an earlier run is removed", container=container.id[:12])
            await _remove_container(container)

    def _container_settings(self) -> dict[str, Any]:
        config = self.config
        port = f"{self.config.port}/tcp"
        host: dict[str, Any] = {
            "RestartPolicy": {"Name": "no"},
            "Memory": config.memory_mib * MEBIBYTE,
            "MemorySwap": config.memory_mib * MEBIBYTE,
            "PidsLimit": config.processes,
            "ReadonlyRootfs": not config.writable,
            "Tmpfs": {"/tmp": "rw,nosuid,nodev,size=256m"},
            "CapDrop": ["ALL"],
            "SecurityOpt": ["no-new-privileges"],
        }
        if config.network is None:
            host["PortBindings"] = {port: [{"HostIp": LOOPBACK, "HostPort": ""}]}
        else:
            host["NetworkMode"] = config.network
        return {
            "Image": config.image,
            "Hostname": f"avs-performer-{self.operator.hex()[:8]}-{int(time.time())}",
            "Env": [f"{name}={value}" for name, value in config.environment.items()],
            "Labels": {OWNER_LABEL: str(self.operator)},
            "ExposedPorts": {port: {}},
            "HostConfig": host,
        }

    async def _container_address(self, container: DockerContainer) -> str:
        network_settings = (await container.show())["NetworkSettings"]
        if self.config.network is not None:
            # Take the container's only network. The settings may give its ID, while Docker lists it by name.
            (joined,) = network_settings["Networks"].values()
            return f"{joined['IPAddress']}:{self.config.port}"
        bindings = network_settings["Ports"].get(f"{self.config.port}/tcp")
        if not bindings:
            raise HandlerError(Reason.PERFORMER_CRASHED, "The performer's container exited immediately.")
        return f"{LOOPBACK}:{bindings[0]['HostPort']}"


@asynccontextmanager
async def open_docker_engine(config: ContainerConfig, operator: Address) -> AsyncIterator[ContainerLauncher]:
    """Connect to the Docker engine at DOCKER_HOST, or to the local one, and remove this operator's leftover containers.

    Raises ConfigError if the engine is unreachable.
    """
    async with connect() as docker:
        engine = ContainerLauncher(docker, config, operator)
        try:
            with _translate_docker_errors():
                async with asyncio.timeout(ENGINE_TIMEOUT_S):
                    await engine.remove_leftover_containers()
        except HandlerError as error:
            raise invalid_config_error(f"The Docker engine is unreachable: {error.detail}") from error
        yield engine


async def has_image(image: str) -> bool:
    """Return True if the image is present locally.

    Raises ConfigError or HandlerError(PERFORMER_UNREACHABLE) if no Docker engine is available.
    """
    async with connect() as docker:
        with _translate_docker_errors():
            async with asyncio.timeout(ENGINE_TIMEOUT_S):
                return await _image_exists(docker, image)


async def _image_exists(docker: aiodocker.Docker, image: str) -> bool:
    try:
        await docker.images.inspect(image)
    except aiodocker.DockerError as error:
        if error.status != NOT_FOUND:
            raise
        return False
    return True


def connect() -> aiodocker.Docker:
    """Create a Docker client without contacting the engine. Raises ConfigError if no engine is configured."""
    try:
        return aiodocker.Docker()
    except (AssertionError, ValueError) as error:
        # aiodocker raises an AssertionError without a message if it finds no Docker socket.
        message = str(error) or "no Docker socket was found and DOCKER_HOST is not set"
        raise invalid_config_error(f"No Docker engine is available: {message}.") from error


@contextmanager
def _translate_docker_errors() -> Iterator[None]:
    try:
        yield
    except aiodocker.DockerError as error:
        raise HandlerError(
            Reason.PERFORMER_UNREACHABLE,
            truncate(f"The Docker engine returned an error: {error.message}", 300),
        ) from error
    except (aiohttp.ClientError, OSError, TimeoutError) as error:
        raise HandlerError(
            Reason.PERFORMER_UNREACHABLE,
            truncate(f"The Docker engine did not respond: {type(error).__name__} {error}", 300),
        ) from error


async def _remove_container(container: DockerContainer) -> None:
    try:
        async with asyncio.timeout(ENGINE_TIMEOUT_S):
            try:
                with suppress(aiodocker.DockerError):
                    await container.stop(t=STOP_GRACE_S)
            finally:
                await container.delete(force=True, v=True)
    except (aiodocker.DockerError, aiohttp.ClientError, OSError, TimeoutError) as error:
        if not (isinstance(error, aiodocker.DockerError) and error.status == NOT_FOUND):
            log.warning("a performer's container is left behind", container=container.id[:12], why=str(error))


async def _log_output(container: DockerContainer) -> None:
    rest = ""
    with suppress(aiodocker.DockerError, aiohttp.ClientError):
        async for chunk in container.log(stdout=True, stderr=True, follow=True):
            *lines, rest = (rest + chunk).split("\n")
            if len(rest) > MAX_LINE_LENGTH:
                # Keep the tail in the buffer, because it may be the start of a secret that must be redacted.
                part, rest = split_outside_secrets(rest, len(rest) - LOOKAHEAD)
                lines.append(part)
            for line in lines:
                log.info("performer", line=line.rstrip())
                # Yield to the event loop, because one chunk can contain thousands of lines.
                await asyncio.sleep(0)
