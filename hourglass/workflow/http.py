"""A handler's access to HTTP. Importing this module does not import httpx, which most commands do not need."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.permissions import placeholder_for

if TYPE_CHECKING:
    import httpx

MAX_REQUEST_BYTES = 1024 * 1024
"""The largest request body. An operator may set a lower limit."""
MAX_HEADERS = 100
MAX_HEAD_BYTES = 32 * 1024
"""The limit on a request's method, URL and headers together."""

HttpChannel = Callable[[list[Any]], Awaitable[dict[str, Any]]]
"""Sends `[method, url, headers, body, timeout_s, retries]` to the agent and returns its reply.

The reply has `status`, `headers` and `body`, or else `reason` and `detail`.
"""


class HttpRefusedError(HandlerError):
    """The agent refused a `ctx.http` request or withheld its response. `reason` and `detail` say why.

    Errors that a request raises are also instances of `httpx.TransportError`, so `except httpx.HTTPError` catches them.
    """


class HttpSession:
    """Creates the HTTP client of one handler call on first use."""

    __slots__ = ("_channel", "_client")

    def __init__(self, channel: HttpChannel) -> None:
        self._channel = channel
        self._client: httpx.AsyncClient | None = None

    @property
    def client(self) -> "httpx.AsyncClient":
        """The client, whose cookies and default headers last for this call only."""
        if self._client is None:
            from hourglass.workflow.http_client import AgentClient

            self._client = AgentClient(self._channel)
        return self._client


class HttpAccess:
    """The `http` and `secret` members of `Context` and `TaskContext`."""

    __slots__ = ()
    http_session: HttpSession | None

    @property
    def http(self) -> "httpx.AsyncClient":
        """An `httpx.AsyncClient` whose requests the operator's agent performs, to the workflow's `hosts` only.

        The client follows redirects and has a default timeout of 30 s. Its requests end when the handler returns.
        Operators may receive different responses, so use it in phases that return observations.

        Raises:
            HttpRefusedError: HTTP is unavailable: in a context that was sent to another process, or in a test without
                `http=`.
        """
        if self.http_session is None:
            raise HttpRefusedError(Reason.NO_HTTP)
        return self.http_session.client

    def secret(self, name: str) -> str:
        """Return a placeholder that the agent replaces with the operator's secret in a `ctx.http` request.

        Args:
            name: One of the workflow's `secrets`.

        Returns:
            The placeholder. Use it as a header's value, alone or after a scheme such as `Bearer`.

        Raises:
            DefinitionError: The name is malformed.
        """
        return placeholder_for(name)
