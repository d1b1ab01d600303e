"""The Helm chart, rendered by Helm: Kubernetes takes it, nodes take their settings, and no key is used twice."""

import asyncio
import json
import re
import shlex
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import yaml
from pydantic import BaseModel
from support.machines.helm import CHART, EXAMPLES, RELEASE, Helm, Manifest, installed_helm, values_of

import hourglass
from agent.config import AgentConfig
from agent.signer.config import SignerConfig
from aggregator.config import AggregatorConfig
from hourglass.cli.common.signals import CLEANUP_TIMEOUT_S
from hourglass.localnet.nats_server import free_port
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.monitoring.config import ApiConfig
from hourglass.settings.loading import check_settings, parse_raw_settings, read_raw_node_settings
from hourglass.settings.variables import PREFIX

pytestmark = pytest.mark.processes


ROOT = Path(__file__).parents[3]
OLDEST, NEWEST = "1.29", "1.37"
"""Of Kubernetes: the oldest that the chart admits, and the newest whose schemas are here."""
NOT_KUBERNETES_OWN = {"ServiceMonitor"}
PROGRAMS: dict[str, type[BaseModel]] = {
    "agent.yaml": AgentConfig,
    "signer.yaml": SignerConfig,
    "aggregator.yaml": AggregatorConfig,
}
MONITORING = ROOT / "deploy" / "monitoring"
WITH_MONITORING = ("--set", "prometheusRule.enabled=true,grafanaDashboard.enabled=true")
CREATOR = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266"
UNDER_WAY_S = 10
"""What a node gives to the work under way, once it is told to stop."""


@pytest.fixture(scope="module")
def helm() -> Iterator[Helm]:
    with installed_helm() as found:
        yield found


each_example = pytest.mark.parametrize("example", EXAMPLES)


def pod(manifests: dict[str, Manifest]) -> Manifest:
    spec: Manifest = manifests["StatefulSet"]["spec"]["template"]["spec"]
    return spec


def node(manifests: dict[str, Manifest]) -> Manifest:
    """The container that is ours."""
    container: Manifest = pod(manifests)["containers"][0]
    return container


def settings(manifests: dict[str, Manifest]) -> BaseModel:
    """As the node reads them."""
    ((name, text),) = manifests["ConfigMap"]["data"].items()
    return check_settings(parse_raw_settings(text, Path(name)), PROGRAMS[name])


def checksum(manifests: dict[str, Manifest]) -> str:
    """Return the annotation whose change replaces the pod."""
    return str(manifests["StatefulSet"]["spec"]["template"]["metadata"]["annotations"]["checksum/config"])


def with_releases(**releases: Any) -> tuple[str, ...]:
    """Return the arguments that give an agent this `releases` section."""
    section = {"directory": "/var/lib/hourglass/releases", "creators": [{"address": CREATOR}]} | releases
    return "--set-json", f"config.releases={json.dumps(section)}", "--set", f"config.chain.releases={CREATOR}"


def variables_of_image(target: str) -> dict[str, str]:
    """What `ENV` sets in the image of this target, PATH aside: all that a container of it finds."""
    found: dict[str, dict[str, str]] = {}
    stage = ""
    for line in (ROOT / "deploy" / "Dockerfile").read_text("utf-8").splitlines():
        match line.split():
            case ["FROM", base, "AS", stage]:
                found[stage] = dict(found.get(base, {}))
            case ["ENV", *_]:
                found[stage] |= dict(words.split("=", 1) for words in shlex.split(line)[1:])
    return {name: value for name, value in found[target].items() if name != "PATH"}


def paths(value: Any) -> Iterator[Path]:
    match value:
        case BaseModel():
            for _, item in value:
                yield from paths(item)
        case tuple():
            for item in value:
                yield from paths(item)
        case Path():
            yield value


# ── Helm and Kubernetes ───────────────────────────────────────────────────────────────────────────────


