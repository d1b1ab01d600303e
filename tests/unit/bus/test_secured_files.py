"""What `hourglass bus init` writes, keeps, and takes away."""

import os
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from support.servers.secured_bus import ALICE, BOB, agent, aggregator

from hourglass.bus.config import BusTlsConfig
from hourglass.bus.node_keys import new_seed, public_key
from hourglass.bus.permissions import node_inbox_prefix, permissions_for
from hourglass.bus.secured_bus import BusChanges, BusMember, write_bus_config
from hourglass.bus.topology import Leaf, Server, Topology
from hourglass.errors import ConfigError

NOW = datetime(2026, 1, 1, tzinfo=UTC)
PLACE = Topology((Server(("bus.example.org", "192.0.2.1")),), nodes_in=Path("/etc/hourglass"))


def write(folder: Path, *members: BusMember, place: Topology = PLACE, now: datetime = NOW) -> BusChanges:
    return write_bus_config(folder, members, place, now)


def own_key(tmp_path: Path, name: str = "mine.nk") -> str:
    (tmp_path / name).write_text(new_seed())
    return public_key(tmp_path / name)


def test_secrets_are_the_owners_alone(tmp_path: Path) -> None:
    write(tmp_path / "bus", agent(ALICE), aggregator())
    secret = {".nk", ".key"}
    files = [path for path in (tmp_path / "bus").rglob("*") if path.is_file()]
    assert {path.stat().st_mode & 0o777 for path in files if path.suffix in secret} == {0o600}
    public = "".join(path.read_text() for path in files if path.suffix not in secret)
    for path in files:
        assert path.suffix not in secret or path.read_text().strip() not in public


def test_a_node_may_listen_to_its_own_inbox_only() -> None:
    permissions = permissions_for(agent(ALICE).access, node_inbox_prefix("ALICE"))
    assert permissions.subscribe == ("_INBOX.ALICE.>",)


def test_who_stays_keeps_its_key_and_who_has_left_is_forgotten(tmp_path: Path) -> None:
    first = write(tmp_path, agent(ALICE), agent(BOB))
    assert first.added == (agent(ALICE).name, agent(BOB).name)
    seed = tmp_path / "nodes" / agent(ALICE).name / "bus.nk"
    before = seed.read_text()
    second = write(tmp_path, agent(ALICE), aggregator())
    assert second == BusChanges((aggregator().name,), (), (agent(BOB).name,), (agent(ALICE).name,))
    assert seed.read_text() == before
    assert not (tmp_path / "nodes" / agent(BOB).name).exists()
    assert BOB.hex() not in (tmp_path / "users.conf").read_text()


def test_servers_are_started_anew_for_accounts_that_they_have_not_had_and_not_for_a_node(
    tmp_path: Path,
) -> None:
    def with_sites(*names: str) -> Topology:
        sites = tuple(Leaf(Server((f"{name}.example.org",), name=name), ()) for name in names)
        return Topology(PLACE.servers, sites)

    assert not write(tmp_path, agent(ALICE), aggregator(), place=with_sites("a")).needs_restart
    assert not write(tmp_path, agent(ALICE), agent(BOB), aggregator(), place=with_sites("a")).needs_restart
    assert write(tmp_path, agent(ALICE), aggregator(), place=with_sites("a", "b")).needs_restart
    users = tmp_path / "users.conf"
    users.write_text(users.read_text().replace("GUESTS", "EARLIER"))
    assert write(tmp_path, agent(ALICE), aggregator(), place=with_sites("a", "b")).needs_restart


def test_a_key_of_the_nodes_own_is_taken_and_remembered_and_no_seed_of_it_is_here(tmp_path: Path) -> None:
    mine, folder = own_key(tmp_path), tmp_path / "bus"
    write(folder, agent(ALICE))
    assert write(folder, agent(ALICE, mine)).rekeyed == (agent(ALICE).name,)
    assert write(folder, agent(ALICE)).kept == (agent(ALICE).name,)
    assert mine in (folder / "users.conf").read_text()
    assert not (folder / "nodes" / agent(ALICE).name / "bus.nk").exists()


def test_a_seed_that_its_node_has_taken_away_is_not_made_anew(tmp_path: Path) -> None:
    write(tmp_path, agent(ALICE))
    (tmp_path / "nodes" / agent(ALICE).name / "bus.nk").unlink()
    assert write(tmp_path, agent(ALICE)).kept == (agent(ALICE).name,)


def test_two_nodes_with_one_key_are_rejected_before_the_server_rejects_everybody(tmp_path: Path) -> None:
    mine = own_key(tmp_path)
    with pytest.raises(ConfigError, match="have the same key"):
        write(tmp_path / "bus", agent(ALICE, mine), agent(BOB, mine))
    assert not (tmp_path / "bus" / "users.conf").exists()


def test_the_servers_own_settings_are_written_once(tmp_path: Path) -> None:
    write(tmp_path, agent(ALICE))
    (tmp_path / "nats.conf").write_text("mine")
    write(tmp_path, agent(ALICE), agent(BOB))
    assert (tmp_path / "nats.conf").read_text() == "mine"


