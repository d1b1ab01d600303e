"""`hourglass doctor` on a running network: a healthy node is an A, and whatever is wrong is named with its remedy."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import yaml
from support.closed_port import CLOSED_ADDRESS
from support.commands import run
from support.providers.loopback import serve_provider
from support.providers.profiles import GETH, QUICKNODE_TRIAL
from support.providers.provider import Provider
from support.servers.faulty_endpoint import faulty_endpoint
from support.servers.private_mempool import private_mempool

from agent.config import AgentConfig
from hourglass.chain.calls import RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.checks.node import handlers, sandbox
from hourglass.checks.node.checks import run_checks
from hourglass.checks.results import CheckResult, CheckStatus, Grade, compute_grade
from hourglass.cli.common.network import load_network
from hourglass.cli.common.settings_models import load_settings_model
from hourglass.devtools.bench.endpoint_proxy import endpoint_proxy
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.settings.node_type import NodeType

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300)]

EXAMPLES = Path(__file__).parents[3] / "examples"
ORACLE = f"{EXAMPLES}/price_agreement/workflow.py:oracle"
OTHER = f"{EXAMPLES}/price_oracle/workflow.py:oracle"
Change = Callable[[dict[str, Any], Path], None]
"""Of a node's settings, as its file has them; with the folder of the network."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def network() -> AsyncIterator[LocalNetwork]:
    operators = tuple(OperatorPlan(f"operator-{number}", 10, (ORACLE,)) for number in (1, 2))
    async with start_local(NetworkPlan(operators, secured=True)) as running:
        async with EvmChain.connect(load_network(running.network_file).chain) as chain:
            sender = TransactionSender(chain, running.deployment.admin)
            await sender.send(RegisterWorkflow(load_workflow(ORACLE).compile()))
        yield running


@pytest.fixture(scope="module", autouse=True)
def _probe_the_machine_once() -> Iterator[None]:
    """Reuse a successful probe that takes no settings, because each one starts an interpreter."""

    def once(probe: Callable[[], Awaitable[Any]]) -> Callable[[], Awaitable[Any]]:
        results: list[Any] = []

        async def cached() -> Any:
            if not results:
                results.append(await probe())
            return results[0]

        return cached

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sandbox, "probe_sandbox", once(sandbox.probe_sandbox))
        probe_host = once(sandbox.probe_host)
        patch.setattr(sandbox, "probe_host", probe_host)
        patch.setattr(handlers, "probe_host", probe_host)
        yield


@pytest.fixture(scope="module", autouse=True)
def _load_unchanged_workflows_once() -> Iterator[None]:
    """Reuse a successful load if the settings for handlers are the same, because each load starts an interpreter."""
    load, loaded = handlers._load_workflows, {}

    async def cached(settings: AgentConfig) -> Any:
        key = repr((settings.workflows, settings.handler_environment, settings.egress, settings.sandbox))
        if key not in loaded:
            loaded[key] = await load(settings)
        return loaded[key]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(handlers, "_load_workflows", cached)
        yield


async def examined(
    network: LocalNetwork, node: NodeType, change: Change = lambda *_: None
) -> list[CheckResult]:
    name = "aggregator-1" if node is NodeType.aggregator else "operator-1"
    settings = yaml.safe_load((network.folder / name / "config.yaml").read_text("utf-8"))
    change(settings, network.folder)
    # This network's agents run local workflows unconfined, so every one of them gets that warning.
    findings = await run_checks(node, checked(node, settings))
    return [finding for finding in findings if finding.reason is not Reason.HANDLERS_READ_KEYS]


def checked(node: NodeType, settings: dict[str, Any]) -> Any:
    """As its model takes them."""
    return load_settings_model(node).model_validate(settings)


def ills(findings: list[CheckResult]) -> list[CheckResult]:
    return [result for result in findings if result.verdict not in (CheckStatus.PASSES, CheckStatus.UNKNOWN)]


# ── Healthy ───────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.network
async def test_healthy_agent_is_warned_only_about_unconfined_handlers(
    network: LocalNetwork, tmp_path: Path
) -> None:
    file = network.folder / "operator-1" / "config.yaml"
    finished = await asyncio.to_thread(run, "doctor", "--config", str(file), "--json", cwd=tmp_path)
    assert finished.returncode == 0, finished.stdout + finished.stderr
    told = json.loads(finished.stdout)
    assert told["grade"] == "B", told
    assert [check["reason"] for check in told["checks"] if check["verdict"] != "passes"] == [
        "handlers_read_keys"
    ]
    assert "running" in next(check["seen"] for check in told["checks"] if check["check"] == "journal")


