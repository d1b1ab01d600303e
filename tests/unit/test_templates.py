"""Each template makes a project whose own tests pass, and whose code is clean."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest
import yaml
from earlier_templates import (
    write_earlier_project,
    write_fixed_call_monitor_project,
    write_guarded_upkeep_project,
)
from support.guides.pages import blocks, uncomment_funding

from hourglass.certificate.digests import definition_hash
from hourglass.chain.transactions.storage_costs import AMSTERDAM, STANDARD_PRICES, StoragePrices
from hourglass.cli.workflow.review import review_funding
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.extensions.costs.executions import ASSUMED_TARIFF
from hourglass.extensions.costs.loads import Service
from hourglass.operations.feeds.bounds import parse_bound_options
from hourglass.operations.feeds.stream_feeds import DEFAULT_MAX_AGE_S
from hourglass.operations.feeds.unguarded_consumers import is_unguarded_consumer
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.contracts import creation_code
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import policy_code, with_project_references
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.solidity import install_library
from hourglass.operations.project.templates import NAME_PLACEHOLDER, TEMPLATES, templates, write_project
from hourglass.operations.review.forecast import ASSUMED_BASE_FEE_WEI, forecast
from hourglass.project.contract_addresses import LOCAL_CHAIN, placeholder_address
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.identifiers import Address

EARLIER_CODES = {
    "blank": "7c73a50b2267e8f1",
    "fraud-desk": "ad5b8e44e670bbc4",
    "governance": "94d38efc95630576",
    "keeper": "23a514e8577feba5",
    "price-oracle": "a0cae5245cef9104",
    "security-monitor": "72808d04334d982e",
    "yield": "b4b9ec4c0a38162a",
}
"""The hashes of the constructors' arguments, computed by the last code that knew only positional files."""


@pytest.mark.processes
@pytest.mark.parametrize("template", templates())
def test_generated_project_passes_its_tests_and_lint(template: str, tmp_path: Path) -> None:
    folder = tmp_path / "my-service"
    write_project(folder, template)
    files = [path for path in folder.rglob("*") if path.is_file()]
    assert not [path for path in files if NAME_PLACEHOLDER in path.read_text("utf-8")]
    # A project does not depend on these plugins, and loading them is slow.
    run_tests = ["pytest", "-q", "-p", "no:hypothesispytest", "-p", "no:xdist", "-p", "no:timeout"]
    run_tests += ["--ignore", "tests/test_life.py"]  # tests/integration/testing/test_life.py runs it.
    for module in (run_tests, ["ruff", "check"], ["ruff", "format", "--check"]):
        done = subprocess.run(
            [sys.executable, "-m", *module], cwd=folder, capture_output=True, text=True, env=os.environ
        )
        assert done.returncode == 0, done.stdout + done.stderr


def resolve(folder: Path) -> ResolvedProject:
    return replace(ResolvedProject.offline(folder), uses_ecdsa={(None, 1): False})


def creation_codes(folder: Path) -> dict[str, bytes]:
    """Return the code of each policy and contract on a local network. Their addresses follow from it."""
    resolved = resolve(folder)
    project = resolved.config
    names = "creator", "deliveries", "guard", "avs", "state_machine", "verifier"
    network = {
        name: placeholder_address(name) for name in (*names, *project.policies, *project.all_contracts)
    }
    with patch("hourglass.chain.local_networks.LOCAL_AVS", network["avs"]):
        named = with_project_references(project, network | {"source_chain_id": LOCAL_CHAIN}, LOCAL_CHAIN)
        codes = {name: policy_code(resolved.policy(name), named) for name in project.policies}
    for name, spec in project.all_contracts.items():
        contract, arguments = resolved.contract(name, spec)
        artifact = folder / "out" / f"{contract}.sol" / f"{contract}.json"
        assert artifact.exists() or contract in ("GuardedStreamFeed", "KeyedFeed")
        codes[name] = creation_code(folder, contract, arguments, named)
    return codes


@pytest.mark.parametrize("template", EARLIER_CODES)
def test_a_template_deploys_the_same_contracts_as_its_earlier_positional_file(
    template: str, tmp_path: Path
) -> None:
    if (
        template == "keeper"
    ):  # The template has a forwarder now, so its last form with a consumer is compared.
        write_guarded_upkeep_project(new := tmp_path / "new" / "my-service")
    elif template == "security-monitor":
        write_fixed_call_monitor_project(new := tmp_path / "new" / "my-service")
    else:
        write_project(new := tmp_path / "new" / "my-service", template)
    write_earlier_project(earlier := tmp_path / "earlier" / "my-service", template)
    expected = creation_codes(earlier)
    assert expected["Policy"]
    if template == "price-oracle":
        del expected["Feed"]  # `release publish` deploys it now
    assert creation_codes(new) == expected


