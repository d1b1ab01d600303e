"""`hourglass bus`, as it is typed."""

import errno
import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from hourglass.bus.node_keys import new_seed
from hourglass.cli.app import app
from hourglass.errors import ConfigError

AVS = "0x1075cAf91020b18207f9Fc4D898c56df909AD7A0"
OPERATOR, AGGREGATOR = "0x" + "aa" * 20, "0x" + "99" * 20
SECOND_AGGREGATOR = "0x" + "98" * 20
ADMINISTERS = {"CREATE", "UPDATE", "DELETE"}
AGENT = f"agent-{OPERATOR[2:]}"
NAMED = ("--operator-set", f"{AVS}/1", "--operator", OPERATOR, "--aggregator", AGGREGATOR)


def answer(*arguments: str) -> Any:
    ran = CliRunner().invoke(app, ["bus", *arguments, "-o", "json"], catch_exceptions=False)
    assert ran.exit_code == 0, ran.output
    return json.loads(ran.stdout)


def test_a_key_is_made_once_and_shown_again(tmp_path: Path) -> None:
    file = tmp_path / "bus.nk"
    made = answer("key", str(file))
    assert made["public key"].startswith("U")
    assert answer("key", str(file)) == made
    assert file.stat().st_mode & 0o777 == 0o600


def test_an_operator_hands_over_the_public_half_and_gets_its_settings(tmp_path: Path) -> None:
    key = answer("key", str(tmp_path / "bus.nk"))["public key"]
    folder = tmp_path / "bus"
    options = ("--public-key", f"{AGENT}={key}", "--host", "bus.example.org")
    rows = answer("init", str(folder), *NAMED, *options)
    assert {row["node"]: row["change"] for row in rows} == {
        AGENT: "added",
        f"aggregator-{AGGREGATOR[2:]}": "added",
    }
    assert yaml.safe_load((folder / "nodes" / AGENT / "bus.yaml").read_text()) == {
        "bus": {
            "url": "tls://bus.example.org:4222",
            "nkey_seed_file": "/etc/hourglass/bus.nk",
            "tls": {"ca_file": "/etc/hourglass/authority.pem"},
        }
    }
    assert {row["change"] for row in answer("init", str(folder), *NAMED)} == {"stays"}


def test_init_names_only_the_nodes_that_have_sent_no_key(tmp_path: Path) -> None:
    folder, aggregator, author = tmp_path / "bus", f"aggregator-{AGGREGATOR[2:]}", f"author-{OPERATOR[2:]}"

    def init(*senders: str) -> str:
        keys = [
            f"--public-key={name}={answer('key', str(tmp_path / name))['public key']}" for name in senders
        ]
        ran = CliRunner().invoke(app, ["bus", "init", str(folder), *NAMED, "--author", OPERATOR, *keys])
        assert ran.exit_code == 0, ran.output
        return ran.stdout.partition("Reload:")[2]

    def named(printed: str) -> list[str]:
        return re.findall(r"(?m)^  (\S+)$", printed)

    assert named(init(aggregator, aggregator)) == [AGENT, author]
    assert named(init(AGENT)) == [author]
    (folder / "nodes" / author / "bus.nk").unlink()
    assert not re.search("Copy|Send|no key", init())


def test_operator_in_two_avss_also_gets_a_user_for_each_avs(tmp_path: Path) -> None:
    avs, other_avs = AVS[2:].lower(), "22" * 20
    answer("init", str(tmp_path), *NAMED)
    rows = answer("init", str(tmp_path), *NAMED, "--operator-set", f"0x{other_avs}/1")
    assert {row["node"]: row["change"] for row in rows if row["node"].startswith(AGENT)} == {
        AGENT: "stays",
        f"{AGENT}-{avs}": "added",
        f"{AGENT}-{other_avs}": "added",
    }
    users = (tmp_path / "users.conf").read_text()
    permissions = users.partition(f"# {AGENT}-{avs}\n")[2].partition("subscribe")[0]
    assert avs in permissions
    assert other_avs not in permissions


