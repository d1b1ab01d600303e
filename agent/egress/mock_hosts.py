"""Sends the requests for some hosts to mock servers on this machine, so that code under test keeps its real URLs."""

from collections.abc import Mapping
from dataclasses import replace

from yarl import URL

from agent.egress.config import MOCK_ADDRESS
from agent.egress.requests import Request, Response
from agent.egress.sender import NetworkSender, Sender
from hourglass.runtime.address_guard import AddressGuard


class MockHostSender:
    """A `Sender` that redirects requests for some hosts to mock servers. Requests must first pass the real host's
    checks.
    """

    def __init__(self, mocks: Mapping[str, str], others: Sender, max_connections: int) -> None:
        self._mocks = {host: URL(url) for host, url in mocks.items()}
        self._others = others
        # A separate guard, so that a mock does not open the loopback address to handlers.
        self._local = NetworkSender(AddressGuard((MOCK_ADDRESS,), allow_plain_http=True), max_connections)

    async def send(self, request: Request, max_bytes: int) -> Response:
        """Send the request to the host's mock server, or to the real host if there is no mock. The `Host` header is
        unchanged.
        """
        url = request.url
        mock = self._mocks.get(f"{request.host}:{url.port}") or self._mocks.get(request.host)
        if mock is None:
            return await self._others.send(request, max_bytes)
        target = URL(f"{str(mock).rstrip('/')}{url.raw_path_qs}", encoded=True)
        headers = (("Host", url.host_port_subcomponent or request.host), *request.headers)
        return await self._local.send(replace(request, url=target, headers=headers), max_bytes)

    async def close(self) -> None:
        """Close all connections."""
        await self._local.close()
        await self._others.close()