@pytest.mark.parametrize(("template", "expected"), EARLIER_CODES.items())
def test_earlier_project_file_resolves_to_the_same_contracts_as_before(
    template: str, expected: str, tmp_path: Path
) -> None:
    """A contract's own code may change, so only the arguments are pinned."""
    write_earlier_project(folder := tmp_path / "my-service", template)
    project, arguments = load_project(folder), b""
    for name, code in creation_codes(folder).items():
        contract = "TrustPolicy" if name in project.policies else project.all_contracts[name][0]
        arguments += code.removeprefix(compiled_contract(folder, contract).contract.bytecode)
    assert keccak(arguments).hex()[:16] == expected


@pytest.mark.parametrize(
    ("template", "file"),
    [
        ("price-oracle", "workflow.py"),
        ("price-oracle", "markets.py"),
        ("keeper", "workflow.py"),
        ("security-monitor", "workflow.py"),
        ("yield", "workflow.py"),
    ],
)
def test_a_templates_stream_pays_only_for_storing_the_hash_of_its_result(template, file, tmp_path):
    write_project(folder := tmp_path / "my-service", template)
    phases = Outlines(folder).find(file).definition.phases
    assert [phase.hash_only for phase in phases if phase.is_stream] == [True]


def test_the_oracles_declared_feed_has_the_terms_and_the_stream_of_the_earlier_one(tmp_path: Path) -> None:
    write_project(new := tmp_path / "new" / "my-service", "price-oracle")
    write_earlier_project(earlier := tmp_path / "earlier" / "my-service", "price-oracle")
    feed = load_project(new).feeds["Feed"]
    *_, bounds, _, price_id, description = load_project(earlier).contracts["Feed"]
    declared = parse_bound_options(
        feed.max_change, feed.stale_after, feed.allow_non_positive, DEFAULT_MAX_AGE_S
    )
    assert [str(value).lower() for value in declared] == bounds
    assert (price_id, feed.price_id) == ("keccak(ETH/USD)", f"0x{keccak(b'ETH/USD').hex()}")
    assert feed.description == description
    assert len({definition_hash(Outlines(folder).find("").definition) for folder in (new, earlier)}) == 1


