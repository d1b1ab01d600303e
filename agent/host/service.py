"""The program of a host process. It serves the agent's calls until the agent closes the pipe."""

import asyncio
import json
import os
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from functools import cached_property
from importlib import import_module
from pathlib import Path
from typing import Any, NoReturn

from agent.egress.gateway import Gateway
from agent.egress.secret_history import HistorySnapshot, SecretHistory
from agent.host.chain_budget import BudgetedRpc, open_budgeted_rpc
from agent.host.messages import READ_BYTES, HostStart, create_unpacker, encode_error, pack
from hourglass.bus.mirrors import create_mirror_guard, download_from_mirror
from hourglass.chain.endpoints.opening import require_web3
from hourglass.chain.endpoints.urls import is_http
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.releases.index_requests import IndexResponse, index_failure, request_index
from hourglass.runtime.address_guard import AddressGuard
from hourglass.workflow.handler.permissions import Permissions

OOM_SCORE = "900"
"""Makes the kernel end a host after the sandboxed workers, which have 1,000, but before the agent."""


class Service:
    """One author's connections, each opened on first use. The agent calls the public methods."""

    def __init__(self, start: HostStart, send: Callable[..., None]) -> None:
        self._settings = start.settings
        self._send = send
        self._histories: dict[str, SecretHistory] = {}
        self._merge(start.histories)
        self._endpoints = AsyncExitStack()
        self._rpcs: dict[int | None, BudgetedRpc] = {}
        self._index_stacks: dict[int, AsyncExitStack] = {}
        self._index_responses: dict[int, IndexResponse] = {}

    @cached_property
    def _gateway(self) -> Gateway:
        try:
            return Gateway(self._settings.egress, histories=self._histories, on_new_value=self._report_secret)
        except ConfigError:
            raise _unusable_ca_file() from None

    @cached_property
    def _mirror_guard(self) -> AddressGuard:
        egress = self._settings.egress
        try:
            return create_mirror_guard(
                self._settings.private_mirrors, egress.ca_file, egress.allowed_hosts, egress.proxy
            )
        except ConfigError:
            raise _unusable_ca_file() from None

    def _report_secret(self, name: str, value: str) -> None:
        self._send("secret", name, value)

    def _merge(self, histories: dict[str, HistorySnapshot]) -> None:
        for name, snapshot in histories.items():
            self._histories.setdefault(name, SecretHistory(name)).merge(snapshot)

    async def learn_secrets(self, histories: dict[str, HistorySnapshot]) -> None:
        """Also remove the values that another of the author's hosts may send."""
        self._merge(histories)

    async def ping(self) -> None:
        """Show that the host still responds."""

    async def http(self, message: object, hosts: list[str], secrets: list[str], timeout_s: float) -> object:
        """Perform a handler's request, and return the response's status, headers and body."""
        deadline = asyncio.get_running_loop().time() + timeout_s
        response = await self._gateway.perform(message, Permissions(tuple(hosts), tuple(secrets)), deadline)
        return response.status, response.headers, response.body

    async def rpc(self, method: str, parameters: str, other_chain: int | None = None) -> str:
        """Perform an RPC request. The parameters and the result are JSON, whose numbers MessagePack cannot hold."""
        if other_chain not in self._rpcs:
            others = {other.chain_id: other for other in self._settings.other_chains}
            chain = self._settings.chain if other_chain is None else others[other_chain]
            rate = self._settings.chain_reads_per_second
            assert chain is not None, "the agent sends RPC requests only to a host that has endpoints"
            archive = self._settings.archive if other_chain is None else None
            # Opening never suspends, so no other call can open the connection meanwhile.
            self._rpcs[other_chain] = await open_budgeted_rpc(
                chain, rate, self._endpoints, other_chain is not None, archive
            )
        return json.dumps(await self._rpcs[other_chain].request(method, *parse_json(parameters)))

    async def mirror(self, url: str, size: int) -> bytes | None:
        """Download a bundle."""
        return await download_from_mirror(self._mirror_guard, url, size)

    async def open_index(self, handle: int, url: str, accept: str) -> object:
        """Open a response of the package index. The agent always calls `close_index` afterwards."""
        stack = self._index_stacks[handle] = AsyncExitStack()
        request = request_index(url, accept, self._settings.egress.proxy)
        response = self._index_responses[handle] = await stack.enter_async_context(request)
        return response.status, response.content_type, response.url

    async def read_index(self, handle: int) -> bytes:
        """Return the next chunk of an open response."""
        try:
            return await self._index_responses[handle].read()
        except Exception as error:
            raise index_failure(error) from None

    async def close_index(self, handle: int) -> None:
        """Close a response of the package index, if it is open."""
        self._index_responses.pop(handle, None)
        if (stack := self._index_stacks.pop(handle, None)) is not None:
            await stack.aclose()


def _unusable_ca_file() -> RefusedError:
    # The author may read the detail, so it omits the path.
    return RefusedError(Reason.HTTP_UNREACHABLE, "The operator's `egress.ca_file` cannot be used.")


async def _serve(calls_fd: int, replies_fd: int) -> NoReturn:
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader()
    unpacker = create_unpacker()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(calls_fd, "rb", 0))
    replies, _ = await loop.connect_write_pipe(asyncio.Protocol, os.fdopen(replies_fd, "wb", 0))
    running: dict[int, asyncio.Task[None]] = {}
    service: Service | None = None

    def send(*fields: object) -> None:
        replies.write(pack(*fields))

    async def reply(number: int, operation: Callable[..., Awaitable[object]], arguments: list[Any]) -> None:
        try:
            send("result", number, await operation(*arguments))
        except Exception as error:
            send("error", number, encode_error(error))
        finally:
            running.pop(number, None)

    while data := await reader.read(READ_BYTES):
        unpacker.feed(data)
        for message in unpacker:
            if service is None:
                service = Service(_prepare(HostStart.model_validate(*message)), send)
                send("ready", time.process_time())
                continue
            number, name, *arguments = message
            if name != "cancel":
                running[number] = loop.create_task(reply(number, getattr(service, name), arguments))
            elif (task := running.pop(number, None)) is not None:
                task.cancel()
    # An orderly exit would wait for DNS lookups.
    os._exit(0)


def _prepare(start: HostStart) -> HostStart:
    """Finish the imports now. Once the host is ready, its CPU time counts towards the author's share."""
    os.environ.update(start.variables)
    chain = start.settings.chain
    if chain is not None and not all(is_http(endpoint.url) for endpoint in chain.endpoints):
        require_web3("A WebSocket or IPC endpoint")
    return start


def main(calls_fd: int, replies_fd: int) -> None:
    """Serve the calls that arrive on one pipe, and reply on the other."""
    with suppress(OSError):  # some containers mount /proc read-only
        Path("/proc/self/oom_score_adj").write_text(OOM_SCORE, "ascii")
    new_event_loop: Callable[[], asyncio.AbstractEventLoop] = asyncio.new_event_loop
    with suppress(ImportError):  # uvloop has no wheel for some platforms
        new_event_loop = import_module("uvloop").new_event_loop
    new_event_loop().run_until_complete(_serve(calls_fd, replies_fd))
