"""Settings for a node's connection to the bus, including authentication and TLS."""

import ssl
from urllib.parse import urlsplit

from pydantic import Field, field_validator, model_validator

from hourglass.secrets.files import build_client_tls_context
from hourglass.settings.types import FilePath, StrictModel
from hourglass.settings.urls import UrlRule


class BusTlsConfig(StrictModel):
    """TLS settings for the connection to the bus server."""

    ca_file: FilePath | None = None
    """PEM file of the certificate authority (CA) that signed the server's certificate. Default: the system trust store.
    """
    client_certificate_file: FilePath | None = None
    """This node's PEM client certificate, for servers that require mutual TLS."""
    client_key_file: FilePath | None = None
    """The PEM private key of `client_certificate_file`."""
    handshake_first: bool = True
    """Start TLS from the first byte, which prevents downgrade attacks. The server must also enable `handshake_first`.
    Servers configured by `hourglass bus init` do. For other servers, set this to false.
    """

    @model_validator(mode="after")
    def _check_certificate_and_key(self) -> BusTlsConfig:
        if (self.client_certificate_file is None) != (self.client_key_file is None):
            raise ValueError("set both client_certificate_file and client_key_file, or neither")
        return self

    def build_ssl_context(self) -> ssl.SSLContext:
        """Build an SSL context. Raises ConfigError(KEY_UNUSABLE), which names the files but not their contents."""
        return build_client_tls_context(self.ca_file, self.client_certificate_file, self.client_key_file)


class BusConfig(StrictModel):
    """The connection to NATS with JetStream."""

    url: str = "nats://127.0.0.1:4222"
    """The NATS server URL, or several URLs separated by commas."""
    nkey_seed_file: FilePath | None = None
    """File with this node's private bus key (an NKEY seed), as written by `hourglass bus key`."""
    credentials_file: FilePath | None = None
    """A NATS `.creds` file, for servers that use JWT authentication. Cannot be combined with `nkey_seed_file`."""
    inbox_prefix: str | None = Field(default=None, pattern=r"^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$")
    """Subject prefix for the server's replies. Default: derived from the NKEY, or `_INBOX` if there is no NKEY."""
    tls: BusTlsConfig | None = None
    connect_timeout_s: float = Field(default=10.0, gt=0)
    """Timeout for the initial connection, in seconds. If the connection fails, the node exits with code 3."""
    publish_timeout_s: float = Field(default=15.0, gt=0)
    """How long to retry a message or request, including reconnects, in seconds. A cluster that has lost a server may
    need ten seconds to elect a leader.
    """
    replicas: int | None = Field(default=None, ge=1, le=5)
    """Number of replicas of each stream. Default: 3 in a cluster, otherwise 1. Aggregators raise the replica count of
    existing streams to this number but never lower it.
    """

    @field_validator("url")
    @classmethod
    def _check_credentials(cls, url: str) -> str:
        servers = list(map(UrlRule((), if_several="separate them by commas"), url.split(",")))
        if "@" in url and not all(map(_has_whole_credentials, servers)):
            raise ValueError("percent-encode each of # / ? , [ ] in the URL's password, such as %23 for #")
        return url

    @model_validator(mode="after")
    def _check_single_auth_method(self) -> BusConfig:
        if self.nkey_seed_file is not None and self.credentials_file is not None:
            raise ValueError("set either nkey_seed_file or credentials_file, not both")
        return self


def _has_whole_credentials(url: str) -> bool:
    """Return False if a reserved character cuts the URL's password short, so that its start would count as a port."""
    try:
        parts = urlsplit(url.strip() if "://" in url else f"//{url.strip()}")
        _ = parts.port
    except ValueError:
        return False
    return "@" not in url or "@" in parts.netloc or parts.scheme in ("ws", "wss")
