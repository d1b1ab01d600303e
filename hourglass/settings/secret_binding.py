"""Where a secret may be sent. An agent's settings and a project's `dev` section share these rules."""

import re

from pydantic import Field, field_validator

from hourglass.secrets.files import HEADER_NAME
from hourglass.settings.types import StrictModel
from hourglass.workflow.handler.declarations import is_host

CREDENTIAL_HEADERS = ("Authorization", "X-API-Key", "API-Key", "X-Goog-API-Key", "X-Auth-Token")
PARAMETER_NAME = re.compile(r"[A-Za-z0-9_.~-]{1,64}")
PATH_PREFIX = re.compile(r"/[A-Za-z0-9_.~/-]{0,255}")


def exact_hosts(hosts: tuple[str, ...]) -> tuple[str, ...]:
    """Return the hosts in lower case. Raises ValueError if one has a scheme, a path or a wildcard."""
    if not all(host.isascii() and is_host(host.lower()) for host in hosts):
        raise ValueError("write each host as HOST or HOST:PORT, without a scheme, path or wildcard")
    return tuple(host.lower() for host in hosts)


class SecretBinding(StrictModel):
    """The hosts that may receive a secret, and the places in a request where it may appear."""

    hosts: tuple[str, ...] = Field(min_length=1)
    """The only hosts that receive the secret, each as `host` or `host:port`."""
    headers: tuple[str, ...] = CREDENTIAL_HEADERS
    """The headers that may carry the secret. Avoid headers that a server stores or displays, such as `User-Agent`."""
    basic_user: str | None = Field(default=None, pattern=r"^[ -9;-~]{0,256}$")
    """A user name for HTTP Basic authentication. The secret may be sent as this user's password."""
    query: tuple[str, ...] = ()
    """The query parameters that may carry the secret, such as `apikey`."""
    path_prefix: str | None = None
    """Allows the secret in the URL's path, directly after this prefix, such as `/v2/`."""

    _check_hosts = field_validator("hosts")(exact_hosts)

    @field_validator("headers")
    @classmethod
    def _check_headers(cls, names: tuple[str, ...]) -> tuple[str, ...]:
        if not all(map(HEADER_NAME.fullmatch, names)):
            raise ValueError("list header names, such as X-API-Key")
        return names

    @field_validator("query")
    @classmethod
    def _check_query(cls, names: tuple[str, ...]) -> tuple[str, ...]:
        if not all(map(PARAMETER_NAME.fullmatch, names)):
            raise ValueError("list parameter names, such as apikey")
        return names

    @field_validator("path_prefix")
    @classmethod
    def _check_path_prefix(cls, prefix: str | None) -> str | None:
        if prefix is not None and not PATH_PREFIX.fullmatch(prefix):
            raise ValueError("write the part of the path before the secret, such as /v2/")
        return prefix
