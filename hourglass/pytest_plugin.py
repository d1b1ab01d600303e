"""A pytest fixture that runs a project's own contracts and workflows on a local network.

Enable it with `addopts = "-p hourglass.pytest_plugin"` in pytest's settings. It needs pytest-asyncio.

    async def test_the_feed_gets_a_price(project_network: ProjectNetwork) -> None:
        project_network.http = lambda request: httpx.Response(200, json={"price": 5001})
        await project_network.execute(oracle)
        assert await project_network.chain.until(FEED, "latestAnswer()(int256)") == 5001 * 10**8
"""

from collections.abc import AsyncIterator, Iterator

import pytest
import pytest_asyncio

from hourglass.cli.local.project_network import ProjectNetwork, start_project_network
from hourglass.project.contract_addresses import project_folder
from hourglass.testing.progress import uncaptured

__all__ = ["ProjectNetwork", "project_network", "start_project_network"]


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker that passes options to the fixture."""
    config.addinivalue_line(
        "markers",
        "project_network(operators, secrets, http, schedules): options of the project_network fixture",
    )


@pytest.fixture(autouse=True)
def _show_progress(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let a life's progress and report pass pytest's capture of the output."""
    capture = request.config.pluginmanager.getplugin("capturemanager")
    token = uncaptured.set(uncaptured.get() if capture is None else capture.global_and_fixture_disabled)
    yield
    uncaptured.reset(token)


@pytest_asyncio.fixture
async def project_network(request: pytest.FixtureRequest) -> AsyncIterator[ProjectNetwork]:
    """Start a new local network for the project that contains the test.

    `@pytest.mark.project_network(...)` passes keyword arguments to `start_project_network`.
    """
    marker = request.node.get_closest_marker("project_network")
    options = {} if marker is None else marker.kwargs
    async with start_project_network(project_folder(request.path.parent), **options) as network:
        yield network
