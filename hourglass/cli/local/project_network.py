"""Runs a project's contracts and workflows on a local network, for the project's own tests."""

import asyncio
import logging
import warnings
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

import httpx
from aiohttp import web

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import create_silent_payer
from hourglass.cli.local.declared_schedules import start_declared_schedules
from hourglass.cli.local.handler_access import with_access, with_sandbox
from hourglass.cli.local.plan import SCHEDULE_DEPOSIT_ETHER, network_plan
from hourglass.cli.local.project import LocalProject
from hourglass.client.execution import Execution
from hourglass.localnet.conventions import MAX_OPERATORS
from hourglass.localnet.default_stakes import required_stake_of
from hourglass.localnet.local_network import POLL_INTERVAL_S, LocalNetwork, start_local
from hourglass.localnet.project.fixed_addresses import compile_if_changed, deploy_at_known_addresses
from hourglass.operations.connection import Connection
from hourglass.operations.project.settings import load_project
from hourglass.operations.starting import start_own_workflow
from hourglass.project.workflow_files import load_workflow
from hourglass.records.sources import Sources
from hourglass.runtime.local_server import serve_locally
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.testing.mock_http import MockHttp
from hourglass.testing.story import LocalChain
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.durations import whole_seconds

logger = logging.getLogger(__name__)
FRAMING_HEADERS = ("content-length", "transfer-encoding", "connection")


@dataclass(slots=True)
class ProjectNetwork:
    """A running local network with a project's contracts deployed and its workflows registered.

    Attributes:
        chain: Sends transactions to the project's contracts and reads them. Its first account is the creator.
            `chain.feeds` has the addresses of the declared feeds.
        http: Mocks every host that the workflows declare, as in `memory_network`. Assign it at any time.
        nodes: The processes and their logs: `nodes.logs()`.
    """

    chain: LocalChain
    http: MockHttp | None
    nodes: LocalNetwork
    _connection: Connection

    async def execute(self, workflow: Workflow, payload: bytes = b"") -> Execution:
        """Start an execution as the workflow's creator.

        Args:
            workflow: One of the workflows in `hourglass.yaml`.
            payload: The execution's input, which handlers read as `ctx.payload`.

        Returns:
            A handle whose `result(phase)` waits for a phase's result.

        Raises:
            ConfigError: The project has no such workflow.
        """
        if (execution_id := await start_own_workflow(self._connection, workflow.name, payload)) is None:
            raise unknown_name_error(f"Workflow {workflow.name!r} is not in `workflows` of hourglass.yaml.")
        return Execution(execution_id, workflow, self._connection)

    async def advance(self, duration: int | str | timedelta) -> None:
        """Move the chain's clock forward.

        Args:
            duration: Seconds, a `timedelta`, or text such as "1d".
        """
        await self.nodes.anvil.increase_time(whole_seconds(duration))


@asynccontextmanager
async def start_project_network(
    folder: Path,
    *,
    operators: int = 3,
    secrets: Mapping[str, str] | None = None,
    http: MockHttp | None = None,
    schedules: bool = False,
) -> AsyncIterator[ProjectNetwork]:
    """Run a project on anvil, with real agents and an aggregator, for the duration of an `async with` block.

    Changed contracts are compiled first. They are deployed at the addresses that `contract_address` returns, and then
    `prepare` in `story.py` runs. The declared `feeds` are deployed and connected. Handlers run in other processes, so
    `monkeypatch` does not affect them.

    Args:
        folder: The folder that contains `hourglass.yaml`.
        operators: The number of operators, at most 25.
        secrets: The values of the workflows' secrets, by name.
        http: The initial mock of the workflows' hosts. No `ctx.http` request leaves this machine.
        schedules: Whether to create the workflows' schedules. A timed schedule starts one execution immediately.

    Yields:
        The running network.

    Raises:
        ConfigError: The project does not compile, deploy or load, or an argument is invalid.
    """
    if not 1 <= operators <= MAX_OPERATORS:
        raise invalid_config_error(
            f"`operators` is {operators}, but a local network has 1 to {MAX_OPERATORS}."
        )
    settings = load_project(folder)
    project = LocalProject(folder, lambda _: None)
    await asyncio.to_thread(compile_if_changed, folder)
    workflows = [load_workflow(spec) for spec in project.specs]
    running: ProjectNetwork | None = None

    async def prepare(nodes: LocalNetwork) -> None:
        await deploy_at_known_addresses(folder, nodes.anvil, nodes.deployment)
        await project.run_story_hook("prepare", nodes)

    async with AsyncExitStack() as stack:
        url = await stack.enter_async_context(serve_mock(lambda: http if running is None else running.http))
        mocks = {host: url for workflow in workflows for host in workflow.hosts}
        declared = [workflow.permissions for workflow in workflows]
        plan = network_plan(
            url, project.specs, operators, {}, required_stake=required_stake_of(workflows, settings)
        )
        plan = with_access(plan, declared, settings.dev, secrets or {}, mocks)
        if settings.dev.sandbox:
            plan = await with_sandbox(plan, folder, warnings.warn)
        nodes = await stack.enter_async_context(start_local(plan, prepare=prepare))
        config = load_network(nodes.network_file)
        chain = await stack.enter_async_context(EvmChain.connect(config.chain))
        payer = create_silent_payer(nodes.deployment.admin, chain, config)
        for workflow in workflows:
            if schedules and workflow.runs_by_itself:
                await start_declared_schedules(config, workflow, SCHEDULE_DEPOSIT_ETHER, project)
            else:
                await project.register(payer, workflow)
        sources = Sources(
            config.aggregators, "", {str(address): name for address, name in config.names.items()}
        )
        connection = Connection.of_payer(payer, POLL_INTERVAL_S, sources)
        local = replace(LocalChain.from_anvil(nodes.anvil, print), feeds=project.feeds)
        running = ProjectNetwork(local, http, nodes, connection)
        yield running


@asynccontextmanager
async def serve_mock(current_mock: Callable[[], MockHttp | None]) -> AsyncIterator[str]:
    """Run a local HTTP server that forwards requests to a mock, and yield the server's URL.

    `current_mock` is called for each request to get the mock. The URL that the mock sees is built from the request's
    `Host` header.
    """

    async def respond(request: web.Request) -> web.Response:
        if (mock := current_mock()) is None:
            logger.warning("A handler requested %s, but `http` is not set", request.host)
            return web.Response(status=501, text=f"Set `http` to mock {request.host}.")
        transport = mock if isinstance(mock, httpx.AsyncBaseTransport) else httpx.MockTransport(mock)
        url = f"https://{request.host}{request.raw_path}"
        body = await request.read()
        # aiohttp logs the traceback of a mock that raises, and responds with 500.
        response = await transport.handle_async_request(
            httpx.Request(request.method, url, headers=request.raw_headers, content=body)
        )
        assert isinstance(response.stream, httpx.AsyncByteStream)
        content = b"".join([chunk async for chunk in response.stream])
        await response.aclose()
        headers = [pair for pair in response.headers.multi_items() if pair[0] not in FRAMING_HEADERS]
        return web.Response(status=response.status_code, headers=headers, body=content)

    application = web.Application()
    application.router.add_route("*", "/{path:.*}", respond)
    async with serve_locally(application, shutdown_timeout_s=0.1) as url:
        yield url
