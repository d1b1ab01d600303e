"""Requests through web3.py: its HTTP, WebSocket and IPC providers, with the caller's middleware and signer.

The only file that imports web3, which takes a second: nodes and commands load it only for a WebSocket or IPC endpoint.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp

from hourglass.chain.endpoints.http import FIRST_OF_SERVERS, MAX_ANSWER_BYTES, WHO_ASKS
from hourglass.chain.endpoints.provider_errors import TOO_MANY_REQUESTS
from hourglass.chain.endpoints.recursion_limit import recursion_limit_kept
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError, answered, refusal_of, seconds_in
from hourglass.chain.endpoints.urls import IPC_SCHEME, masked, socket_path
from hourglass.chain.transactions.plan import Transaction
from hourglass.errors import ChainError, ConfigError, SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, Digest

with recursion_limit_kept():
    from web3 import AsyncHTTPProvider, AsyncIPCProvider, AsyncWeb3, WebSocketProvider
    from web3._utils.caching.caching_utils import generate_cache_key
    from web3.exceptions import ProviderConnectionError, ReadBufferLimitReached, Web3Exception, Web3RPCError
    from web3.manager import RequestManager
    from web3.middleware import ExtraDataToPOAMiddleware, async_combine_middleware
    from web3.providers.persistent import PersistentConnectionProvider
    from web3.types import RPCEndpoint, RPCResponse
    from websockets.exceptions import ConnectionClosed, InvalidStatus, WebSocketException

__all__ = ["AsyncWeb3", "Web3Account", "Web3Requests", "as_json", "new_heads", "open_web3"]

LOST = (
    Web3Exception,
    WebSocketException,
    aiohttp.ClientError,
    OSError,
    TimeoutError,
    ValueError,
    EOFError,
    RecursionError,
)
"""Exceptions of providers without an answer, or with an unreadable one."""
DEFAULT_MIDDLEWARE = tuple(one for one, _ in RequestManager.get_default_middleware())
"""web3.py's own. It requests the chain's id with every call, and refuses the blocks of proof-of-authority chains."""
TOO_LONG = 1009
"""WebSocket's code for a message above the limit (RFC 6455, 7.4.1)."""
PING_S = 20.0
"""Interval of pings, and the time limit for their answers: only pings reveal a connection that died without being
closed."""
UNHEARD = logging.getLogger(f"{__name__}.unheard")
"""Replaces the libraries' own loggers, which write whole URLs and headers, keys included."""
UNHEARD.addHandler(logging.NullHandler())
UNHEARD.propagate = False