def test_cluster_gets_healthz_on_loopback_and_earlier_settings_stay_reloadable(tmp_path: Path) -> None:
    servers = [word for name in "abc" for word in ("--server", f"{name}={name}.example.org")]

    def init() -> str:
        return CliRunner().invoke(app, ["bus", "init", str(tmp_path), *NAMED, *servers]).output

    printed = init()
    assert "--signal ldm=/etc/nats/nats.pid" in printed
    assert "has no port" not in printed
    own, line = tmp_path / "servers" / "b" / "nats.conf", 'http: "127.0.0.1:8222"\n'
    assert line in own.read_text()

    earlier = own.read_text().replace(line, "")
    own.write_text(earlier)
    assert [text.split()[0] for text in init().splitlines() if "has no port" in text] == [str(own)]
    # A running server rejects a reload that adds the port.
    assert own.read_text() == earlier
    assert "8222" not in (own.parent / "links.conf").read_text()


def stream_rights(folder: Path, *options: str) -> tuple[list[set[str]], str]:
    """Run `bus init` with two aggregators. Return what each may do to RESPONSES, and the notes."""
    words = ["bus", "init", str(folder), *NAMED, "--aggregator", SECOND_AGGREGATOR, *options]
    ran = CliRunner().invoke(app, words, catch_exceptions=False)
    users = next(folder.rglob("users.conf")).read_text()
    entries = [
        users.partition(f"# aggregator-{address[2:]}")[2].partition("subscribe")[0]
        for address in (AGGREGATOR, SECOND_AGGREGATOR)
    ]
    return [set(re.findall(r"STREAM\.(\w+)\.RESPONSES", entry)) - {"INFO"} for entry in entries], ran.stderr


def test_only_the_named_aggregators_administer_the_streams(tmp_path: Path) -> None:
    rights, warning = stream_rights(tmp_path)
    assert rights == [{"CREATE"}, set()]
    assert AGGREGATOR in warning.lower()
    assert stream_rights(tmp_path, "--stream-admin", AGGREGATOR) == ([ADMINISTERS, set()], "")
    assert stream_rights(tmp_path) == ([ADMINISTERS, set()], "")
    assert stream_rights(tmp_path, "--stream-admin", "") == (rights, warning)
    rights, notes = stream_rights(tmp_path, "--stream-admin", OPERATOR)
    assert rights == [{"CREATE"}, set()]
    assert OPERATOR in notes.lower()


@pytest.mark.parametrize("has_saved_options", [True, False])
def test_an_earlier_bus_keeps_its_rights_with_a_warning_until_the_administrator_chooses(
    tmp_path: Path, has_saved_options: bool
) -> None:
    stream_rights(tmp_path, "--stream-admin", "all")
    saved = yaml.safe_load((file := tmp_path / "init.yaml").read_text())
    del saved["stream_admins"]
    file.unlink()
    if has_saved_options:
        file.write_text(yaml.safe_dump(saved))
    rights, notes = stream_rights(tmp_path)
    assert rights == [ADMINISTERS, ADMINISTERS]
    assert "--stream-admin" in notes
    assert "AGGREGATORS" not in (tmp_path / "users.conf").read_text(), "a reload is enough"
    assert stream_rights(tmp_path, "--stream-admin", "none")[0] == [{"CREATE"}, {"CREATE"}]


def test_a_cluster_without_a_stream_admin_is_warned_about(tmp_path: Path) -> None:
    servers = [word for name in "abc" for word in ("--server", f"{name}={name}.example.org")]
    assert "may replace a stuck stream" in stream_rights(tmp_path, *servers)[1]
    assert stream_rights(tmp_path, "--stream-admin", AGGREGATOR)[1] == ""


def settings_of(folder: Path, node: str = AGENT) -> Any:
    return yaml.safe_load((folder / "nodes" / node / "bus.yaml").read_text())["bus"]