@each_example
def test_helm_finds_nothing_wrong(helm: Helm, example: str) -> None:
    done = helm.run("lint", "--strict", str(CHART), "--values", str(values_of(example)))
    assert done.returncode == 0, done.stdout + done.stderr


def test_helm_finds_nothing_wrong_with_the_chart_as_it_comes(helm: Helm) -> None:
    done = helm.run("lint", "--strict", str(CHART))
    assert done.returncode == 0, done.stdout + done.stderr


@each_example
@pytest.mark.parametrize("version", [OLDEST, NEWEST])
def test_kubernetes_takes_every_manifest(helm: Helm, example: str, version: str) -> None:
    manifests = helm.render(example, "--kube-version", version)
    assert len(manifests) >= 5
    for kind in manifests.keys() - NOT_KUBERNETES_OWN:
        assert kubernetes_validate.validate(manifests[kind], version, strict=True) == version


def test_the_oldest_kubernetes_is_the_one_that_the_chart_names() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text("utf-8"))
    assert chart["kubeVersion"] == f">={OLDEST}.0-0"


def test_the_chart_installs_the_release_that_it_comes_with() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text("utf-8"))
    assert chart["appVersion"] == hourglass.__version__


# ── Settings ──────────────────────────────────────────────────────────────────────────────────────────


@each_example
def test_a_node_takes_its_settings_and_finds_every_file_that_they_name(helm: Helm, example: str) -> None:
    manifests = helm.render(example)
    mounts = [Path(mount["mountPath"]) for mount in node(manifests)["volumeMounts"]]
    named = set(paths(settings(manifests)))
    assert named
    assert {path for path in named if not any(mount in path.parents for mount in mounts)} == set()


def test_a_chains_number_and_an_address_arrive_as_they_were_written(helm: Helm) -> None:
    """YAML knows several ways to read both: without quotes, an address is a number to Python."""
    unquoted = "0x9fE46736679d2D9a65F0992F2272dE9f3c7fa6e0"
    read = settings(helm.render("agent", "--set", f"config.chain.state_machine={unquoted}"))
    assert isinstance(read, AgentConfig)
    assert (read.chain.chain_id, read.chain.state_machine) == (11_155_111, unquoted)


@each_example
def test_a_node_takes_what_its_image_sets(helm: Helm, example: str, tmp_path: Path) -> None:
    """A signer runs in an agent's image, and has no `api`."""
    manifests = helm.render(example)
    ((name, text),) = manifests["ConfigMap"]["data"].items()
    (tmp_path / name).write_text(text, "utf-8")
    target = "aggregator" if name == "aggregator.yaml" else "agent"
    environment = variables_of_image(target)
    assert "HOURGLASS_API" in environment
    check_settings(read_raw_node_settings(tmp_path / name, PROGRAMS[name], environment), PROGRAMS[name])


@pytest.mark.parametrize("program", ["agent", "aggregator"])
async def test_a_pod_that_has_an_ipv6_address_alone_answers_its_probes(
    helm: Helm, program: str, tmp_path: Path
) -> None:
    ((name, text),) = helm.render(program)["ConfigMap"]["data"].items()
    (tmp_path / name).write_text(text, "utf-8")
    given = read_raw_node_settings(tmp_path / name, PROGRAMS[name], variables_of_image(program))
    api: ApiConfig = getattr(check_settings(given, PROGRAMS[name]), "api")  # noqa: B009
    assert api.port == node(helm.render(program))["ports"][0]["containerPort"]
    server = await asyncio.get_running_loop().create_server(asyncio.Protocol, api.host, await free_port())
    async with server:
        families = {socket.family for socket in server.sockets}
    assert families == {socket.AF_INET, socket.AF_INET6}


def test_the_commands_image_changes_no_nodes_settings() -> None:
    """There `hourglass doctor` and `config explain` look at the settings of a node that runs elsewhere."""
    assert not [name for name in variables_of_image("cli") if name.startswith(PREFIX)]