@dataclass(slots=True)
class Web3Requests:
    """One AsyncWeb3 as an endpoint. The next request opens a connection that is missing or lost."""

    w3: AsyncWeb3[Any]
    timeout_s: float
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """Secret headers for the endpoint."""
    _opening: asyncio.Lock = field(default_factory=asyncio.Lock)
    _alone: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def url(self) -> str:
        """The provider's URL."""
        provider = self.w3.provider
        socket = getattr(provider, "ipc_path", "web3")
        return str(getattr(provider, "endpoint_uri", None) or f"{IPC_SCHEME}{socket}")

    @property
    def manager(self) -> RequestManager:
        """Sends requests through the caller's own middleware only."""
        own = [one for one in self.w3.middleware_onion.middleware if one[0] not in DEFAULT_MIDDLEWARE]
        manager = RequestManager(self.w3, self.w3.provider, own)
        manager.logger = self.w3.manager.logger
        return manager

    async def request(self, method: str, *parameters: Any) -> Any:
        """The result as plain JSON, whatever types the middleware returned.

        Raises ChainError(CHAIN_UNREACHABLE), or RpcRefusedError with the endpoint's error.
        """
        match method, parameters:
            case "eth_getLogs", ({"address": str(address)} as query,):
                # web3.py's middleware takes only lists of addresses here.
                parameters = (query | {"address": [address]},)
            case _:
                pass
        try:
            async with asyncio.timeout(self.timeout_s):
                found = as_json(await self._answer_or_again(RPCEndpoint(method), list(parameters)))
            return answered(method, found)
        except Web3RPCError as error:
            refusal = (error.rpc_response or {}).get("error")
            if self._is_closed or not isinstance(refusal, Mapping):
                raise self._unreachable(method, error) from None
            raise refusal_of(self.url, method, refusal, self.headers) from None
        except LOST as error:
            if _is_too_long(error):
                detail = f"the answer is longer than {MAX_ANSWER_BYTES} bytes"
                raise RpcRefusedError({"message": detail}) from None
            if _is_about_question(error):
                raise RpcRefusedError({"message": _named(error)}) from None
            raise self._unreachable(method, error) from None

    async def _answer_or_again(self, method: RPCEndpoint, parameters: list[Any]) -> Any:
        """Retry once if the connection was lost: all our requests can be repeated.

        web3.py also ends the connection on a refusal that arrives before it waits for one, and raises that for every
        waiter.
        """
        try:
            return await self._answer(method, parameters)
        except LOST as error:
            if not self._is_closed:
                raise
            if not _is_too_long(error):
                return await self._answer(method, parameters)
        # The refusal ends the connection for all waiters. Retried one at a time, only the refused request fails again.
        async with self._alone:
            return await self._answer(method, parameters)

    async def _answer(self, method: RPCEndpoint, parameters: list[Any]) -> Any:
        manager = self.manager
        if not self.w3.provider.has_persistent_connection:
            return await manager.coro_request(method, parameters)
        async with self._opening:
            if self._is_closed:
                await self.close()
                await self.w3.provider.connect()
        return await manager.socket_request(method, parameters)

    async def close(self) -> None:
        """Close the connection. The next request opens another."""
        # web3.py swallows a cancellation while it disconnects, also one that was meant for the caller.
        await asyncio.shield(self._disconnect())

    async def _disconnect(self) -> None:
        try:
            await self.w3.provider.disconnect()
        except LOST:
            # The listener's exception is raised once here, and would keep the socket open.
            await self.w3.provider.disconnect()

    @property
    def _is_closed(self) -> bool:
        """web3.py has no other way to ask both kinds of connections without a request."""
        if not self.w3.provider.has_persistent_connection:
            return False
        listener = self.w3.provider._message_listener_task
        return listener is None or listener.done()

    def _unreachable(self, method: str, error: Exception) -> ChainError:
        # Not `from error`: providers' errors contain the whole URL, and possibly a key.
        named = _named(error)
        detail = f"{masked(self.url)}: {named} on {method}."
        if named == f"HTTP {TOO_MANY_REQUESTS}":
            headers = getattr(error, "headers", None) or {}
            return RateLimitedError(detail, seconds_in(headers.get("Retry-After", "")))
        return ChainError(Reason.CHAIN_UNREACHABLE, detail)


def as_json(found: Any) -> Any:
    """An answer without web3.py's own types: middleware may return mappings other than dict, bytes and integers."""
    match found:
        case bool() | str() | None:
            return found
        case int():
            return hex(found)
        case bytes():
            return "0x" + bytes(found).hex()
        case Mapping():
            return {str(name): as_json(value) for name, value in found.items()}
        case list() | tuple():
            return [as_json(one) for one in found]
        case _:
            return found


def _is_too_long(error: Exception) -> bool:
    """Was the answer longer than MAX_ANSWER_BYTES?"""
    if isinstance(error, ConnectionClosed):
        return error.sent is not None and error.sent.code == TOO_LONG
    return isinstance(error, ReadBufferLimitReached)


def _is_about_question(error: Exception) -> bool:
    """Did the endpoint refuse this request by an HTTP status? web3.py drops the JSON-RPC error that comes with it."""
    return (
        isinstance(error, aiohttp.ClientResponseError)
        and error.status < FIRST_OF_SERVERS
        and error.status not in WHO_ASKS
    )


