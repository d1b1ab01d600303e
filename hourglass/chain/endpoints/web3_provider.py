"""RPC requests through web3.py's HTTP, WebSocket and IPC providers, using the caller's middleware and signer.

This is the only module that imports web3, which takes about a second. Nodes and commands load it only for a WebSocket
or IPC endpoint.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp

from hourglass.chain.endpoints.http import ACCESS_DENIED_STATUSES, FIRST_SERVER_ERROR, MAX_RESPONSE_BYTES
from hourglass.chain.endpoints.provider_errors import RESPONSE_TOO_LONG, may_be_caused_by_first_attempt
from hourglass.chain.endpoints.recursion_limit import preserve_recursion_limit
from hourglass.chain.endpoints.rpc import (
    ResponseBudget,
    RpcRefusedError,
    exception_for_rpc_error,
    limit_error,
    require_result,
)
from hourglass.chain.endpoints.urls import IPC_SCHEME, RPC_URL, mask_url, socket_path
from hourglass.chain.transactions.plan import UnsignedTx
from hourglass.common.bounded_json import require_shallow
from hourglass.common.dead_connections import fail_when_dead
from hourglass.errors import ChainError, SignerError
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, BlockNumber, Digest

with preserve_recursion_limit():
    from web3 import AsyncHTTPProvider, AsyncIPCProvider, AsyncWeb3, WebSocketProvider
    from web3._utils.caching.caching_utils import generate_cache_key
    from web3.exceptions import ProviderConnectionError, ReadBufferLimitReached, Web3Exception, Web3RPCError
    from web3.manager import RequestManager
    from web3.middleware import ExtraDataToPOAMiddleware, async_combine_middleware
    from web3.providers.persistent import PersistentConnectionProvider
    from web3.types import RPCEndpoint, RPCRequest, RPCResponse
    from websockets.asyncio.client import connect
    from websockets.exceptions import ConnectionClosed, InvalidStatus, WebSocketException
    from websockets.protocol import State

__all__ = ["AsyncWeb3", "Web3Account", "Web3Requests", "as_json", "open_web3", "subscribe_new_heads"]

TRANSPORT_ERRORS = (
    Web3Exception,
    WebSocketException,
    aiohttp.ClientError,
    OSError,
    TimeoutError,
    ValueError,
    EOFError,
    RecursionError,
)
"""Exceptions that web3.py providers raise when a response is missing or unreadable."""
DEFAULT_MIDDLEWARE = tuple(middleware for middleware, _ in RequestManager.get_default_middleware())
"""web3.py's default middleware, which this module skips. That middleware requests the chain ID with every
call, and rejects blocks of proof-of-authority chains.
"""
MESSAGE_TOO_BIG_CODE = 1009
"""The WebSocket close code for a message that exceeds the size limit (RFC 6455, 7.4.1)."""
PING_S = 20.0
"""WebSocket ping interval and timeout. Only pings detect that an idle connection has died without closing."""
SILENT_LOGGER = logging.getLogger(f"{__name__}.unheard")
"""A silent logger that replaces the libraries' loggers, which would log URLs and headers containing API keys."""
SILENT_LOGGER.addHandler(logging.NullHandler())
SILENT_LOGGER.propagate = False


