"""A secured bus as a folder: the servers' settings and certificates, and each node's files for connecting.

    nats.conf                      the server's settings, written once
    links.conf                     its address and its links to other servers, rewritten by each run
    users.conf                     the users and their permissions, rewritten by each run
    server.pem, server.key         the server's certificate, renewed in time if the authority's key is here
    authority.pem, authority.key   sign the servers' certificates; created unless there is a server.pem
    nodes.yaml                     the nodes' public keys, which the next run needs
    nodes/<name>/                  a node's bus.yaml, authority.pem and, unless it made its own key, its seed: bus.nk
    servers/<name>/                with several servers: the files for each one's host

Each run updates the nodes: remaining ones keep their keys, new ones get one, and removed ones can no longer connect.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import yaml

from hourglass.bus.node_keys import new_seed, public_key
from hourglass.bus.permissions import Access, inbox_of, permissions_for
from hourglass.bus.server_files import SEED, ServerFiles, folder_of, write
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.server_users import Site, User, users_of_cluster, users_of_leaf
from hourglass.bus.topology import Topology
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

SETTINGS, NODES = "bus.yaml", "nodes.yaml"


@dataclass(frozen=True, slots=True)
class BusMember:
    """A node that may connect."""

    name: str
    access: Access
    public_key: str | None = None
    """The public half of a key that the node made itself; None: keep its present key, or create one."""


@dataclass(frozen=True, slots=True)
class BusChanges:
    """What changed for the nodes, by name."""

    added: tuple[str, ...]
    rekeyed: tuple[str, ...]
    removed: tuple[str, ...]
    kept: tuple[str, ...]
    relinked: bool = False
    """Running servers must be restarted: a reload does not apply all changes."""
    ending: tuple[Path, ...] = ()
    """Server certificates that expire soon and cannot be renewed without the authority's key."""


def write_bus(
    folder: Path, members: Sequence[BusMember], place: Topology, now: datetime, with_former_keys: bool = False
) -> BusChanges:
    """Write all files for these members, and return what changed. `with_former_keys`: replaced keys stay valid until
    the next run, so that nodes need not change at the same moment.

    Raises ConfigError for files that are in the way, and if no present node would remain.

    Servers apply it at their next start, or after `nats-server --signal reload=<folder>/nats.pid`.
    """
    folder = folder.resolve()
    try:
        folder.mkdir(parents=True, exist_ok=True)
        known = _known(folder)
        _check_that_somebody_stays(folder, known, members)
        files = ServerFiles.open(folder, place, now)
        homes = {member.name: folder / "nodes" / member.name for member in members}
        homes |= {leaf.node: folder_of(folder, leaf.server.name) for leaf in place.leaves}
        own = {member.name: member.public_key for member in members}
        keys = {name: _key(home / SEED, own.get(name), known.get(name)) for name, home in homes.items()}
        _check_that_keys_differ(keys)
        for member in members:
            _write_node(homes[member.name], member.name, place, files)
        changed = {name for name, key in keys.items() if known.get(name, key) != key}
        former = {name: known[name] for name in changed} if with_former_keys else {}
        relinked = _write_servers(files, keys, former, members)
        write(folder / NODES, yaml.safe_dump(keys), secret=True)
        removed = tuple(sorted(known.keys() - keys.keys()))
        for name in removed:
            _forget(folder / "nodes" / name)
    except OSError as error:
        # The error of a full disk does not name the file.
        raise ConfigError(Reason.INVALID_CONFIG, f"{error.filename or folder}: {error.strerror}.") from error
    return BusChanges(
        added=tuple(sorted(keys.keys() - known.keys())),
        rekeyed=tuple(sorted(changed)),
        removed=removed,
        kept=tuple(sorted((keys.keys() & known.keys()) - changed)),
        relinked=relinked,
        ending=files.ending(),
    )


def _known(folder: Path) -> dict[str, str]:
    """The public keys of the present nodes."""
    nodes = folder / NODES
    found = yaml.safe_load(nodes.read_text("utf-8")) if nodes.exists() else {}
    if not isinstance(found, dict):
        raise ConfigError(Reason.INVALID_CONFIG, f"{nodes} does not map names to public keys.")
    return found


def _check_that_somebody_stays(folder: Path, known: Mapping[str, str], members: Sequence[BusMember]) -> None:
    """Guards against another network's file, found by chance: it would replace all keys and lock out every node."""
    if known and not any(one.name in known for one in members if one.access.publishes):
        detail = (
            f"None of the operators and aggregators in {folder} would remain. Is this another network's folder? "
            f"If the change is intended, move {folder / NODES} away."
        )
        raise ConfigError(Reason.INVALID_CONFIG, detail)


def _key(seed: Path, own: str | None, known: str | None) -> str:
    """The node's public key. Creates a seed for a node without a key, and removes a seed that is no longer used."""
    if own is not None:
        if seed.exists() and public_key(seed) != own:
            seed.unlink()
        return own
    if known is not None:
        return known
    if not seed.exists():
        write(seed, new_seed() + "\n", secret=True)
    return public_key(seed)


def _check_that_keys_differ(keys: Mapping[str, str]) -> None:
    """If two nodes share a key, the server rejects its whole configuration."""
    holders: dict[str, str] = {}
    for name, public in keys.items():
        if public in holders:
            detail = f"{holders[public]} and {name} have the same key for the bus. Each needs its own."
            raise ConfigError(Reason.INVALID_CONFIG, detail)
        holders[public] = name


def _write_servers(
    files: ServerFiles, keys: Mapping[str, str], former: Mapping[str, str], members: Sequence[BusMember]
) -> bool:
    """True if any server must be restarted."""
    users, users_of = {}, {one.name: [one.name] for one in members}
    for one in members:
        users[one.name] = _user(one, keys[one.name])
        if one.name in former:
            users_of[one.name].append(f"{one.name}, by its former key")
            users[users_of[one.name][-1]] = _user(one, former[one.name])
    # A node that left its set is also removed from its site's server.
    behind = {
        leaf: {user: users[user] for name in leaf.nodes for user in users_of.get(name, ())}
        for leaf in files.place.leaves
    }
    sites = {leaf.node: Site(keys[leaf.node], its) for leaf, its in behind.items()}
    relinked = [files.write_server(one, users_of_cluster(users, sites)) for one in files.place.servers]
    relinked += [files.write_leaf(leaf.server, users_of_leaf(its)) for leaf, its in behind.items()]
    return any(relinked)


def _user(member: BusMember, key: str) -> User:
    # A node that may create streams can do anything with them, so the guests' account would not restrict it.
    return User(key, permissions_for(member.access, inbox_of(key)), is_guest=not member.access.creates)


def _write_node(home: Path, name: str, place: Topology, files: ServerFiles) -> None:
    """Write the files for a node's own settings."""
    there = place.nodes_in or home
    tls = {}
    if files.authority is not None:
        write(home / AUTHORITY, files.authority)
        tls = {"ca_file": str(there / AUTHORITY)}
    bus = {"url": place.urls(name), "nkey_seed_file": str(there / SEED), "tls": tls}
    write(home / SETTINGS, yaml.safe_dump({"bus": bus}, sort_keys=False))


def _forget(folder: Path) -> None:
    """Delete the files of a removed node."""
    for name in (SEED, SETTINGS, AUTHORITY):
        (folder / name).unlink(missing_ok=True)
    if folder.exists() and not any(folder.iterdir()):
        folder.rmdir()
