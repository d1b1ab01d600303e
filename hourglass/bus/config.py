"""How a node reaches the bus, and how node and server authenticate."""

import ssl

from pydantic import Field, model_validator

from hourglass.secrets.files import client_tls
from hourglass.settings.types import FilePath, StrictModel


class BusTlsConfig(StrictModel):
    """TLS with the bus server."""

    ca_file: FilePath | None = None
    """PEM certificates of the authority that signed the server's certificate. Default: those that this machine
    trusts."""
    client_certificate_file: FilePath | None = None
    """This node's PEM certificate, for servers that require one."""
    client_key_file: FilePath | None = None
    """Its PEM key."""
    handshake_first: bool = True
    """Use TLS from the first byte, so that nobody in between can downgrade the connection. The server needs
    `handshake_first`, too, as `hourglass bus init` writes it. Use false for other servers without it."""

    @model_validator(mode="after")
    def _has_both_halves(self) -> "BusTlsConfig":
        if (self.client_certificate_file is None) != (self.client_key_file is None):
            raise ValueError("set both client_certificate_file and client_key_file, or neither")
        return self

    def context(self) -> ssl.SSLContext:
        """The settings as an SSL context. Raises ConfigError(KEY_UNUSABLE), naming the files only."""
        return client_tls(self.ca_file, self.client_certificate_file, self.client_key_file)


class BusConfig(StrictModel):
    """The connection to NATS with JetStream."""

    url: str = "nats://127.0.0.1:4222"
    """One server, or several separated by commas."""
    nkey_seed_file: FilePath | None = None
    """This node's private key for the bus (an NKEY seed), as `hourglass bus key` writes it."""
    credentials_file: FilePath | None = None
    """A NATS `.creds` file instead of the key, for servers that use JWTs."""
    inbox_prefix: str | None = Field(default=None, pattern=r"^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$")
    """Subject prefix for the server's replies. Default: derived from the NKEY; `_INBOX` without one."""
    tls: BusTlsConfig | None = None
    connect_timeout_s: float = Field(default=10.0, gt=0)
    """The time limit of the first connection. If it fails, the node exits with code 3."""
    publish_timeout_s: float = Field(default=15.0, gt=0)
    """How long to retry one message or request, reconnects included. A cluster that has lost a server may need ten
    seconds to elect a leader."""
    replicas: int | None = Field(default=None, ge=1, le=5)
    """How many servers of a cluster store each stream. Default: 3, or 1 without a cluster. Aggregators raise existing
    streams to this number, and never lower them."""

    @model_validator(mode="after")
    def _is_known_by_one_thing(self) -> "BusConfig":
        if self.nkey_seed_file is not None and self.credentials_file is not None:
            raise ValueError("use either nkey_seed_file or credentials_file")
        return self
