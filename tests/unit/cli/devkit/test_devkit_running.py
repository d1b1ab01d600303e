"""The settings that `devkit avs run` writes are those that nodes read."""

import json
from pathlib import Path
from typing import Any

import pytest
from support.projects.devkit_project import AVS, KEYS, OPERATORS, TEMPLATE, context, with_keys_for_sets

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from hourglass.chain.transactions.account import load_account
from hourglass.cli.common.network import load_network
from hourglass.cli.devkit.context import DevkitContext, ProjectSettings, load_settings_by_name, read_context
from hourglass.cli.devkit.deployment import write_network
from hourglass.cli.devkit.operator_sets import operator_registrations
from hourglass.cli.devkit.running import performer_settings, prepare_agents, prepare_aggregators
from hourglass.errors import ConfigError
from hourglass.localnet.node_processes import NodeProcess
from hourglass.settings.loading import load_settings

BUS = "nats://127.0.0.1:4222"
MACHINE, MAILBOX, REGISTRAR, REGISTRY = ("0x" + digits * 20 for digits in ("5a", "3b", "a1", "a2"))
CORE = {"key_registrar": REGISTRAR, "cross_chain_registry": REGISTRY}
DEPLOYED = [{"name": "workflowStateMachine", "address": MACHINE}, {"name": "taskMailbox", "address": MAILBOX}]


def read(**changes: Any) -> DevkitContext:
    made = context(deployed_l2_contracts=DEPLOYED, eigenlayer={"l1": CORE, "l2": {}})
    return read_context(json.dumps({"context": made | changes}))


