"""Writes each NATS server's folder: certificate, settings and users."""

import stat
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from hourglass.bus.node_keys import read_seed
from hourglass.bus.server_settings import (
    AUTHORITY,
    CERTIFICATE,
    KEY,
    LEAF_KEY,
    LINKS,
    MONITORING_SETTING,
    USERS,
    key_setting,
    links_of_leaf,
    links_of_server,
    own_settings,
)
from hourglass.bus.server_users import has_more_accounts
from hourglass.bus.tls_certificates import (
    IssuedCertificate,
    certify_server,
    ends_soon,
    is_good_for,
    new_authority,
)
from hourglass.bus.topology import Server, Topology
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.files import share_as

OWN, AUTHORITY_KEY, SEED = "nats.conf", "authority.key", "bus.nk"


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """The files of all servers of a bus, under its folder."""

    folder: Path
    place: Topology
    now: datetime
    authority: str | None
    """The CA certificate that signed the server certificates. None if a single server uses a user-supplied certificate,
    which nodes verify against the system trust store.
    """
    authority_key: bytes | None
    """The CA's private key, or None if absent. The key may be kept offline until a certificate needs signing."""

    @classmethod
    def open(cls, folder: Path, place: Topology, now: datetime) -> "ServerFiles":
        """Load the folder's CA, or create one. Raises ConfigError if a user-supplied certificate conflicts with the
        topology.
        """
        certificate, key, server_certificate = (
            folder / AUTHORITY,
            folder / AUTHORITY_KEY,
            folder / CERTIFICATE,
        )
        if not certificate.exists() and not server_certificate.exists():
            issued = new_authority(now)
            write(key, issued.key.decode(), secret=True)
            write(certificate, issued.certificate.decode())
        if not certificate.exists() and (place.leaves or place.servers[0].name):
            detail = (
                f"{server_certificate} is your own certificate, but linked servers need a shared CA: move "
                "it away."
            )
            raise ConfigError(Reason.INVALID_CONFIG, detail)
        return cls(
            folder,
            place,
            now,
            certificate.read_text("ascii") if certificate.exists() else None,
            key.read_bytes() if key.exists() else None,
        )

    def write_server(self, server: Server, users: str) -> bool:
        """Write the files of a standalone or clustered server. Return True if the server must be restarted."""
        deployed_folder = self._there(server)
        self._certify(server, in_cluster=bool(server.name))
        return self._write(
            server,
            own_settings(server, deployed_folder, stores=True),
            links_of_server(server, self.place, deployed_folder),
            users,
        )

    def write_leaf(self, server: Server, users: str) -> bool:
        """Write the files of a site's leaf node. Return True if the leaf node must be restarted."""
        deployed_folder = self._there(server)
        self._certify(server, in_cluster=False)
        folder = folder_of(self.folder, server.name)
        if (folder / SEED).exists():
            write(folder / LEAF_KEY, key_setting(read_seed(folder / SEED)), secret=True)
            (folder / SEED).unlink()
        return self._write(
            server,
            own_settings(server, deployed_folder, stores=False),
            links_of_leaf(server, self.place, deployed_folder),
            users,
        )

    def renew(self) -> tuple[Path, ...]:
        """Issue new certificates for all servers and return their paths. Raises ConfigError without the CA key."""
        if self.authority is None:
            detail = f"{self.folder / CERTIFICATE} is your own certificate: get a new one from the CA that issued it."
            raise ConfigError(Reason.INVALID_CONFIG, detail)
        if self.authority_key is None:
            detail = (
                f"Restore {self.folder / AUTHORITY_KEY} for this run: the CA key is needed to sign the "
                "certificates."
            )
            raise ConfigError(Reason.INVALID_CONFIG, detail)
        for server in self.place.servers:
            self._sign(server, in_cluster=bool(server.name))
        for leaf in self.place.leaves:
            self._sign(leaf.server, in_cluster=False)
        return self._certificates()

    def ending(self) -> tuple[Path, ...]:
        """Return the paths of the server certificates that expire soon. Empty for a user-supplied certificate."""
        return tuple(
            path for path in self._certificates() if self.authority and ends_soon(path.read_bytes(), self.now)
        )

    def _certificates(self) -> tuple[Path, ...]:
        servers = (*self.place.servers, *(leaf.server for leaf in self.place.leaves))
        return tuple(folder_of(self.folder, server.name) / CERTIFICATE for server in servers)

    def _there(self, server: Server) -> Path:
        return (self.place.servers_in if server.name else None) or folder_of(self.folder, server.name)

    def _certify(self, server: Server, *, in_cluster: bool) -> None:
        folder = folder_of(self.folder, server.name)
        certificate = folder / CERTIFICATE
        if self.authority is not None and server.name:
            write(folder / AUTHORITY, self.authority)
        if self.authority is None:
            return
        is_valid = certificate.exists() and is_good_for(certificate.read_bytes(), server.hosts, self.now)
        if self.authority_key is None:
            if not is_valid:
                detail = (
                    f"{certificate} must be reissued. Restore the CA key {self.folder / AUTHORITY_KEY} for this "
                    "run."
                )
                raise ConfigError(Reason.INVALID_CONFIG, detail)
        elif not is_valid or ends_soon(certificate.read_bytes(), self.now):
            self._sign(server, in_cluster=in_cluster)

    def _sign(self, server: Server, *, in_cluster: bool) -> None:
        assert self.authority is not None
        assert self.authority_key is not None
        authority = IssuedCertificate(self.authority.encode(), self.authority_key)
        issued = certify_server(authority, server.hosts, self.now, in_cluster=in_cluster)
        folder = folder_of(self.folder, server.name)
        write(folder / KEY, issued.key.decode(), secret=True)
        write(folder / CERTIFICATE, issued.certificate.decode())

    def _write(self, server: Server, main_settings: str, links: str, users: str) -> bool:
        folder = folder_of(self.folder, server.name)
        links_file = folder / LINKS
        needs_restart = links_file.exists() and _settings(links_file.read_text("utf-8")) != _settings(links)
        write(links_file, links)
        if (folder / USERS).exists():
            needs_restart |= has_more_accounts(users, (folder / USERS).read_text("utf-8"))
        # Keep users.conf private: a node's public key is part of the subjects on which the node receives messages.
        write(folder / USERS, users, secret=True, like=folder / KEY)
        if not (folder / OWN).exists():
            write(folder / OWN, main_settings)
        return needs_restart


