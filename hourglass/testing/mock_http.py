"""Mocks the servers and secrets behind `ctx.http`. Requests pass through the same checks as in an agent."""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import httpx

from agent.egress.config import EgressConfig
from agent.egress.egress import Egress
from agent.egress.gateway import Gateway
from agent.egress.requests import Request, Response, decode_headers
from agent.egress.responses import too_large
from agent.egress.secrets import BoundSecret
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.settings.secret_binding import CREDENTIAL_HEADERS, SecretBinding
from hourglass.testing.argument_checks import require_kind, wrong_kind_error
from hourglass.workflow.handler.permissions import Permissions

MockHttp = (
    Callable[[httpx.Request], httpx.Response]
    | Callable[[httpx.Request], Coroutine[Any, Any, httpx.Response]]
    | httpx.AsyncBaseTransport
)
"""A function that returns the response to a request, or an httpx transport."""
LOOPBACK_HOSTS = ("localhost", "127.0.0.1")
UNLIMITED_RATE = 1e9


@dataclass(frozen=True, slots=True)
class MockSecret:
    """A secret for a test, with the placement that operators will allow. A plain string has the default placement.

    Attributes:
        value: The value that the mock server receives.
        hosts: The hosts that may receive the secret. Default: all declared hosts.
        headers: The headers that may carry the secret.
        query: The query parameters that may carry the secret.
        path_prefix: The part of the path after which the secret may appear.
        basic_user: The user whose password the secret may be, in HTTP Basic authentication.
    """

    value: str
    hosts: Sequence[str] = ()
    headers: Sequence[str] = CREDENTIAL_HEADERS
    query: Sequence[str] = ()
    path_prefix: str | None = None
    basic_user: str | None = None

    def __post_init__(self) -> None:
        if not isinstance(self.value, str):
            raise TypeError(f"a secret's value must be a string, not {type(self.value).__name__}")
        for name in ("hosts", "headers", "query"):
            if isinstance(names := getattr(self, name), str):
                raise wrong_kind_error(name, names, "a list of names")


def mock_egress(
    permissions: Permissions, http: MockHttp | None, secrets: Mapping[str, str | MockSecret] | None
) -> Egress:
    """Create the object that performs a test's `ctx.http` requests, using mock servers.

    It applies an agent's default policy, but has no rate limits and retries without delay. Raises ValueError for a
    secret that the workflow does not declare.
    """
    if not (http is None or callable(http) or isinstance(http, httpx.AsyncBaseTransport)):
        raise wrong_kind_error(
            "http", http, "a function that returns a response, or an async httpx transport"
        )
    require_kind("secrets", secrets or {}, Mapping, "a dict of values by name")
    if undeclared := sorted({*(secrets or ())} - {*permissions.secrets}):
        raise ValueError(f"{', '.join(undeclared)} is not in the workflow's `secrets`")
    if secrets and not permissions.hosts:
        raise ValueError("the workflow declares no `hosts` to which a secret could be sent")
    gateway = Gateway(
        EgressConfig(private_hosts=LOOPBACK_HOSTS, requests_per_second=UNLIMITED_RATE),
        sender=_MockSender(http),
        secrets=[_bind(name, secret, permissions.hosts) for name, secret in (secrets or {}).items()],
        sleep=_skip_delay,
    )
    return Egress(permissions.hosts, permissions.secrets, gateway)


def _bind(name: str, given: str | MockSecret, declared: Sequence[str]) -> BoundSecret:
    secret = given if isinstance(given, MockSecret) else MockSecret(given)
    binding = SecretBinding(
        hosts=tuple(secret.hosts or declared),
        headers=tuple(secret.headers),
        query=tuple(secret.query),
        path_prefix=secret.path_prefix,
        basic_user=secret.basic_user,
    )
    return BoundSecret(name, binding, lambda: secret.value)


async def _skip_delay(_: float) -> None:
    pass


class _MockSender:
    def __init__(self, http: MockHttp | None) -> None:
        is_function = http is not None and not isinstance(http, httpx.AsyncBaseTransport)
        self._transport: Any = httpx.MockTransport(http) if is_function else http  # type: ignore[arg-type]

    async def send(self, request: Request, max_bytes: int) -> Response:
        if self._transport is None:
            raise RefusedError(Reason.NO_HTTP, f"Pass `http=` to mock {request.host}.")
        sent = httpx.Request(request.method, str(request.url), headers=request.headers, content=request.body)
        body = bytearray()
        try:
            response = await self._transport.handle_async_request(sent)
            try:
                async for chunk in response.stream:
                    body += chunk
                    if len(body) > max_bytes:
                        raise too_large(max_bytes)
            finally:
                await response.aclose()
        except httpx.TimeoutException:
            raise TimeoutError from None
        except httpx.TransportError as error:
            reason = Reason.HTTP_UNREACHABLE if isinstance(error, httpx.ConnectError) else Reason.HTTP_FAILED
            raise RefusedError(reason, f"{request.host}: the mock raised {type(error).__name__}.") from None
        return Response(response.status_code, decode_headers(response.headers.raw), bytes(body))

    async def close(self) -> None:
        pass