@pytest.fixture
def project(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> ProjectSettings:
    monkeypatch.chdir(TEMPLATE)
    settings = load_settings_by_name(read().name)
    monkeypatch.chdir(tmp_path)
    return settings


def settings_of(node: NodeProcess) -> Path:
    return Path(node.arguments[-1])


def changed(project: ProjectSettings, **workflow: Any) -> ProjectSettings:
    return project.model_copy(update={"workflow": project.workflow.model_copy(update=workflow)})


def test_each_executor_has_an_agent_with_its_own_keys(project: ProjectSettings, tmp_path: Path) -> None:
    nodes = prepare_agents(read(), project, tmp_path, BUS)
    assert [node.name for node in nodes] == ["executor-1", "executor-2", "executor-3"]
    for number, node in enumerate(nodes):
        config = load_settings(settings_of(node), AgentConfig)
        assert (config.operator, config.operator_key) == (OPERATORS[number], None)
        (one,) = config.operator_sets
        assert (one.avs, one.number, one.ecdsa_key) == (AVS, 1, None)
        assert one.bls_key is not None
        assert one.bls_key.keystore == tmp_path / "keystores" / f"operator{number + 1}.bls.keystore.json"
        assert one.bls_key.password_file is not None
        assert one.bls_key.password_file.read_text("utf-8") == "testpass"
        assert config.workflows == (f"{tmp_path}/workflow.py:oracle",)
        assert config.chain.task_mailbox is not None
    assert len({load_settings(settings_of(node), AgentConfig).journal for node in nodes}) == 3


def test_where_the_verifier_is_eigenlayers_tables_are_rebuilt_from_the_contexts_contracts(
    project: ProjectSettings, tmp_path: Path
) -> None:
    (node,) = prepare_aggregators(read(), project, tmp_path, BUS)
    core = load_settings(settings_of(node), AggregatorConfig).chain.eigenlayer
    assert core is not None
    assert (core.key_registrar or "").lower() == REGISTRAR
    assert (core.cross_chain_registry or "").lower() == REGISTRY
    local = prepare_aggregators(read(), changed(project, verifier="local"), tmp_path, BUS)
    assert load_settings(settings_of(local[0]), AggregatorConfig).chain.eigenlayer is None
    with pytest.raises(ConfigError, match=r"eigenlayer\.l1\.key_registrar"):
        prepare_aggregators(read(eigenlayer={"l1": {}, "l2": {}}), project, tmp_path, BUS)


def test_the_aggregator_serves_the_avss_tasks_if_there_is_a_mailbox(
    project: ProjectSettings, tmp_path: Path
) -> None:
    (node,) = prepare_aggregators(read(), project, tmp_path, BUS)
    config = load_settings(settings_of(node), AggregatorConfig)
    assert config.tasks is not None
    assert config.tasks.avss == (AVS,)
    assert config.api is not None
    assert config.api.port == project.workflow.api_port
    assert str(load_account(config.key).address) == OPERATORS[4]
    (without,) = prepare_aggregators(read(deployed_l2_contracts=DEPLOYED[:1]), project, tmp_path, BUS)
    assert load_settings(settings_of(without), AggregatorConfig).tasks is None


def test_a_set_on_ecdsa_has_that_keystore_and_a_performer_is_handed_on(
    project: ProjectSettings, tmp_path: Path
) -> None:
    sets = tuple(
        operator_set.model_copy(update={"curve_type": "ECDSA"}) for operator_set in project.operatorSets
    )
    other = changed(project, performer={"address": "127.0.0.1:8080"}, modules=())
    node = prepare_agents(read(), other.model_copy(update={"operatorSets": sets}), tmp_path, BUS)[0]
    config = load_settings(settings_of(node), AgentConfig)
    (one,) = config.operator_sets
    assert one.bls_key is None
    assert one.ecdsa_key is not None
    assert one.ecdsa_key.file == tmp_path / "keystores" / "operator1.ecdsa.keystore.json"
    assert config.performer is not None
    assert config.performer.address == "127.0.0.1:8080"
    assert config.workflows == ()


def test_other_commands_find_the_network_and_act_as_the_application(project: ProjectSettings) -> None:
    network = load_network(write_network(read(), project))
    assert network.key is not None
    assert network.key.file is not None
    assert network.key.file.read_text("utf-8") == KEYS[2][2:]
    assert network.aggregators == (f"http://127.0.0.1:{project.workflow.api_port}",)
    assert network.names == {address: f"executor-{n}" for n, address in enumerate(OPERATORS[:3], start=1)}


def test_an_operator_without_keystores_for_the_set_is_named(project: ProjectSettings, tmp_path: Path) -> None:
    operators = [operator | {"keystores": []} for operator in context()["operators"]]
    with pytest.raises(ConfigError) as refused:
        prepare_agents(read(operators=operators), project, tmp_path, BUS)
    assert OPERATORS[0] in refused.value.detail
    assert "operator set 1" in refused.value.detail


def with_sets(project: ProjectSettings, **curves: str) -> ProjectSettings:
    """Add sets that executors join, each given as `set2="BN254"`."""
    added = {int(name.removeprefix("set")): curve for name, curve in curves.items()}
    entries = [
        project.operatorSets[0].model_copy(update={"id": n, "curve_type": c}) for n, c in added.items()
    ]
    extended = project.model_copy(update={"operatorSets": (*project.operatorSets, *entries)})
    return changed(extended, operator_sets=tuple(added))


def test_an_executor_joins_the_further_sets_for_which_it_has_keys(
    project: ProjectSettings, tmp_path: Path
) -> None:
    made = with_keys_for_sets(with_keys_for_sets(context(), 0, {2: 4, 3: 5}), 1, {3: 2})
    made["operators"][0]["keystores"][2]["bls_keystore_password"] = "another"
    devkit, extended = read(operators=made["operators"]), with_sets(project, set2="BN254", set3="ECDSA")
    first, second, third = (
        load_settings(settings_of(node), AgentConfig).operator_sets
        for node in prepare_agents(devkit, extended, tmp_path, BUS)
    )
    assert [[entry.number for entry in sets] for sets in (first, second, third)] == [[1, 2, 3], [1, 3], [1]]
    assert [
        (entry.bls_key.keystore.name, entry.bls_key.password_file.read_text()) for entry in first[:2]
    ] == [
        ("operator1.bls.keystore.json", "testpass"),
        ("operator4.bls.keystore.json", "another"),
    ]
    assert first[2].ecdsa_key.file.name == "operator5.ecdsa.keystore.json"
    rows = operator_registrations(devkit, extended)["operator_registrations"]
    assert [(row["address"], row["operator_set_id"]) for row in rows[4:]] == [
        (OPERATORS[0], 2),
        (OPERATORS[0], 3),
        (OPERATORS[1], 3),
    ]


def test_a_further_set_that_cannot_work_is_refused_before_anybody_registers(project: ProjectSettings) -> None:
    extended = with_sets(project, set2="BN254")
    with pytest.raises(ConfigError, match="lists set 2, but no executor has a key for it"):
        operator_registrations(read(), extended)
    with pytest.raises(ConfigError, match="`operatorSets` lacks set 7"):
        operator_registrations(read(), changed(project, operator_sets=(7,)))
    reused = read(operators=with_keys_for_sets(context(), 0, {2: 1})["operators"])
    with pytest.raises(
        ConfigError, match=r"operator1\.bls\.keystore\.json is the key for operator sets 1 and 2"
    ):
        operator_registrations(reused, extended)


def test_a_stock_projects_tasks_are_in_eigenlayers_mailbox(project: ProjectSettings, tmp_path: Path) -> None:
    stock = read(
        deployed_l2_contracts=[DEPLOYED[0], {"name": "avsTaskHook", "address": REGISTRAR}],
        eigenlayer={"l1": CORE, "l2": {"task_mailbox": MAILBOX}},
    )
    (node,) = prepare_aggregators(stock, project, tmp_path, BUS)
    config = load_settings(settings_of(node), AggregatorConfig)
    assert (config.chain.task_mailbox.lower(), config.tasks.avss) == (MAILBOX, (AVS,))


def test_a_state_machine_from_the_l1_script_is_served_on_l1(project: ProjectSettings) -> None:
    chains = {"l1": {"chain_id": 1, "rpc_url": "http://l1"}, "l2": {"chain_id": 2, "rpc_url": "http://l2"}}
    on_l1 = [{"name": "workflowStateMachine", "address": REGISTRY}, {"name": "guard", "address": REGISTRAR}]
    alone = read(chains=chains, deployed_l1_contracts=on_l1, deployed_l2_contracts=DEPLOYED[1:])
    chain = load_network(write_network(alone, project)).chain
    assert (chain.chain_id, chain.state_machine.lower(), chain.guard.lower()) == (1, REGISTRY, REGISTRAR)
    assert chain.task_mailbox is None, "the mailbox is on the other chain"
    both = load_network(write_network(read(chains=chains, deployed_l1_contracts=on_l1), project)).chain
    assert (both.chain_id, both.state_machine.lower(), both.guard) == (2, MACHINE, None)


def test_the_built_image_gets_the_variables_that_hourglass_passes(
    project: ProjectSettings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKERS_HOST", "gateway.example")
    urls = "http://localhost:8545", "https://localhost.example/127.0.0.1"
    built = read(
        chains={
            layer: {"chain_id": 1, "rpc_url": url} for layer, url in zip(("l1", "l2"), urls, strict=True)
        },
        deployed_l1_contracts=[
            {"name": "taskAVSRegistrar", "address": REGISTRAR},
            {"name": "HelloWorldL1", "address": REGISTRY},
            {"name": "Guard", "address": REGISTRAR},
        ],
        deployed_l2_contracts=[*DEPLOYED, {"name": "guard", "address": MAILBOX}],
        artifact={"component": "my-avs-performer", "version": ""},
    )
    performer = {
        "phase_format": "json",
        "container": {"writable": True, "environment": {"TASK_MAILBOX": "own"}},
    }
    node = prepare_agents(built, changed(project, performer=performer), tmp_path, BUS)[0]
    settings = load_settings(settings_of(node), AgentConfig).performer
    assert (settings.phase_format, settings.container.writable) == ("json", True)
    assert settings.container.image == "my-avs-performer:0"
    assert settings.container.environment == {
        "L1_RPC_URL": "http://gateway.example:8545",
        "L2_RPC_URL": urls[1],
        "TASK_AVS_REGISTRAR": REGISTRAR,
        "HELLO_WORLD_L1": REGISTRY,
        "WORKFLOW_STATE_MACHINE": MACHINE,
        "TASK_MAILBOX": "own",
        "GUARD": REGISTRAR,
    }
    for artifact, image in (
        (
            {"component": "registry.example:5000/performer", "version": "3"},
            "registry.example:5000/performer:3",
        ),
        ({"component": "performer:latest", "version": "3"}, "performer:latest"),
    ):
        assert read(artifact=artifact).artifact.image == image
    named = {"container": {"image": "other:1"}}
    assert performer_settings(built, changed(project, performer=named)) == named
    with pytest.raises(ConfigError, match="run `devkit avs build` first"):
        performer_settings(read(), changed(project, performer=performer))