def test_a_server_that_has_no_other_name_listens_on_this_machine_alone(tmp_path: Path) -> None:
    def listens(*options: str) -> str:
        answer("init", str(tmp_path), *NAMED, *options)
        line = next(
            line for line in (tmp_path / "links.conf").read_text().splitlines() if line.startswith("listen")
        )
        return line.removeprefix("listen: ")

    assert listens("--host", "127.0.0.1") == '"127.0.0.1:4222"'
    assert listens("--host", "bus.example.org") == '"0.0.0.0:4222"'
    assert listens("--listen", "10.0.0.7") == '"10.0.0.7:4222"'
    # As an earlier release has left it: containers publish the port of such a server.
    choices = yaml.safe_load((tmp_path / "init.yaml").read_text()) | {"hosts": ["localhost"]}
    del choices["listen"]
    (tmp_path / "init.yaml").write_text(yaml.safe_dump(choices))
    assert listens() == '"0.0.0.0:4222"'


def test_bus_options_persist_until_changed(tmp_path: Path) -> None:
    chosen = (
        "--port",
        "4333",
        "--host",
        "bus.example.org",
        "--observer",
        "console",
        "--installed-in",
        "/srv",
    )
    answer("init", str(tmp_path), *NAMED, *chosen)
    before = settings_of(tmp_path)
    assert before["url"] == "tls://bus.example.org:4333"
    assert {row["change"] for row in answer("init", str(tmp_path), *NAMED)} == {"stays"}
    assert settings_of(tmp_path) == before
    assert (tmp_path / "nodes" / "observer-console").exists()

    changes = {row["node"]: row["change"] for row in answer("init", str(tmp_path), *NAMED, "--observer", "")}
    assert changes["observer-console"] == "removed"
    answer("init", str(tmp_path), *NAMED, "--port", "4444")
    assert settings_of(tmp_path)["url"] == "tls://bus.example.org:4444"
    assert "0.0.0.0:4444" in (tmp_path / "links.conf").read_text()


def test_without_its_host_a_bus_is_on_this_machine_again(tmp_path: Path) -> None:
    answer("init", str(tmp_path), *NAMED, "--host", "bus.example.org")
    answer("init", str(tmp_path), *NAMED, "--host", "")
    assert settings_of(tmp_path)["url"] == "tls://localhost:4222"


