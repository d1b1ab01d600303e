"""Describes the servers of a bus and how they are linked.

- Standalone server: every node connects to it.
- Cluster: three or five servers, which tolerate the loss of one or two. Nodes are configured with all servers.
- Leaf node: a server at one site. The site's nodes connect to the leaf node, which connects to the cluster.
"""

from dataclasses import dataclass
from pathlib import Path

PORT = 4222
CLUSTER_PORT = 6222
LEAF_PORT = 7422
MONITOR_PORT = 8222
ALL_INTERFACES = "0.0.0.0"


@dataclass(frozen=True, slots=True)
class Server:
    """A NATS server."""

    hosts: tuple[str, ...]
    """The server's host names and addresses. The certificate covers all of them; other servers connect to the first."""
    port: int = PORT
    """The client port, to which agents and aggregators connect."""
    name: str = ""
    """The server's name. Required if there are several servers."""
    cluster_port: int = CLUSTER_PORT
    leaf_port: int = LEAF_PORT
    listens_on: str = ALL_INTERFACES
    """The local address to bind. Default: all interfaces."""
    monitor_port: int | None = None
    """The loopback port that serves `/healthz`, or None to disable monitoring."""

    def url(self, port: int) -> str:
        """Return the server's TLS URL for the given port."""
        host = f"[{self.hosts[0]}]" if ":" in self.hosts[0] else self.hosts[0]
        return f"tls://{host}:{port}"


@dataclass(frozen=True, slots=True)
class Leaf:
    """A site's NATS leaf node, and the Hourglass nodes that connect through it."""

    server: Server
    nodes: tuple[str, ...]
    """Names of the site's nodes. The leaf node has exactly their combined permissions on the cluster."""

    @property
    def auth_name(self) -> str:
        """The name under which the leaf node authenticates to the cluster."""
        return f"leaf-{self.server.name}"


@dataclass(frozen=True, slots=True)
class Topology:
    """The servers of a bus, and the folders in which servers and nodes find their files."""

    servers: tuple[Server, ...]
    leaves: tuple[Leaf, ...] = ()
    nodes_in: Path | None = None
    """The folder of a node's files on its own host, or None if the files are used where they are written."""
    servers_in: Path | None = None
    """The folder of a named server's files on its own host, or None if the files are used where they are written."""

    def urls(self, node: str) -> str:
        """Return the comma-separated URLs for a node: its site's leaf node if it has one, otherwise all servers."""
        site_servers = [leaf.server for leaf in self.leaves if node in leaf.nodes]
        return ",".join(server.url(server.port) for server in site_servers or self.servers)