def test_a_misspelt_setting_is_rejected_by_name_before_anything_runs(helm: Helm) -> None:
    assert "'/config/chain'" in (said := helm.render_error("agent", "--set", "config.chain.rpc_ulr=http://x"))
    assert "'rpc_ulr' not allowed" in said
    assert "'replicas' not allowed" in helm.render_error("agent", "--set", "replicas=2")


@pytest.mark.parametrize(
    ("setting", "valid", "invalid"),
    [
        ("decisions", {"0x" + "aB" * 32: "rejected"}, {"0x" + "a" * 63: "rejected"}),
        ("operator_sets", ["0x" + "aB" * 20 + "/1"], ["1"]),
    ],
)
def test_malformed_release_policy_is_rejected_because_no_restart_would_reveal_it(
    helm: Helm, setting: str, valid: object, invalid: object
) -> None:
    def arguments(value: object) -> tuple[str, str]:
        creators = [{"address": "0x" + "11" * 20, setting: value}]
        return "--set-json", "config.releases=" + json.dumps({"directory": "/releases", "creators": creators})

    helm.render("agent", *arguments(valid))
    assert "does not match pattern" in helm.render_error("agent", *arguments(invalid))


def test_missing_settings_get_an_error_with_a_remedy(helm: Helm) -> None:
    done = helm.run("template", RELEASE, str(CHART))
    assert done.returncode != 0
    assert "docs/operators/kubernetes.md" in done.stderr


def test_changed_settings_restart_the_node(helm: Helm) -> None:
    changed = helm.render("agent", "--set", "config.handler_timeout_s=5")
    assert checksum(helm.render("agent")) != checksum(changed)


@pytest.mark.parametrize(
    "change",
    [
        {"creators": []},
        {"creators": [{"address": CREATOR}, {"address": "0x" + "11" * 20}]},
        {"creators": [{"address": CREATOR, "delay_s": "24h", "limits": {"memory_mib": 256}}]},
        {"creators": [{"address": CREATOR, "decisions": {"0x" + "12" * 32: "approved"}}]},
        {"index": "https://index.example.org/simple"},
    ],
    ids=["creator removed", "creator added", "creator changed", "release approved", "index"],
)
def test_changed_release_settings_reach_the_running_pod(helm: Helm, change: dict[str, Any]) -> None:
    before, after = helm.render("agent", *with_releases()), helm.render("agent", *with_releases(**change))
    assert settings(before) != settings(after)
    assert before["StatefulSet"] == after["StatefulSet"]
    # The kubelet never updates a mount that has a `subPath`.
    assert {"name": "config", "mountPath": "/etc/hourglass", "readOnly": True} in node(after)["volumeMounts"]


@pytest.mark.parametrize(
    "change", ["config.handler_timeout_s=5", "config.releases.directory=/var/lib/hourglass/other"]
)
def test_startup_settings_restart_an_agent_that_runs_releases(helm: Helm, change: str) -> None:
    before, after = (helm.render("agent", *with_releases(), *more) for more in ((), ("--set", change)))
    assert checksum(before) != checksum(after)


@pytest.mark.parametrize(
    ("path", "restarts"), [("/etc/hourglass/llm.key", True), ("/etc/hourglass-keys/llm.key", False)]
)
def test_file_mounted_beside_the_settings_keeps_working_with_restarts(
    helm: Helm, path: str, restarts: bool
) -> None:
    mount = (
        "--set-json",
        f"extraVolumeMounts={json.dumps([{'name': 'a', 'mountPath': path, 'subPath': 'b'}])}",
    )
    before, after = (helm.render("agent", *mount, *with_releases(idle_s=idle_s)) for idle_s in (1, 2))
    assert (checksum(before) != checksum(after)) is restarts
    assert ("subPath" in node(after)["volumeMounts"][0]) is restarts