def _named(error: Exception) -> str:
    """The error's text without secrets. web3.py hides the reason for a failed connection in the cause."""
    cause = error.__cause__ if isinstance(error, ProviderConnectionError) else error
    match cause:
        case InvalidStatus():
            return f"HTTP {cause.response.status_code}"
        case aiohttp.ClientResponseError():
            return f"HTTP {cause.status}"
        case _:
            return type(cause or error).__name__


class _Unlocked:
    """Stands in for the lock that all HTTP providers of a process share in web3.py.

    A request that is cancelled while it waits for that lock leaves it locked, and no later one is ever sent. What it
    guards is only touched by the event loop's thread.
    """

    def acquire(self) -> bool:
        """At once."""
        return True

    def release(self) -> None:
        """Nothing to do."""

    def locked(self) -> bool:
        """Never."""
        return False


@asynccontextmanager
async def open_web3(rpc: "str | AsyncWeb3[Any]", timeout_s: float) -> AsyncIterator[Web3Requests]:
    """An endpoint by its URL, or the caller's own AsyncWeb3. A connection that was opened here is closed on leaving.

    Raises ConfigError(INVALID_CONFIG) for an unsupported URL.
    """
    w3 = rpc if isinstance(rpc, AsyncWeb3) else AsyncWeb3(_provider_for(rpc, timeout_s))
    if isinstance(w3.provider, AsyncHTTPProvider):
        w3.provider._request_session_manager._lock = _Unlocked()  # type: ignore[assignment]
    requests = Web3Requests(w3, timeout_s)
    is_ours = w3 is not rpc or requests._is_closed
    try:
        yield requests
    finally:
        if is_ours:
            await requests.close()


@asynccontextmanager
async def open_plain(url: str, timeout_s: float, headers: Mapping[str, str]) -> AsyncIterator[Web3Requests]:
    """A WebSocket or IPC endpoint without any middleware."""
    w3 = AsyncWeb3(_provider_for(url, timeout_s, headers), middleware=[])
    w3.manager.logger = UNHEARD
    requests = Web3Requests(w3, timeout_s, headers)
    try:
        yield requests
    finally:
        await requests.close()


async def new_heads(
    url: str, timeout_s: float, headers: Mapping[str, str] | None = None
) -> AsyncGenerator[BlockNumber, None]:
    """The number of each new block as the endpoint announces it. Raises ChainError when the subscription ends.

    It has a connection of its own: if requests shared it, each answer that breaks the connection would end the
    subscription.
    """
    async with open_plain(url, timeout_s, headers or {}) as requests:
        w3 = requests.w3
        w3.middleware_onion.add(ExtraDataToPOAMiddleware)
        try:
            async with asyncio.timeout(timeout_s):
                await w3.provider.connect()
                await w3.eth.subscribe("newHeads")
            async for told in w3.socket.process_subscriptions():
                # web3.py leaves it in hexadecimal if it does not know enough of the header's fields.
                yield BlockNumber(int(as_json(told["result"]["number"]), 16))
        except (*LOST, LookupError, TypeError) as error:
            detail = f"{masked(url)}: {_named(error)} on eth_subscribe."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from None


class _Sleeping(PersistentConnectionProvider):
    """Sleeps until data arrives. web3.py itself polls for answers in a busy loop, which takes a whole core while the
    endpoint works."""

    logger = UNHEARD

    def __init__(self, *where: Any, **settings: Any) -> None:
        super().__init__(*where, **settings)
        self._arrival = asyncio.Event()

    async def _provider_specific_socket_reader(self) -> RPCResponse:
        try:
            return await super()._provider_specific_socket_reader()
        finally:
            # web3.py has stored the answer, or the error, before other tasks run.
            self._arrival.set()
            self._arrival = asyncio.Event()

    async def _get_response_for_request_id(
        self,
        request_id: Any,
        timeout: float | None = None,  # noqa: ASYNC109 - as web3.py has it
    ) -> RPCResponse:
        answers, key = self._request_processor._request_response_cache, generate_cache_key(request_id)
        while key not in answers:
            self._handle_listener_task_exceptions()
            if self._message_listener_task is None or self._message_listener_task.done():
                raise ProviderConnectionError("The connection was closed.")
            await self._arrival.wait()
        return await super()._get_response_for_request_id(request_id, timeout)


