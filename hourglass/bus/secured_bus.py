"""Writes the configuration folder of a secured bus: server settings, certificates and each node's connection files.

```
nats.conf                      server settings, written once
links.conf                     listen address and routes to other servers, rewritten on each run
users.conf                     users and their permissions, rewritten on each run
server.pem, server.key         server certificate, renewed before expiry if the CA key is present
authority.pem, authority.key   the certificate authority (CA), created unless server.pem exists
nodes.yaml                     the nodes' public keys, read by the next run
nodes/<name>/                  a node's bus.yaml, authority.pem and seed (bus.nk, unless the node has its own key)
servers/<name>/                each server's files, if there are several servers
```

On each run, existing nodes keep their keys, new nodes get a key, and removed nodes lose access.
"""

import ipaddress
import stat
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from hourglass.bus.buckets import BUCKET_REPLICAS
from hourglass.bus.node_keys import new_seed, public_key, read_seed
from hourglass.bus.permissions import Access, node_inbox_prefix, permissions_for
from hourglass.bus.server_settings import (
    AUTHORITY,
    CERTIFICATE,
    KEY,
    LEAF_KEY,
    LINKS,
    MONITORING_SETTING,
    USERS,
    LeafNodeSite,
    User,
    has_new_accounts,
    render_cluster_users,
    render_leaf_links,
    render_leaf_users,
    render_main_config,
    render_server_links,
)
from hourglass.bus.topology import Server, Topology
from hourglass.errors import ConfigError
from hourglass.secrets.files import copy_permissions
from hourglass.settings.usage_errors import invalid_config_error

SETTINGS = "bus.yaml"
NODES = "nodes.yaml"


@dataclass(frozen=True, slots=True)
class BusMember:
    """A node that may connect."""

    name: str
    access: Access
    public_key: str | None = None
    """The public key that the node generated itself, or None to keep the current key or generate one."""


@dataclass(frozen=True, slots=True)
class BusChanges:
    """The result of `write_bus_config`: the names of added, rekeyed, removed and unchanged nodes."""

    added: tuple[str, ...]
    rekeyed: tuple[str, ...]
    removed: tuple[str, ...]
    kept: tuple[str, ...]
    needs_restart: bool = False
    """True if running servers must be restarted, because a reload does not apply all of the changes."""
    expiring_certificates: tuple[Path, ...] = ()
    """Server certificates that expire soon and cannot be renewed without the authority's key."""


def write_bus_config(
    folder: Path,
    members: Sequence[BusMember],
    topology: Topology,
    now: datetime,
    with_former_keys: bool = False,
) -> BusChanges:
    """Write all bus configuration files for these members and return what changed.

    With `with_former_keys`, replaced keys stay valid until the next run, so nodes can rotate keys at different times.
    Servers apply the files on their next start, or after `nats-server --signal reload=<folder>/nats.pid`.

    Raises ConfigError if existing files conflict, or if none of the current operators and aggregators would remain.
    """
    folder = folder.resolve()
    try:
        folder.mkdir(parents=True, exist_ok=True)
        known = _read_node_keys(folder)
        _require_overlapping_members(folder, known, members)
        files = ServerFiles.open(folder, topology, now)
        node_folders = {member.name: folder / "nodes" / member.name for member in members}
        node_folders |= {leaf.auth_name: server_folder(folder, leaf.server.name) for leaf in topology.leaves}
        supplied_keys = {member.name: member.public_key for member in members}
        keys = {
            name: _resolve_key(node_folder / SEED, supplied_keys.get(name), known.get(name))
            for name, node_folder in node_folders.items()
        }
        _check_that_keys_differ(keys)
        for member in members:
            _write_node_files(node_folders[member.name], member.name, topology, files)
        changed = {name for name, key in keys.items() if known.get(name, key) != key}
        former = {name: known[name] for name in changed} if with_former_keys else {}
        needs_restart = _write_server_files(files, keys, former, members)
        write_atomically(folder / NODES, yaml.safe_dump(keys), secret=True)
        removed = tuple(sorted(known.keys() - keys.keys()))
        for name in removed:
            _delete_node_files(folder / "nodes" / name)
    except OSError as error:
        # The error of a full disk does not name the file.
        raise invalid_config_error(f"{error.filename or folder}: {error.strerror}.") from error
    return BusChanges(
        added=tuple(sorted(keys.keys() - known.keys())),
        rekeyed=tuple(sorted(changed)),
        removed=removed,
        kept=tuple(sorted((keys.keys() & known.keys()) - changed)),
        needs_restart=needs_restart,
        expiring_certificates=files.expiring_certificates(),
    )


def has_operators(folder: Path) -> bool:
    """Return True if the bus in this folder admits an operator. Raises ConfigError."""
    try:
        return any(str(name).startswith("agent-") for name in _read_node_keys(folder))
    except OSError as error:
        raise invalid_config_error(f"{error.filename or folder}: {error.strerror}.") from error


