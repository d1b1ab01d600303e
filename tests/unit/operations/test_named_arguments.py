"""Named constructor arguments, and the arguments and policy terms that follow from a project's workflows."""

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from earlier_templates import write_guarded_upkeep_project

from hourglass import Context, Workflow
from hourglass.cli.local.plan import network_plan
from hourglass.cli.workflow.review import review_workflow
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError, DefinitionError
from hourglass.localnet.default_stakes import required_stake_of
from hourglass.operations.project.contracts import creation_code
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import write_project
from hourglass.testing.network import memory_network
from hourglass.workflow.encoding import abi

ETHER = 10**18
AGE = "    subscription: {max_result_age: 10m}\n"
EVENT = 'keeper.on_event(TARGET, "Placed(uint256)")'


@pytest.fixture
def keeper(tmp_path: Path) -> Path:
    write_guarded_upkeep_project(tmp_path / "k")
    return tmp_path / "k"


def edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def arguments_of(folder: Path, name: str = "Forwarder", **facts: Any) -> list[Any]:
    resolved = replace(ResolvedProject.offline(folder), **facts)
    return resolved.contract(name, resolved.config.contracts[name])[1]


def test_the_keepers_subscription_follows_from_the_project(keeper: Path) -> None:
    assert arguments_of(keeper) == [
        ["$deliveries", "$creator", "k", "$Policy", 1, keccak(b""), 600],
        "$Target",
    ]


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("target:", "targets:", "`targets` is unknown: did you mean `target`"),
        ("target:", "colour:", "the names are subscription, target"),
        ("    target: $Target\n", "", "`target` is missing"),
        (AGE, "    max_result_age: 10m\n", "write it inside `subscription`"),
        ("10m", "10", "`subscription.max_result_age` is 10: write a duration with its unit"),
        ("10m", "10ms", "whole seconds"),
        ("10m", "10m, maxResultAge: 5m", "stated twice"),
        ("10m", "10m, phase_index: performs", "write one of due, perform"),
        ("10m", "10m, policy: $Other", "name an entry of `policies`"),
        ("target: $Target", "target: {a: 1}", "has no named members"),
        ("    contract: GuardedUpkeep\n", "", "expected the Solidity contract"),
        ("policies:\n  Policy: {delay: 2d}\n", "", "add one to `policies`"),
        ("{delay: 2d}", "{workflow: other}", "There is no workflow 'other'"),
    ],
)
def test_a_mistake_names_the_entry_and_its_remedy(keeper: Path, old: str, new: str, problem: str) -> None:
    edit(keeper / "hourglass.yaml", old, new)
    with pytest.raises(ConfigError, match=problem) as raised:
        arguments_of(keeper)
    assert "Forwarder" in raised.value.detail


def test_a_stated_argument_overrides_the_project(keeper: Path) -> None:
    edit(keeper / "hourglass.yaml", "max_result_age: 10m", "phase_index: due, payloadHash: keccak(ETH)")
    assert arguments_of(keeper)[0][4:] == [0, "keccak(ETH)", 2 * 86_400 + 86_400]


def test_units_and_structs_in_arrays_are_encoded_by_the_abi(tmp_path: Path) -> None:
    members = [{"name": "feeBps", "type": "uint16"}, {"name": "_wait", "type": "uint32"}]
    inputs = [
        {"name": "tiers_", "type": "tuple[]", "components": members},
        {"name": "cap", "type": "uint256"},
        {"name": "label", "type": "string"},
        {"name": "call", "type": "bytes4"},
    ]
    (tmp_path / "out/Till.sol").mkdir(parents=True)
    artifact = {"abi": [{"type": "constructor", "inputs": inputs}], "bytecode": {"object": "0x00"}}
    (tmp_path / "out/Till.sol/Till.json").write_text(json.dumps(artifact))
    (tmp_path / "hourglass.yaml").write_text(
        "contracts:\n  Till:\n    contract: Till\n    label: 5m\n    call: selector(pause())\n    cap: 1.5 ether\n"
        "    tiers: [{wait: 1h30m, fee_bps: 0.25%}, [7, 8]]\n"
    )
    expected = [[(25, 5_400), (7, 8)], 15 * 10**17, "5m", bytes.fromhex("8456cb59")]
    assert creation_code(tmp_path, "Till", arguments_of(tmp_path, "Till"), {})[1:] == abi.encode(
        ["(uint16,uint32)[]", "uint256", "string", "bytes4"], expected
    )