def test_a_server_certificate_is_renewed_before_its_end_and_for_other_hosts(tmp_path: Path) -> None:
    write(tmp_path, agent(ALICE))
    authority, first = (tmp_path / "authority.pem").read_bytes(), (tmp_path / "server.pem").read_bytes()
    write(tmp_path, agent(ALICE), now=NOW + timedelta(days=200))
    assert (tmp_path / "server.pem").read_bytes() == first
    write(tmp_path, agent(ALICE), now=NOW + timedelta(days=330))
    second = (tmp_path / "server.pem").read_bytes()
    write(
        tmp_path,
        agent(ALICE),
        place=Topology((Server(("other.example.org",)),)),
        now=NOW + timedelta(days=330),
    )
    assert len({first, second, (tmp_path / "server.pem").read_bytes()}) == 3
    assert (tmp_path / "authority.pem").read_bytes() == authority


def test_a_certificate_of_the_users_own_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "server.pem").write_text("mine")
    write(tmp_path, agent(ALICE))
    assert (tmp_path / "server.pem").read_text() == "mine"
    assert not (tmp_path / "authority.pem").exists()
    assert "ca_file" not in (tmp_path / "nodes" / agent(ALICE).name / "bus.yaml").read_text()


def test_offline_authority_key_is_requested_when_needed(tmp_path: Path) -> None:
    write(tmp_path, agent(ALICE))
    key = tmp_path / "authority.key"
    kept = key.read_bytes()
    key.unlink()
    write(tmp_path, agent(ALICE), agent(BOB))
    assert "ca_file" in (tmp_path / "nodes" / agent(BOB).name / "bus.yaml").read_text()
    cluster = Topology(tuple(Server((f"{name}.example.org",), name=name) for name in "abc"))
    with pytest.raises(ConfigError, match=r"authority\.key"):
        write(tmp_path, agent(ALICE), place=cluster)
    key.write_bytes(kept)
    write(tmp_path, agent(ALICE), place=cluster)
    assert (tmp_path / "servers" / "a" / "authority.pem").read_bytes() == (
        tmp_path / "authority.pem"
    ).read_bytes()


@pytest.mark.parametrize("what", ["it has ended", "the server has another name"])
def test_a_certificate_that_cannot_be_made_anew_is_not_passed_over_in_silence(
    tmp_path: Path, what: str
) -> None:
    """Nodes would find out, on the day when none of them trusts the server any more."""
    write(tmp_path, agent(ALICE))
    (tmp_path / "authority.key").unlink()
    has_ended = what == "it has ended"
    place = PLACE if has_ended else Topology((Server(("other.example.org",)),))
    with pytest.raises(ConfigError, match=r"authority\.key"):
        write(tmp_path, agent(ALICE), place=place, now=NOW + timedelta(days=366 if has_ended else 0))


def test_who_has_to_leave_at_once_does_not_wait_for_the_authoritys_key(tmp_path: Path) -> None:
    write(tmp_path, agent(ALICE), agent(BOB))
    (tmp_path / "authority.key").unlink()
    assert write(tmp_path, agent(ALICE), agent(BOB)).expiring_certificates == ()
    changes = write(tmp_path, agent(ALICE), now=NOW + timedelta(days=330))
    assert changes.removed == (agent(BOB).name,)
    assert changes.expiring_certificates == (tmp_path / "server.pem",)


def test_servers_that_are_linked_trust_no_authority_of_others(tmp_path: Path) -> None:
    """Whoever one of these vouches for could link up, and do anything."""
    (tmp_path / "server.pem").write_text("mine")
    with pytest.raises(ConfigError, match="your own"):
        write(tmp_path, agent(ALICE), place=Topology((Server(("a.example.org",), name="a"),)))


def test_a_file_that_is_no_seed_is_named_and_not_shown(tmp_path: Path) -> None:
    (tmp_path / "seed").write_text("SUAhardlyasecret")
    with pytest.raises(ConfigError) as caught:
        public_key(tmp_path / "seed")
    assert "seed" in str(caught.value)
    assert "hardly" not in str(caught.value)


def test_tls_files_that_cannot_be_read_are_named(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="missing"):
        BusTlsConfig(ca_file=tmp_path / "missing.pem").build_ssl_context()
    assert BusTlsConfig().build_ssl_context().verify_mode is ssl.CERT_REQUIRED


def test_nodes_keys_are_readable_by_whoever_reads_the_servers_own_key(tmp_path: Path) -> None:
    """They are part of the subjects on which nodes receive."""
    write(tmp_path, agent(ALICE))
    users, nodes, key = (tmp_path / name for name in ("users.conf", "nodes.yaml", "server.key"))
    assert {path.stat().st_mode & 0o777 for path in (users, nodes)} == {0o600}
    # As an earlier release wrote them, with a key that the server reads by its group.
    for folder in (users, nodes):
        folder.chmod(0o644)
    key.chmod(0o640)
    write(tmp_path, agent(ALICE))
    assert [path.stat().st_mode & 0o777 for path in (users, nodes)] == [0o640, 0o640]


@pytest.mark.root
def test_a_run_by_root_leaves_the_server_its_files(tmp_path: Path) -> None:
    write(tmp_path, agent(ALICE))
    server = 12_345
    for name in ("server.key", "nodes.yaml"):
        os.chown(tmp_path / name, server, server)
    write(tmp_path, agent(ALICE), agent(BOB), now=NOW + timedelta(days=330))
    owners = {name: (tmp_path / name).stat().st_uid for name in ("server.key", "users.conf", "nodes.yaml")}
    assert owners == dict.fromkeys(owners, server)
