"""Opens the configured endpoints: HTTP by this project's own client, WebSocket and IPC by web3.py, which is loaded
only for them."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from hourglass.chain.config import ChainConfig, EndpointConfig
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.new_blocks import Heads, Subscription
from hourglass.chain.endpoints.rpc import Requests
from hourglass.chain.endpoints.urls import is_http, masked
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.secret_files import read_headers


@asynccontextmanager
async def open_endpoint(endpoint: EndpointConfig, timeout_s: float) -> AsyncIterator[Requests]:
    """One endpoint, closed on leaving. Raises ConfigError(INVALID_CONFIG) if it needs web3.py and that is missing,
    and ConfigError(KEY_UNUSABLE) for unreadable headers."""
    headers = _headers(endpoint)
    if is_http(endpoint.url):
        async with open_rpc(endpoint.url, timeout_s, headers) as rpc:
            yield rpc
        return
    require_web3(masked(endpoint.url))
    from hourglass.chain.endpoints.web3_provider import open_plain

    async with open_plain(endpoint.url, timeout_s, headers) as requests:
        yield requests


async def open_endpoints(config: ChainConfig, stack: AsyncExitStack) -> Requests:
    """The configured endpoint, or several combined into one. Raises ChainError, and as `open_endpoint`."""
    opened = [
        await stack.enter_async_context(open_endpoint(one, config.request_timeout_s))
        for one in config.endpoints
    ]
    if len(opened) == 1:
        return opened[0]
    from hourglass.chain.endpoints.pool import Endpoint, Endpoints

    members = tuple(Endpoint(one) for one in opened)
    endpoints = Endpoints(members, config.chain_id, config.quorum, config.max_lag_blocks)
    await endpoints.check()
    return endpoints


def heads_of(config: ChainConfig) -> Heads:
    """Announcements of new blocks, from the endpoints that support them. Sends no request yet."""
    return Heads(
        [_subscription(one, config.request_timeout_s) for one in config.endpoints if not is_http(one.url)]
    )


def require_web3(what: str) -> None:
    """Raises ConfigError(INVALID_CONFIG) with the command to install it."""
    try:
        import hourglass.chain.endpoints.web3_provider  # noqa: F401
    except ImportError as error:
        detail = f"{error}. {what} needs web3.py: pip install 'hourglass-workflow[client]'"
        raise ConfigError(Reason.INVALID_CONFIG, detail) from error


def _subscription(endpoint: EndpointConfig, timeout_s: float) -> Subscription:
    from hourglass.chain.endpoints.web3_provider import new_heads

    return partial(new_heads, endpoint.url, timeout_s, _headers(endpoint))


def _headers(endpoint: EndpointConfig) -> dict[str, str]:
    headers = endpoint.headers
    return {} if headers is None else read_headers(headers.file, headers.env)
