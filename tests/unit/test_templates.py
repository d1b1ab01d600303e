"""Each template makes a project whose own tests pass, and whose code is clean."""

import os
import subprocess
import sys
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest
from guides import blocks, uncomment_funding

from hourglass.chain.fees.measured_gas import SPONSORED_START
from hourglass.chain.transactions.storage_costs import AMSTERDAM, STANDARD_PRICES, StoragePrices
from hourglass.cli.workflow.funding_forecast import review_funding
from hourglass.errors import ConfigError
from hourglass.operations.feeds.unguarded import is_unguarded_consumer
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.contracts import creation_code
from hourglass.operations.project.policies import policy_code, with_project_references
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import NAME_PLACEHOLDER, TEMPLATES, templates, write_project
from hourglass.operations.review.forecast import ASSUMED_BASE_FEE_WEI, Service, forecast
from hourglass.operations.review.monthly_costs import ASSUMED_TARIFF
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.identifiers import Address


@pytest.mark.processes
@pytest.mark.parametrize("template", templates())
def test_generated_project_passes_its_tests_and_lint(template: str, tmp_path: Path) -> None:
    folder = tmp_path / "my-service"
    write_project(folder, template)
    files = [path for path in folder.rglob("*") if path.is_file()]
    assert not [path for path in files if NAME_PLACEHOLDER in path.read_text("utf-8")]
    for module in (["pytest", "-q"], ["ruff", "check"], ["ruff", "format", "--check"]):
        done = subprocess.run(
            [sys.executable, "-m", *module], cwd=folder, capture_output=True, text=True, env=os.environ
        )
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("template", templates())
def test_its_contracts_can_be_made(template: str, tmp_path: Path) -> None:
    write_project(tmp_path / "my-service", template)
    project = load_project(tmp_path / "my-service")
    contracts = project.all_contracts
    names = (
        "creator",
        "deliveries",
        "guard",
        "avs",
        "state_machine",
        "verifier",
        *project.policies,
        *contracts,
    )
    network = {name: Address(bytes(20)) for name in names} | {"source_chain_id": LOCAL_CHAIN}
    named = with_project_references(project, network, LOCAL_CHAIN)
    assert all(policy_code(policy, named) for policy in project.policies.values())
    for contract, *arguments in contracts.values():
        artifact = tmp_path / "my-service" / "out" / f"{contract}.sol" / f"{contract}.json"
        assert artifact.exists() or contract in ("GuardedStreamFeed", "KeyedFeed")
        assert creation_code(tmp_path / "my-service", contract, arguments, named)


@pytest.mark.parametrize("template", [template for template in templates() if template != "blank"])
def test_its_consumer_pins_the_phase_that_delivers_to_it(template: str, tmp_path: Path) -> None:
    write_project(tmp_path / "my-service", template)
    project = load_project(tmp_path / "my-service")
    contract, pinned, *others = next(iter(project.contracts.values()))
    phase, policy = pinned[4], others[1] if contract == "GuardedStreamFeed" else pinned[3]
    definition = load_workflow(project.specs(tmp_path / "my-service")[0]).compile()
    assert list(definition.consumers) == [int(phase)]
    assert project.policies[policy.removeprefix("$")].workflow == definition.name


@pytest.mark.parametrize("template", templates())
def test_its_workflow_has_a_policy_and_a_sandbox_and_every_consumer_is_guarded(
    template: str, tmp_path: Path
) -> None:
    write_project(folder := tmp_path / "my-service", template)
    project = load_project(folder)
    assert project.policies["Policy"].workflow == "my-service"
    assert project.dev.sandbox
    contracts = {name: compiled_contract(folder, name).contract for name, *_ in project.contracts.values()}
    assert [name for name, contract in contracts.items() if is_unguarded_consumer(contract)] == []


def test_the_keeper_fits_in_25_lines_and_is_the_one_in_the_chainlink_guide() -> None:
    code = (TEMPLATES / "keeper" / "workflow.py").read_text("utf-8")
    assert len(code.splitlines()) <= 25
    assert code.replace(NAME_PLACEHOLDER, "upkeep") in blocks("docs/from-chainlink.md", "python")


def test_a_new_project_is_a_uv_project_that_never_looks_for_hourglass_in_an_index(tmp_path: Path) -> None:
    write_project(tmp_path / "my-service", "keeper")
    settings = tomllib.loads((tmp_path / "my-service" / "pyproject.toml").read_text("utf-8"))
    assert settings["project"]["name"] == "my-service"
    assert settings["project"]["dependencies"] == [], (
        "operators provide hourglass, so a release must not lock it"
    )
    assert "hourglass-workflow[local]" in settings["dependency-groups"]["dev"]
    assert "path" in settings["tool"]["uv"]["sources"]["hourglass-workflow"]