@pytest.mark.parametrize("cut_short", ["init.yaml", "links.conf"])
def test_on_a_full_disk_what_was_chosen_before_is_still_known(
    cut_short: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer("init", str(tmp_path), *NAMED, "--port", "4333")

    def full(path: Path, *how: Any, **more: Any) -> Any:
        if cut_short in path.name:
            path.write_text("#")
            raise OSError(errno.ENOSPC, "No space left on device")
        return open(path, *how, **more)

    monkeypatch.setattr("hourglass.runtime.atomic_files.open", full, raising=False)
    with pytest.raises(ConfigError, match=rf"{tmp_path}.*: No space left on device"):
        answer("init", str(tmp_path), *NAMED, "--port", "4444")
    monkeypatch.undo()
    answer("init", str(tmp_path), *NAMED)
    assert settings_of(tmp_path)["url"].endswith(":4333")


def test_later_admission_removes_no_operator_set_from_others(tmp_path: Path) -> None:
    answer("init", str(tmp_path), *NAMED, "--operator-set", f"{AVS}/2")
    before = (tmp_path / "users.conf").read_text()
    answer("init", str(tmp_path), *NAMED[2:])
    assert (tmp_path / "users.conf").read_text() == before
    with pytest.raises(ConfigError, match="--operator-set"):
        answer("init", str(tmp_path / "new"), *NAMED[2:])


def test_another_networks_nodes_do_not_take_the_place_of_all_that_are_let_in(tmp_path: Path) -> None:
    key = answer("key", str(tmp_path / "bus.nk"))["public key"]
    folder = tmp_path / "bus"
    answer("init", str(folder), *NAMED, "--public-key", f"{AGENT}={key}", "--observer", "console")
    others = (*NAMED[:2], "--operator", "0x" + "bb" * 20, "--aggregator", "0x" + "88" * 20)
    with pytest.raises(ConfigError, match="another network"):
        answer("init", str(folder), *others)
    assert {row["change"] for row in answer("init", str(folder), *NAMED)} == {"stays"}


def test_nodes_know_every_server_of_a_cluster_and_a_sites_nodes_their_own(tmp_path: Path) -> None:
    cluster = [text for name in "abc" for text in ("--server", f"{name}={name}.example.org,192.0.2.1")]
    site = ("--leaf", "site=site.example.org", "--behind", f"{AGENT}=site")
    answer("init", str(tmp_path), *NAMED, *cluster, *site)
    everywhere = ",".join(f"tls://{name}.example.org:4222" for name in "abc")
    assert settings_of(tmp_path, f"aggregator-{AGGREGATOR[2:]}")["url"] == everywhere
    assert settings_of(tmp_path)["url"] == "tls://site.example.org:4222"
    assert {path.name for path in (tmp_path / "servers").iterdir()} == {"a", "b", "c", "site"}
    answer("init", str(tmp_path), *NAMED, "--behind", "")
    assert settings_of(tmp_path)["url"] == everywhere


def test_a_site_may_remember_an_operator_that_has_left(tmp_path: Path) -> None:
    answer("init", str(tmp_path), *NAMED, "--leaf", "site=x", "--behind", f"{AGENT}=site")
    others = ("--operator", "0x" + "bb" * 20, "--aggregator", AGGREGATOR)
    changes = {row["node"]: row["change"] for row in answer("init", str(tmp_path), *others)}
    assert changes[AGENT] == "removed"


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (("--public-key", "agent-x=U"), "not a public NKEY"),
        (("--observer", "a/b"), "use only letters"),
        (("--operator-set", f"{AVS}/x"), "expected AVS/NUMBER"),
        (("--server", "nats-1"), "expected NAME=VALUE"),
        (("--server", "../a=b"), "expected NAME=VALUE"),
        (("--server", "a=x", "--server", "a=y"), "have the name a"),
        (("--behind", f"{AGENT}=site"), "no --leaf has this name"),
        (("--leaf", "site=x", "--behind", "observer-console=site"), "an observer would miss messages"),
        (("--leaf", "site=x", "--behind", "agent-mistyped=site"), f"expected one of {AGENT}"),
    ],
)
def test_invalid_options_are_a_config_error(tmp_path: Path, options: tuple[str, ...], said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        answer("init", str(tmp_path), *NAMED, *options)


def test_a_key_of_an_operator_outside_the_table_is_rejected_with_the_remedy(tmp_path: Path) -> None:
    key = answer("key", str(tmp_path / "bus.nk"))["public key"]
    with pytest.raises(ConfigError, match=rf"expected one of {AGENT}.* next table update"):
        answer("init", str(tmp_path / "bus"), *NAMED, "--public-key", f"agent-{'bb' * 20}={key}")


@pytest.mark.parametrize("typed", ["{seed}", "{seed}={agent}", "{seed}={public}", "{agent}={seed}"])
def test_a_seed_that_is_typed_for_a_public_key_is_not_repeated(tmp_path: Path, typed: str) -> None:
    """Errors end in logs, and in questions to others."""
    public, seed = answer("key", str(tmp_path / "bus.nk"))["public key"], new_seed()
    option = typed.format(seed=seed, agent=AGENT, public=public)
    with pytest.raises(ConfigError) as caught:
        answer("init", str(tmp_path / "bus"), *NAMED, "--public-key", option)
    assert "public NKEY" in caught.value.detail
    assert seed not in caught.value.detail


def test_authors_are_added_to_an_existing_bus_and_saved(tmp_path: Path) -> None:
    creator = "cc" * 20
    answer("init", str(tmp_path), *NAMED)
    rows = answer("init", str(tmp_path), *NAMED, "--author", f"0x{creator}", "--bucket-mib", "9")
    assert [row["node"] for row in rows if row["change"] != "stays"] == [
        f"author-{creator}",
        f"bucket-{creator}",
    ]
    assert {row["change"] for row in answer("init", str(tmp_path), *NAMED)} == {"stays"}
    assert f"max_file: {10 * 2**20}," in (tmp_path / "users.conf").read_text()
    assert (tmp_path / "nodes" / f"author-{creator}" / "bus.nk").exists()
    with pytest.raises(ConfigError, match="an author needs its own"):
        answer("init", str(tmp_path), *NAMED, "--leaf", "site=a.test", "--behind", f"author-{creator}=site")