def _read_node_keys(folder: Path) -> dict[str, str]:
    """Read the current nodes' public keys from `nodes.yaml`."""
    nodes = folder / NODES
    found = yaml.safe_load(nodes.read_text("utf-8")) if nodes.exists() else {}
    if not isinstance(found, dict):
        raise invalid_config_error(f"{nodes} does not map names to public keys.")
    return found


def _require_overlapping_members(
    folder: Path, known: Mapping[str, str], members: Sequence[BusMember]
) -> None:
    """Raise ConfigError if none of the folder's current nodes is in the new member list. Such a list probably belongs
    to another network, and would lock out all nodes.
    """
    if known and not any(member.name in known for member in members if member.access.publishes):
        detail = (
            f"None of the operators and aggregators in {folder} would remain, so the folder may belong to another "
            f"network. If the change is intended, move {folder / NODES} away."
        )
        raise invalid_config_error(detail)


def _resolve_key(seed: Path, supplied_key: str | None, current_key: str | None) -> str:
    """Return the node's public key. Generates a seed if the node has no key, and deletes a seed that is obsolete."""
    if supplied_key is not None:
        if seed.exists() and public_key(seed) != supplied_key:
            seed.unlink()
        return supplied_key
    if current_key is not None:
        return current_key
    if not seed.exists():
        write_atomically(seed, new_seed() + "\n", secret=True)
    return public_key(seed)


def _check_that_keys_differ(keys: Mapping[str, str]) -> None:
    """Raise ConfigError if two nodes share a key, which would make the server reject its whole configuration."""
    holders: dict[str, str] = {}
    for name, public in keys.items():
        if public in holders:
            detail = (
                f"{holders[public]} and {name} have the same key for the bus. Give each node its own key."
            )
            raise invalid_config_error(detail)
        holders[public] = name


def _write_server_files(
    files: "ServerFiles", keys: Mapping[str, str], former: Mapping[str, str], members: Sequence[BusMember]
) -> bool:
    """Write every server's files. Return True if any server must be restarted."""
    users = {}
    users_of = {member.name: [member.name] for member in members}
    for member in members:
        users[member.name] = _build_server_user(member, keys[member.name])
        if member.name in former:
            users_of[member.name].append(f"{member.name}, by its former key")
            users[users_of[member.name][-1]] = _build_server_user(member, former[member.name])
    # A node that left its operator set is also removed from its site's leaf node.
    users_by_leaf = {
        leaf: {user: users[user] for name in leaf.nodes for user in users_of.get(name, ())}
        for leaf in files.topology.leaves
    }
    sites = {
        leaf.auth_name: LeafNodeSite(keys[leaf.auth_name], leaf_users)
        for leaf, leaf_users in users_by_leaf.items()
    }
    replicas = min(len(files.topology.servers), BUCKET_REPLICAS)
    needs_restart = [
        files.write_server(server, render_cluster_users(users, sites, replicas))
        for server in files.topology.servers
    ]
    needs_restart += [
        files.write_leaf(leaf.server, render_leaf_users(leaf_users))
        for leaf, leaf_users in users_by_leaf.items()
    ]
    return any(needs_restart)


def _build_server_user(member: BusMember, key: str) -> User:
    # A node that may update streams controls them fully, so the guest account would not restrict it.
    access = member.access
    return User(
        key,
        permissions_for(access, node_inbox_prefix(key)),
        is_guest=not access.updates,
        sends_large_messages=access.sends_large_messages,
        bucket=access.bucket,
        configures_bucket=access.configures_bucket,
    )


def _write_node_files(node_folder: Path, name: str, topology: Topology, files: "ServerFiles") -> None:
    deployed_folder = topology.nodes_in or node_folder
    tls = {}
    if files.authority is not None:
        write_atomically(node_folder / AUTHORITY, files.authority)
        tls = {"ca_file": str(deployed_folder / AUTHORITY)}
    bus = {"url": topology.urls(name), "nkey_seed_file": str(deployed_folder / SEED), "tls": tls}
    write_atomically(node_folder / SETTINGS, yaml.safe_dump({"bus": bus}, sort_keys=False))


def _delete_node_files(folder: Path) -> None:
    for name in (SEED, SETTINGS, AUTHORITY):
        (folder / name).unlink(missing_ok=True)
    if folder.exists() and not any(folder.iterdir()):
        folder.rmdir()


