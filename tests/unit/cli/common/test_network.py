"""Which network a command finds, and as whom it acts there."""

from pathlib import Path

import pytest
from support.closed_port import CLOSED_URL

from hourglass.certificate.ecdsa import address_of
from hourglass.cli.common.network import (
    DEFAULT_NETWORK_FILE,
    load_network,
    load_network_if_any,
    load_paying_account,
)
from hourglass.cli.common.network_link import link_network_file
from hourglass.cli.common.network_trust import is_trusted_network
from hourglass.cli.common.secret_references import secret_references
from hourglass.errors import ConfigError
from hourglass.localnet.local_network import temporary_folder
from hourglass.operations.network_config import NetworkConfig
from hourglass.project.trusted_files import trust
from hourglass.reasons import Reason
from hourglass.settings.model_fields import (
    annotation_at,
    iter_setting_paths,
    section_model,
    unwrap_annotation,
)

TEXT = f"chain: {{rpc_url: '{CLOSED_URL}', chain_id: 7, state_machine: '0x{'11' * 20}'}}\n"
OPERATOR = "0x3DC1ba7419117Ccb4ACD3ebF774Ca0c7ECE66Baa"
OWN, OTHER = b"\x01" * 32, b"\x02" * 32


@pytest.fixture
def nowhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder near which there is no network, to work in."""
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture
def near_by(nowhere: Path) -> Path:
    """A folder above which there is one."""
    (nowhere / DEFAULT_NETWORK_FILE).parent.mkdir()
    (nowhere / DEFAULT_NETWORK_FILE).write_text(TEXT, "utf-8")
    return nowhere


def test_a_network_near_by_is_found_from_any_folder_below(
    near_by: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    below = near_by / "a" / "b"
    below.mkdir(parents=True)
    monkeypatch.chdir(below)
    assert load_network(None).chain.chain_id == 7
    assert load_network_if_any(None) == load_network(None)


def test_a_named_network_comes_before_one_near_by(near_by: Path) -> None:
    (near_by / "other.yaml").write_text(TEXT.replace("chain_id: 7", "chain_id: 8"), "utf-8")
    assert load_network(Path("other.yaml")).chain.chain_id == 8
    found = load_network_if_any("other.yaml")
    assert found is not None
    assert found.chain.chain_id == 8


def test_a_command_that_can_do_without_a_network_takes_none_if_there_is_none_or_none_is_wanted(
    near_by: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert load_network_if_any("none") is None
    monkeypatch.chdir("/")
    assert load_network_if_any(None) is None


def test_a_command_that_needs_a_network_says_how_to_get_one(nowhere: Path) -> None:
    with pytest.raises(ConfigError) as caught:
        load_network(None)
    assert "start a local network with `hourglass dev`" in caught.value.detail


def test_a_network_that_is_named_must_be_there(nowhere: Path) -> None:
    with pytest.raises(ConfigError) as caught:
        load_network_if_any("nowhere.yaml")
    assert "nowhere.yaml" in caught.value.detail


def test_a_command_acts_as_the_key_that_it_is_given_else_as_the_networks_own(near_by: Path) -> None:
    for name, secret in (("own", OWN), ("other", OTHER)):
        (near_by / name).write_text(secret.hex(), "utf-8")
    network = load_network(None)
    with pytest.raises(ConfigError) as caught:
        load_paying_account(network)
    assert "has no `key`" in caught.value.detail
    keyed = NetworkConfig.model_validate({**network.model_dump(), "key": {"file": "own"}})
    assert load_paying_account(keyed).address == address_of(OWN)
    assert load_paying_account(keyed, Path("other")).address == address_of(OTHER)
    assert load_paying_account(network, Path("other")).address == address_of(OTHER)


def test_operator_names_and_aggregator_urls_load_in_every_spelling(nowhere: Path) -> None:
    written = TEXT + f"names: {{'{OPERATOR.lower()}': anna}}\naggregators: ['http://127.0.0.1:9000/']\n"
    Path("network.yaml").write_text(written, "utf-8")
    network = load_network(Path("network.yaml"))
    assert network.names == {OPERATOR: "anna"}
    assert network.aggregators == ("http://127.0.0.1:9000",)


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("aggregators: ['127.0.0.1:9000']", "`aggregators`: expected an HTTP or HTTPS URL like http://"),
        ("names: {anna: '0x" + "22" * 20 + "'}", "`names.anna`: an address must start with 0x"),
    ],
)
def test_an_aggregator_or_a_name_that_could_never_be_found_is_rejected(
    line: str, said: str, nowhere: Path
) -> None:
    Path("network.yaml").write_text(f"{TEXT}{line}\n", "utf-8")
    with pytest.raises(ConfigError, match=said):
        load_network(Path("network.yaml"))


SECRETS = {
    "token_file": "token_file: SECRET",
    "key.file": "key: {file: SECRET}",
    "key.password_file": "key: {file: .hourglass/own, password_file: SECRET}",
    "key.password_env": "key: {file: .hourglass/own, password_env: SECRET}",
    "key.web3signer": "key: {web3signer: {url: 'http://127.0.0.1:1', address: '" + OPERATOR + "'}}",
    "bus.nkey_seed_file": "bus: {nkey_seed_file: SECRET}",
    "bus.credentials_file": "bus: {credentials_file: SECRET}",
    "bus.tls.ca_file": "bus: {tls: {ca_file: SECRET}}",
}
IN_CHAIN = {
    "chain.rpc_headers.env": "rpc_headers: {env: SECRET}",
    "chain.rpc_headers.file": "rpc_headers: {file: SECRET}",
    "chain.fallback_rpc_headers[0].env": "fallback_rpc_urls: ['http://127.0.0.1:2'], "
    "fallback_rpc_headers: [{env: SECRET}]",
    "chain.fallback_rpc_urls[0]": "fallback_rpc_urls: [/run/geth.ipc]",
    "chain.eigenlayer.rpc_headers.file": "eigenlayer: {rpc_url: 'http://127.0.0.1:2', rpc_headers: {file: SECRET}}",
}


@pytest.mark.parametrize(
    ("setting", "text"),
    [(name, f"{TEXT}{line}\n") for name, line in SECRETS.items()]
    + [(name, TEXT.replace("}", f", {more}}}")) for name, more in IN_CHAIN.items()],
)
def test_discovered_network_file_cannot_load_outside_secrets_until_trusted(
    setting: str, text: str, near_by: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(near_by / "settings"))
    (near_by / DEFAULT_NETWORK_FILE).write_text(text, "utf-8")
    with pytest.raises(ConfigError) as caught:
        load_network(None)
    assert caught.value.reason is Reason.UNTRUSTED_FILE
    for said in (
        f"`{setting}`",
        f"{near_by / DEFAULT_NETWORK_FILE}, line ",
        f"`hourglass trust {near_by / DEFAULT_NETWORK_FILE}`",
    ):
        assert said in caught.value.detail
    named = load_network(near_by / DEFAULT_NETWORK_FILE)
    trust(near_by / DEFAULT_NETWORK_FILE)
    assert load_network(None) == named


def test_every_setting_that_names_a_file_or_a_variable_counts_as_a_secret_from_elsewhere() -> None:
    sections = [
        NetworkConfig,
        *filter(
            None,
            (section_model(annotation_at(NetworkConfig, name)) for name in iter_setting_paths(NetworkConfig)),
        ),
    ]
    checked = 0
    for model in sections:
        for name, field in model.model_fields.items():
            kind = unwrap_annotation(field.annotation)
            if kind is Path or "env" in name.split("_") or "file" in name.split("_"):
                value = Path("x") if kind is Path else "x"
                assert [*secret_references(model.model_construct(**{name: value}))], (
                    f"{model.__name__}.{name}"
                )
                checked += 1
    assert checked > 10


def test_a_network_that_was_found_may_name_what_lies_beside_it(near_by: Path) -> None:
    """As DevKit's commands write it."""
    (near_by / DEFAULT_NETWORK_FILE).write_text(
        f"{TEXT}key: {{file: '{near_by}/.hourglass/run/app.key'}}\n", "utf-8"
    )
    assert load_network(None).key is not None