def integer_argument(folder: Path, name: str, text: str) -> int:
    (folder / "out/Till.sol").mkdir(parents=True)
    constructor = {"type": "constructor", "inputs": [{"name": name, "type": "uint256"}]}
    artifact = {"abi": [constructor], "bytecode": {"object": "0x00"}}
    (folder / "out/Till.sol/Till.json").write_text(json.dumps(artifact))
    (folder / "hourglass.yaml").write_text(f"contracts:\n  Till:\n    contract: Till\n    {name}: {text}\n")
    return int.from_bytes(creation_code(folder, "Till", arguments_of(folder, "Till"), {})[1:], "big")


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("maxAge_", "1m", 60),
        ("pause_", "1h", 3_600),
        ("pause_", "90", 90),
        ("feeBps", "1%", 100),
        ("cut", "bps(1 %)", 100),
        ("lock", "seconds(10m)", 600),
        ("leastToPropose_", "10000 ether", 10_000 * ETHER),
    ],
)
def test_unit_is_converted_if_the_name_or_value_identifies_it(
    tmp_path: Path, name: str, text: str, value: int
) -> None:
    assert integer_argument(tmp_path, name, text) == value


@pytest.mark.parametrize(
    ("name", "text", "remedy"),
    [
        ("leastToPropose_", "1 %", "or bps(1 %)"),
        ("mostAtOnce_", "10%", "or bps(10%)"),
        ("mostAtOnce_", "1m", "or seconds(1m)"),
        ("leverage", "5m", "the plain number"),
        ("votingDelay", "1d", "the plain number"),
        ("pause_", "10%", "write a duration"),
        ("pause_", "1 ether", "write a duration"),
        ("feeBps", "1m", "write a share"),
        ("cut", "bps(1m)", "write a share"),
        ("lock", "seconds(10%)", "write a duration"),
    ],
)
def test_a_unit_that_the_argument_may_not_have_is_rejected(
    tmp_path: Path, name: str, text: str, remedy: str
) -> None:
    with pytest.raises(ConfigError) as raised:
        integer_argument(tmp_path, name, text)
    assert remedy in raised.value.detail


def test_a_named_feed_gets_a_tiny_stake_only_with_a_unit(tmp_path: Path) -> None:
    write_project(folder := tmp_path / "o", "price-oracle")
    file, facts = folder / "hourglass.yaml", {"uses_ecdsa": {(None, 1): False}}
    edit(folder / "markets.py", "operator_set=1,", "operator_set=1, required_stake=100,")
    assert arguments_of(folder, "MarketFeed", is_local=True, **facts)[1][0] == 100
    for policy in ("markets.py,", "markets.py, min_stake: 100,"):
        file.write_text(re.sub("markets.py,.* delay", f"{policy} delay", file.read_text()))
        with pytest.raises(ConfigError, match="only 100 wei"):
            arguments_of(folder, "MarketFeed", **facts)
    edit(file, "min_stake: 100,", "min_stake: 100 wei,")
    assert arguments_of(folder, "MarketFeed", **facts)[1][0] == 100
    edit(file, "    bounds:", "    limits: {min_stake: 200}\n    bounds:")
    with pytest.raises(ConfigError, match="write a stake with its unit"):
        arguments_of(folder, "MarketFeed", **facts)
    edit(file, "200}", "200 ether}")
    assert arguments_of(folder, "MarketFeed", **facts)[1][0] == "200 ether"


@pytest.mark.parametrize(
    ("stake", "policy", "is_warned"),
    [
        ("100", "delay: 2d", True),
        ('"100 ether"', "delay: 2d", False),
        ("100", "min_stake: 100 wei", False),
        ("100", "operator_sets: [1]", False),
    ],
)
async def test_validate_warns_about_a_tiny_stake_that_a_policy_would_take(
    keeper: Path, stake: str, policy: str, is_warned: bool
) -> None:
    edit(keeper / "workflow.py", "operator_set=1,", f"operator_set=1, required_stake={stake},")
    edit(keeper / "hourglass.yaml", "delay: 2d", policy)
    review = await review_workflow(str(keeper / "workflow.py"), (), None, None)
    assert review.definition is not None
    assert ("tiny_stake" in {finding.rule for finding in review.findings}) == is_warned


def test_only_a_local_network_guesses_the_phase_of_a_contract_that_gets_no_result(keeper: Path) -> None:
    edit(keeper / "workflow.py", ", deliver_to=FORWARDER", "")
    assert arguments_of(keeper, is_local=True)[0][4] == 1
    with pytest.raises(ConfigError, match="no single phase of 'k' delivers to it"):
        arguments_of(keeper)


def test_any_payload_is_accepted_only_for_events_and_only_from_listed_starters(keeper: Path) -> None:
    edit(keeper / "workflow.py", 'keeper.every("1m")', 'keeper.every("1m", payload=b"ETH")')
    assert arguments_of(keeper)[0][5] == keccak(b"ETH")
    assert not ResolvedProject.offline(keeper).policy("Policy").list_starters
    edit(keeper / "workflow.py", 'keeper.every("1m", payload=b"ETH")', EVENT)
    assert arguments_of(keeper)[0][5] == "$any_payload"
    assert ResolvedProject.offline(keeper).policy("Policy").list_starters
    edit(keeper / "hourglass.yaml", "delay: 2d", "list_starters: false")
    with pytest.raises(ConfigError, match="list_starters: true"):
        arguments_of(keeper)


