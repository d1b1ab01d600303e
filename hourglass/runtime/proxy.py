"""The operator's HTTP proxy for requests whose destination an author chooses."""

import aiohttp
from yarl import URL

from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.bounded_connector import NoTunnelError

FORBIDDEN = 403
PROXY_AUTHENTICATION_REQUIRED = 407


async def send_through(
    proxy: URL, host: str, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Send an HTTPS request through a CONNECT tunnel, so that the proxy's credentials never travel to `host`.

    Raises:
        RefusedError: The proxy opened no tunnel. The author may read the message, so it neither names the proxy nor
            quotes its response.
    """
    assert request.is_ssl(), "the guard allows plain HTTP only to private hosts, which bypass the proxy"
    request.update_proxy(proxy, None, None)
    request.server_hostname = host  # in a tunnel, aiohttp would keep a trailing dot
    try:
        return await send(request)
    except aiohttp.ClientHttpProxyError as error:
        if error.status == FORBIDDEN:
            raise RefusedError(Reason.HOST_NOT_ALLOWED, f"The operator's proxy refuses {host}.") from None
        problem = (
            "needs other credentials"
            if error.status == PROXY_AUTHENTICATION_REQUIRED
            else f"returned status {error.status}"
        )
    except NoTunnelError:
        problem = "opened no tunnel"
    except aiohttp.ClientConnectorError as error:
        if (error.host, error.port) != (proxy.raw_host, proxy.port):
            raise
        is_tls = isinstance(error, aiohttp.ClientSSLError)
        problem = "failed its TLS handshake" if is_tls else "cannot be reached"
    raise RefusedError(Reason.HTTP_UNREACHABLE, f"{host}: the operator's proxy {problem}.")
