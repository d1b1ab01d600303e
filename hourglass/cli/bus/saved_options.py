"""Saves and loads the options of `hourglass bus init`, so that omitted options keep their previous values."""

import re
from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import yaml
from pydantic import Field, ValidationError

from hourglass.bus.buckets import DEFAULT_BUCKET_BYTES, MIB
from hourglass.bus.secured_bus import NODES
from hourglass.bus.topology import ALL_INTERFACES, MONITOR_PORT, PORT, Leaf, Server, Topology
from hourglass.common.file_presence import is_present
from hourglass.runtime.config_files import write_config_file
from hourglass.settings.types import StrictModel
from hourglass.settings.usage_errors import file_errors, invalid_config_error, unknown_name_error

FILE = "init.yaml"
LOOPBACK = "127.0.0.1"
LISTEN_AUTO = "by host"
ALL_AGGREGATORS = "all"
NO_AGGREGATOR = "none"
FIRST_AGGREGATOR = "first"
DEFAULT_HOSTS = ("localhost", LOOPBACK)
NAME_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]*")


class BusOptions(StrictModel):
    """The options of `hourglass bus init`, unparsed."""

    operator_sets: tuple[str, ...] = ()
    revoked: tuple[str, ...] = ()
    hosts: tuple[str, ...] = DEFAULT_HOSTS
    port: int = PORT
    listen: str = ALL_INTERFACES
    """The IP address on which the server listens.

    A newly saved file has `LISTEN_AUTO`, which means loopback if all of the server's hosts are loopback addresses. The
    field's default applies to files from earlier releases.
    """
    servers: tuple[str, ...] = ()
    leaves: tuple[str, ...] = ()
    behind: tuple[str, ...] = ()
    observers: tuple[str, ...] = ()
    observer_creators: dict[str, str] = Field(default={})
    """Maps an observer's name to a workflow creator's address. The observer may upload that creator's release bundles.

    `hourglass network init` sets this field.
    """
    stream_admins: tuple[str, ...] = (ALL_AGGREGATORS,)
    """The aggregators that may reconfigure and replace the streams: addresses, `ALL_AGGREGATORS` or `NO_AGGREGATOR`.

    A new bus has `FIRST_AGGREGATOR`, which lets only that aggregator create a missing stream.
    The field's default applies to buses from earlier releases, because the change needs a restart
    of the servers, and a routine run of `hourglass bus init` is followed only by a reload.
    """
    authors: tuple[str, ...] = ()
    bucket_mib: int = DEFAULT_BUCKET_BYTES // MIB
    installed_in: Path = Path("/etc/hourglass")
    servers_installed_in: Path = Path("/etc/nats")

    def build_topology(self) -> Topology:
        """Build the server topology from these options. Raises ConfigError for an invalid option."""
        is_local = self.listen == LISTEN_AUTO and all(map(_is_loopback, self.hosts))
        address = LOOPBACK if is_local else ALL_INTERFACES if self.listen == LISTEN_AUTO else self.listen
        # A standalone server on a custom port may share its host with another server, so it gets no monitoring port.
        # Cluster servers always get one.
        monitor_port = MONITOR_PORT if self.port == PORT else None
        servers = _parse_servers("--server", self.servers, self.port, MONITOR_PORT) or (
            Server(self.hosts, self.port, listens_on=address, monitor_port=monitor_port),
        )
        sites = _parse_servers("--leaf", self.leaves, self.port, monitor_port)
        site_by_node = dict(_parse_assignment("--behind", assignment) for assignment in self.behind)
        names = [server.name for server in (*servers, *sites)]
        if duplicates := sorted(name for name in set(names) if names.count(name) > 1):
            raise unknown_name_error(f"Two servers have the name {duplicates[0]}.")
        if unknown_sites := sorted(set(site_by_node.values()) - {site.name for site in sites}):
            raise unknown_name_error(f"--behind …={unknown_sites[0]}: no --leaf has this name.")
        if observers := sorted(node for node in site_by_node if node.startswith("observer-")):
            raise invalid_config_error(
                f"--behind {observers[0]}: an observer would miss messages on a leaf server, which receives only the "
                "messages that its clients subscribe to. Connect the observer to a main server."
            )
        if authors := sorted(node for node in site_by_node if node.startswith(("author-", "bucket-"))):
            raise invalid_config_error(
                f"--behind {authors[0]}: the nodes of a site share one NATS account, but an author needs its own. "
                "Connect the author to a main server."
            )
        leaves = tuple(
            Leaf(site, tuple(node for node, name in site_by_node.items() if name == site.name))
            for site in sites
        )
        return Topology(servers, leaves, self.installed_in, self.servers_installed_in)


def load_options(folder: Path, given: Mapping[str, Any]) -> BusOptions:
    """Load the saved options and apply the `given` options on top. Raises ConfigError.

    A `given` value of None keeps the saved value.
    """
    file = folder / FILE
    try:
        saved = yaml.safe_load(file.read_text("utf-8")) if is_present(file) else {}
        merged = saved | {
            name: _drop_empty_values(value) for name, value in given.items() if value is not None
        }
        if not saved:
            merged = {"listen": LISTEN_AUTO} | merged
        is_new_bus = not saved and not is_present(folder / NODES)
        if merged.get("stream_admins", [] if is_new_bus else None) == []:
            merged["stream_admins"] = [FIRST_AGGREGATOR]
        # A cleared option reverts to its default, because a bus needs at least one host.
        return BusOptions.model_validate({name: value for name, value in merged.items() if value != []})
    except (OSError, yaml.YAMLError, ValidationError, TypeError) as error:
        raise invalid_config_error(f"{file} was not written by `hourglass bus init`.") from error


def save_options(folder: Path, choices: BusOptions) -> None:
    """Save the options for the next run. Raises ConfigError if the write fails, leaving the previous file intact."""
    with file_errors(folder / FILE):
        write_config_file(folder / FILE, yaml.safe_dump(choices.model_dump(mode="json"), sort_keys=False))


def _drop_empty_values(value: Any) -> Any:
    """Drop empty strings from a repeatable option, so that passing an empty value clears the option."""
    return [item for item in value if item] if isinstance(value, list) else value


def _is_loopback(host: str) -> bool:
    try:
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False


def _parse_servers(
    option: str, texts: Iterable[str], port: int, monitor_port: int | None
) -> tuple[Server, ...]:
    return tuple(
        Server(tuple(hosts.split(",")), port, name, monitor_port=monitor_port)
        for name, hosts in (_parse_assignment(option, text) for text in texts)
    )


def _parse_assignment(option: str, text: str) -> tuple[str, str]:
    name, _, value = text.partition("=")
    if not NAME_PATTERN.fullmatch(name) or not value:
        raise unknown_name_error(f"{option} {text}: expected NAME=VALUE.")
    return name, value