@dataclass(slots=True)
class Web3Requests:
    """Adapts an AsyncWeb3 instance to the `RpcConnection` interface. Connects or reconnects on demand."""

    w3: AsyncWeb3[Any]
    timeout_s: float
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """HTTP headers for the endpoint. They may contain secrets."""
    budget: ResponseBudget | None = None
    """The rate limit for response bytes. A response is counted after parsing, because web3.py parses data as it
    arrives.
    """
    _connect_lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    _retry_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def url(self) -> str:
        """The provider's URL."""
        provider = self.w3.provider
        socket = getattr(provider, "ipc_path", "web3")
        return str(getattr(provider, "endpoint_uri", None) or f"{IPC_SCHEME}{socket}")

    @property
    def manager(self) -> RequestManager:
        """A request manager that applies only the caller's custom middleware."""
        own = [entry for entry in self.w3.middleware_onion.middleware if entry[0] not in DEFAULT_MIDDLEWARE]
        manager = RequestManager(self.w3, self.w3.provider, own)
        manager.logger = self.w3.manager.logger
        return manager

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result as plain JSON, whatever types the middleware returned.

        Raises ChainError if the endpoint is unreachable or rate-limited, and RpcRefusedError for a JSON-RPC error.
        """
        match method, parameters:
            case "eth_getLogs", ({"address": str(address)} as query,):
                # web3.py's middleware takes only lists of addresses here.
                parameters = (query | {"address": [address]},)
            case _:
                pass
        try:
            async with asyncio.timeout(self.timeout_s):
                result = as_json(await self._send_with_retry(RPCEndpoint(method), list(parameters)))
            await self._charge(result)
            return require_result(method, result)
        except Web3RPCError as error:
            await self._charge(error.rpc_response)
            refusal = (error.rpc_response or {}).get("error")
            if self._is_closed or not isinstance(refusal, Mapping):
                raise self._unreachable_error(method, error) from None
            raise exception_for_rpc_error(self.url, method, refusal, self.headers) from None
        except TRANSPORT_ERRORS as error:
            if _is_response_too_large(error):
                if self.budget is not None:
                    # The request was sent twice.
                    await self.budget.charge(2 * self.budget.max_bytes)
                detail = f"{RESPONSE_TOO_LONG} {_max_response_bytes(self.budget)} bytes"
                raise RpcRefusedError({"message": detail}) from None
            if _is_request_error(error):
                raise RpcRefusedError({"message": _describe_error(error)}) from None
            raise self._unreachable_error(method, error) from None

    async def _charge(self, response: object) -> None:
        if self.budget is not None:
            await self.budget.charge(len(repr(response)))

    async def _send_with_retry(self, method: RPCEndpoint, parameters: list[Any]) -> Any:
        """Send a request, and retry if the connection was lost. Every request is safe to repeat.

        An error response that arrives early can also make web3.py close the connection. All pending requests then fail
        with that same error.
        """
        try:
            return await self._send(method, parameters)
        except TRANSPORT_ERRORS as error:
            if not self._is_closed:
                raise
            if not _is_response_too_large(error):
                return await self._repeat(method, parameters)
        # An oversized response fails all pending requests. Retry them one at a time, so only the oversized one fails
        # again.
        async with self._retry_lock:
            return await self._repeat(method, parameters)

    async def _repeat(self, method: RPCEndpoint, parameters: list[Any]) -> Any:
        try:
            return await self._send(method, parameters)
        except Web3RPCError as error:
            if may_be_caused_by_first_attempt(method, str(error.rpc_response)):
                raise ConnectionError("The connection was lost before the first response.") from None
            raise

    async def _send(self, method: RPCEndpoint, parameters: list[Any]) -> Any:
        # web3.py parses responses itself, without a limit on their depth.
        try:
            result = await self._send_through_manager(method, parameters)
        except Web3RPCError as error:
            require_shallow(error.rpc_response)
            raise
        require_shallow(result)
        return result

    async def _send_through_manager(self, method: RPCEndpoint, parameters: list[Any]) -> Any:
        manager = self.manager
        if not self.w3.provider.has_persistent_connection:
            return await manager.coro_request(method, parameters)
        async with self._connect_lock:
            if self._is_closed:
                await self.close()
                await self.w3.provider.connect()
        return await manager.socket_request(method, parameters)

    async def close(self) -> None:
        """Close the connection. The next request reconnects."""
        # web3.py swallows a cancellation while it disconnects, also one that was meant for the caller.
        await asyncio.shield(self._disconnect())

    async def _disconnect(self) -> None:
        try:
            await self.w3.provider.disconnect()
        except TRANSPORT_ERRORS:
            # The listener's exception is raised once here, and would keep the socket open.
            await self.w3.provider.disconnect()

    @property
    def _is_closed(self) -> bool:
        """True if the persistent connection is closed. web3.py has no public way to check this without a request."""
        if not self.w3.provider.has_persistent_connection:
            return False
        listener = self.w3.provider._message_listener_task
        return listener is None or listener.done()

    def _unreachable_error(self, method: str, error: Exception) -> ChainError:
        # The error is not chained, because provider errors contain the full URL and possibly an API key.
        description = _describe_error(error)
        detail = f"{mask_url(self.url)}: {description} on {method}."
        status = int(description.removeprefix("HTTP ")) if description.startswith("HTTP ") else None
        retry_after = (getattr(error, "headers", None) or {}).get("Retry-After", "")
        return limit_error(status, "", detail, retry_after) or ChainError(Reason.CHAIN_UNREACHABLE, detail)


def _max_response_bytes(budget: ResponseBudget | None) -> int:
    return MAX_RESPONSE_BYTES if budget is None else budget.max_bytes


def as_json(result: Any) -> Any:
    """Convert web3.py result types (custom mappings, bytes and integers) back to plain JSON-RPC values."""
    match result:
        case bool() | str() | None:
            return result
        case int():
            return hex(result)
        case bytes():
            return "0x" + bytes(result).hex()
        case Mapping():
            return {str(name): as_json(value) for name, value in result.items()}
        case list() | tuple():
            return [as_json(item) for item in result]
        case _:
            return result


def _is_response_too_large(error: Exception) -> bool:
    if isinstance(error, ConnectionClosed):
        return error.sent is not None and error.sent.code == MESSAGE_TOO_BIG_CODE
    return isinstance(error, ReadBufferLimitReached)


def _is_request_error(error: Exception) -> bool:
    """Return True if the HTTP status rejects this specific request.

    web3.py discards the accompanying JSON-RPC error.
    """
    return (
        isinstance(error, aiohttp.ClientResponseError)
        and error.status < FIRST_SERVER_ERROR
        and error.status not in ACCESS_DENIED_STATUSES
    )


def _describe_error(error: Exception) -> str:
    """Describe an error by its HTTP status or type name, without secrets. Connection errors are unwrapped first."""
    cause = error.__cause__ if isinstance(error, ProviderConnectionError) else error
    match cause:
        case InvalidStatus():
            return f"HTTP {cause.response.status_code}"
        case aiohttp.ClientResponseError():
            return f"HTTP {cause.status}"
        case _:
            return type(cause or error).__name__


class _NoOpLock:
    """A no-op replacement for the lock that web3.py shares between all HTTP providers in a process.

    A request that is cancelled while waiting for that lock leaves it locked, which blocks all later requests. The lock
    is unnecessary here, because only the event loop's thread accesses the data that it guards.
    """

    def acquire(self) -> bool:
        """Return True immediately, without locking."""
        return True

    def release(self) -> None:
        """Do nothing, because the lock is never held."""

    def locked(self) -> bool:
        """Return False, because the lock is never held."""
        return False


@asynccontextmanager
async def open_web3(rpc: str | AsyncWeb3[Any], timeout_s: float) -> AsyncIterator[Web3Requests]:
    """Open an endpoint from a URL or from the caller's AsyncWeb3. Connections opened here are closed on exit.

    Raises ConfigError(INVALID_CONFIG) for an unsupported URL.
    """
    w3 = rpc if isinstance(rpc, AsyncWeb3) else AsyncWeb3(_provider_for(rpc, timeout_s))
    if isinstance(w3.provider, AsyncHTTPProvider):
        w3.provider._request_session_manager._lock = _NoOpLock()  # type: ignore[assignment]
    requests = Web3Requests(w3, timeout_s)
    is_ours = w3 is not rpc or requests._is_closed
    try:
        yield requests
    finally:
        if is_ours:
            await requests.close()


@asynccontextmanager
async def open_without_middleware(
    url: str, timeout_s: float, headers: Mapping[str, str], budget: ResponseBudget | None = None
) -> AsyncIterator[Web3Requests]:
    """Open a WebSocket or IPC endpoint without any middleware, and close it on exit."""
    w3 = AsyncWeb3(_provider_for(url, timeout_s, headers, budget), middleware=[])
    w3.manager.logger = SILENT_LOGGER
    requests = Web3Requests(w3, timeout_s, headers, budget)
    try:
        yield requests
    finally:
        await requests.close()


async def subscribe_new_heads(
    url: str, timeout_s: float, headers: Mapping[str, str] | None = None
) -> AsyncGenerator[BlockNumber]:
    """Subscribe to `newHeads` and yield each new block number. Raises ChainError if the subscription fails.

    The subscription uses its own connection. It therefore survives when an ordinary request breaks the main connection.
    """
    async with open_without_middleware(url, timeout_s, headers or {}) as requests:
        w3 = requests.w3
        w3.middleware_onion.add(ExtraDataToPOAMiddleware)
        try:
            async with asyncio.timeout(timeout_s):
                await w3.provider.connect()
                await w3.eth.subscribe("newHeads")
            async for notification in w3.socket.process_subscriptions():
                # web3.py leaves the number in hexadecimal if it does not recognize enough of the header's fields.
                yield BlockNumber(int(as_json(notification["result"]["number"]), 16))
        except (*TRANSPORT_ERRORS, LookupError, TypeError) as error:
            detail = f"{mask_url(url)}: {_describe_error(error)} on eth_subscribe."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from None


class _EventDrivenProvider(PersistentConnectionProvider):
    """A provider that sleeps until data arrives, and keeps nothing of a request that was cancelled or timed out.

    web3.py's own providers busy-wait, which occupies a full CPU core. They also keep the latest 500 abandoned requests
    and their responses, whatever their size.
    """

    logger = SILENT_LOGGER

    def __init__(self, *args: Any, budget: ResponseBudget | None, **settings: Any) -> None:
        super().__init__(*args, **settings)
        self._budget = budget
        self._arrival = asyncio.Event()
        self._awaited: set[str] = set()
        """The cache keys of the requests whose callers are still waiting."""

    async def send_request(self, method: RPCEndpoint, params: Any) -> RPCRequest:
        """Send a request. It is recorded first, because its response may arrive before this method returns."""
        request = self.form_request(method, params)
        self._awaited.add(key := generate_cache_key(request["id"]))
        try:
            await self.socket_send(self.encode_rpc_dict(request))
        except BaseException:
            self._abandon(key)
            raise
        return request

    def _abandon(self, key: str) -> None:
        self._awaited.discard(key)
        self._request_processor._request_information_cache.pop(key)
        self._request_processor._request_response_cache.pop(key)

    def _is_abandoned(self, response: object) -> bool:
        request_id = response.get("id") if isinstance(response, dict) else None
        return request_id is not None and generate_cache_key(request_id) not in self._awaited

    async def _provider_specific_socket_reader(self) -> RPCResponse:
        try:
            while self._is_abandoned(response := await super()._provider_specific_socket_reader()):
                await (asyncio.sleep(0) if self._budget is None else self._budget.charge(len(repr(response))))
            return response
        finally:
            # web3.py stores the response or the error before any other task runs.
            self._arrival.set()
            self._arrival = asyncio.Event()

    def _raise_stray_errors_from_cache(self) -> None:
        """Close the connection only for an error that names no request.

        web3.py records a request after sending it, so it would also take a fast error response for a stray one.
        """
        responses = self._request_processor._request_response_cache._data.values()
        if any(isinstance(response, dict) and response.get("id") is None for response in responses):
            super()._raise_stray_errors_from_cache()

    async def _get_response_for_request_id(
        self,
        request_id: Any,
        timeout: float | None = None,  # noqa: ASYNC109  # matches web3.py's signature
    ) -> RPCResponse:
        responses = self._request_processor._request_response_cache
        key = generate_cache_key(request_id)
        try:
            while key not in responses:
                self._handle_listener_task_exceptions()
                if self._message_listener_task is None or self._message_listener_task.done():
                    raise ProviderConnectionError("The connection was closed.")
                await self._arrival.wait()
            self._awaited.discard(key)
            return await super()._get_response_for_request_id(request_id, timeout)
        except BaseException:
            self._abandon(key)
            raise


class _WebSocket(_EventDrivenProvider, WebSocketProvider):
    """Connects as web3.py 8 does. Version 7 would use websockets' legacy client, with other options and errors."""

    async def _provider_specific_connect(self) -> None:
        self._ws = await connect(self.endpoint_uri, **self.websocket_kwargs)

    async def socket_recv(self) -> RPCResponse:
        """Receive a message. Before the first, the connection is new, and a request may take its whole timeout."""
        response = await super().socket_recv()
        if self._ws is not None:
            fail_when_dead(self._ws.transport.get_extra_info("socket"))
        return response

    async def _provider_specific_disconnect(self) -> None:
        if self._ws is not None and self._ws.state is State.OPEN:
            await self._ws.close()
            self._ws = None