@pytest.mark.parametrize("template", sorted({*templates()} - {"blank", "keeper", "price-oracle"}))
def test_its_consumer_pins_the_phase_that_delivers_to_it(template: str, tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", template)
    ((name, spec),) = load_project(folder).contracts.items()
    _, ((_, _, workflow, policy, phase, *_), *_) = resolve(folder).contract(name, spec)
    definition = load_workflow(str(folder / "workflow.py")).compile()
    assert (list(definition.consumers), workflow, policy) == ([phase], definition.name, "$Policy")


def test_the_keepers_forwarder_pins_its_stream_and_allows_only_the_upkeep(tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", "keeper")
    contract, (source, _, policy, max_age_s, calls) = resolve(folder).contract(
        "Forwarder", load_project(folder).contracts["Forwarder"]
    )
    (phase,) = load_workflow(str(folder / "workflow.py")).compile().consumers
    assert (contract, policy, max_age_s) == ("StreamForwarder", "$Policy", 120)
    assert source[2:6] == ["$creator", keccak(b"my-service"), phase, keccak(b"")]
    assert calls == [["$Target", ["performUpkeep(bytes)"]]]


@pytest.mark.parametrize("template", templates())
def test_template_has_a_policy_a_sandbox_and_only_guarded_consumers(template: str, tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", template)
    project = load_project(folder)
    assert resolve(folder).policy("Policy").workflow == "my-service"
    assert project.dev.sandbox
    names = [resolve(folder).contract(name, spec)[0] for name, spec in project.contracts.items()]
    assert [name for name in names if is_unguarded_consumer(compiled_contract(folder, name).contract)] == []


@pytest.mark.parametrize(("template", "limit"), [("keeper", 12), ("price-oracle", 25)])
def test_a_project_file_is_short_without_cramming(template: str, limit: int) -> None:
    lines = (TEMPLATES / template / "hourglass.yaml").read_text("utf-8").splitlines()
    assert len(lines) <= limit
    for settings in (line.partition(" #")[0] for line in lines):
        assert len(settings) <= 80
        assert settings.count(",") <= 2
        assert settings.count("{") <= 1


@pytest.mark.parametrize("template", templates())
def test_a_template_names_every_argument_and_states_its_quorum_once(template: str) -> None:
    project = load_project(TEMPLATES / template)
    assert all(isinstance(spec, dict) or len(spec) == 1 for spec in project.all_contracts.values())
    assert all(policy.model_fields_set <= {"workflow", "delay"} for policy in project.policies.values())
    for file in {*(TEMPLATES / template).glob("*.py")} - {TEMPLATES / template / "story.py"}:
        code = file.read_text("utf-8")
        assert (code.count("operator_set="), code.count("threshold=")) == (1, 1)


def test_the_keeper_fits_in_25_lines_and_is_the_one_in_the_chainlink_guide() -> None:
    code = (TEMPLATES / "keeper" / "workflow.py").read_text("utf-8")
    assert len(code.splitlines()) <= 25
    assert code.replace(NAME_PLACEHOLDER, "upkeep") in blocks("docs/from-chainlink.md", "python")


@pytest.mark.parametrize("template", templates())
def test_every_project_has_the_library_as_in_0_8_0(template: str, tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", template)
    assert (folder / "lib/hourglass/src/consumers/GuardedConsumer.sol").is_file()


def test_an_unbuilt_contract_that_imports_the_missing_library_gets_the_command(tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", "keeper")
    shutil.rmtree(folder / "lib")  # as in a project that 0.9.0 created
    with pytest.raises(ConfigError, match="has no Till: compile it"):
        compiled_contract(folder, "Till")
    (folder / "contracts" / "Till.sol").write_text('import {A} from "hourglass/consumers/A.sol";', "utf-8")
    with pytest.raises(ConfigError, match="hourglass solidity"):
        compiled_contract(folder, "Till")
    install_library(folder)
    with pytest.raises(ConfigError, match="has no Till: compile it"):
        compiled_contract(folder, "Till")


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
            policy_code(
                resolve(tmp_path / "my-service").policy("Policy"),
                with_project_references(project, references, 1),
            )


def test_a_real_network_needs_a_choice_of_minimum_stake(tmp_path: Path) -> None:
    write_project(tmp_path / "my-service", "price-oracle")
    policy = resolve(tmp_path / "my-service").policy("Policy")
    accounts = dict.fromkeys(("creator", "avs", "guard", "owner"), Address(b"\x01" * 20))
    network = accounts | {"source_chain_id": 1}
    with pytest.raises(ConfigError, match="has no `min_stake`"):
        policy_code(policy, network)
    assert len({policy_code(policy.model_copy(update={"min_stake": n}), network) for n in (0, 5)}) == 2


def test_a_folder_in_use_and_names_that_nothing_can_have_are_rejected(tmp_path: Path) -> None:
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
def test_the_suggested_funding_is_valid(template: str, tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", template)
    assert (load_project(folder).funding.deposit is None) == (template == "blank")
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


@pytest.mark.parametrize("template", templates())
def test_the_suggested_budget_is_at_most_half_of_the_deposit(template: str) -> None:
    """A day on which third parties spend the budget then leaves enough to resume at midnight."""
    text = uncomment_funding((TEMPLATES / template / "hourglass.yaml").read_text("utf-8"))
    funding = FundingConfig.model_validate(yaml.safe_load(text)["funding"])
    assert funding.per_day <= funding.deposit / 2


@pytest.mark.parametrize("template", ["fraud-desk", "governance"])
@pytest.mark.parametrize("storage", [STANDARD_PRICES, AMSTERDAM])
def test_the_default_limit_for_events_allows_a_busy_day_and_leaves_most_of_the_funding(
    template: str, storage: StoragePrices, tmp_path: Path
) -> None:
    write_project(folder := tmp_path / "my-service", template)
    funding, tariff = load_project(folder).funding, replace(ASSUMED_TARIFF, storage=storage)
    services = [Service.of(load_workflow(str(TEMPLATES / template / "workflow.py")))]
    assert forecast(services, tariff, 100 * 10**9, 2 * 10**9).events_per_day == 1
    found = forecast(services, tariff, ASSUMED_BASE_FEE_WEI)
    actions = found.actions_per_day(funding.per_day)
    assert actions == found.events_per_day > 100
    assert found.action > found.event_start
    assert actions * found.action < min(funding.deposit, funding.per_day) / 2


@pytest.mark.parametrize("template", ["fraud-desk", "governance"])
def test_the_readme_says_how_many_events_use_up_the_shipped_budget(template: str, tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", template)
    services = [Service.of(load_workflow(str(TEMPLATES / template / "workflow.py")))]
    readme = (folder / "README.md").read_text("utf-8")
    stated = re.search(r"daily budget.* about (\d+) \w+ at 0.5 gwei, or (\d+) at 100 gwei", readme)
    assert stated is not None
    for count, prices in (stated[1], (ASSUMED_BASE_FEE_WEI,)), (stated[2], (100 * 10**9, 2 * 10**9)):
        found = forecast(services, ASSUMED_TARIFF, *prices)
        review = review_funding(str(folder / "workflow.py"), found, 1, None)
        assert int(count) == pytest.approx(review.forecast.actions_per_day(review.budget), rel=0.1)


def test_the_forecast_says_how_long_a_feeds_gas_deposit_lasts(tmp_path: Path) -> None:
    write_project(folder := tmp_path / "my-service", "price-oracle")
    services = [Service.of(load_workflow(str(TEMPLATES / "price-oracle" / "workflow.py")))]
    found = forecast(services, ASSUMED_TARIFF, 15 * 10**9)
    review = review_funding(str(folder / "workflow.py"), found, 1, None)
    # The gas deposit gets three quarters of 5 ether, half of which it reserves, and half of the budget of 2.
    days, updates = 1875 * 10**15 // found.feed_idle_day, 10**18 // found.feed_update
    assert (review.as_json()["feed days"], review.as_json()["feed updates per day"]) == (days, updates)
    assert f"about {days} days of heartbeats" in " ".join(review.lines())
    assert any(f"only about {days} days of heartbeats" in str(finding) for finding in review.findings())
