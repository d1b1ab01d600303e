"""Prevents server-side request forgery (SSRF) through URLs that a workflow's author chooses.

The guard checks each request's URL, including every redirect, and each address that DNS returns. The connection is
opened to the very addresses that were checked, so DNS rebinding gains nothing.

A proxy resolves names itself, so with one the guard can check only the URL, and the proxy must refuse private
addresses. The guard therefore uses only a proxy that it is given, and never one from the environment.
"""

import asyncio
import re
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from yarl import URL

from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.bounded_connector import BoundedConnector
from hourglass.runtime.proxy import send_through
from hourglass.workflow.handler.permissions import covers

Resolve = Callable[[str], Awaitable[Sequence[str]]]
"""Returns the IP addresses of a host name. Raises OSError if the lookup fails."""

MAX_URL_LENGTH = 8192
MAX_ADDRESSES = 4
"""How many of a host's addresses are tried. While they stall, a request holds one socket for each."""
DNS_THREADS = 4
URL_ERRORS = (ValueError, IndexError)
"""The exceptions that yarl raises for a malformed URL. `https://[]@/` causes an IndexError."""

# From IANA's special-purpose address registries. `ipaddress.is_global` differs between Python patch releases.
NON_PUBLIC = tuple(
    ip_network(network)
    for network in (
        *("0.0.0.0/8", "127.0.0.0/8"),  # this host
        *("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"),  # private
        "100.64.0.0/10",  # carrier-grade NAT
        "169.254.0.0/16",  # link-local, including cloud metadata services
        "168.63.129.16/32",  # Azure's host services
        *("192.0.0.0/24", "192.88.99.0/24", "198.18.0.0/15"),  # protocol assignments, 6to4 relays, benchmarks
        *("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"),  # documentation
        "224.0.0.0/3",  # multicast, reserved and broadcast
        "2001::/23",  # protocol assignments, including Teredo
        "2002::/16",  # 6to4
        *("2001:db8::/32", "3fff::/20"),  # documentation
    )
)
GLOBAL_UNICAST = ip_network("2000::/3")
EMBEDS_IPV4 = (ip_network("::ffff:0:0/96"), ip_network("64:ff9b::/96"))
"""The IPv6 networks whose addresses contain an IPv4 address: the IPv4-mapped range and the NAT64 range."""

HOST_NAME = re.compile(r"(?:[a-z0-9_-]{1,63}\.)*(?!(?:\d+|0x[0-9a-f]*)\Z)[a-z0-9_-]{1,63}")
"""Matches a DNS name. The last label must not be a number, because resolvers treat `0x7f.1` and `2130706433` as IP
addresses.
"""
UNSAFE_CHARACTER = re.compile(r"[\x00-\x20\x7f]")
INTERNAL_NAME = re.compile(r"[^.]+|.*\.(?:localhost|localdomain|local|internal|arpa|corp|home|lan|svc)")
"""Matches names that no public server has: single labels, and the domains of private networks (RFC 6761, 6762 and
8375), of clouds' metadata services and of Kubernetes. A proxy would resolve them inside its own network.
"""


def is_public(address: IPv4Address | IPv6Address) -> bool:
    """Return True for a unicast address on the public internet."""
    if isinstance(address, IPv6Address):
        if address.scope_id is not None:
            return False
        if any(address in network for network in EMBEDS_IPV4):
            return is_public(IPv4Address(address.packed[-4:]))
        if address not in GLOBAL_UNICAST:
            return False
    return not any(address in network for network in NON_PUBLIC)


class SystemResolver:
    """Resolves names on its own threads, so that a stalled name server cannot occupy the event loop's thread pool."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(DNS_THREADS, thread_name_prefix="dns")

    async def __call__(self, host: str) -> Sequence[str]:
        """Return the host's IP addresses. Raises OSError if the lookup fails."""
        entries = await asyncio.get_running_loop().run_in_executor(
            self._threads, socket.getaddrinfo, host, None, socket.AF_UNSPEC, socket.SOCK_STREAM
        )
        return [str(entry[4][0]) for entry in entries]