@pytest.mark.network
async def test_an_endpoint_that_gives_few_blocks_at_once_is_no_fault_of_the_node(
    network: LocalNetwork,
) -> None:
    provider = Provider(replace(GETH, log_blocks=QUICKNODE_TRIAL.log_blocks))
    async with serve_provider(provider, network.anvil.rpc_url) as url:

        def limited(settings: dict[str, Any], _: Path) -> None:
            settings["chain"]["rpc_url"] = url

        findings = await examined(network, NodeType.agent, limited)
        assert [(ill.check, ill.verdict) for ill in ills(findings)] == [
            ("endpoint limits", CheckStatus.WARNS)
        ]
        assert provider.all_rejected()["log_blocks"]
    assert "Each workflow is registered in this version." in [result.seen for result in findings]


@pytest.mark.network
@pytest.mark.parametrize("node", [NodeType.agent, NodeType.aggregator])
async def test_check_that_could_not_run_does_not_pass(
    network: LocalNetwork, node: NodeType, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.checks.node.checks.RATE_LIMIT_WAIT_S", 0)
    async with faulty_endpoint(network.anvil.rpc_url) as endpoint:
        endpoint.rate_limited_methods = frozenset({"eth_call", "eth_getCode", "eth_getLogs"})

        def limited(settings: dict[str, Any], _: Path) -> None:
            settings["chain"]["rpc_url"] = endpoint.url

        findings = await examined(network, node, limited)
    assert not compute_grade(findings).is_ready
    assert any("429" in result.seen and result.reason is Reason.RATE_LIMITED for result in ills(findings)), (
        findings
    )


@pytest.mark.network
async def test_each_request_that_an_endpoint_does_not_answer_costs_a_node_its_grade(
    network: LocalNetwork, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.checks.node.checks.RATE_LIMIT_WAIT_S", 0)
    async with faulty_endpoint(network.anvil.rpc_url) as endpoint:

        def limited(settings: dict[str, Any], _: Path) -> None:
            settings["chain"]["rpc_url"] = endpoint.url

        assert compute_grade(await examined(network, NodeType.aggregator, limited)) is Grade.A
        for method in sorted(endpoint.request_counts):
            endpoint.rate_limited_methods = frozenset({method})
            findings = await examined(network, NodeType.aggregator, limited)
            assert not compute_grade(findings).is_ready, method
            assert {result.reason for result in ills(findings)} == {Reason.RATE_LIMITED}, findings


@pytest.mark.network
@pytest.mark.soak
async def test_sending_endpoint_of_another_chain_fails_its_own_check(network: LocalNetwork) -> None:
    async with private_mempool(network.anvil, chain_id=5) as mempool:

        def private(settings: dict[str, Any], _: Path) -> None:
            settings["chain"]["send_rpc_url"] = mempool.url

        (ill,) = ills(await examined(network, NodeType.aggregator, private))
    assert (ill.check, ill.reason) == ("sending", Reason.WRONG_CHAIN)
    assert "`chain.send_rpc_url`" in ill.remedy


@pytest.mark.network
async def test_a_running_aggregator_that_is_well_is_an_a(network: LocalNetwork) -> None:
    findings = await examined(network, NodeType.aggregator)
    assert ills(findings) == []
    assert compute_grade(findings) is Grade.A
    assert {result.check for result in findings} >= {"account", "history", "listed", "bus permissions"}


@pytest.mark.network
@pytest.mark.parametrize("node", [NodeType.agent, NodeType.aggregator])
async def test_a_websocket_with_headers_is_as_good(
    network: LocalNetwork, tmp_path: Path, node: NodeType
) -> None:
    headers = tmp_path / "headers"
    headers.touch(mode=0o600)
    headers.write_text("Authorization: Bearer s3cr3t")
    async with endpoint_proxy(network.anvil.rpc_url, {"Authorization": "Bearer s3cr3t"}) as endpoint:

        def guarded(settings: dict[str, Any], _: Path) -> None:
            settings["chain"] |= {"rpc_url": endpoint.websocket_url, "rpc_headers": {"file": str(headers)}}

        findings = await examined(network, node, guarded)
    assert ills(findings) == []
    assert endpoint.request_counts["eth_subscribe"], "whether it announces new blocks"
    assert "s3cr3t" not in str(findings)


@pytest.mark.network
async def test_a_signer_that_is_well_is_an_a(network: LocalNetwork) -> None:
    of_agent = yaml.safe_load((network.folder / "operator-1" / "config.yaml").read_text("utf-8"))
    settings = {name: of_agent[name] for name in ("operator", "operator_sets", "journal")} | {
        "listen": {"socket": str(network.folder / "signer.socket")},
        "chain_id": of_agent["chain"]["chain_id"],
        "state_machine": of_agent["chain"]["state_machine"],
    }
    findings = await run_checks(NodeType.signer, checked(NodeType.signer, settings))
    assert [result.check for result in findings] == ["keys", "secrets", "journal", "journal"]
    assert compute_grade(findings) is Grade.A


# ── Ill ───────────────────────────────────────────────────────────────────────────────────────────────


def key_of_another(settings: dict[str, Any], folder: Path) -> None:
    settings["operator_sets"][0]["bls_key"] = {
        "keystore": str(folder / "operator-2" / "bls-1.json"),
        "password_file": str(folder / "operator-2" / "password"),
    }


def wrong_password(settings: dict[str, Any], folder: Path) -> None:
    settings["operator_sets"][0]["bls_key"]["password_file"] = str(folder / "operator-2" / "password")


def stranger(settings: dict[str, Any], folder: Path) -> None:
    del settings["operator"]
    settings["operator_key"] = {"file": str(folder / "user.key")}


def absent_signer(settings: dict[str, Any], folder: Path) -> None:
    for name in ("operator", "journal"):
        del settings[name]
    for operator_set in settings["operator_sets"]:
        del operator_set["bls_key"]
    settings["signer"] = {"operator": "0x" + "5a" * 20, "socket": str(folder / "no.socket")}


def other_chain(settings: dict[str, Any], _: Path) -> None:
    settings["chain"]["chain_id"] = 1


def no_endpoint(settings: dict[str, Any], _: Path) -> None:
    settings["chain"]["rpc_url"] = f"http://{CLOSED_ADDRESS}"


def dead_fallback(settings: dict[str, Any], _: Path) -> None:
    settings["chain"]["fallback_rpc_urls"] = [f"http://{CLOSED_ADDRESS}"]


def no_headers(settings: dict[str, Any], folder: Path) -> None:
    settings["chain"]["rpc_headers"] = {"file": str(folder / "headers")}


def no_contract(settings: dict[str, Any], _: Path) -> None:
    settings["chain"]["state_machine"] = "0x" + "5a" * 20


def no_deliveries(settings: dict[str, Any], _: Path) -> None:
    del settings["chain"]["deliveries"]


def no_schedules(settings: dict[str, Any], _: Path) -> None:
    del settings["chain"]["schedules"]


def dead_core_endpoint(settings: dict[str, Any], _: Path) -> None:
    settings["chain"]["eigenlayer"] = {"rpc_url": f"http://{CLOSED_ADDRESS}"}


def no_bus(settings: dict[str, Any], _: Path) -> None:
    settings["bus"]["url"] = f"tls://{CLOSED_ADDRESS}"
    settings["bus"]["connect_timeout_s"] = 0.5


def bus_key_of_another(settings: dict[str, Any], folder: Path) -> None:
    other = yaml.safe_load((folder / "operator-2" / "config.yaml").read_text("utf-8"))
    settings["bus"] = other["bus"]


def other_workflow(settings: dict[str, Any], _: Path) -> None:
    settings["workflows"] = [OTHER]


def edited_workflow(settings: dict[str, Any], folder: Path) -> None:
    """Saved after the agent's start."""
    source, _, name = ORACLE.rpartition(":")
    edited = folder / "edited.py"
    edited.write_text(Path(source).read_text("utf-8"), "utf-8")
    settings["workflows"] = [f"{edited}:{name}"]


def missing_secret(settings: dict[str, Any], folder: Path) -> None:
    (folder / "keyed.py").write_text(
        "from hourglass import TaskContext, Workflow\n"
        "keyed = Workflow('keyed', hosts=['api.test'], secrets=['KEY'])\n"
        "@keyed.task\n"
        "async def handle(task: TaskContext) -> bytes: return b''\n",
        "utf-8",
    )
    settings["workflows"] = [f"{folder}/keyed.py:keyed"]
    settings["reload"] = True  # the running agent's older code is not the subject


def missing_workflow(settings: dict[str, Any], _: Path) -> None:
    settings["workflows"] = ["nowhere.py:oracle"]


def dead_performer(settings: dict[str, Any], _: Path) -> None:
    settings["performer"] = {"address": CLOSED_ADDRESS}


def no_folder(settings: dict[str, Any], folder: Path) -> None:
    settings["journal"] = str(folder / "unmounted" / "journal.sqlite")


@pytest.mark.network
@pytest.mark.parametrize(
    ("change", "check", "reason", "remedy", "expected"),
    [
        (key_of_another, "operator set", Reason.KEY_UNREGISTERED, "`bls_key` that is registered", Grade.F),
        (wrong_password, "keys", Reason.KEY_UNUSABLE, "the password", Grade.F),
        (absent_signer, "keys", Reason.SIGNER_UNREACHABLE, "Start the remote signer", Grade.F),
        (other_chain, "endpoint", Reason.WRONG_CHAIN, "`chain.chain_id`", Grade.F),
        (no_endpoint, "endpoint", Reason.CHAIN_UNREACHABLE, "`chain.rpc_url`", Grade.F),
        (dead_fallback, "endpoint", Reason.CHAIN_UNREACHABLE, "`chain.fallback_rpc_urls[0]`", Grade.B),
        (no_headers, "endpoint", Reason.KEY_UNUSABLE, "the file's path", Grade.F),
        (no_contract, "contract", Reason.CONTRACT_MISSING, "`chain.state_machine`", Grade.F),
        (no_deliveries, "settings", None, "`chain.deliveries`", Grade.B),
        (no_schedules, "settings", None, "`chain.schedules`", Grade.B),
        (dead_core_endpoint, "contract", Reason.CHAIN_UNREACHABLE, "`chain.eigenlayer.rpc_url`", Grade.F),
        (no_bus, "bus", Reason.BUS_UNREACHABLE, "`bus.url`", Grade.F),
        (bus_key_of_another, "bus permissions", Reason.BUS_DENIED, "hourglass bus init", Grade.F),
        (other_workflow, "workflows", Reason.UNKNOWN_WORKFLOW, "`workflows`", Grade.D),
        (edited_workflow, "workflows", None, "Restart the agent", Grade.B),
        (missing_secret, "workflows", Reason.SECRET_MISSING, "`egress.secrets`", Grade.D),
        (missing_workflow, "workflows", Reason.UNKNOWN_NAME, "spelling", Grade.F),
        (dead_performer, "performer", Reason.PERFORMER_UNREACHABLE, "`performer`", Grade.D),
        (no_folder, "journal", None, "on a durable disk", Grade.F),
    ],
)
async def test_each_agent_problem_is_reported_once_with_its_remedy(
    network: LocalNetwork, change: Change, check: str, reason: Reason | None, remedy: str, expected: Grade
) -> None:
    findings = await examined(network, NodeType.agent, change)
    ill = ills(findings)
    assert {(result.check, result.reason) for result in ill} == {(check, reason)}, ill
    assert remedy in ill[0].remedy
    assert compute_grade(findings) is expected


@pytest.mark.network
async def test_an_operator_that_is_in_no_table_has_no_permissions_either(network: LocalNetwork) -> None:
    findings = await examined(network, NodeType.agent, stranger)
    told = {result.check: result.reason for result in ills(findings)}
    assert told == {"operator set": Reason.NOT_A_MEMBER, "bus permissions": Reason.BUS_DENIED}
    assert compute_grade(findings) is Grade.F


@pytest.mark.network
async def test_unfunded_or_unlisted_account_is_reported(network: LocalNetwork, tmp_path: Path) -> None:
    key = tmp_path / "new.key"
    key.touch(mode=0o600)
    key.write_text("77" * 32, "ascii")

    def new_account(settings: dict[str, Any], _: Path) -> None:
        settings["key"] = {"file": str(key)}

    findings = await examined(network, NodeType.aggregator, new_account)
    told = {result.check: result for result in ills(findings)}
    assert told["account"].reason is Reason.INSUFFICIENT_FUNDS
    assert "Send ether" in told["account"].remedy
    assert "allowlist the account" in told["listed"].remedy
    assert compute_grade(findings) is Grade.F


@pytest.mark.network
async def test_a_secret_that_everybody_may_read_is_a_warning(network: LocalNetwork) -> None:
    secret = network.folder / "operator-1" / "password"
    secret.chmod(0o644)
    try:
        findings = await examined(network, NodeType.agent)
    finally:
        secret.chmod(0o600)
    (warning,) = ills(findings)
    assert (warning.check, warning.remedy) == ("secrets", f"chmod o-rwx {secret}")
    assert compute_grade(findings) is Grade.B


@pytest.mark.processes
async def test_foreign_agent_package_is_reported_before_import(tmp_path: Path) -> None:
    (tmp_path / "agent.py").write_text("raise SystemExit('imported')", "utf-8")
    finished = await asyncio.to_thread(run, "doctor", "--json", cwd=tmp_path, PYTHONPATH=str(tmp_path))
    assert finished.returncode == 1, finished.stdout + finished.stderr
    told = json.loads(finished.stdout)
    assert told["grade"] == "F"
    assert [check["about"] for check in told["checks"]] == ["agent"]
    assert "another folder" in told["checks"][0]["remedy"]
