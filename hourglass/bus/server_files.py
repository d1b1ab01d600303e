"""Writes each NATS server's folder: certificate, settings and users."""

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
    render_leaf_links,
    render_main_config,
    render_server_links,
)
from hourglass.bus.server_users import has_new_accounts
from hourglass.bus.tls_certificates import (
    IssuedCertificate,
    create_certificate_authority,
    expires_soon,
    is_valid_for_hosts,
    issue_server_certificate,
)
from hourglass.bus.topology import Server, Topology
from hourglass.common.file_presence import is_present
from hourglass.runtime.config_files import write_config_file
from hourglass.settings.usage_errors import invalid_config_error

MAIN_CONFIG = "nats.conf"
AUTHORITY_KEY = "authority.key"
SEED = "bus.nk"


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """The files of all servers of a bus, under its folder."""

    folder: Path
    topology: Topology
    now: datetime
    authority: str | None
    """The certificate of the CA that signed the server certificates. None if the user supplied the server's
    certificate. Nodes then verify it against the system trust store.
    """
    authority_key: bytes | None
    """The CA's private key, or None if absent. The key may be kept offline until a certificate needs signing."""

    @classmethod
    def open(cls, folder: Path, place: Topology, now: datetime) -> ServerFiles:
        """Load the folder's CA, or create one. Raises ConfigError if a user-supplied certificate conflicts with the
        topology.
        """
        certificate = folder / AUTHORITY
        key = folder / AUTHORITY_KEY
        server_certificate = folder / CERTIFICATE
        if not is_present(certificate) and not is_present(server_certificate):
            issued = create_certificate_authority(now)
            write_config_file(key, issued.key.decode(), secret=True)
            write_config_file(certificate, issued.certificate.decode())
        if not is_present(certificate) and (place.leaves or place.servers[0].name):
            detail = (
                f"{server_certificate} is your own certificate, but linked servers need a shared CA: move "
                "it away."
            )
            raise invalid_config_error(detail)
        return cls(
            folder,
            place,
            now,
            certificate.read_text("ascii") if is_present(certificate) else None,
            key.read_bytes() if is_present(key) else None,
        )

    def write_server(self, server: Server, users: str) -> bool:
        """Write the files of a standalone or clustered server. Return True if the server must be restarted."""
        deployed_folder = self._deployed_folder(server)
        self._ensure_certificate(server, in_cluster=bool(server.name))
        return self._write(
            server,
            render_main_config(server, deployed_folder, stores=True),
            render_server_links(server, self.topology, deployed_folder),
            users,
        )

    def write_leaf(self, server: Server, users: str) -> bool:
        """Write the files of a site's leaf node. Return True if the leaf node must be restarted."""
        deployed_folder = self._deployed_folder(server)
        self._ensure_certificate(server, in_cluster=False)
        folder = server_folder(self.folder, server.name)
        if is_present(folder / SEED):
            # NATS accepts the seed only inline, not as a path.
            write_config_file(folder / LEAF_KEY, f"nkey: {read_seed(folder / SEED)}\n", secret=True)
            (folder / SEED).unlink()
        return self._write(
            server,
            render_main_config(server, deployed_folder, stores=False),
            render_leaf_links(server, self.topology, deployed_folder),
            users,
        )

    def renew(self) -> tuple[Path, ...]:
        """Issue new certificates for all servers and return their paths. Raises ConfigError without the CA key."""
        if self.authority is None:
            detail = f"{self.folder / CERTIFICATE} is your own certificate: get a new one from the CA that issued it."
            raise invalid_config_error(detail)
        if self.authority_key is None:
            detail = (
                f"Restore {self.folder / AUTHORITY_KEY} for this run: the CA key is needed to sign the "
                "certificates."
            )
            raise invalid_config_error(detail)
        for server in self.topology.servers:
            self._issue_certificate(server, in_cluster=bool(server.name))
        for leaf in self.topology.leaves:
            self._issue_certificate(leaf.server, in_cluster=False)
        return self._certificate_paths()

    def expiring_certificates(self) -> tuple[Path, ...]:
        """Return the paths of the server certificates that expire soon. Empty for a user-supplied certificate."""
        return tuple(
            path
            for path in self._certificate_paths()
            if self.authority and expires_soon(path.read_bytes(), self.now)
        )

    def _certificate_paths(self) -> tuple[Path, ...]:
        servers = (*self.topology.servers, *(leaf.server for leaf in self.topology.leaves))
        return tuple(server_folder(self.folder, server.name) / CERTIFICATE for server in servers)

    def _deployed_folder(self, server: Server) -> Path:
        return (self.topology.servers_in if server.name else None) or server_folder(self.folder, server.name)

    def _ensure_certificate(self, server: Server, *, in_cluster: bool) -> None:
        folder = server_folder(self.folder, server.name)
        certificate = folder / CERTIFICATE
        if self.authority is not None and server.name:
            write_config_file(folder / AUTHORITY, self.authority)
        if self.authority is None:
            return
        is_valid = is_present(certificate) and is_valid_for_hosts(
            certificate.read_bytes(), server.hosts, self.now
        )
        if self.authority_key is None:
            if not is_valid:
                detail = (
                    f"{certificate} must be reissued. Restore the CA key {self.folder / AUTHORITY_KEY} for this "
                    "run."
                )
                raise invalid_config_error(detail)
        elif not is_valid or expires_soon(certificate.read_bytes(), self.now):
            self._issue_certificate(server, in_cluster=in_cluster)

    def _issue_certificate(self, server: Server, *, in_cluster: bool) -> None:
        assert self.authority is not None
        assert self.authority_key is not None
        authority = IssuedCertificate(self.authority.encode(), self.authority_key)
        issued = issue_server_certificate(authority, server.hosts, self.now, in_cluster=in_cluster)
        folder = server_folder(self.folder, server.name)
        write_config_file(folder / KEY, issued.key.decode(), secret=True)
        write_config_file(folder / CERTIFICATE, issued.certificate.decode())

    def _write(self, server: Server, main_settings: str, links: str, users: str) -> bool:
        folder = server_folder(self.folder, server.name)
        links_file = folder / LINKS
        needs_restart = is_present(links_file) and _without_comments(
            links_file.read_text("utf-8")
        ) != _without_comments(links)
        write_config_file(links_file, links)
        if is_present(folder / USERS):
            needs_restart |= has_new_accounts(users, (folder / USERS).read_text("utf-8"))
        # Keep users.conf private: a node's public key is part of the subjects on which the node receives messages.
        write_config_file(folder / USERS, users, secret=True, like=folder / KEY)
        if not is_present(folder / MAIN_CONFIG):
            write_config_file(folder / MAIN_CONFIG, main_settings)
        return needs_restart


def _without_comments(text: str) -> list[str]:
    """Return the lines without comments, so that a changed comment does not require a restart."""
    return [line for line in text.splitlines() if line and not line.lstrip().startswith("#")]


def has_monitoring_port(folder: Path, server: Server) -> bool:
    """Return True if the server's `nats.conf` opens a monitoring port. Files from earlier releases do not."""
    main_settings = (server_folder(folder, server.name) / MAIN_CONFIG).read_text("utf-8", "replace")
    return MONITORING_SETTING.search(main_settings) is not None


def server_folder(folder: Path, server: str) -> Path:
    """Return the folder of the named server's files."""
    return folder / "servers" / server if server else folder