def _settings(text: str) -> list[str]:
    """Return the lines without comments, so that a changed comment does not require a restart."""
    return [line for line in text.splitlines() if line and not line.lstrip().startswith("#")]


def has_monitoring_port(folder: Path, server: Server) -> bool:
    """Return True if the server's `nats.conf` opens a monitoring port. Files from earlier releases do not."""
    main_settings = (folder_of(folder, server.name) / OWN).read_text("utf-8", "replace")
    return MONITORING_SETTING.search(main_settings) is not None


def folder_of(folder: Path, server: str) -> Path:
    """Return the folder of the named server's files."""
    return folder / "servers" / server if server else folder


def write(path: Path, text: str, *, secret: bool = False, like: Path | None = None) -> None:
    """Replace a file atomically, because a server may read it at any time.

    A secret file gets the owner and permissions of `like`, if given. Otherwise it keeps its previous owner and group,
    and is closed to all other users.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    temporary.touch(mode=0o600 if secret else 0o644, exist_ok=False)
    temporary.write_text(text, "utf-8")
    if secret and like is not None and like.exists():
        share_as(temporary, like)
    elif secret and path.exists():
        with suppress(ConfigError):  # the old file belongs to another user
            share_as(temporary, path, but=stat.S_IRWXO)
    temporary.replace(path)