class _Ipc(_EventDrivenProvider, AsyncIPCProvider):
    pass


def _provider_for(
    url: str, timeout_s: float, headers: Mapping[str, str] | None = None, budget: ResponseBudget | None = None
) -> Any:
    persistent: dict[str, Any] = {"request_timeout": timeout_s, "max_connection_retries": 1, "budget": budget}
    if url.startswith(("http://", "https://")):
        return AsyncHTTPProvider(RPC_URL.require(url, "RPC"), {"timeout": aiohttp.ClientTimeout(timeout_s)})
    if url.startswith(("ws://", "wss://")):
        connection = {
            "max_size": _max_response_bytes(budget),
            "additional_headers": headers,
            "ping_interval": PING_S,
            "ping_timeout": PING_S,
            "logger": SILENT_LOGGER,
        }
        return _WebSocket(RPC_URL.require(url, "RPC endpoint"), connection, **persistent)
    if (socket := socket_path(url)) is not None:
        return _Ipc(socket, _max_response_bytes(budget), **persistent)
    raise invalid_config_error(
        f"{mask_url(url)} is not a valid endpoint. Use an http, https, ws or wss URL, or the path of an IPC socket."
    )


@dataclass(frozen=True, slots=True)
class Web3Account:
    """An account whose transactions are signed by AsyncWeb3's middleware or by the node that holds the key."""

    address: Address
    requests: Web3Requests

    def sign(self, digest: Digest) -> bytes:
        """Always raise SignerError(SIGNER_REFUSED), because this account signs only transactions."""
        raise SignerError(Reason.SIGNER_REFUSED, f"web3.py signs only transactions for {self.address}.")

    async def sign_transaction(self, transaction: UnsignedTx) -> bytes:
        """Sign a transaction without sending it, and return the raw transaction.

        Raises SignerError with reason SIGNER_REFUSED, SIGNER_UNREACHABLE or SIGNER_FALSE.
        """
        from hourglass.chain.transactions.signature_checks import recover_sender, transaction_fields

        fields = transaction_fields(transaction)
        numbers = {name: hex(value) for name, value in fields.items() if isinstance(value, int)}
        request = fields | numbers | {"from": str(self.address), "data": "0x" + transaction.data.hex()}
        del request["accessList"]
        try:
            # Intercept the signed transaction at the end of the caller's middleware stack, before it is sent.
            middleware: Any = self.requests.manager.middleware_onion.as_tuple_of_middleware()
            signed = await async_combine_middleware(middleware, self.requests.w3, self._intercept_transaction)
            response = await signed(RPCEndpoint("eth_sendTransaction"), [request])
            raw = bytes.fromhex(str(response["result"]).removeprefix("0x"))
            if recover_sender(raw, transaction) != self.address:
                raise ValueError("the transaction was signed by another account")
        except RpcRefusedError as error:
            raise SignerError(
                Reason.SIGNER_REFUSED,
                f"Neither the web3.py middleware nor the RPC node can sign for {self.address}: {error}",
            ) from None
        except ChainError as error:
            raise SignerError(Reason.SIGNER_UNREACHABLE, error.detail) from error
        except (Web3Exception, ValueError) as error:
            raise SignerError(
                Reason.SIGNER_FALSE, f"web3.py failed to sign a transaction for {self.address}: {error}"
            ) from error
        return raw

    async def _intercept_transaction(self, method: RPCEndpoint, parameters: Any) -> RPCResponse:
        if method == "eth_sendRawTransaction":
            signed = parameters[0]
        elif method == "eth_sendTransaction":
            response = await self.requests.request("eth_signTransaction", as_json(parameters[0]))
            signed = response["raw"] if isinstance(response, dict) else response
        else:
            return {"jsonrpc": "2.0", "id": 0, "result": await self.requests.request(method, *parameters)}
        return {"jsonrpc": "2.0", "id": 0, "result": signed}
