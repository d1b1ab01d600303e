"""Renders the settings of a secured NATS server, and its links to other servers."""

import json
import re
from collections.abc import Sequence
from pathlib import Path

from hourglass.bus.permissions import (
    FORWARDED_JS_API_PREFIX,
    JS_API_PREFIX,
)
from hourglass.bus.topology import Server, Topology

LINKS = "links.conf"
USERS = "users.conf"
LEAF_KEY = "key.conf"
CERTIFICATE = "server.pem"
KEY = "server.key"
AUTHORITY = "authority.pem"

MAIN_TEMPLATE = """\
# `hourglass bus init` wrote this file once and never changes it: edit it as you like.
pid_file: {pid_file}
max_payload: 1048576
{monitoring}
{store}

tls {{
  cert_file: {certificate}
  key_file: {key}
  # Start TLS from the first byte, which prevents downgrade attacks.
  handshake_first: true
}}

# This server's address and its links to other servers. `hourglass bus init` rewrites that file.
include "{links}"

# The users and their permissions. Run `hourglass bus init` to rewrite that file when an operator set changes.
include "{users}"
"""
MONITORING = """
# /healthz reports when a restarted server has caught up. Keep this port on loopback: it has no authentication, and
# shows the nodes' public keys.
http: "127.0.0.1:{port}"
# After `--signal ldm` the server hands over its streams, and starts to close connections after this time.
lame_duck_grace_period: "2s"
"""
"""The monitoring settings of a NATS server. A running server refuses to reload if these settings change. They are
therefore not in `links.conf`, which `hourglass bus init` rewrites on every run.
"""
MONITORING_SETTING = re.compile(r"^\s*(https?(_port)?|monitor_port)\b", re.MULTILINE | re.IGNORECASE)
STORE = """\
jetstream {{
  store_dir: {store}
  # Acknowledged messages survive a power cut. By default NATS syncs to disk only every two minutes, and in a cluster
  # servers that lost acknowledged messages can outvote the one that still has them.
  sync_interval: always
}}"""
NO_STORE = """\
# No JetStream here: the nodes' requests go to the cluster. A local store would answer them instead."""
LISTEN = """\
# Written by `hourglass bus init`: change its options, not this file. Changes need a restart; a reload ignores them.
listen: {listen}
# A connection may die silently, for example when a host changes its address or a router drops its state. A linked site
# would then be cut off for minutes. So a connection is closed after three unanswered pings.
ping_interval: "5s"
ping_max: 2
"""
NAME = """\
server_name: {name}
"""
CLUSTER = """\

cluster {{
  name: hourglass
  listen: "0.0.0.0:{port}"
  # The name that the other servers announce. By default they announce the IP address, which no certificate contains.
  advertise: {advertised}
  routes: {routes}
  # Do not advertise servers to clients: nodes already list them under the host names in the certificates.
  no_advertise: true
  tls {{
    cert_file: {certificate}
    key_file: {key}
    ca_file: {authority}
    # Cluster peers have full access, so require mutual TLS with certificates from this cluster's CA.
    verify: true
  }}
}}
"""
LEAVES = """\

# Each site's leaf node authenticates with its own key, and has the combined permissions of the site's nodes.
leafnodes {{
  listen: "0.0.0.0:{port}"
  no_advertise: true
  tls {{
    cert_file: {certificate}
    key_file: {key}
    handshake_first: true
  }}
}}
"""
REMOTES = """\
server_name: {name}

# Remap JetStream requests, because a leaf node does not forward them under their original subject.
mappings {{ "{asked}>": "{passed}>" }}

# Connect to any server of the cluster.
leafnodes {{
  remotes: [
    {{
      urls: {urls}
      include "{key}"
      tls {{
        ca_file: {authority}
        handshake_first: true
      }}
    }}
  ]
}}
"""


def render_main_config(server: Server, there: Path, *, stores: bool) -> str:
    """Render `nats.conf`, which the server's owner may edit. `there` is the folder where the files are deployed."""
    return MAIN_TEMPLATE.format(
        pid_file=quote(there / "nats.pid"),
        monitoring="" if server.monitor_port is None else MONITORING.format(port=server.monitor_port),
        store=STORE.format(store=quote(there / "jetstream")) if stores else NO_STORE,
        links=LINKS,
        users=USERS,
        **_certificate_paths(there),
    )


def render_server_links(server: Server, topology: Topology, there: Path) -> str:
    """Render `links.conf` for a standalone or clustered server."""
    text = _render_listen_settings(server)
    if server.name:
        text += NAME.format(name=quote(server.name))
    others = [peer.url(peer.cluster_port) for peer in topology.servers if peer != server]
    # JetStream does not start in a cluster of one.
    if others:
        text += CLUSTER.format(
            port=server.cluster_port,
            advertised=quote(server.url(server.cluster_port).removeprefix("tls://")),
            routes=quote_list(others, "  "),
            authority=quote(there / AUTHORITY),
            **_certificate_paths(there),
        )
    if topology.leaves:
        text += LEAVES.format(port=server.leaf_port, **_certificate_paths(there))
    return text


def render_leaf_links(server: Server, topology: Topology, there: Path) -> str:
    """Render `links.conf` for a site's leaf node."""
    return _render_listen_settings(server) + REMOTES.format(
        name=quote(server.name),
        urls=quote_list([peer.url(peer.leaf_port) for peer in topology.servers], "      "),
        key=LEAF_KEY,
        asked=JS_API_PREFIX,
        passed=FORWARDED_JS_API_PREFIX,
        authority=quote(there / AUTHORITY),
    )


def _render_listen_settings(server: Server) -> str:
    address = f"[{server.listens_on}]" if ":" in server.listens_on else server.listens_on
    return LISTEN.format(listen=quote(f"{address}:{server.port}"))


def _certificate_paths(there: Path) -> dict[str, str]:
    return {"certificate": quote(there / CERTIFICATE), "key": quote(there / KEY)}


def quote_list(texts: Sequence[str], indent: str) -> str:
    """Format a list in NATS configuration syntax, one string per line."""
    return "[\n" + "".join(f"{indent}  {quote(text)}\n" for text in texts) + f"{indent}]"


def quote(value: Path | str) -> str:
    """Quote a string for a NATS configuration file."""
    return json.dumps(str(value))