class AddressGuard:
    """Restricts HTTP requests to HTTPS servers on public addresses. Use one guard per author.

    Args:
        private_hosts: Hosts that may have non-public addresses, each as `host` or `host:port`. Names match exactly.
        resolve: The DNS lookup. Default: the system's.
        tls: The TLS context that verifies servers. Default: the system trust store.
        allow_plain_http: Also allow `http://`, but only to `private_hosts`.
        allowed_hosts: The only hosts, besides `private_hosts`, that sessions may reach. Default: any.
        proxy: The URL of an HTTP proxy for all hosts except `private_hosts`. Their names are then not looked up.

    Raises:
        ConfigError: An entry of `private_hosts` is invalid.
    """

    def __init__(
        self,
        private_hosts: Iterable[str] = (),
        *,
        resolve: Resolve | None = None,
        tls: ssl.SSLContext | None = None,
        allow_plain_http: bool = False,
        allowed_hosts: Iterable[str] | None = None,
        proxy: str | None = None,
    ) -> None:
        self._private_hosts = frozenset(map(parse_private_host, private_hosts))
        self._resolve = resolve or SystemResolver()
        self._tls = tls
        self._allow_plain_http = allow_plain_http
        self._allowed_hosts = None if allowed_hosts is None else frozenset(allowed_hosts)
        self._proxy = None if proxy is None else URL(proxy)

    def check_url(self, url: str | URL) -> URL:
        """Parse a URL and run the checks that need no DNS lookup.

        Use the returned URL for the request, because another parser could read the original text differently.

        Raises RefusedError(ADDRESS_FORBIDDEN). The message omits the URL's path and query, which may hold a secret.
        """
        try:
            text = str(url)
        except URL_ERRORS:
            raise _forbidden("The URL's host or port is invalid.") from None
        if len(text) > MAX_URL_LENGTH:
            raise _forbidden(f"The URL has {len(text)} characters; the limit is {MAX_URL_LENGTH}.")
        if UNSAFE_CHARACTER.search(text):
            raise _forbidden("The URL contains a space or a control character; percent-encode it.")
        try:
            parsed = URL(url)
            host = host_of(parsed)
            port = parsed.port
        except URL_ERRORS:
            raise _forbidden("The URL's host or port is invalid.") from None
        is_exempt = self._is_exempt(host, port)
        if parsed.scheme != "https" and not (
            parsed.scheme == "http" and is_exempt and self._allow_plain_http
        ):
            raise _forbidden(f"The URL for {host} has the scheme {parsed.scheme[:16]!r}; expected 'https'.")
        if parsed.raw_user is not None or parsed.raw_password is not None:
            raise _forbidden(f"The URL for {host} contains a user name or password.")
        if is_exempt:
            return parsed
        if (literal := _ip_address_of(host)) is not None and not is_public(literal):
            raise _forbidden(f"{host} is not a public address.")
        if literal is None and self._proxy is not None and INTERNAL_NAME.fullmatch(host):
            raise _forbidden(f"{host} is not a public name.")
        return parsed

    def require_allowed(self, host: str, port: int | None) -> None:
        """Raise RefusedError(HOST_NOT_ALLOWED) if `allowed_hosts` excludes this normalized host and port."""
        if self._allowed_hosts is None or self._is_exempt(host, port):
            return
        if not covers(self._allowed_hosts, host, port):
            raise RefusedError(
                Reason.HOST_NOT_ALLOWED, f"{host} (port {port}) is not in the operator's `allowed_hosts`."
            )

    async def addresses_of(self, host: str, port: int) -> list[IPv4Address | IPv6Address]:
        """Resolve a host name and check every address.

        Raises:
            RefusedError: An address is not public. The message omits it, because the author may read the message.
            OSError: The lookup failed.
        """
        addresses = [ip_address(text) for text in dict.fromkeys(await self._resolve(host))]
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, f"{host} has no address")
        # Not an exemption in `check_url`, which would let authors send requests to the proxy's own port.
        is_proxy = self._proxy is not None and (host, port) == (self._proxy.raw_host, self._proxy.port)
        is_exempt = is_proxy or self._is_exempt(host.removesuffix("."), port)
        if not is_exempt and not all(map(is_public, addresses)):
            raise _forbidden(f"{host} resolves to an address that is not public.")
        tried = addresses[:MAX_ADDRESSES]
        if len({address.version for address in tried}) == 1:
            # This machine may be able to reach only the other IP version.
            tried[-1] = next(
                (address for address in addresses if address.version != tried[0].version), tried[-1]
            )
        return tried

    def session(
        self, *, max_connections: int = 16, reuse_connections: bool = True, **options: Any
    ) -> aiohttp.ClientSession:
        """Return a session that raises RefusedError instead of sending a request that the guard forbids.

        The session keeps no cookies. Do not pass `proxy` or `middlewares` to its requests: either bypasses the guard.

        Args:
            max_connections: The limit on connections in use, and separately on idle ones.
            reuse_connections: False to open a connection for each request, and close it afterwards.
            options: Further arguments of `aiohttp.ClientSession`, such as `timeout` and `auto_decompress`.
        """

        async def check(
            request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
        ) -> aiohttp.ClientResponse:
            # aiohttp does not pass IP literals to the resolver. It calls a middleware for each redirect too.
            url = self.check_url(request.url)
            host = host_of(url)
            self.require_allowed(host, url.port)
            if self._proxy is None or self._is_exempt(host, url.port):
                return await send(request)
            return await send_through(self._proxy, host, request, send)

        connector = BoundedConnector(
            self._tls,
            resolver=_GuardedResolver(self),
            use_dns_cache=False,
            limit=max_connections,
            force_close=not reuse_connections,
        )
        return aiohttp.ClientSession(
            connector=connector,
            middlewares=(check,),
            cookie_jar=aiohttp.DummyCookieJar(),
            trust_env=False,
            **options,
        )

    def _is_exempt(self, host: str, port: int | None) -> bool:
        return not self._private_hosts.isdisjoint({(host, None), (host, port)})