MAIN_CONFIG = "nats.conf"
AUTHORITY_KEY = "authority.key"
SEED = "bus.nk"
CA_VALIDITY = timedelta(days=3_650)
"""Validity of the CA certificate. It is long because a new CA certificate must be copied to every node."""
SERVER_VALIDITY = timedelta(days=365)
RENEWAL_WINDOW = timedelta(days=60)
"""The next run of `hourglass bus init` renews a certificate that expires within this time."""
CLOCK_SKEW_ALLOWANCE = timedelta(hours=1)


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
    def open(cls, folder: Path, place: Topology, now: datetime) -> "ServerFiles":
        """Load the folder's CA, or create one. Raises ConfigError if a user-supplied certificate conflicts with the
        topology.
        """
        certificate = folder / AUTHORITY
        key = folder / AUTHORITY_KEY
        server_certificate = folder / CERTIFICATE
        if not certificate.exists() and not server_certificate.exists():
            issued = create_certificate_authority(now)
            write_atomically(key, issued.key.decode(), secret=True)
            write_atomically(certificate, issued.certificate.decode())
        if not certificate.exists() and (place.leaves or place.servers[0].name):
            detail = (
                f"{server_certificate} is your own certificate, but linked servers need a shared CA: move "
                "it away."
            )
            raise invalid_config_error(detail)
        return cls(
            folder,
            place,
            now,
            certificate.read_text("ascii") if certificate.exists() else None,
            key.read_bytes() if key.exists() else None,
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
        if (folder / SEED).exists():
            # NATS accepts the seed only inline, not as a path.
            write_atomically(folder / LEAF_KEY, f"nkey: {read_seed(folder / SEED)}\n", secret=True)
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
            write_atomically(folder / AUTHORITY, self.authority)
        if self.authority is None:
            return
        is_valid = certificate.exists() and is_valid_for_hosts(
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
        write_atomically(folder / KEY, issued.key.decode(), secret=True)
        write_atomically(folder / CERTIFICATE, issued.certificate.decode())

    def _write(self, server: Server, main_settings: str, links: str, users: str) -> bool:
        folder = server_folder(self.folder, server.name)
        links_file = folder / LINKS
        needs_restart = links_file.exists() and _without_comments(
            links_file.read_text("utf-8")
        ) != _without_comments(links)
        write_atomically(links_file, links)
        if (folder / USERS).exists():
            needs_restart |= has_new_accounts(users, (folder / USERS).read_text("utf-8"))
        # Keep users.conf private: a node's public key is part of the subjects on which the node receives messages.
        write_atomically(folder / USERS, users, secret=True, like=folder / KEY)
        if not (folder / MAIN_CONFIG).exists():
            write_atomically(folder / MAIN_CONFIG, main_settings)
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


def write_atomically(path: Path, text: str, *, secret: bool = False, like: Path | None = None) -> None:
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
        copy_permissions(temporary, like)
    elif secret and path.exists():
        with suppress(ConfigError):  # the old file belongs to another user
            copy_permissions(temporary, path, but=stat.S_IRWXO)
    temporary.replace(path)


@dataclass(frozen=True, slots=True)
class IssuedCertificate:
    """A certificate and its key, both as PEM."""

    certificate: bytes
    key: bytes


def create_certificate_authority(now: datetime) -> IssuedCertificate:
    """Create a self-signed CA for one bus. `now` must be timezone-aware."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Hourglass bus authority")])
    usage = x509.KeyUsage(
        key_cert_sign=True,
        crl_sign=True,
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    certificate = (
        _certificate_builder(name, name, key, now, CA_VALIDITY)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
        .sign(key, hashes.SHA256())
    )
    return _as_pem(certificate, key)


def issue_server_certificate(
    authority: IssuedCertificate, hosts: Sequence[str], now: datetime, *, in_cluster: bool = False
) -> IssuedCertificate:
    """Issue a server certificate for these host names and IP addresses.

    With `in_cluster`, the certificate also authenticates the server to its cluster peers, which grants full access.
    """
    issuer = x509.load_pem_x509_certificate(authority.certificate)
    issuer_key = serialization.load_pem_private_key(authority.key, password=None)
    if not isinstance(issuer_key, ec.EllipticCurvePrivateKey):
        raise ValueError("the CA's private key is not an elliptic-curve key")
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Hourglass bus")])
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, *([ExtendedKeyUsageOID.CLIENT_AUTH] if in_cluster else [])]
    certificate = (
        _certificate_builder(name, issuer.subject, key, now, SERVER_VALIDITY)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(
            x509.SubjectAlternativeName([_to_general_name(host) for host in hosts]), critical=False
        )
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False
        )
        .sign(issuer_key, hashes.SHA256())
    )
    return _as_pem(certificate, key)


def is_valid_for_hosts(certificate: bytes, hosts: Sequence[str], now: datetime) -> bool:
    """Return True if the certificate is unexpired and covers exactly these hosts."""
    found = x509.load_pem_x509_certificate(certificate)
    names = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return set(names) == {_to_general_name(host) for host in hosts} and now < found.not_valid_after_utc


def expires_soon(certificate: bytes, now: datetime) -> bool:
    """Return True if the certificate is due for renewal."""
    return expiry_of(certificate) <= now + RENEWAL_WINDOW


def expiry_of(certificate: bytes) -> datetime:
    """Return the certificate's expiry time."""
    return x509.load_pem_x509_certificate(certificate).not_valid_after_utc


def _certificate_builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, now: datetime, life: timedelta
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW_ALLOWANCE)
        .not_valid_after(now + life)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _to_general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _as_pem(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> IssuedCertificate:
    secret = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return IssuedCertificate(certificate.public_bytes(serialization.Encoding.PEM), secret)
