"""The operator's policy for one author's HTTP requests."""

import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv6Address
from pathlib import Path
from urllib.parse import unquote

from pydantic import Field, field_validator

from hourglass.errors import ConfigError
from hourglass.runtime.cpu_budget import DEFAULT_SHARE
from hourglass.secrets.files import decode_secret_text, read_key_file
from hourglass.settings.quantities import Ratio
from hourglass.settings.secret_binding import SecretBinding, exact_hosts
from hourglass.settings.types import FilePath, StrictModel
from hourglass.workflow.handler.declarations import MAX_PORT, is_host, is_secret_name
from hourglass.workflow.handler.http import MAX_REQUEST_BYTES
from hourglass.workflow.handler.permissions import overlap

MIB = 1024 * 1024
MOCK_ADDRESS = "127.0.0.1"
MOCK_URL = re.compile(r"http://(?:127\.0\.0\.1|localhost):([1-9][0-9]{0,4})((?:/[A-Za-z0-9_.~-]*)*)")
PROXY_URL = re.compile(
    r"https?://(?:(?P<user>[\w.~%!$&*+;=-]+):(?P<password>[\w.~%!$&*+;=:-]*)@)?(?P<host>[^/@]+):(?P<port>\d{1,5})/?",
    re.ASCII,
)
"""Matches a proxy's URL. Credentials may not contain the characters at which log redaction or `config check` would take
the URL to end.
"""


def check_mock_hosts(mocks: dict[str, str]) -> dict[str, str]:
    """Return a mapping from each host to its mock server's normalized URL.

    Raises ValueError if a mock server is not on this machine.
    """
    checked = {}
    for host, url in zip(exact_hosts(tuple(mocks)), mocks.values(), strict=True):
        if (match := MOCK_URL.fullmatch(url)) is None or int(match[1]) > MAX_PORT:
            raise ValueError(
                f"write the mock server of {host} as http://{MOCK_ADDRESS}:PORT, with an optional path"
            )
        checked[host] = f"http://{MOCK_ADDRESS}:{match[1]}{match[2]}"
    return checked


def check_proxy(url: str | None) -> str | None:
    """Return the URL, which an absolute path supplies from a file.

    Raises ValueError, without quoting the URL, unless it names an HTTP proxy.
    """
    if url is None:
        return None
    if url.startswith("/"):
        url = _read_proxy_file(Path(url))
    match = PROXY_URL.fullmatch(url)
    if match is None or not _is_proxy_host(match["host"]) or not 0 < int(match["port"]) <= MAX_PORT:
        raise ValueError(
            "write the proxy as http://HOST:PORT or https://HOST:PORT, optionally with a percent-encoded "
            "USER:PASSWORD@ before the host"
        )
    user = unquote(match["user"] or "")
    password = unquote(match["password"] or "")
    if ":" in user or not (user + password).isascii():
        raise ValueError("use only ASCII in the proxy's user and password, and no colon in the user")
    return url


def _read_proxy_file(path: Path) -> str:
    try:
        return decode_secret_text(path, read_key_file(path))
    except ConfigError as error:
        raise ValueError(f"cannot read the proxy's URL from {error.detail.removesuffix('.')}") from None


def _is_proxy_host(host: str) -> bool:
    if host.startswith("[") and host.endswith("]"):
        with suppress(ValueError):
            return IPv6Address(host[1:-1]).scope_id is None
    return host.isascii() and ":" not in host and is_host(host.lower().removesuffix("."))


class SecretConfig(SecretBinding):
    """A secret that the agent inserts into a handler's requests. The handler receives only a placeholder."""

    file: FilePath
    """The file that contains the secret. The agent reads it for each request, so rotation needs no restart."""


class EgressConfig(StrictModel):
    """The secrets, hosts, proxy and limits for one author's `ctx.http` requests."""

    secrets: dict[str, SecretConfig] = Field(default={})
    """The secrets, by the names that workflows declare."""
    private_hosts: tuple[str, ...] = ()
    """Hosts that may have private or loopback addresses and may use plain HTTP, each as `host` or `host:port`. Without
    a port, every port is allowed. The workflow must also declare the host.
    """
    allowed_hosts: tuple[str, ...] | None = None
    """The only public hosts that handlers and mirror downloads may reach, each as `host` or `host:port`. If unset,
    handlers reach every host that their workflow declares.
    """
    proxy: str | None = Field(default=None, repr=False)
    """The URL of an HTTP proxy for handlers' requests, mirrors and the package index, such as
    `http://user:password@proxy.internal:3128`, or the absolute path of a file that contains the URL. The proxy resolves
    the names, so it must refuse private addresses. Private hosts and mirrors are reached directly.
    """
    mock_hosts: dict[str, str] = Field(default={})
    """For development: maps a host to the URL of a mock server on 127.0.0.1. The mock server receives that host's
    requests, including secrets.
    """
    ca_file: FilePath | None = None
    """PEM file with the CA certificates that verify servers, instead of the system trust store."""
    max_request_bytes: int = Field(default=MAX_REQUEST_BYTES, ge=0, le=MAX_REQUEST_BYTES)
    """Maximum size of a request body."""
    max_response_bytes: int = Field(default=4 * MIB, ge=1, le=16 * MIB)
    """Maximum size of a response body, after decompression."""
    max_concurrent: int = Field(default=16, ge=1, le=64)
    """Maximum number of requests in flight. Further requests wait."""
    requests_per_second: float = Field(default=50.0, gt=0, allow_inf_nan=False)
    """Maximum average number of requests per second, including retries, redirects and cache hits. Up to this many
    requests may be sent at once.
    """
    cpu_share: Ratio = DEFAULT_SHARE
    """The fraction of one CPU core for the host process that performs the requests. The agent may spend the same
    fraction on the messages and logs of the host and of a creator's handlers. Work above this share is delayed. 1 means
    no limit.
    """
    timeout_s: float = Field(default=300.0, gt=0, allow_inf_nan=False)
    """Maximum duration of a request, including waiting and retries. The handler may choose a shorter timeout."""
    retries: int = Field(default=2, ge=0, le=10)
    """Maximum number of times that a failed request is retried."""
    cache_bytes: int = Field(default=4 * MIB, ge=0)
    """Size of the response cache, which only requests with `Cache-Control: max-age` use. 0 disables caching."""

    _check_mock_hosts = field_validator("mock_hosts")(check_mock_hosts)
    _check_private_hosts = field_validator("private_hosts")(exact_hosts)
    _check_proxy = field_validator("proxy")(check_proxy)

    def excluded_hosts(self, declared: Iterable[str]) -> list[str]:
        """Return the declared hosts that `allowed_hosts` excludes on every port."""
        if self.allowed_hosts is None:
            return []
        return [host for host in declared if not overlap([host], (*self.allowed_hosts, *self.private_hosts))]

    @field_validator("allowed_hosts")
    @classmethod
    def _check_allowed_hosts(cls, hosts: tuple[str, ...] | None) -> tuple[str, ...] | None:
        return hosts and exact_hosts(hosts)

    @field_validator("secrets")
    @classmethod
    def _check_secret_names(cls, secrets: dict[str, SecretConfig]) -> dict[str, SecretConfig]:
        if not all(map(is_secret_name, secrets)):
            raise ValueError("name each secret with letters, digits and underscores, such as LLM_KEY")
        return secrets
