"""Opens the configured endpoints.

HTTP uses aiohttp, and WebSocket and IPC use web3.py. Each is imported on first use.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from functools import partial

from hourglass.chain.config import ChainConfig, ConnectionConfig, EndpointConfig
from hourglass.chain.endpoints.advice import ErrorAdviceRpc
from hourglass.chain.endpoints.archive import ArchiveFallback
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.new_blocks import HeadNotifier, Subscription
from hourglass.chain.endpoints.pacing import PacedRpc, Pacer
from hourglass.chain.endpoints.rpc import ResponseBudget, RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import is_http, mask_url
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.files import read_headers
from hourglass.workflow.identifiers import ChainId

connection_wrapper: ContextVar[Callable[[ConnectionConfig, RpcConnection], RpcConnection] | None] = (
    ContextVar("connection_wrapper", default=None)
)
"""A function that wraps every connection of `open_endpoints`. Commands use it to read simulated state."""


NODE_WAIT_S = 30.0
"""How long a node repeats a rate-limited request."""
HANDLER_WAIT_S = 10.0
"""How long a handler's request is repeated. It keeps its place in the budget while it waits."""


@asynccontextmanager
async def open_endpoint(
    endpoint: EndpointConfig, timeout_s: float, budget: ResponseBudget | None = None
) -> AsyncIterator[RpcConnection]:
    """Open one RPC endpoint, and close it on exit.

    Raises ConfigError(INVALID_CONFIG) if the endpoint needs web3.py and it is not installed, and
    ConfigError(KEY_UNUSABLE) if the headers cannot be read.
    """
    headers = _load_headers(endpoint)
    if is_http(endpoint.url):
        from hourglass.chain.endpoints.http import open_rpc

        async with open_rpc(endpoint.url, timeout_s, headers, budget) as rpc:
            yield rpc
        return
    require_web3(mask_url(endpoint.url))
    from hourglass.chain.endpoints.web3_provider import open_without_middleware

    async with open_without_middleware(endpoint.url, timeout_s, headers, budget) as requests:
        yield requests


async def open_endpoints(
    config: ConnectionConfig,
    stack: AsyncExitStack,
    *,
    monotonic: bool = False,
    lazy: bool = False,
    votes_on_head: bool = False,
    budget: ResponseBudget | None = None,
    always_pooled: bool = False,
    archive: ConnectionConfig | None = None,
) -> RpcConnection:
    """Open the connection to a source or destination chain: one endpoint, or several with failover and a quorum.

    Args:
        config: The chain's endpoints.
        stack: The exit stack that closes the endpoints.
        monotonic: Never read state older than a block already seen. Used by commands.
        lazy: Defer all requests, because the chain may be down. Each endpoint in a pool is checked on first use.
        votes_on_head: Also require the endpoint quorum for the head block. Used by agents.
        budget: Limits the responses of a connection that serves untrusted requests.
        always_pooled: Put even a single endpoint in a pool, which verifies the chain ID before it uses the endpoint.
        archive: Endpoints for the state that those of `config` have pruned.

    Raises:
        ChainError: Too few endpoints respond, or an endpoint serves another chain.
        ConfigError: See `open_endpoint`.
    """
    opened = [
        await stack.enter_async_context(open_endpoint(endpoint, config.request_timeout_s, budget))
        for endpoint in config.endpoints
    ]
    # `MonotonicReads` has its own pacer.
    pacer = None if monotonic else Pacer(NODE_WAIT_S if budget is None else HANDLER_WAIT_S)
    rpc = opened[0] if pacer is None else PacedRpc(opened[0], pacer)
    if len(opened) > 1 or always_pooled:
        from hourglass.chain.endpoints.endpoint_health import Endpoint
        from hourglass.chain.endpoints.pool import EndpointPool

        rpc = pool = EndpointPool(
            tuple(map(Endpoint, opened)),
            config.chain_id,
            config.quorum,
            config.max_lag,
            votes_on_head,
            is_isolated=budget is not None,
            pacer=pacer,
        )
        if not lazy:
            await pool.check()
    if archive is not None:
        rpc = ArchiveFallback(
            rpc, await open_endpoints(archive, stack, lazy=True, budget=budget, always_pooled=True)
        )
    rpc = MonotonicReads(rpc, retries_outages=True) if monotonic else rpc
    wrap = connection_wrapper.get()
    return rpc if wrap is None else wrap(config, rpc)


async def open_sending_endpoint(config: ChainConfig, stack: AsyncExitStack) -> ErrorAdviceRpc | None:
    """Open `send_rpc_url` if it is set, without a request. Raises the errors of `open_endpoint`."""
    if config.send_rpc_url is None:
        return None
    endpoint = EndpointConfig(config.send_rpc_url, config.send_rpc_headers)
    rpc = await stack.enter_async_context(open_endpoint(endpoint, config.request_timeout_s))
    advice = f"Check {config.format_setting_name('send_rpc_url')}. No other endpoint receives transactions."
    return ErrorAdviceRpc(PacedRpc(rpc, Pacer(config.request_timeout_s)), lambda _: advice)


async def chain_id_of(rpc: RpcConnection) -> ChainId:
    """Return the ID of the chain that an endpoint serves. Raises ChainError."""
    try:
        return ChainId(int(str(await rpc.request("eth_chainId")), 16))
    except (RpcRefusedError, ValueError) as error:
        detail = f"{mask_url(rpc.url)} returns no chain ID: {error}"
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error


def create_head_notifier(config: ConnectionConfig) -> HeadNotifier:
    """Create a notifier for new blocks from the WebSocket and IPC endpoints. Does not connect yet."""
    return HeadNotifier(
        [
            _new_heads_subscription(endpoint, config.request_timeout_s)
            for endpoint in config.endpoints
            if not is_http(endpoint.url)
        ]
    )


def require_web3(needed_by: str) -> None:
    """Raise ConfigError(INVALID_CONFIG), with installation instructions, if web3.py is not installed."""
    try:
        import hourglass.chain.endpoints.web3_provider  # noqa: F401
    except ImportError as error:
        detail = f"{error}. {needed_by} needs web3.py: pip install 'hourglass-workflow[client]'"
        raise ConfigError(Reason.INVALID_CONFIG, detail) from error


def _new_heads_subscription(endpoint: EndpointConfig, timeout_s: float) -> Subscription:
    from hourglass.chain.endpoints.web3_provider import subscribe_new_heads

    return partial(subscribe_new_heads, endpoint.url, timeout_s, _load_headers(endpoint))


def _load_headers(endpoint: EndpointConfig) -> dict[str, str]:
    headers = endpoint.headers
    return {} if headers is None else read_headers(headers.file, headers.env)
