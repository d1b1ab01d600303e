"""A handler's access to HTTP. Importing this module does not import httpx, which most commands do not need."""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from hourglass.reasons import Reason
from hourglass.workflow.handler.http import HttpChannel, HttpRefusedError
from hourglass.workflow.handler.permissions import placeholder_for

if TYPE_CHECKING:
    import httpx
    import httpx2  # type: ignore[import-not-found, unused-ignore]


class HttpSession:
    """Creates the HTTP clients of one handler call on first use."""

    __slots__ = ("_channel", "_clients")

    def __init__(self, channel: HttpChannel) -> None:
        self._channel = channel
        self._clients: dict[str, httpx.AsyncClient] = {}

    def get_client(self, library: str) -> httpx.AsyncClient:
        """Return the client of "httpx" or "httpx2". Its cookies and default headers last until the handler returns."""
        if library not in self._clients:
            from hourglass.workflow.handler.http_client import client_type

            self._clients[library] = client_type(import_module(library))(self._channel)
        return self._clients[library]


class HttpAccess:
    """The `http`, `httpx2` and `secret` members of `Context` and `TaskContext`."""

    __slots__ = ()
    http_session: HttpSession | None

    @property
    def http(self) -> httpx.AsyncClient:
        """The handler's HTTP client, an `httpx.AsyncClient`. It can reach only the workflow's `hosts`.

        The operator's agent performs the requests. The client follows redirects and has a default timeout of 30 s. Open
        requests end when the handler returns. Operators may receive different responses, so use the client in phases
        that return observations.

        Raises:
            HttpRefusedError: HTTP is unavailable: in a context that was sent to another process, or in a test without
                `http=`.
        """
        return self._require_http_session().get_client("httpx")

    @property
    def httpx2(self) -> httpx2.AsyncClient:
        """An `httpx2.AsyncClient` that works like `http`, for SDKs that require httpx2, such as Anthropic's.

        The client raises httpx2's exceptions, and shares no cookies or default headers with `http`.

        Raises:
            HttpRefusedError: HTTP is unavailable, as for `http`.
            ModuleNotFoundError: httpx2 is not among the project's dependencies. An SDK that requires it installs it.
        """
        client: Any = self._require_http_session().get_client("httpx2")
        return client  # type: ignore[no-any-return, unused-ignore]

    def _require_http_session(self) -> HttpSession:
        if self.http_session is None:
            raise HttpRefusedError(Reason.NO_HTTP)
        return self.http_session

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