def parse_private_host(text: str) -> tuple[str, int | None]:
    """Parse `host`, `host:port` or `[IPv6]:port` into a normalized host and a port. Raises ConfigError."""
    try:
        url = URL(f"//[{text}]" if ":" in text and _ip_address_of(text) is not None else f"//{text}")
        if not re.search(r"[/?#@\s]", text):
            return host_of(url), url.explicit_port
    except URL_ERRORS:
        pass
    raise ConfigError(Reason.INVALID_CONFIG, f"Invalid private host {text!r}; expected HOST or HOST:PORT.")


class _GuardedResolver(AbstractResolver):
    def __init__(self, guard: AddressGuard) -> None:
        self._guard = guard

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC
    ) -> list[ResolveResult]:
        return [
            ResolveResult(
                hostname=host,
                host=str(address),
                port=port,
                family=socket.AF_INET if address.version == 4 else socket.AF_INET6,
                proto=0,
                flags=socket.AI_NUMERICHOST | socket.AI_NUMERICSERV,
            )
            for address in await self._guard.addresses_of(host, port)
        ]

    async def close(self) -> None:
        pass


def host_of(url: URL) -> str:
    """Return the URL's host as a lower-case ASCII name or a canonical IP address. Raises ValueError."""
    host = url.raw_host or ""
    if (address := _ip_address_of(host)) is not None and "%" not in host:
        return str(address)
    name = host.lower().removesuffix(".")
    if len(name) > 253 or not HOST_NAME.fullmatch(name):
        raise ValueError("invalid host")
    return name


def _ip_address_of(host: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(host)
    except ValueError:
        return None


def _forbidden(detail: str) -> RefusedError:
    return RefusedError(Reason.ADDRESS_FORBIDDEN, detail)