# ── Keys and journal ──────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("example", ["agent", "signer"])
def test_a_journal_is_one_pods_and_stays_when_the_release_goes(helm: Helm, example: str) -> None:
    manifests = helm.render(example)
    spec = manifests["StatefulSet"]["spec"]
    (claim,) = spec["volumeClaimTemplates"]
    assert spec["replicas"] == 1
    assert claim["spec"]["accessModes"] == ["ReadWriteOncePod"]
    assert spec["persistentVolumeClaimRetentionPolicy"] == {"whenDeleted": "Retain", "whenScaled": "Retain"}
    assert claim["metadata"]["labels"]["velero.io/exclude-from-backup"] == "true"
    annotations = spec["template"]["metadata"]["annotations"]
    assert annotations["backup.velero.io/backup-volumes-excludes"] == claim["metadata"]["name"]
    (mount,) = (mount for mount in node(manifests)["volumeMounts"] if mount["name"] == "journal")
    journal = getattr(settings(manifests), "journal", None)
    assert journal == Path(mount["mountPath"]) / "journal.sqlite"


@pytest.mark.parametrize("example", ["agent", "agent-with-signer"])
def test_releases_get_their_own_volume(helm: Helm, example: str) -> None:
    assert "PersistentVolumeClaim" not in helm.render(example)
    folder = "/var/lib/hourglass/releases"
    manifests = helm.render(example, "--set", f"config.releases.directory={folder}")
    claim = manifests["PersistentVolumeClaim"]
    assert kubernetes_validate.validate(claim, NEWEST, strict=True) == NEWEST
    assert {"name": "releases", "mountPath": folder} in node(manifests)["volumeMounts"]
    volume = {"name": "releases", "persistentVolumeClaim": {"claimName": claim["metadata"]["name"]}}
    assert volume in pod(manifests)["volumes"]


def test_two_agents_of_one_operator_share_no_resource_and_have_no_account_key(helm: Helm) -> None:
    def render(name: str) -> dict[str, Manifest]:
        return helm.render("agent", *with_releases(), "--set", f"secrets={{{name}-keys}}", release=name)

    first, second = render("oracle"), render("keeper")
    config = settings(first)
    assert isinstance(config, AgentConfig)
    assert config.operator is not None
    assert config.operator_key is None
    for kind in first:
        assert first[kind]["metadata"]["name"] != second[kind]["metadata"]["name"]
    assert first["Service"]["spec"]["selector"] != second["Service"]["spec"]["selector"]
    shared = [volume["name"] for volume in pod(first)["volumes"] if volume in pod(second)["volumes"]]
    assert shared == ["tmp"]  # an emptyDir belongs to its pod


def test_an_agent_with_a_signer_keeps_no_journal(helm: Helm) -> None:
    assert "volumeClaimTemplates" not in helm.render("agent-with-signer")["StatefulSet"]["spec"]


def test_an_operators_key_is_never_given_to_several_pods(helm: Helm) -> None:
    assert "never be used by two pods" in helm.render_error("agent", "--set", "accounts.secrets={a,b}")


def test_each_aggregator_finds_an_account_of_its_own_and_no_other(helm: Helm) -> None:
    manifests = helm.render("aggregator")
    assert manifests["StatefulSet"]["spec"]["replicas"] == 2
    (volume,) = (volume["projected"] for volume in pod(manifests)["volumes"] if volume["name"] == "accounts")
    folders = [
        {str(Path(item["path"]).parent) for item in source["secret"]["items"]} for source in volume["sources"]
    ]
    assert folders == [{f"{RELEASE}-0"}, {f"{RELEASE}-1"}]
    (mount,) = (mount for mount in node(manifests)["volumeMounts"] if mount["name"] == "accounts")
    assert mount["subPathExpr"] == "$(POD_NAME)"


def test_an_aggregator_can_write_its_cache_of_attendance(helm: Helm) -> None:
    manifests = helm.render("aggregator")
    (mount,) = (mount for mount in node(manifests)["volumeMounts"] if mount["name"] == "cache")
    assert mount == {"name": "cache", "mountPath": "/var/lib/hourglass/.cache"}
    assert "cache" in {volume["name"] for volume in pod(manifests)["volumes"] if "emptyDir" in volume}


