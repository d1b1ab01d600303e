"""Foundry projects compile against the Solidity library that a wheel installs."""

import json
import os
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest
from support.chain.foundry import COMPILER, forge
from support.machines.wheels import build_wheel, copy_source

from hourglass.errors import ConfigError
from hourglass.operations.project.solidity import LIBRARY, install_library
from hourglass.operations.project.templates import templates, write_project

READER = """pragma solidity ^0.8.30;

import {ResultConsumer} from "hourglass/consumers/ResultConsumer.sol";
import {IGuard} from "hourglass/interfaces/IGuard.sol";
import {ITrustPolicy} from "hourglass/interfaces/ITrustPolicy.sol";
import {IWorkflowStateMachine} from "hourglass/interfaces/IWorkflowStateMachine.sol";
import {Quorum} from "hourglass/libraries/Quorum.sol";
import {StreamProofs} from "hourglass/libraries/StreamProofs.sol";

contract Reader {
    function read(StreamProofs.Source memory source, StreamProofs.Proof memory proof) external returns (uint32) {
        return StreamProofs.verify(source, proof, Quorum.Limits(1, 1 days));
    }

    function start(IWorkflowStateMachine machine, bytes32 workflowId) external returns (bytes32) {
        return machine.executeWorkflow(workflowId, "");
    }
}
"""


def build(project: Path, *arguments: str) -> None:
    done = subprocess.run(
        [forge(), "build", *arguments], cwd=project, env=os.environ | COMPILER, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr


def bytecodes(project: Path) -> dict[str, str]:
    artifacts = (project / "out").glob("*.sol/*.json")
    return {path.stem: json.loads(path.read_text())["bytecode"]["object"] for path in artifacts}


@pytest.mark.processes
def test_an_outside_project_compiles_against_the_wheel_without_any_setting(tmp_path: Path) -> None:
    installed, project = tmp_path / "installed", tmp_path / "project"
    with ZipFile(build_wheel(copy_source(tmp_path / "source"), tmp_path)) as wheel:
        wheel.extractall(installed)
    (project / "src").mkdir(parents=True)
    (project / "foundry.toml").touch()
    (project / "src" / "Reader.sol").write_text(READER)
    # With `-m`, the working directory takes precedence over the checkout.
    subprocess.run([sys.executable, "-m", "hourglass.cli", "solidity", project], cwd=installed, check=True)
    build(project)
    assert len(bytecodes(project)["Reader"]) > 1_000


def test_an_update_replaces_the_library_but_no_other_folder(tmp_path: Path) -> None:
    count = install_library(tmp_path)
    (tmp_path / LIBRARY / "src" / "Removed.sol").touch()
    assert install_library(tmp_path) == count == len(list(tmp_path.rglob("*.sol")))
    (tmp_path / LIBRARY / ".version").unlink()
    with pytest.raises(ConfigError, match="was not installed by this command"):
        install_library(tmp_path)


@pytest.mark.processes
@pytest.mark.timeout(600)
def test_every_file_of_the_library_compiles_without_other_packages(tmp_path: Path) -> None:
    write_project(tmp_path / "project", "blank")
    install_library(tmp_path / "project")
    build(tmp_path / "project", str(LIBRARY))
    assert "StreamFeed" in bytecodes(tmp_path / "project")


@pytest.mark.processes
@pytest.mark.parametrize("template", templates())
def test_a_new_project_compiles_to_the_artifacts_that_it_came_with(template: str, tmp_path: Path) -> None:
    write_project(tmp_path / "project", template)
    shipped = bytecodes(tmp_path / "project")
    build(tmp_path / "project", "--force")
    assert shipped.items() <= bytecodes(tmp_path / "project").items()
