"""A one-node Kubernetes cluster in a container, on the Compose network of a chain, a bus and an aggregator."""

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from containers.compose import compose_project
from kubelet.programs import install_programs
from support.machines.helm import installed_helm
from support.waiting import TIMEOUT_S, eventually_blocking

HERE = Path(__file__).parent
CLUSTER_TIMEOUT_S = 2.5 * TIMEOUT_S
AGENT_IMAGE = "hourglass-agent:latest"
OWN_BASE, PUBLIC_BASE = "hourglass-base:3.14-bookworm", "python:3.14-slim-bookworm"
"""deploy/build-images leaves one of these images, depending on whether it can reach a registry."""
SERVICES = ("nats-1", "aggregator-1", "author", "cluster")
CHART = "/chart/hourglass.tgz"
"""The packaged chart in the cluster's container."""


def run_in(container: str, *command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run a command in a container."""
    words = ["docker", "exec", "--interactive", container, *command]
    return subprocess.run(words, input=stdin, capture_output=True, text=True, check=False)


def output_of(done: subprocess.CompletedProcess[str]) -> str:
    """Return the output of a command that must have succeeded."""
    assert done.returncode == 0, (done.args, done.stdout, done.stderr)
    return done.stdout


@dataclass(frozen=True, slots=True)
class Cluster:
    """The cluster, whose default namespace enforces the Pod Security level `restricted`."""

    node: str
    """The ID of the cluster's container, which has the network's generated files in /network."""
    author: str
    """The ID of the author's container, which has the project in /project."""

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return output_of(run_in(self.node, "kubectl", *arguments, stdin=stdin))

    def helm(self, *arguments: str, stdin: str = "") -> str:
        return output_of(run_in(self.node, "/chart/helm", *arguments, stdin=stdin))

    def hourglass(self, *arguments: str) -> Any:
        """Run a command as the author, and return its JSON output."""
        return json.loads(output_of(run_in(self.author, "hourglass", *arguments, "-o", "json")))

    def get(self, resource: str) -> Any:
        return json.loads(self.kubectl("get", resource, "--output", "json"))

    def add_volume(self, name: str, size: str) -> None:
        """Add a volume for one claim, because the cluster has no storage driver."""
        path = f"/var/lib/volumes/{name}"
        output_of(run_in(self.node, "mkdir", "-p", path))
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
        spec = {
            "capacity": {"storage": size},
            "accessModes": ["ReadWriteOncePod"],
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}
        self.kubectl("create", "--filename", "-", stdin=json.dumps(volume))

    def upgrade(self, release: str, values: Mapping[str, Any]) -> None:
        """Install or upgrade a Helm release, without waiting for its pod."""
        self.helm("upgrade", "--install", release, CHART, "--values", "-", stdin=json.dumps(values))

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        """Wait for a condition. On a timeout, or if the cluster has stopped, fail with its logs."""

        def holds_while_running() -> bool:
            if run_in(self.node, "true").returncode != 0:
                pytest.fail(f"The cluster stopped during the wait for {what}.\n{self._logs()}")
            return holds()

        eventually_blocking(holds_while_running, what, timeout_s=CLUSTER_TIMEOUT_S, details=self._logs)

    def _logs(self) -> str:
        script = (
            "tail -n 15 /var/log/{containerd,apiserver,kubelet}.log /var/log/pods/*/*/*; kubectl get events"
        )
        done = run_in(self.node, "bash", "-c", script)
        start = subprocess.run(["docker", "logs", self.node], capture_output=True, text=True, check=False)
        return start.stderr + done.stdout + done.stderr


@contextmanager
def running_cluster(folder: Path, project: Path) -> Iterator[Cluster]:
    """Start the cluster and its network, and remove their containers, volumes and image afterwards.

    Args:
        folder: An empty folder for the packaged chart and the network's files.
        project: The author's project.
    """
    chart = folder / "chart"
    with installed_helm() as helm:
        helm.package(chart).rename(chart / Path(CHART).name)
        shutil.copy(helm.binary, chart / "helm")
    has_own_base = subprocess.check_output(["docker", "images", "--quiet", OWN_BASE])
    variables = {
        "BASE": OWN_BASE if has_own_base else PUBLIC_BASE,
        "NODE": str(HERE / "node"),
        "PROGRAMS": str(install_programs()),
        "CHART": str(chart),
        "PROJECT": str(project),
        "API_PORT": "0",
    }
    with compose_project(folder / "network", HERE / "compose.cluster.yaml", **variables) as compose:
        try:
            compose("up", "-d", *SERVICES)
            cluster = Cluster(*(compose("ps", "-q", name).strip() for name in ("cluster", "author")))
            _prepare(cluster)
            yield cluster
        finally:
            # `local` selects only the cluster's image, because every other service names its image.
            compose("down", "-t", "5", "-v", "--rmi", "local")


def _prepare(cluster: Cluster) -> None:
    is_ready = ("kubectl", "wait", "--for=condition=Ready", "node/cluster")
    cluster.until("a ready node", lambda: run_in(cluster.node, *is_ready).returncode == 0)
    cluster.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    load = ["docker", "exec", "--interactive", cluster.node, "ctr", "-n", "k8s.io", "images", "import", "-"]
    with subprocess.Popen(["docker", "save", AGENT_IMAGE], stdout=subprocess.PIPE) as saved:
        subprocess.run(load, stdin=saved.stdout, check=True)
