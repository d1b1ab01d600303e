"""Where the servers of a bus are, and how they are linked: plain data.

one server          every node connects to it
a cluster           three or five servers, which tolerate the loss of one or two; nodes know all of them
a leaf              a site's own server: the site's nodes connect to it, and it connects to the cluster
"""

from dataclasses import dataclass
from pathlib import Path

PORT, CLUSTER_PORT, LEAF_PORT, MONITOR_PORT = 4222, 6222, 7422, 8222
EVERYWHERE = "0.0.0.0"


@dataclass(frozen=True, slots=True)
class Server:
    """A NATS server."""

    hosts: tuple[str, ...]
    """Its names and addresses. The certificate covers all; other servers connect to the first."""
    port: int = PORT
    """The port for nodes."""
    name: str = ""
    """Needed if there are several servers."""
    cluster_port: int = CLUSTER_PORT
    leaf_port: int = LEAF_PORT
    listens_on: str = EVERYWHERE
    """One of its own addresses, or all."""
    monitor_port: int | None = None
    """The port of `/healthz`, on loopback; None: the server has none."""

    def url(self, port: int) -> str:
        """The server's address on this port."""
        host = f"[{self.hosts[0]}]" if ":" in self.hosts[0] else self.hosts[0]
        return f"tls://{host}:{port}"


@dataclass(frozen=True, slots=True)
class Leaf:
    """A site's own server, and the nodes behind it."""

    server: Server
    nodes: tuple[str, ...]
    """Names of the nodes. The server may do on the cluster what these may, and no more."""

    @property
    def node(self) -> str:
        """The name under which the cluster admits it."""
        return f"leaf-{self.server.name}"


@dataclass(frozen=True, slots=True)
class Topology:
    """Where the servers are, and where servers and nodes have their files."""

    servers: tuple[Server, ...]
    """The only server, or those of the cluster."""
    leaves: tuple[Leaf, ...] = ()
    nodes_in: Path | None = None
    """The folder of a node's files on its own host; None: they stay where they are written."""
    servers_in: Path | None = None
    """The folder of a named server's files on its own host; None: they stay where they are written."""

    def urls(self, node: str) -> str:
        """Where this node connects: to its site's server, or to any of the cluster."""
        own = [leaf.server for leaf in self.leaves if node in leaf.nodes]
        return ",".join(server.url(server.port) for server in own or self.servers)
