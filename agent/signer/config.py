"""The settings of a signer's own process, and of an agent that asks it: how both find and know each other."""

from typing import Annotated

from pydantic import AfterValidator, Field, model_validator

from hourglass.settings.types import FilePath, StrictModel, WrittenAddress


def _host_and_port(value: str) -> str:
    host, _, port = value.rpartition(":")
    if not host or not port.isdecimal() or int(port) >= 2**16:
        raise ValueError("write it as host:port")
    return value


HostAndPort = Annotated[str, AfterValidator(_host_and_port)]


class RemoteSignerConfig(StrictModel):
    """Where an agent's signer is: a Unix socket on this machine, or an address with TLS on both sides."""

    operator: WrittenAddress
    """The operator's address."""
    socket: FilePath | None = None
    """Path of the signer's Unix socket."""
    address: HostAndPort | None = None
    """Instead of the socket, host:port of a signer on another machine."""
    ca_file: FilePath | None = None
    """PEM certificates of the signer's authority."""
    client_certificate_file: FilePath | None = None
    """The agent's PEM certificate."""
    client_key_file: FilePath | None = None
    """Its PEM key."""
    timeout_s: float = Field(default=5.0, gt=0)
    """The time for one answer."""

    @model_validator(mode="after")
    def _is_in_one_place(self) -> "RemoteSignerConfig":
        if (self.socket is None) == (self.address is None):
            raise ValueError("use either socket or address")
        files = (self.ca_file, self.client_certificate_file, self.client_key_file)
        if self.address is not None and None in files:
            raise ValueError("an address needs ca_file, client_certificate_file and client_key_file")
        if self.socket is not None and any(file is not None for file in files):
            raise ValueError("use certificates only with an address")
        return self


class SignerListenConfig(StrictModel):
    """Where a signer listens: a Unix socket, or an address with TLS where clients need a certificate."""

    socket: FilePath | None = None
    """Path of the Unix socket."""
    users: tuple[int, ...] = ()
    """Numeric ids of the users that may use the socket, besides the signer's own."""
    address: HostAndPort | None = None
    """Instead of the socket, host:port for agents on another machine."""
    certificate_file: FilePath | None = None
    """The signer's PEM certificate."""
    key_file: FilePath | None = None
    """Its PEM key."""
    client_ca_file: FilePath | None = None
    """PEM certificates of the clients' authority. Any client with a certificate from it may ask for signatures, so use
    it for nothing else."""

    @model_validator(mode="after")
    def _is_in_one_place(self) -> "SignerListenConfig":
        if (self.socket is None) == (self.address is None):
            raise ValueError("use either socket or address")
        files = (self.certificate_file, self.key_file, self.client_ca_file)
        if self.address is not None and None in files:
            raise ValueError("an address needs certificate_file, key_file and client_ca_file")
        if self.address is None and any(file is not None for file in files):
            raise ValueError("use certificates only with an address")
        if self.users and self.socket is None:
            raise ValueError("use users only with a socket")
        return self


def host_and_port(address: str) -> tuple[str, int]:
    """Both halves of a checked address."""
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)