def test_a_real_network_needs_a_guard_and_an_owner_for_the_policy(tmp_path: Path) -> None:
    write_project(tmp_path / "my-service", "price-oracle")
    project, account = load_project(tmp_path / "my-service"), Address(b"\x01" * 20)
    network = {"creator": account, "avs": account, "source_chain_id": 1}
    for references, problem in ((network, "has no guard"), (network | {"guard": account}, "need an owner")):
        with pytest.raises(ConfigError, match=problem):
            policy_code(project.policies["Policy"], with_project_references(project, references, 1))


def test_a_real_network_needs_a_choice_of_minimum_stake(tmp_path: Path) -> None:
    write_project(tmp_path / "my-service", "price-oracle")
    policy = load_project(tmp_path / "my-service").policies["Policy"]
    accounts = dict.fromkeys(("creator", "avs", "guard", "owner"), Address(b"\x01" * 20))
    network = accounts | {"source_chain_id": 1}
    with pytest.raises(ConfigError, match="has no `min_stake`"):
        policy_code(policy, network)
    assert len({policy_code(policy.model_copy(update={"min_stake": n}), network) for n in (0, 5)}) == 2


def test_a_folder_in_use_and_names_that_nothing_can_have_are_refused(tmp_path: Path) -> None:
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / "workflow.py").touch()
    for folder, template, reason in (
        ("mine", "price-oracle", "is not empty"),
        ("my oracle", "price-oracle", "is not a valid workflow name"),
        ("new", "price-orakel", "Unknown template"),
    ):
        with pytest.raises(ConfigError, match=reason):
            write_project(tmp_path / folder, template)
    assert [path.name for path in tmp_path.iterdir()] == ["mine"]


@pytest.mark.parametrize("template", templates())
def test_the_suggested_funding_is_valid_once_uncommented(template: str, tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", template)
    assert load_project(folder).funding.deposit is None
    file = folder / "hourglass.yaml"
    file.write_text(uncomment_funding(file.read_text("utf-8")), "utf-8")
    funding, workflow = load_project(folder).funding, folder / "workflow.py"
    assert None not in (funding.deposit, funding.per_day)
    services = [Service.of(load_workflow(str(TEMPLATES / template / workflow.name)))]
    for storage in (STANDARD_PRICES, AMSTERDAM):
        found = forecast(services, replace(ASSUMED_TARIFF, storage=storage), ASSUMED_BASE_FEE_WEI)
        review = review_funding(str(workflow), found, 1, None)
        assert list(review.findings()) == []
        assert review.advised_per_day <= funding.per_day
        assert found.days(review.balance, 1) > 50


@pytest.mark.parametrize("template", ["fraud-desk", "governance"])
@pytest.mark.parametrize("storage", [STANDARD_PRICES, AMSTERDAM])
def test_the_default_limit_for_events_allows_a_busy_day_and_leaves_most_of_the_funding(
    template: str, storage: StoragePrices, tmp_path: Path
) -> None:
    write_project(folder := tmp_path / "my-service", template)
    file = folder / "hourglass.yaml"
    file.write_text(uncomment_funding(file.read_text("utf-8")), "utf-8")
    funding, tariff = load_project(folder).funding, replace(ASSUMED_TARIFF, storage=storage)
    services = [Service.of(load_workflow(str(TEMPLATES / template / "workflow.py")))]
    assert forecast(services, tariff, 100 * 10**9, 2 * 10**9).events_per_day == 1
    found = forecast(services, tariff, ASSUMED_BASE_FEE_WEI)
    actions = found.actions_per_day(funding.per_day)
    assert actions == found.events_per_day > 100
    # An action includes a start without a payload.
    rest_wei = found.action - SPONSORED_START.gas_at_prices(storage) * ASSUMED_BASE_FEE_WEI
    assert actions * (found.event_start + rest_wei) < min(funding.deposit, funding.per_day) / 2


def test_the_forecast_says_how_long_a_feeds_gas_deposit_lasts(tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", "price-oracle")
    file = folder / "hourglass.yaml"
    file.write_text(uncomment_funding(file.read_text("utf-8")), "utf-8")
    services = [Service.of(load_workflow(str(TEMPLATES / "price-oracle" / "workflow.py")))]
    found = forecast(services, ASSUMED_TARIFF, 15 * 10**9)
    review = review_funding(str(folder / "workflow.py"), found, 1, None)
    # The gas deposit gets three quarters of 5 ether, half of which it reserves, and half of the budget of 2.
    days, updates = 1875 * 10**15 // found.feed_idle_day, 10**18 // found.feed_update
    assert (review.as_json()["feed days"], review.as_json()["feed updates per day"]) == (days, updates)
    assert f"about {days} days of heartbeats" in " ".join(review.lines())
    assert any(f"only about {days} days of heartbeats" in str(finding) for finding in review.findings())
