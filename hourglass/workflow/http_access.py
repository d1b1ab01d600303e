"""A handler's access to HTTP. Importing this module does not import httpx, which most commands do not need."""

from typing import TYPE_CHECKING

from hourglass.reasons import Reason
from hourglass.workflow.http import HttpChannel, HttpRefusedError
from hourglass.workflow.permissions import placeholder_for

if TYPE_CHECKING:
    import httpx


class HttpSession:
    """Creates the HTTP client of one handler call on first use."""

    __slots__ = ("_channel", "_client")

    def __init__(self, channel: HttpChannel) -> None:
        self._channel = channel
        self._client: httpx.AsyncClient | None = None

    @property
    def client(self) -> "httpx.AsyncClient":
        """The HTTP client. Its cookies and default headers are discarded when the handler returns."""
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
        """The handler's HTTP client, an `httpx.AsyncClient`. It can reach only the workflow's `hosts`.

        The operator's agent performs the requests. The client follows redirects and has a default timeout of 30 s. Open
        requests end when the handler returns. Operators may receive different responses, so use the client in phases
        that return observations.

        Raises:
            HttpRefusedError: HTTP is unavailable: in a context that was sent to another process, or in a test without
                `http=`.
        """
        if self.http_session is None:
            raise HttpRefusedError(Reason.NO_HTTP)
        return self.http_session.client

    def secret(self, name: str) -> str:
        """Return a placeholder for a secret, for use in a `ctx.http` request. The agent replaces the placeholder with
        the real value.

        Args:
            name: One of the workflow's `secrets`.

        Returns:
            The placeholder. Use it as a header's value, alone or after a scheme such as `Bearer`.

        Raises:
            DefinitionError: The name is malformed.
        """
        return placeholder_for(name)
