"""Sends one author's network requests to that author's host process."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any
from weakref import WeakSet

from agent.egress.request_log import RequestLog
from agent.egress.requests import Response
from agent.egress.secret_history import HistorySnapshot, SecretHistory
from agent.egress.secrets import bind_secrets, refresh_secrets
from agent.host.messages import HostSettings, HostStart
from agent.host.supervisor import Supervisor, host_limits
from agent.sandbox.quota import Quota
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ChainError, RefusedError, ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.index_requests import IndexResponse
from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.secrets.files import build_client_tls_context, read_secret_variable
from hourglass.secrets.known import KNOWN, KnownSecrets
from hourglass.workflow.handler.permissions import Permissions

TIMEOUT_GRACE_S = 1.0
"""Extra time for a host to report a timeout itself. Its report names the server."""
RPC_ITEM_COST_S = 1.5e-6
"""CPU seconds charged for each item of an RPC result. The caller converts the items, and may not be metered. Decoding
10,000 events with 90,000 items takes about 0.12 s.
"""


@dataclass(slots=True, eq=False)
class SharedHistories:
    """The histories of one author's secrets, and the hosts that use them.

    After a change of settings, the earlier host finishes its calls beside the new one. A server may repeat to either
    what the other has sent.
    """

    by_name: dict[str, SecretHistory] = field(default_factory=dict)
    supervisors: WeakSet[Supervisor] = field(default_factory=WeakSet)

    def snapshot(self) -> dict[str, HistorySnapshot]:
        """Return the histories in a form that a host can merge."""
        return {name: history.snapshot() for name, history in self.by_name.items()}


class Host:
    """One author's HTTP gateway, RPC connection and downloads. Call `aclose` to stop its process.

    The agent reads the author's secrets too, because it searches results and logs for them. The agent also keeps their
    earlier values, so that a host's restart forgets none.

    Args:
        settings: What the host may connect to.
        name: Identifies the author in the log.
        account: Pays for the agent's work on the host's replies. Default: a new one with `egress.cpu_share`.
        known: The registry against which the author's results and errors are checked. The secrets are added to it.
        histories: The histories of the author's secrets, shared with the hosts of earlier settings.

    Raises:
        ConfigError: `egress.ca_file` is unusable.
    """

    def __init__(
        self,
        settings: HostSettings,
        name: str = "local workflows",
        account: Quota | None = None,
        known: KnownSecrets = KNOWN,
        histories: SharedHistories | None = None,
    ) -> None:
        egress = settings.egress
        if egress.ca_file is not None:
            build_client_tls_context(egress.ca_file, None, None)
        self._settings = settings
        self.known = known
        self._histories = histories or SharedHistories()
        self._account = account or Quota(event_loop=CpuBudget(egress.cpu_share))
        self.supervisor = Supervisor(name, self._describe, host_limits(egress), self._account, self._remember)
        self._histories.supervisors.add(self.supervisor)
        self.secrets = bind_secrets(egress.secrets, known, self._histories.by_name, self._share_secrets)
        refresh_secrets(self.secrets.values())
        self._share_secrets()  # an unchanged value may have new hosts or encodings
        self._handles = count()
        self._request_log = RequestLog(name)

    def _describe(self) -> HostStart:
        chains = self._settings.chain, self._settings.archive, *self._settings.other_chains
        headers = [endpoint.headers for chain in chains if chain is not None for endpoint in chain.endpoints]
        return HostStart(
            settings=self._settings,
            histories=self._histories.snapshot(),
            variables={
                source.env: read_secret_variable(source.env) for source in headers if source and source.env
            },
        )

    def _remember(self, name: str, value: str) -> None:
        self.secrets[name].admit(value)

    def _share_secrets(self, *_: str) -> None:
        for other in self._histories.supervisors:
            if other is not self.supervisor:
                other.notify("learn_secrets", self._histories.snapshot())

    def prepare(self) -> None:
        """Start the process in the background, so that the first request need not wait for it."""
        self.supervisor.start()

    async def aclose(self) -> None:
        """Stop the process. The requests in flight and all later ones fail."""
        await self.supervisor.close()
        self._request_log.flush()

    async def perform(self, message: object, permissions: Permissions, deadline: float) -> Response:
        """Perform a handler's request as `Gateway.perform` does, and log it. Raises RefusedError."""
        clock = asyncio.get_running_loop().time
        began = clock()
        result: Response | Reason | None = None
        try:
            result = await self._perform(message, permissions, deadline)
            return result
        except RefusedError as error:
            result = error.reason
            raise
        finally:
            self._request_log.record(message, permissions, result, clock() - began)

    async def _perform(self, message: object, permissions: Permissions, deadline: float) -> Response:
        clock = asyncio.get_running_loop().time
        timeout_s = min(self._settings.egress.timeout_s, max(0.0, deadline - clock()))
        ends = clock() + timeout_s
        try:
            async with asyncio.timeout_at(ends + TIMEOUT_GRACE_S), self.supervisor.use() as host:
                status, headers, body = await host.call(
                    "http", message, permissions.hosts, permissions.secrets, ends - clock()
                )
        except TimeoutError:
            raise RefusedError(Reason.HTTP_TIMED_OUT, f"The request took over {timeout_s:.3g} s.") from None
        return Response(status, tuple(map(tuple, headers)), body)

    async def request_rpc(self, method: str, *parameters: Any, other_chain: int | None = None) -> Any:
        """Send a JSON-RPC request within the creator's budget. Raises the same errors as `RpcConnection.request`."""
        try:
            async with self.supervisor.use() as host:
                result: str = await host.call("rpc", method, json.dumps(parameters), other_chain)
            self._account.event_loop.charge(RPC_ITEM_COST_S * result.count(","))
            return parse_json(result)
        except RefusedError as error:
            raise ChainError(Reason.CHAIN_UNREACHABLE, error.detail) from None
        except (TimeoutError, RecursionError) as error:
            raise ChainError(Reason.CHAIN_UNREACHABLE, f"{type(error).__name__} on {method}.") from None

    async def download_from_mirror(self, url: str, size: int) -> bytes | None:
        """Return a mirror's response body, or None for status 404. Raises RefusedError or TimeoutError."""
        async with self.supervisor.use() as host:
            body: bytes | None = await host.call("mirror", url, size)
            return body

    @asynccontextmanager
    async def request_index(self, url: str, accept: str) -> AsyncIterator[IndexResponse]:
        """Open a response of the package index. Raises ReleaseError(INDEX_UNREACHABLE), also for a failed read."""
        handle = next(self._handles)
        try:
            async with self.supervisor.use() as host:
                try:
                    status, content_type, location = await host.call("open_index", handle, url, accept)
                    yield IndexResponse(
                        status, content_type, location, partial(host.call, "read_index", handle)
                    )
                finally:
                    host.notify("close_index", handle)
        except RefusedError as error:
            raise ReleaseError(Reason.INDEX_UNREACHABLE, error.detail) from None


@dataclass(frozen=True, slots=True)
class HostedRpc:
    """An `RpcConnection` through a creator's current host, which is replaced when the creator's settings change."""

    url: str
    current_host: Callable[[], Host]
    other_chain: int | None = None
    """The chain's ID, or None for the source chain."""

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        return await self.current_host().request_rpc(method, *parameters, other_chain=self.other_chain)