def test_a_streams_verifier_follows_from_its_operator_set(tmp_path: Path) -> None:
    write_project(folder := tmp_path / "o", "price-oracle")
    assert arguments_of(folder, "MarketFeed", uses_ecdsa={(None, 1): True})[0][7:9] == [
        "$ecdsa_verifier",
        True,
    ]
    with pytest.raises(ConfigError, match="no stake table yet"):
        arguments_of(folder, "MarketFeed")


def test_a_local_network_omits_a_policy_without_a_workflow_and_says_so(keeper: Path) -> None:
    edit(keeper / "hourglass.yaml", "{delay: 2d}", "{workflow: renamed}")
    resolved, notes = ResolvedProject.offline(keeper), list[str]()
    assert (resolved.deployable_policies(notes.append), notes) == (["Policy"], [])
    assert replace(resolved, is_local=True).deployable_policies(notes.append) == []
    assert "renamed" in notes[0]


def test_a_policy_that_lists_its_sets_takes_nothing_from_the_workflow(keeper: Path) -> None:
    edit(keeper / "workflow.py", 'threshold="66.67%"', 'threshold="90%", required_stake="5 ether"')
    policy = ResolvedProject.offline(keeper).policy("Policy")
    assert (policy.operator_sets, policy.min_threshold, policy.min_stake) == ((1,), 9_000, 5 * ETHER)
    edit(keeper / "hourglass.yaml", "delay: 2d", "operator_sets: [1, 2]")
    policy = ResolvedProject.offline(keeper).policy("Policy")
    assert (policy.operator_sets, policy.min_threshold, policy.min_stake) == ((1, 2), 6_667, None)


def test_policies_and_feeds_read_values_with_their_units(tmp_path: Path) -> None:
    (file := tmp_path / "hourglass.yaml").write_text(
        "policies: {P: {workflow: w, min_stake: 100 ether, threshold: 70%, delay: 2 days}}\n"
        "feeds: {F: {policy: P, min_stake: 200 ether, stale_after: 70m, max_table_age: 12d}}"
    )
    policy, feed = load_project(tmp_path).policies["P"], load_project(tmp_path).feeds["F"]
    assert (policy.min_stake, policy.threshold, policy.delay) == (100 * ETHER, 7_000, 2 * 86_400)
    assert (feed.min_stake, feed.stale_after, feed.max_table_age) == (200 * ETHER, 4_200, 12 * 86_400)
    for old, new, problem in (("2 days", "2", "unit"), ("12d", "12", "unit"), ("70%", "70", "percent sign")):
        edit(file, f": {old}", f": {new}")
        with pytest.raises(ConfigError, match=problem):
            load_project(tmp_path)
        edit(file, f": {new}{'}' if old != '70%' else ','}", f": {old}{'}' if old != '70%' else ','}")


async def answer(ctx: Context) -> int:
    return 42


def test_phases_inherit_the_workflows_quorum_unless_they_state_their_own() -> None:
    short = Workflow("w", operator_set=1, threshold="70%", required_stake="2 ether")
    short.immediate(timeout=60, name="a")(answer)
    short.immediate(timeout=60, name="b", operator_set=0, threshold="90%", required_stake=0)(answer)
    long = Workflow("w")
    long.immediate(timeout=60, name="a", operator_set=1, threshold="70%", required_stake=2 * ETHER)(answer)
    long.immediate(timeout=60, name="b", operator_set=0, threshold="90%")(answer)
    assert short.compile() == long.compile()
    assert short.with_operator_sets({1: 11}).operator_set == 11


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"threshold": "70%"}, "no `operator_set`"),
        ({"operator_set": 1}, "no `threshold`"),
        ({"operator_set": 1, "threshold": 70}, "workflow 'w': a threshold of 70 basis points"),
        ({"operator_set": 1, "threshold": "70%", "required_stake": "100"}, "with a unit"),
    ],
)
def test_a_missing_or_ambiguous_quorum_is_rejected(options: dict[str, Any], problem: str) -> None:
    with pytest.raises(DefinitionError, match=problem):
        Workflow("w", **options).immediate(timeout=60)(answer)


async def test_test_networks_have_the_stake_that_production_requires(keeper: Path) -> None:
    workflow = Workflow("w", operator_set=1, threshold="70%", required_stake="100 ether")
    phase = workflow.immediate(timeout=60)(answer)
    async with memory_network(workflow) as network:
        assert await network.result(await network.execute(), phase) == 42
    required = required_stake_of([workflow], load_project(keeper))
    plan = network_plan("http://feed", (), 5, {}, sets=(1,), required_stake=required)
    assert [operator.weight[1] // ETHER for operator in plan.operators] == [80, 50, 30, 24, 16]