class _WebSocket(_Sleeping, WebSocketProvider):
    pass


class _Ipc(_Sleeping, AsyncIPCProvider):
    pass


def _provider_for(url: str, timeout_s: float, headers: Mapping[str, str] | None = None) -> Any:
    persistent: dict[str, Any] = {"request_timeout": timeout_s, "max_connection_retries": 1}
    if url.startswith(("http://", "https://")):
        return AsyncHTTPProvider(url, {"timeout": aiohttp.ClientTimeout(timeout_s)})
    if url.startswith(("ws://", "wss://")):
        connection = {
            "max_size": MAX_ANSWER_BYTES,
            "additional_headers": headers,
            "ping_interval": PING_S,
            "ping_timeout": PING_S,
            "logger": UNHEARD,
        }
        return _WebSocket(url, connection, **persistent)
    if (socket := socket_path(url)) is not None:
        return _Ipc(socket, MAX_ANSWER_BYTES, **persistent)
    raise ConfigError(
        Reason.INVALID_CONFIG,
        f"{masked(url)} is not a valid endpoint. Use an http, https, ws or wss URL, or the path of an IPC socket.",
    )


@dataclass(frozen=True, slots=True)
class Web3Account:
    """An account that AsyncWeb3 signs for: its middleware, or the node that holds the key."""

    address: Address
    requests: Web3Requests

    def sign(self, digest: Digest) -> bytes:
        """web3.py signs transactions only. Raises SignerError(SIGNER_REFUSED)."""
        raise SignerError(Reason.SIGNER_REFUSED, f"web3.py signs only transactions for {self.address}.")

    async def sign_transaction(self, transaction: Transaction) -> bytes:
        """The raw transaction, without sending it. Raises SignerError(SIGNER_REFUSED | SIGNER_UNREACHABLE)."""
        from hourglass.chain.signature_checks import fields_of, sender_of

        fields = fields_of(transaction)
        numbers = {name: hex(value) for name, value in fields.items() if isinstance(value, int)}
        asked = fields | numbers | {"from": str(self.address), "data": "0x" + transaction.data.hex()}
        del asked["accessList"]
        try:
            # Catch the signed transaction at the end of the caller's middleware, before it is sent.
            middleware: Any = self.requests.manager.middleware_onion.as_tuple_of_middleware()
            signed = await async_combine_middleware(middleware, self.requests.w3, self._caught)
            answer = await signed(RPCEndpoint("eth_sendTransaction"), [asked])
            raw = bytes.fromhex(str(answer["result"]).removeprefix("0x"))
            if sender_of(raw, transaction) != self.address:
                raise ValueError("it was signed by another account")
        except RpcRefusedError as error:
            raise SignerError(
                Reason.SIGNER_REFUSED, f"Neither middleware nor node signs for {self.address}: {error}"
            ) from None
        except ChainError as error:
            raise SignerError(Reason.SIGNER_UNREACHABLE, error.detail) from error
        except (Web3Exception, ValueError) as error:
            raise SignerError(Reason.SIGNER_FALSE, f"web3.py for {self.address}: {error}") from error
        return raw

    async def _caught(self, method: RPCEndpoint, parameters: Any) -> RPCResponse:
        if method == "eth_sendRawTransaction":
            signed = parameters[0]
        elif method == "eth_sendTransaction":
            answer = await self.requests.request("eth_signTransaction", as_json(parameters[0]))
            signed = answer["raw"] if isinstance(answer, dict) else answer
        else:
            return {"jsonrpc": "2.0", "id": 0, "result": await self.requests.request(method, *parameters)}
        return {"jsonrpc": "2.0", "id": 0, "result": signed}