def test_two_aggregators_with_one_account_are_rejected(helm: Helm) -> None:
    assert "/accounts/secrets" in helm.render_error("aggregator", "--set", "accounts.secrets={same,same}")


# ── What a pod may do, and who finds it ───────────────────────────────────────────────────────────────


@each_example
def test_no_pod_may_more_than_kubernetes_strictest_standard_admits(helm: Helm, example: str) -> None:
    manifests = helm.render(example)
    whole = pod(manifests)["securityContext"]
    assert whole["runAsNonRoot"]
    assert whole["seccompProfile"] == {"type": "RuntimeDefault"}
    assert pod(manifests)["automountServiceAccountToken"] is False
    for container in pod(manifests)["containers"]:
        assert container["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        }


@each_example
def test_a_pod_has_the_time_that_its_node_takes_to_stop(helm: Helm, example: str) -> None:
    assert pod(helm.render(example))["terminationGracePeriodSeconds"] > UNDER_WAY_S + CLEANUP_TIMEOUT_S


@each_example
def test_selectors_and_ports_match_the_pod(helm: Helm, example: str) -> None:
    manifests = helm.render(example)
    labels = manifests["StatefulSet"]["spec"]["template"]["metadata"]["labels"]
    service = manifests["Service"]["spec"]
    selectors = [
        service["selector"],
        *(
            manifests[kind]["spec"][field]["matchLabels"]
            for kind, field in (
                ("StatefulSet", "selector"),
                ("PodDisruptionBudget", "selector"),
                ("NetworkPolicy", "podSelector"),
            )
        ),
    ]
    for selector in selectors:
        assert selector.items() <= labels.items()
    ports = {port["name"]: port["containerPort"] for port in node(manifests)["ports"]}
    assert {port["targetPort"]: port["port"] for port in service["ports"]} == ports


def test_prometheus_finds_the_service_and_is_let_in(helm: Helm) -> None:
    manifests = helm.render("agent")
    monitor = manifests["ServiceMonitor"]["spec"]
    assert monitor["selector"]["matchLabels"].items() <= manifests["Service"]["metadata"]["labels"].items()
    port = {port["name"]: port["targetPort"] for port in manifests["Service"]["spec"]["ports"]}[
        monitor["endpoints"][0]["port"]
    ]
    (rule,) = manifests["NetworkPolicy"]["spec"]["ingress"]
    assert [port["port"] for port in rule["ports"]] == [port]


@pytest.mark.parametrize("program", ["agent", "aggregator"])
def test_a_node_that_is_down_is_one_that_the_alert_asks_for(helm: Helm, program: str) -> None:
    """A job is called like its service otherwise, and that like the release."""
    settings = ("--set", "serviceMonitor.enabled=true", "--set", "networkPolicy.enabled=false")
    monitor = helm.render(program, *settings)["ServiceMonitor"]["spec"]
    named = {
        relabeling["targetLabel"]: relabeling.get("replacement")
        for relabeling in monitor["endpoints"][0]["relabelings"]
    }
    (down,) = (rule.condition for rule in RULES if rule.name == "HourglassNodeDown")
    up = frozenset({("job", named.get("job", RELEASE))})
    numbers = MetricHistory(_values={"up": {up: 0.0}})
    assert down.evaluate(numbers) == {up: 0.0}


def test_a_prometheus_that_would_be_kept_out_is_noticed(helm: Helm) -> None:
    assert "networkPolicy.from" in helm.render_error("agent", "--set-json", "networkPolicy.from=[]")


def test_nobody_is_let_in_unless_named(helm: Helm) -> None:
    policy = helm.render("aggregator")["NetworkPolicy"]["spec"]
    assert "Ingress" in policy["policyTypes"]
    assert "ingress" not in policy


def test_signer_is_probed_at_its_listening_address(helm: Helm) -> None:
    manifests = helm.render("signer", "--set", "config.listen.address=0.0.0.0:7001")
    assert node(manifests)["ports"] == [{"name": "main", "containerPort": 7001}]
    assert node(manifests)["command"][-2:] == ["--config", node(manifests)["volumeMounts"][0]["mountPath"]]


# ── Alert rules and dashboard ─────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("name", ["alerts.yaml", "dashboard.json"])
def test_chart_links_to_the_monitoring_files_instead_of_copying_them(name: str) -> None:
    assert (CHART / "files" / name).resolve() == (MONITORING / name).resolve()


def test_packaged_chart_installs_the_alert_rules_and_the_dashboard_unchanged(
    helm: Helm, tmp_path: Path
) -> None:
    archive = helm.package(tmp_path)
    rules = helm.render_file("prometheusrule.yaml", *WITH_MONITORING, chart=archive)
    assert rules["spec"] == yaml.safe_load((MONITORING / "alerts.yaml").read_bytes())
    dashboard = helm.render_file("dashboard.yaml", *WITH_MONITORING, chart=archive)
    assert dashboard["data"] == {"hourglass.json": (MONITORING / "dashboard.json").read_text("utf-8")}
    assert dashboard["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert kubernetes_validate.validate(dashboard, NEWEST, strict=True) == NEWEST


@pytest.mark.parametrize(
    ("section", "template"),
    [("prometheusRule", "prometheusrule.yaml"), ("grafanaDashboard", "dashboard.yaml")],
)
def test_monitoring_resources_carry_the_labels_that_select_them(
    helm: Helm, section: str, template: str
) -> None:
    manifest = helm.render_file(template, *WITH_MONITORING, "--set", f"{section}.labels.release=monitoring")
    assert manifest["metadata"]["labels"]["release"] == "monitoring"


def test_values_of_an_earlier_chart_need_no_monitoring_sections(helm: Helm) -> None:
    """`helm upgrade --reuse-values` ignores the new chart's defaults."""
    assert helm.render("agent", "--set", "prometheusRule=null,grafanaDashboard=null") == helm.render("agent")


@pytest.mark.parametrize("name", ["alerts.yaml", "dashboard.json"])
def test_checkout_without_symbolic_links_is_rejected(helm: Helm, tmp_path: Path, name: str) -> None:
    chart = shutil.copytree(CHART, tmp_path / "chart")
    (chart / "files" / name).write_text(str((CHART / "files" / name).readlink()), "utf-8")
    done = helm.run("template", RELEASE, str(chart), "--values", str(values_of("agent")), *WITH_MONITORING)
    assert done.returncode != 0
    assert f"files/{name} must be a symbolic link" in done.stderr


# ── The page ──────────────────────────────────────────────────────────────────────────────────────────


def test_the_values_that_the_operators_page_shows_are_taken(helm: Helm, tmp_path: Path) -> None:
    pages = ("operators/kubernetes.md", "reference/settings-files.md")
    page = "".join((ROOT / "docs" / name).read_text("utf-8") for name in pages)
    shown = re.findall(r"^```\n(program: .*?)^```$", page, re.MULTILINE | re.DOTALL)
    assert len(shown) >= 3
    for text in shown:
        (tmp_path / "values.yaml").write_text(text, "utf-8")
        done = helm.template(tmp_path / "values.yaml")
        assert done.returncode == 0, done.stderr


def test_the_image_that_the_page_pushes_is_the_one_that_the_chart_pulls(helm: Helm, tmp_path: Path) -> None:
    page = (ROOT / "docs" / "operators" / "kubernetes.md").read_text("utf-8")
    (pushed,) = re.findall(r"^docker push (.*)$", page, re.MULTILINE)
    (shown,) = re.findall(r"^```\n(program: agent.*?)^```$", page, re.MULTILINE | re.DOTALL)
    (tmp_path / "values.yaml").write_text(shown, "utf-8")
    assert f"image: {pushed}\n" in helm.template(tmp_path / "values.yaml").stdout
