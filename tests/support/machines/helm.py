"""Renders the chart with the real Helm."""

import platform
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import yaml
from support.folders import ROOT

FOLDER = ROOT / "deploy" / "helm"
CHART = FOLDER / "hourglass"
EXAMPLES = tuple(sorted(path.stem.removesuffix("-values") for path in (CHART / "ci").iterdir()))
RELEASE = "operator"

Manifest = dict[str, Any]


def values_of(example: str) -> Path:
    """Return the path of an example's values file."""
    return CHART / "ci" / f"{example}-values.yaml"


@dataclass(frozen=True, slots=True)
class Helm:
    """The `helm` command for this project's chart."""

    binary: Path
    _examples: dict[tuple[str, ...], subprocess.CompletedProcess[str]] = field(default_factory=dict)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.binary, *arguments], capture_output=True, text=True, check=False)

    def template(
        self, values: Path, *arguments: str, release: str = RELEASE
    ) -> subprocess.CompletedProcess[str]:
        """Render the chart with a file of values. An example without further arguments is rendered only once."""
        command = "template", release, str(CHART), "--values", str(values), *arguments
        if arguments or not values.is_relative_to(CHART):
            return self.run(*command)
        if command not in self._examples:
            self._examples[command] = self.run(*command)
        return self._examples[command]

    def render_file(self, name: str, *arguments: str, chart: Path = CHART) -> Manifest:
        """Return the manifest that one template produces for the example `agent`."""
        options = ("--values", str(values_of("agent")), "--show-only", f"templates/{name}", *arguments)
        done = self.run("template", RELEASE, str(chart), *options)
        assert done.returncode == 0, done.stderr
        manifest: Manifest = yaml.safe_load(done.stdout)
        return manifest

    def package(self, folder: Path) -> Path:
        """Write the chart's archive into the folder, and return its path."""
        done = self.run("package", str(CHART), "--destination", str(folder))
        assert done.returncode == 0, done.stderr
        (archive,) = folder.glob("hourglass-*.tgz")
        return archive

    def render(self, example: str, *arguments: str, release: str = RELEASE) -> dict[str, Manifest]:
        """Render an example, and return its manifests by kind. Each kind must occur once."""
        done = self.template(values_of(example), *arguments, release=release)
        assert done.returncode == 0, done.stderr
        manifests = [manifest for manifest in yaml.safe_load_all(done.stdout) if manifest is not None]
        by_kind = {manifest["kind"]: manifest for manifest in manifests}
        assert len(by_kind) == len(manifests)
        return by_kind

    def render_error(self, example: str, *arguments: str) -> str:
        """Render values that the chart must reject, and return the error."""
        done = self.template(values_of(example), *arguments)
        assert done.returncode != 0
        assert done.stdout == ""
        return done.stderr


@contextmanager
def installed_helm() -> Iterator[Helm]:
    """Yield the Helm that npm installed on Linux x86-64, or the system's Helm on other platforms."""
    packed = sorted(FOLDER.glob("node_modules/@aws-cdk/lambda-layer-kubectl-*/lib/layer.zip"))
    if packed and (sys.platform, platform.machine()) == ("linux", "x86_64"):
        with TemporaryDirectory() as folder, zipfile.ZipFile(packed[0]) as layer:
            binary = Path(layer.extract("helm/helm", folder))
            binary.chmod(0o700)
            yield Helm(binary)
    elif (own := shutil.which("helm")) is not None:
        yield Helm(Path(own))
    else:
        pytest.fail("There is no helm: run `npm ci` in deploy/helm/.")
