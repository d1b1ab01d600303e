"""Implements `devkit avs build` and `release`, which produce a container image and runtime specifications.

This module runs the docker CLI, because DevKit already requires it and users want to see the build output.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import yaml

from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.context import ProjectSettings
from hourglass.cli.devkit.deployment import MACHINE, write_abi
from hourglass.cli.devkit.foundry_scripts import SCRIPTS, FoundryScripts
from hourglass.project.contract_addresses import CHAIN
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error

PLATFORMS = "linux/amd64,linux/arm64"
BUILDER = "multiarch"
"""The name of the Docker buildx builder that builds images for several platforms.

Docker's default builder supports only the host's platform.
"""
SPEC_VERSION = "eigenruntime.io/v1alpha1"
SPEC_KIND = "Hourglass"
ENGINE_TIMEOUT_S = 10.0
UPSTREAM_IMAGE_SUFFIX = "/eigenlayer-hourglass"
"""The end of the name of the original Hourglass container image.

That image cannot run this project's nodes, because it lacks this project's commands.
"""


def build(project: ProjectSettings, image: str, tag: str, chain_id: int | None = None) -> dict[str, Any]:
    """Validate the workflows, write the ABIs, compile the scripts, and build the image if Docker is running.

    Returns the output of the `build` script. `chain_id` selects the contract addresses that the workflows use; None
    means a local chain. Raises DefinitionError or ConfigError for an invalid workflow, and ConfigError if Docker fails.
    """
    if chain_id is not None:
        os.environ[CHAIN] = str(chain_id)
    for module in project.workflow.modules:
        definition = load_workflow(module).compile()
        print_note(f"{module}: {definition.name}, {len(definition.phases)} phases")
    write_abi(MACHINE)
    for layer in SCRIPTS:
        FoundryScripts.compile(project, layer)
    if not _docker_succeeds("version", "--format", "{{.Server.Version}}", timeout_s=ENGINE_TIMEOUT_S):
        print_note("There is no Docker engine here, so no image is built; `devkit avs release` needs one.")
        return {"artifact": {}}
    name = f"{image}-performer:{tag}"
    run_docker("build", "--tag", name, ".")
    identity = run_docker("image", "inspect", "--format", "{{.Id}}", name)
    return {"artifact": {"artifactId": identity, "component": name}}


def release(project: ProjectSettings, version: str, registry: str) -> dict[str, Any]:
    """Build and push the image for all platforms, and return each operator set's runtime specification.

    Raises ConfigError if Docker fails. Also raises ConfigError, before building, if the aggregator or executor is
    configured to use the original Hourglass image.
    """
    roles = {"aggregator": project.aggregator, "executor": project.executor}
    for name, role in roles.items():
        if role.registry.endswith(UPSTREAM_IMAGE_SUFFIX):
            raise invalid_config_error(
                f"The project's `{name}` refers to the original Hourglass image, which cannot run this release. "
                "Remove `digest` and `registry` from that section to use the newly built image."
            )
    image = f"{registry}:performer-{version}"
    if not _docker_succeeds("buildx", "inspect", BUILDER):
        run_docker("buildx", "create", "--name", BUILDER, "--driver", "docker-container")
    run_docker(
        "buildx", "build", "--builder", BUILDER, "--platform", PLATFORMS, "--tag", image, "--push", "."
    )
    digest = run_docker("buildx", "imagetools", "inspect", "--format", "{{.Manifest.Digest}}", image)
    return {
        str(role.operatorSetId): {
            "digest": role.digest or digest,
            "registry": role.registry or registry,
            "runtimeSpec": _runtime_spec(name, version, role.registry or registry, role.digest or digest),
        }
        for name, role in roles.items()
    }


def _runtime_spec(role: str, version: str, registry: str, digest: str) -> str:
    command = "aggregator" if role == "aggregator" else "agent"
    image = {
        "registry": registry,
        "digest": digest,
        "command": ["hourglass", command, "run", "--config", f"/etc/hourglass/{command}.yaml"],
        "env": [],
        "resources": {"tee_enabled": False},
    }
    spec = {
        "apiVersion": SPEC_VERSION,
        "kind": SPEC_KIND,
        "name": image_name(),
        "version": version,
        "spec": {role: image},
    }
    return yaml.safe_dump(spec, sort_keys=False)


def _docker_succeeds(*arguments: str, timeout_s: float | None = None) -> bool:
    """Return True if Docker is installed and the docker command succeeds. Discards the command's output."""
    if shutil.which("docker") is None:
        return False
    try:
        finished = subprocess.run(["docker", *arguments], capture_output=True, timeout=timeout_s, check=False)
    except subprocess.TimeoutExpired:
        return False
    return finished.returncode == 0


def run_docker(*arguments: str) -> str:
    """Run a docker command without a timeout and return its stdout. Progress goes to stderr."""
    try:
        finished = subprocess.run(
            ["docker", *arguments], stdout=subprocess.PIPE, stderr=sys.stderr, check=False
        )
    except FileNotFoundError as error:
        raise invalid_config_error("The docker command is missing: install Docker.") from error
    if finished.returncode != 0:
        raise invalid_config_error(
            f"docker {arguments[0]} failed with code {finished.returncode}. The reason is above."
        )
    return finished.stdout.decode("utf-8").strip()


def image_name() -> str:
    """Return the project name from `config/config.yaml`, or "avs" if it cannot be read.

    Older DevKit releases do not pass an image name, so the project name is the default.
    """
    try:
        config = yaml.safe_load(Path("config/config.yaml").read_text("utf-8"))
        return str(config["config"]["project"]["name"])
    except OSError, yaml.YAMLError, KeyError, TypeError:
        return "avs"
