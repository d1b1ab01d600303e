"""Generates example NATS configurations (single server, cluster, leaf node) with the code of `hourglass bus init`."""

from collections.abc import Callable
from datetime import UTC, datetime
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml

from hourglass.bus.permissions import Access
from hourglass.bus.secured_bus import NODES, BusMember, write_bus_config
from hourglass.bus.topology import MONITOR_PORT, Leaf, Server, Topology
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.node_permissions import (
    StreamRights,
    agent_access,
    aggregator_access,
    author_access,
    author_name,
    bucket_admin_access,
    bucket_admin_name,
)
from messages.subjects import agent_consumer_name, aggregator_consumer_name

FILES = ("nats.conf", "links.conf", "users.conf")
INSTALL_DIR = Path("/etc/nats")
OPERATOR_SETS = (OperatorSetId(Address(b"\x11" * 20), 1),)
ALICE, BOB, AGGREGATOR = Address(b"\xaa" * 20), Address(b"\xbb" * 20), Address(b"\x99" * 20)
AUTHOR = Address(b"\xcc" * 20)
KEYS = {
    agent_consumer_name(ALICE): "UBBOU2KO26TC7P6TX52QXVQAB4UAPSSRLYO72ML7OBVK4MSBW5CUPPA4",
    agent_consumer_name(BOB): "UDQ2TXK6OSN63EGCLRTEYFPR7GRAPNUL3RMG3KXDSDLIVGAI6NTOCF7G",
    aggregator_consumer_name(AGGREGATOR): "UAYS3JMH57MAKRC7DV2ODUPH5DVTETQ3KXHYLFYKIJME4L3OBOD4UTT7",
    author_name(AUTHOR): "UBXDERE7EKFPX3NB5ZXQ224QXQOPSP4WAWN5FHXMEHII5Z7WBUVPMV6G",
    bucket_admin_name(AUTHOR): "UCY7OYT7CM4EZUEXJXG2PZGUONXAQLOBJLXR56A2G7P7UPDZA76L4RYG",
    "leaf-site": "UDVST2NUNPJXIT7PVME5RVFWZ4FHJE4RYU6LVX7CLYBQYRR2NOT323WD",
}
"""Example public keys. No one holds their seeds, so an unchanged copy of the files grants no access."""


def pages() -> dict[str, Callable[[], str]]:
    """Map each generated file under `deploy/nats` to the function that returns its contents."""
    return {
        f"{kind}/{name}": partial(_page, kind, name)
        for kind in ("server", "cluster", "leaf")
        for name in FILES
    }


def _page(kind: str, name: str) -> str:
    return _generate_all_files()[f"{kind}/{name}"]


@cache
def _generate_all_files() -> dict[str, str]:
    single_server = Topology((Server(("nats.example.org",), monitor_port=MONITOR_PORT),))
    cluster = Topology(
        tuple(
            Server((f"nats-{number}.example.org",), name=f"nats-{number}", monitor_port=MONITOR_PORT)
            for number in (1, 2, 3)
        ),
        (
            Leaf(
                Server(("nats.site.example.org",), name="site", monitor_port=MONITOR_PORT),
                (agent_consumer_name(BOB),),
            ),
        ),
        servers_in=INSTALL_DIR,
    )
    return (
        _generate_server_files("server", single_server, "")
        | _generate_server_files("cluster", cluster, "servers/nats-1")
        | _generate_server_files("leaf", cluster, "servers/site")
    )


def _generate_server_files(kind: str, topology: Topology, server: str) -> dict[str, str]:
    with TemporaryDirectory() as name:
        folder = Path(name).resolve()
        (folder / NODES).write_text(yaml.safe_dump(KEYS), "utf-8")
        write_bus_config(folder, _members(), topology, datetime.now(UTC))
        return {
            f"{kind}/{file}": (folder / server / file)
            .read_text("utf-8")
            .replace(str(folder), str(INSTALL_DIR))
            for file in FILES
        }


def _members() -> tuple[BusMember, ...]:
    plans: dict[str, Access] = {
        agent_consumer_name(operator): agent_access(operator, OPERATOR_SETS) for operator in (ALICE, BOB)
    }
    plans[aggregator_consumer_name(AGGREGATOR)] = aggregator_access(
        AGGREGATOR, OPERATOR_SETS, StreamRights.ADMINISTER
    )
    plans[author_name(AUTHOR)] = author_access(AUTHOR)
    plans[bucket_admin_name(AUTHOR)] = bucket_admin_access(AUTHOR)
    return tuple(BusMember(name, plan) for name, plan in plans.items())
