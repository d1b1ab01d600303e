"""A workflow finds the addresses of its project's contracts, on the chain that it is loaded for."""

from pathlib import Path

import pytest

from hourglass.errors import ConfigError, DefinitionError
from hourglass.operations.project.contracts import creation_code
from hourglass.project.contract_addresses import (
    CHAIN,
    LOCAL_CHAIN,
    check_addresses_match_chain,
    read_addresses,
    write_addresses,
)
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.identifiers import Address

FEED, OTHER = Address(b"\x01" * 20), Address(b"\x02" * 20)
WORKFLOW = """
from hourglass import Context, Workflow, contract_address

oracle = Workflow("oracle")


@oracle.immediate(operator_set=1, threshold="50%", timeout=9, deliver_to=contract_address("PriceFeed"))
async def update(ctx: Context) -> int:
    return 1
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "hourglass.yaml").write_text("{}")
    (tmp_path / "code").mkdir()
    (tmp_path / "code" / "workflow.py").write_text(WORKFLOW)
    return tmp_path


def feed_of(project: Path) -> Address:
    (consumer,) = load_workflow(f"{project}/code/workflow.py").compile().consumers.values()
    return consumer.account


def test_each_chain_has_its_own(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(CHAIN, raising=False)
    made_up = feed_of(project)
    write_addresses(project, LOCAL_CHAIN, {"PriceFeed": FEED})
    write_addresses(project, 17_000, {"PriceFeed": OTHER})
    assert feed_of(project) == FEED != made_up
    monkeypatch.setenv(CHAIN, "17000")
    assert feed_of(project) == OTHER
    monkeypatch.setenv(CHAIN, "1")
    with pytest.raises(DefinitionError, match=r"no address of 'PriceFeed' on chain 1: deploy the contract"):
        feed_of(project)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_addresses_are_read_as_notepad_and_powershell_save_them(encoding: str, project: Path) -> None:
    text = f'{{\n  "{LOCAL_CHAIN}": {{"PriceFeed": "{FEED}"}}, "1": {{"Price Feed é": "{OTHER}"}}}}'
    (project / "addresses.json").write_text(text, encoding)
    assert read_addresses(project, 1) == {"Price Feed é": OTHER}
    write_addresses(project, 17_000, {"PriceFeed": OTHER})
    assert read_addresses(project, LOCAL_CHAIN) == {"PriceFeed": FEED}


def test_addresses_loaded_for_one_chain_are_not_sent_to_another(
    project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(CHAIN, "17000")
    write_addresses(project, 17_000, {"PriceFeed": OTHER})
    sent = b"setConsumer " + feed_of(project)
    check_addresses_match_chain(sent, 17_000)
    with pytest.raises(
        ConfigError, match=rf"chain 17000, where 'PriceFeed' is {OTHER}, but this is chain 1: set"
    ):
        check_addresses_match_chain(sent, 1)
    write_addresses(project, 1, {"PriceFeed": OTHER})
    check_addresses_match_chain(sent, 1)


def test_an_address_with_a_typo_is_rejected(project: Path) -> None:
    typo = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAee"
    (project / "addresses.json").write_text(f'{{"{LOCAL_CHAIN}": {{"PriceFeed": "{typo}"}}}}')
    with pytest.raises(DefinitionError, match="invalid checksum"):
        feed_of(project)


def test_a_constructors_arguments_are_checked(tmp_path: Path) -> None:
    named = {"deliveries": FEED, "creator": OTHER}
    good = ["$deliveries", "$creator", "oracle", 2, "ETH / USD"]
    assert bytes(FEED) in creation_code(tmp_path, "PriceFeed", good, named)
    for wrong, reason in (
        (good[1:], "found 4 arguments"),
        (["$nobody", *good[1:]], r"\$nobody is unknown; use one of \$deliveries, \$creator"),
        ([*good[:3], "two", ""], "uint8"),
    ):
        with pytest.raises(ConfigError, match=reason):
            creation_code(tmp_path, "PriceFeed", wrong, named)
    with pytest.raises(ConfigError, match="`forge build`"):
        creation_code(tmp_path, "Missing", good, named)