def test_symlinks_in_an_untrusted_project_cannot_load_outside_secrets(near_by: Path) -> None:
    """The reader's own `.env` lies beside the file that the link leads to."""
    (near_by / ".env").write_text("secret")
    (near_by / "network.yaml").write_text(f"{TEXT}token_file: {near_by}/.env\n", "utf-8")
    (near_by / DEFAULT_NETWORK_FILE).unlink()
    (near_by / DEFAULT_NETWORK_FILE).symlink_to("../network.yaml")
    with pytest.raises(ConfigError, match=r"`token_file` names the file .*\.env"):
        load_network(None)
    (near_by / DEFAULT_NETWORK_FILE).unlink()
    (near_by / DEFAULT_NETWORK_FILE).symlink_to(near_by / "network.yaml")
    near_by.chmod(0o700)
    with pytest.raises(ConfigError, match="token_file"):
        load_network(None)
    (near_by / DEFAULT_NETWORK_FILE).unlink()
    (near_by / ".hourglass").rmdir()
    (near_by / ".hourglass").symlink_to(".")
    with pytest.raises(ConfigError, match="token_file"):
        load_network(None)
    (near_by / ".hourglass").unlink()
    (near_by / DEFAULT_NETWORK_FILE).parent.mkdir()
    (near_by / ".hourglass" / "token").symlink_to("../.env")
    (near_by / DEFAULT_NETWORK_FILE).write_text(f"{TEXT}token_file: .hourglass/token\n", "utf-8")
    with pytest.raises(ConfigError, match="token_file"):
        load_network(None)


def test_a_local_network_that_runs_here_needs_no_permission(nowhere: Path) -> None:
    with temporary_folder() as folder:
        (folder / "user.key").write_text(OWN.hex())
        (folder / "network.yaml").write_text(f"{TEXT}key: {{file: {folder}/user.key}}\n", "utf-8")
        with link_network_file(folder / "network.yaml"):
            assert load_paying_account(load_network(None)).address == address_of(OWN)
            assert is_trusted_network(nowhere / DEFAULT_NETWORK_FILE)
            folder.chmod(0o755)
            assert not is_trusted_network(nowhere / DEFAULT_NETWORK_FILE)
