"""Fixtures for a Docker engine, the images, and a container network for each test file."""

import os
import subprocess
from collections.abc import AsyncIterator, Iterator

import pytest

# Ryuk, which removes the containers of a killed test, would need an image from a registry.
os.environ["TESTCONTAINERS_RYUK_DISABLED"] = "true"

from containers.engine import BUILD_IMAGES, BUILD_PREVIOUS_IMAGES, IMAGES_BUILT_VARIABLE, engine
from containers.hosts import AGGREGATORS, API_PORT, CHAIN_PORT, HOSTS_TIMEOUT_S, Hosts
from support.nodes.network_driver import NetworkDriver
from support.system_tools import UnavailableError, unavailable

from hourglass.chain.client import EvmChain
from hourglass.localnet.anvil import DEFAULT_CHAIN_ID
from hourglass.operations.network_config import NetworkConfig

NO_HISTORY_EXIT_CODE = 3
"""The exit code of deploy/build-images if the Git history lacks the previous release."""


FIGURE = "measured"
"""The name of a property (`record_property`) that is printed at the end of the run. No test depends on one."""


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for report in terminalreporter.getreports("passed"):
        for name, value in report.user_properties:
            if name == FIGURE:
                terminalreporter.write_line(f"{FIGURE}: {value}")


@pytest.fixture(scope="session", autouse=True)
def docker() -> Iterator[None]:
    """Use the running Docker engine, or start one for the session."""
    try:
        with engine():
            yield
    except UnavailableError as error:
        unavailable(f"needs Docker: {error}")


@pytest.fixture(scope="session")
def images(docker: None) -> None:
    """Build the images with deploy/build-images, unless they were already built for all workers."""
    if IMAGES_BUILT_VARIABLE not in os.environ:
        subprocess.run([BUILD_IMAGES], check=True, stdout=subprocess.DEVNULL)


@pytest.fixture(scope="session")
def previous(images: None) -> str:
    """The tag of the images of the release before this one."""
    done = subprocess.run(BUILD_PREVIOUS_IMAGES, stdout=subprocess.DEVNULL, check=False)
    if done.returncode == NO_HISTORY_EXIT_CODE:
        unavailable("the previous release is not in this copy's history")
    assert done.returncode == 0
    return "previous"


@pytest.fixture(scope="module")
def release(images: None) -> str:
    """The tag of the images on which the network's nodes start."""
    return "latest"


@pytest.fixture(scope="module")
def hosts(release: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    """The container network. Each test must leave all hosts running and connected."""
    with Hosts.start(tmp_path_factory.mktemp("network"), release) as network:
        yield network


@pytest.fixture
async def driver(hosts: Hosts) -> AsyncIterator[NetworkDriver]:
    """A driver that reaches the network through its published ports."""
    assert hosts.written is not None
    deployment = hosts.written.deployment
    settings = {
        "chain": {
            "rpc_url": hosts.url("chain", CHAIN_PORT),
            "chain_id": DEFAULT_CHAIN_ID,
            "state_machine": str(deployment.state_machine),
            # Tests block the event loop while they call Docker, which counts against the requests in flight.
            "request_timeout_s": HOSTS_TIMEOUT_S,
        },
        "aggregators": [hosts.url(name, API_PORT) for name in AGGREGATORS],
        "names": {str(address): name for name, address in hosts.written.operators.items()},
    }
    config = NetworkConfig.model_validate(settings)
    async with EvmChain.connect(config.chain) as chain:
        yield NetworkDriver(chain, config, deployment.admin, hosts.logs, HOSTS_TIMEOUT_S)
