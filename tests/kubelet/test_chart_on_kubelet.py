"""Two operators install the packaged chart on a real kubelet, under the Pod Security level `restricted`.

tests/unit/deploy/test_chart.py checks the rendered manifests in CI.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from containers.engine import BUILD_IMAGES, IMAGES_BUILT_VARIABLE, is_running
from kubelet.cluster import AGENT_IMAGE, CLUSTER_TIMEOUT_S, Cluster, output_of, run_in, running_cluster
from support.system_tools import unavailable

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

OPERATORS = ("operator-1", "operator-2")
SOURCE = """
import os

from hourglass import Context, Workflow

probe = Workflow("probe")


def is_denied(path: str) -> bool:
    try:
        open(path).close()
    except PermissionError:
        return True
    return False


@probe.immediate(operator_set=1, threshold="100%", timeout="10m")
async def greet(ctx: Context) -> str:
    assert is_denied("/etc/hourglass/agent.yaml")
    assert is_denied("/etc/hourglass/secrets/bus.nk")
    assert is_denied("/var/lib/hourglass/journal.sqlite")
    return os.environ["GREETING"]
"""
"""The phase needs all the stake, so a result shows that both pods ran the release in the sandbox."""


@dataclass
class Operator:
    """An operator's Helm release."""

    cluster: Cluster
    name: str
    values: dict[str, Any]

    @classmethod
    def prepare(cls, cluster: Cluster, name: str) -> Operator:
        """Create the operator's Secret and volumes, and derive values from the generated settings."""
        cluster.kubectl("create", "secret", "generic", name, f"--from-file=/network/{name}")
        cluster.add_volume(f"{name}-journal", "1Gi")
        cluster.add_volume(f"{name}-releases", "10Gi")
        text = output_of(run_in(cluster.node, "cat", f"/network/{name}/agent.yaml"))
        config = yaml.safe_load(text.replace("/etc/hourglass/", "/etc/hourglass/secrets/"))
        assert "operator_key" not in config
        config["releases"].pop("index", None)  # a folder that only the Compose agents mount
        del config["journal"], config["workflows"]
        # The chart's agents keep the production timing, which a test network shortens.
        del config["releases"]["poll_interval_s"], config["releases"]["creators"][0]["delay_s"]
        repository, tag = AGENT_IMAGE.split(":")
        image = {"repository": repository, "tag": tag, "pullPolicy": "Never"}
        return cls(cluster, name, {"secrets": [name], "config": config, "image": image})

    @property
    def creator(self) -> dict[str, Any]:
        """The author's entry in the values."""
        entry: dict[str, Any] = self.values["config"]["releases"]["creators"][0]
        return entry

    def upgrade(self) -> None:
        self.cluster.upgrade(self.name, self.values)

    def is_rolled_out(self) -> bool:
        command = ("kubectl", "rollout", "status", f"statefulset/{self.name}", "--timeout=10s")
        return run_in(self.cluster.node, *command).returncode == 0

    def process(self) -> tuple[str, str]:
        """Return the IDs of the pod and its container. A restart changes at least one of them."""
        pod = self.cluster.get(f"pod/{self.name}-0")
        return pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["containerID"]

    def count_reloads(self) -> int:
        return self.cluster.kubectl("logs", f"{self.name}-0").count("applied the changed `releases` setting")

    def release_states(self) -> dict[str, str]:
        """Return each release's state by digest, as the guide's command prints it."""
        command = ("hourglass", "agent", "releases", "--config", "/etc/hourglass/agent.yaml", "-o", "json")
        listed = json.loads(self.cluster.kubectl("exec", f"{self.name}-0", "--", *command))
        return {release["digest"]: release["state"] for release in listed}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if not is_running():
        unavailable("no Docker engine is running: run `PYTHONPATH=tests python -m kubelet`")
    if IMAGES_BUILT_VARIABLE not in os.environ:
        subprocess.run([BUILD_IMAGES], check=True)
    project: Path = tmp_path_factory.mktemp("project")
    project.chmod(0o755)
    (project / "hourglass.yaml").write_text("workflows: [workflow.py:probe]\n")
    (project / "workflow.py").write_text(SOURCE)
    with running_cluster(tmp_path_factory.mktemp("cluster"), project) as started:
        output_of(run_in(started.author, "hourglass", "trust", "/project"))
        yield started


def execute(cluster: Cluster) -> str:
    """Execute the workflow, and return its result."""
    execution = cluster.hourglass("workflow", "execute", "probe", "--timeout", str(CLUSTER_TIMEOUT_S))
    return bytes.fromhex(execution["result"].removeprefix("0x")).decode()


def change_creator(operators: list[Operator], **settings: Any) -> None:
    """Change the author's entry with `helm upgrade`, and wait until each running agent has applied the change."""
    before = {operator.name: operator.count_reloads() for operator in operators}
    for operator in operators:
        operator.creator.update(settings)
        operator.upgrade()
    operators[0].cluster.until(
        f"the agents to apply {settings}",
        lambda: all(operator.count_reloads() > before[operator.name] for operator in operators),
    )


def test_namespace_rejects_a_pod_without_the_restricted_settings(cluster: Cluster) -> None:
    done = run_in(cluster.node, "kubectl", "run", "plain", f"--image={AGENT_IMAGE}", "--dry-run=server")
    assert 'violates PodSecurity "restricted:latest"' in done.stderr


def test_release_runs_and_only_startup_settings_replace_the_pod(cluster: Cluster) -> None:
    operators = [Operator.prepare(cluster, name) for name in OPERATORS]
    first, second = operators
    first.values["grafanaDashboard"] = {"enabled": True}
    for operator in operators:
        operator.creator["environment"] = {"GREETING": "hello"}
        operator.upgrade()
    cluster.until("ready pods", lambda: all(operator.is_rolled_out() for operator in operators))
    processes = [operator.process() for operator in operators]
    assert json.loads(cluster.get(f"configmap/{first.name}-dashboard")["data"]["hourglass.json"])["panels"]

    digest = cluster.hourglass("release", "build")["digest"]
    run_in(cluster.author, "hourglass", "release", "publish", "--no-wait")  # announces, but finds no quorum
    cluster.until("a waiting release", lambda: first.release_states() == {digest: "waiting_for_approval"})
    change_creator(operators, decisions={digest: "approved"})
    cluster.hourglass("release", "publish", "--timeout", str(CLUSTER_TIMEOUT_S))
    assert execute(cluster) == "hello"

    change_creator(operators, environment={"GREETING": "welcome"})
    assert execute(cluster) == "welcome"
    assert [operator.process() for operator in operators] == processes

    first.values["config"]["handler_timeout_s"] = 300
    first.upgrade()
    cluster.until("the replacement pod", first.is_rolled_out)
    assert first.process() != processes[0]
    assert execute(cluster) == "welcome"

    cluster.helm("uninstall", first.name, "--wait")
    claims = {claim["metadata"]["name"] for claim in cluster.get("persistentvolumeclaims")["items"]}
    assert {f"journal-{first.name}-0", f"{first.name}-releases"} <= claims
    assert second.is_rolled_out()
    assert second.process() == processes[1]
