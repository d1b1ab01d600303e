"""Files that are found in a folder or above it: whose they must be, and how another's are allowed."""

import os
import sys
from pathlib import Path

import pytest

from hourglass.chain.anvil.installation import find_anvil
from hourglass.errors import ConfigError
from hourglass.operations.project.settings import find_project
from hourglass.project.trusted_files import is_trusted, trust
from hourglass.project.workflow_files import load_file
from hourglass.reasons import Reason

CODE = "from hourglass import contract_address\nvault = contract_address('Vault')\n"
VAULT = "0x" + "22" * 20


@pytest.fixture
def below(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder to work in, and the trusted list of a user who trusts nothing yet."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "settings"))
    (tmp_path / "shared" / "mine").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "shared" / "mine")
    return tmp_path / "shared" / "mine"


def somebody_else(monkeypatch: pytest.MonkeyPatch, user: int = 12_345) -> None:
    """From now on another user runs this test than wrote its files."""
    monkeypatch.setattr(os, "geteuid", lambda: user)


def refused(caught: pytest.ExceptionInfo[ConfigError], path: Path, allow: Path) -> None:
    assert caught.value.reason is Reason.UNTRUSTED_FILE
    assert f"{path} belongs to the user " in caught.value.detail
    assert f"`hourglass trust {allow}`" in caught.value.detail


def test_project_owned_by_another_user_is_rejected_until_trusted(
    below: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shared = below.parent
    (shared / "hourglass.yaml").write_text("workflows: [workflow.py]\n")
    assert find_project() == shared
    somebody_else(monkeypatch)
    with pytest.raises(ConfigError) as caught:
        find_project()
    refused(caught, shared, allow=shared)
    monkeypatch.setattr(
        "hourglass.project.trusted_files.is_owned_by_user", lambda path: True
    )  # of the list, which this user writes
    trust(shared)
    assert find_project() == shared


def test_root_runs_what_belongs_to_root_or_to_who_called_sudo(
    below: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (below / "hourglass.yaml").write_text("")
    owner = below.stat().st_uid
    monkeypatch.setattr("hourglass.project.trusted_files.ROOT", 54_321)
    somebody_else(monkeypatch, 54_321)
    with pytest.raises(ConfigError):
        find_project()
    monkeypatch.setenv("SUDO_UID", str(owner))
    assert find_project() == below
    somebody_else(monkeypatch)
    with pytest.raises(ConfigError):
        find_project()


def test_anvil_binary_owned_by_another_user_is_not_run(below: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("HOURGLASS_ANVIL", raising=False)
    package = below.parent / "node_modules" / "@foundry-rs" / f"anvil-{sys.platform}" / "bin"
    package.mkdir(parents=True)
    (package / "anvil").write_text("")
    assert find_anvil() == str(package / "anvil")
    somebody_else(monkeypatch)
    with pytest.raises(ConfigError) as caught:
        find_anvil()
    refused(caught, below.parent / "node_modules", allow=below.parent / "node_modules")
    monkeypatch.setenv("HOURGLASS_ANVIL", "mine")
    assert find_anvil() == "mine"


@pytest.fixture
def code(below: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file that asks for an address, which is in a folder above. No later test has asked for it."""
    monkeypatch.setattr("hourglass.project.contract_addresses._returned_addresses", {})
    (below / "code.py").write_text(CODE)
    (below.parent / "hourglass.yaml").write_text("")
    (below.parent / "addresses.json").write_text(f'{{"31337": {{"Vault": "{VAULT}"}}}}')
    return below / "code.py"


def test_a_service_may_run_as_another_user_than_its_code_and_addresses_belong_to(
    code: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    somebody_else(monkeypatch)
    assert str(load_file(code).vault) == VAULT


@pytest.mark.root
def test_parent_project_file_owned_by_another_user_is_rejected(code: Path) -> None:
    said = code.parents[1] / "hourglass.yaml"
    os.chown(said, 12_345, 12_345)
    with pytest.raises(ConfigError) as caught:
        load_file(code)
    refused(caught, said, allow=said.parent)


def test_a_file_is_allowed_as_it_is_and_a_folder_with_all_that_comes(below: Path) -> None:
    file, other = below / "network.yaml", below / "other.yaml"
    for path in (file, other):
        path.write_text("before")
    trust(file)
    assert (is_trusted(file), is_trusted(other)) == (True, False)
    file.write_text("after")
    assert not is_trusted(file)
    trust(file)
    assert is_trusted(file)
    trust(below.parent)
    assert is_trusted(other)


def test_the_list_of_what_is_allowed_is_the_users_own(below: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither one in the folder in question counts, nor one that another user wrote."""
    listed = trust(below)
    assert listed.stat().st_mode & 0o777 == 0o600
    assert is_trusted(below)
    monkeypatch.setenv("HOME", str(below))
    monkeypatch.setenv("XDG_CONFIG_HOME", os.path.relpath(listed.parents[1]))
    assert not is_trusted(below)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(listed.parents[1]))
    somebody_else(monkeypatch)
    assert not is_trusted(below)
