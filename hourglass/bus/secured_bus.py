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

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import yaml

from hourglass.bus.buckets import BUCKET_REPLICAS
from hourglass.bus.node_keys import new_seed, public_key
from hourglass.bus.permissions import Access, node_inbox_prefix, permissions_for
from hourglass.bus.server_files import SEED, ServerFiles, server_folder
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.server_users import LeafNodeSite, User, render_cluster_users, render_leaf_users
from hourglass.bus.topology import Topology
from hourglass.common.file_presence import is_present
from hourglass.runtime.config_files import write_config_file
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
        write_config_file(folder / NODES, yaml.safe_dump(keys), secret=True)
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
    entries = yaml.safe_load(nodes.read_text("utf-8")) if is_present(nodes) else {}
    if not isinstance(entries, dict):
        raise invalid_config_error(f"{nodes} does not map names to public keys.")
    return entries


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
        if is_present(seed) and public_key(seed) != supplied_key:
            seed.unlink()
        return supplied_key
    if current_key is not None:
        return current_key
    if not is_present(seed):
        write_config_file(seed, new_seed() + "\n", secret=True)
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
    files: ServerFiles, keys: Mapping[str, str], former: Mapping[str, str], members: Sequence[BusMember]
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


def _write_node_files(node_folder: Path, name: str, topology: Topology, files: ServerFiles) -> None:
    deployed_folder = topology.nodes_in or node_folder
    tls = {}
    if files.authority is not None:
        write_config_file(node_folder / AUTHORITY, files.authority)
        tls = {"ca_file": str(deployed_folder / AUTHORITY)}
    bus = {"url": topology.urls(name), "nkey_seed_file": str(deployed_folder / SEED), "tls": tls}
    write_config_file(node_folder / SETTINGS, yaml.safe_dump({"bus": bus}, sort_keys=False))


def _delete_node_files(folder: Path) -> None:
    for name in (SEED, SETTINGS, AUTHORITY):
        (folder / name).unlink(missing_ok=True)
    if is_present(folder) and not any(folder.iterdir()):
        folder.rmdir()
