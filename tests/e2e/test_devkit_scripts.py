"""Every script of the template that needs no chain, started as DevKit starts it, with what DevKit gives it."""

import json
import os
import shutil
import stat
import subprocess
from pathlib import Path

import pytest
import yaml
from support.commands import error_message
from support.projects.devkit_project import TEMPLATE, Project, context, printed

pytestmark = pytest.mark.processes


SCRIPTS = {
    "init",
    "build",
    "deployL1Contracts",
    "deployL2Contracts",
    "getOperatorSets",
    "getOperatorRegistrationMetadata",
    "run",
    "call",
    "test",
    "release",
    "upgrade",
}
TAKES_CONTEXT = {
    "deployL1Contracts",
    "deployL2Contracts",
    "getOperatorSets",
    "getOperatorRegistrationMetadata",
    "run",
    "call",
}
DIGEST = "sha256:" + "ab" * 32
DOCKER = f"""#!/bin/sh
echo "$@" >> docker.calls
case "$1 $2" in
    "version --format") [ -z "$NO_ENGINE" ] && echo 27.0 ;;
    "image inspect") echo sha256:1d ;;
    "buildx imagetools") echo {DIGEST} ;;
    "build --tag") [ -z "$BROKEN" ] || exit 9 ;;
    "buildx inspect") [ -z "$NO_BUILDER" ] || exit 1 ;;
esac
"""


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project.create(tmp_path / "avs", context())


@pytest.fixture
def docker(project: Project) -> str:
    """A docker that writes down what it is asked for; the PATH that it is on."""
    folder = project.folder / "bin"
    folder.mkdir()
    (folder / "docker").write_text(DOCKER, "utf-8")
    (folder / "docker").chmod(0o755)
    return f"{folder}:{os.environ['PATH']}"


def test_the_template_has_every_script_and_each_can_be_run() -> None:
    found = {path.name: path.stat().st_mode for path in (TEMPLATE / ".devkit" / "scripts").iterdir()}
    assert found.keys() == SCRIPTS
    assert all(mode & stat.S_IXUSR for mode in found.values())
    listed = subprocess.run(
        ["git", "ls-files", "-s", ".devkit"], cwd=TEMPLATE, capture_output=True, text=True, check=False
    )
    # A source archive has no index, and nobody clones from it.
    assert {line.split()[0] for line in listed.stdout.splitlines()} <= {"100755"}, "also in a clone"


def test_scripts_print_json_alone_and_talk_on_standard_error(project: Project) -> None:
    assert printed(project.with_context("getOperatorSets")).keys() == {"operator_sets"}
    assert printed(project.with_context("getOperatorRegistrationMetadata")).keys() == {
        "operator_registrations"
    }


@pytest.mark.parametrize("script", sorted(TAKES_CONTEXT))
def test_invalid_context_is_rejected_with_advice_and_empty_stdout(project: Project, script: str) -> None:
    parameters = ('{"workflow": "logs"}',) if script == "call" else ()
    assert "through `devkit avs`" in error_message(project.run(script, "nonsense", *parameters))


def test_project_without_hourglass_gets_install_instructions(project: Project) -> None:
    finished = project.run("getOperatorSets", "{}", HOURGLASS="", PATH="/usr/bin:/bin")
    assert "Run .devkit/scripts/init" in error_message(finished)


# ── init ──────────────────────────────────────────────────────────────────────────────────────────────


def test_init_installs_nothing_where_the_command_is_there(project: Project) -> None:
    script = project.folder / ".devkit" / "scripts" / "call"
    script.chmod(0o644)
    finished = project.run("init", "go")
    assert finished.returncode == 0, finished.stderr
    assert finished.stdout == ""
    assert script.stat().st_mode & stat.S_IXUSR
    assert not (project.folder / ".venv").exists()


def test_init_that_cannot_install_says_so(project: Project) -> None:
    (project.folder / "bin").mkdir()
    python = project.folder / "bin" / "python3.14"
    python.write_text("#!/bin/sh\nexit 1\n", "utf-8")
    python.chmod(0o755)
    finished = project.run("init", "", HOURGLASS="", PATH=f"{python.parent}:/usr/bin:/bin")
    assert finished.returncode == 1
    assert "Install Python 3.14" in finished.stderr


def test_init_creates_no_environment_from_an_old_python(project: Project) -> None:
    (folder := project.folder / "bin").mkdir()
    for program in ("chmod", "dirname", "mkdir"):
        (folder / program).symlink_to(shutil.which(program) or program)
    python = folder / "python3"
    python.write_text('#!/bin/sh\n[ "$1" = -m ] && mkdir -p .venv/bin\n', "utf-8")
    python.chmod(0o755)
    finished = project.run("init", "", HOURGLASS="", PATH=str(folder))
    assert finished.returncode == 1
    assert "Install Python 3.14" in finished.stderr
    assert not (project.folder / ".venv" / "bin").exists()


def test_devkits_first_commit_has_nothing_that_was_installed(project: Project) -> None:
    """DevKit replaces the template's .gitignore by its own after `init`, and commits the rest."""
    (project.folder / "bin").mkdir()
    python = project.folder / "bin" / "python3.14"
    python.write_text("#!/bin/sh\nmkdir -p .venv/bin && cp /bin/true .venv/bin/pip\n", "utf-8")
    python.chmod(0o755)
    finished = project.run("init", "", HOURGLASS="", PATH=f"{python.parent}:/usr/bin:/bin")
    assert finished.returncode == 0, finished.stderr
    assert (project.folder / ".venv" / "bin" / "pip").exists()
    for folder in (project.folder, project.folder / "tests"):
        (folder / "__pycache__" / "workflow.cpython-314.pyc").write_bytes(b"")
    (project.folder / ".gitignore").write_text("/bin/\n.env\n", "utf-8")
    git(project.folder, "init", "-q")
    git(project.folder, "add", ".")
    listed = subprocess.run(
        ["git", "ls-files"], cwd=project.folder, capture_output=True, text=True, check=True
    )
    assert "workflow.py" in listed.stdout
    assert ".venv" not in listed.stdout
    assert "__pycache__" not in listed.stdout


# ── build, test, release ──────────────────────────────────────────────────────────────────────────────


def test_build_makes_the_image_and_names_it_as_devkit_keeps_it(project: Project, docker: str) -> None:
    built = printed(project.run("build", "--image", "my-avs", "--tag", "3", PATH=docker))
    assert built == {"artifact": {"artifactId": "sha256:1d", "component": "my-avs-performer:3"}}
    assert "build --tag my-avs-performer:3 ." in (project.folder / "docker.calls").read_text("utf-8")
    abi = project.folder / "contracts" / "abi" / "WorkflowStateMachine.json"
    assert json.loads(abi.read_text("utf-8"))["abi"]


def test_build_takes_the_language_that_newer_releases_of_devkit_name(project: Project, docker: str) -> None:
    built = printed(project.run("build", "--image", "my-avs", "--tag", "0", "--lang", "go", PATH=docker))
    assert built["artifact"]["component"] == "my-avs-performer:0"


def test_build_without_an_engine_checks_the_code_and_says_what_is_missing(
    project: Project, docker: str
) -> None:
    finished = project.run("build", PATH=docker, NO_ENGINE="1")
    assert printed(finished) == {"artifact": {}}
    assert "no Docker engine" in finished.stderr
    assert "workflow.py:oracle: oracle, 2 phases" in finished.stderr


def test_build_fails_with_dockers_own_words_or_the_workflows(project: Project, docker: str) -> None:
    assert "docker build failed with code 9" in error_message(project.run("build", PATH=docker, BROKEN="1"))
    (project.folder / "workflow.py").write_text("import nothing_of_the_kind\n", "utf-8")
    assert "workflow.py, line 1: ModuleNotFoundError" in error_message(project.run("build", PATH=docker))


def test_test_checks_definitions_and_runs_the_projects_tests(project: Project) -> None:
    finished = project.run("test", project.context_json)
    assert (finished.returncode, finished.stdout) == (0, ""), finished.stderr
    assert "1 passed" in finished.stderr
    (project.folder / "tests" / "test_broken.py").write_text(
        "def test_it() -> None:\n    assert False\n", "utf-8"
    )
    assert project.run("test").returncode == 1


def test_release_says_per_operator_set_what_runs_there(project: Project, docker: str) -> None:
    """DevKit starts this one with bash, and reads a digest, a registry and a specification."""
    finished = subprocess.run(
        [
            "bash",
            ".devkit/scripts/release",
            "--version",
            "4",
            "--registry",
            "ghcr.io/me/avs",
            "--image",
            "my-avs",
        ],
        cwd=project.folder,
        capture_output=True,
        text=True,
        env=project.environment(PATH=docker, CONTEXT_NAME="devnet"),
        check=False,
    )
    released = printed(finished)
    assert released.keys() == {"0", "1"}
    for component in released.values():
        assert (component["digest"], component["registry"]) == (DIGEST, "ghcr.io/me/avs")
        spec = yaml.safe_load(component["runtimeSpec"])
        assert (spec["apiVersion"], spec["kind"], spec["version"]) == (
            "eigenruntime.io/v1alpha1",
            "Hourglass",
            "4",
        )
        # Whoever runs it may put this in the place of the image's command, or of its entry point, too.
        ((role, image),) = spec["spec"].items()
        noun = "aggregator" if role == "aggregator" else "agent"
        assert [*_entrypoint(project), *image["command"]][:3] == ["hourglass", noun, "run"]
    calls = (project.folder / "docker.calls").read_text("utf-8")
    assert "--platform linux/amd64,linux/arm64 --tag ghcr.io/me/avs:performer-4 --push" in calls


def test_release_makes_a_builder_for_other_platforms_where_docker_has_none(
    project: Project, docker: str
) -> None:
    """Its default one refuses to build for more than this machine's."""
    wanted = ("--version", "4", "--registry", "ghcr.io/me/avs")
    create = "buildx create --name multiarch --driver docker-container\n"
    printed(project.run("release", *wanted, PATH=docker))
    calls = project.folder / "docker.calls"
    assert create not in calls.read_text("utf-8")
    printed(project.run("release", *wanted, PATH=docker, NO_BUILDER="1"))
    assert create in calls.read_text("utf-8")
    assert calls.read_text("utf-8").count("buildx build --builder multiarch ") == 2


def test_release_rejects_the_upstream_hourglass_image(project: Project, docker: str) -> None:
    theirs = {"digest": DIGEST, "registry": "public.ecr.aws/z6g0f8n7/eigenlayer-hourglass"}
    project.change(aggregator=theirs, executor=theirs)
    finished = project.run("release", "--version", "4", "--registry", "ghcr.io/me/avs", PATH=docker)
    assert "Remove `digest` and `registry`" in error_message(finished)
    assert not (project.folder / "docker.calls").exists(), "nothing is pushed"


def _entrypoint(project: Project) -> list[str]:
    lines = (project.folder / "Dockerfile").read_text("utf-8").splitlines()
    found = [line.removeprefix("ENTRYPOINT ") for line in lines if line.startswith("ENTRYPOINT ")]
    return json.loads(found[-1]) if found else []


def test_git_ignored_files_are_in_no_image() -> None:
    """`.env` has the keys of DevKit's endpoints, and `release` pushes the image to where others pull it."""
    kept, ignored = ((TEMPLATE / name).read_text("utf-8").split() for name in (".gitignore", ".dockerignore"))
    # Git means such a name in every folder, Docker in the first.
    assert {f"**/{name.rstrip('/')}" for name in kept} <= set(ignored)


def test_a_wheel_in_the_projects_folder_can_be_what_the_image_installs() -> None:
    """`devkit avs build` has to work also where no index has the package."""
    before, _ = (TEMPLATE / "Dockerfile").read_text("utf-8").split("RUN pip install")
    assert "COPY requirements.txt *.whl ./" in before


# ── upgrade ───────────────────────────────────────────────────────────────────────────────────────────


def upgraded(template: Path, project: Project) -> subprocess.CompletedProcess[str]:
    """As DevKit does: from a clone of the newer template, with the project's folder, its version, and the newer one."""
    return subprocess.run(
        [str(template / ".devkit" / "scripts" / "upgrade"), str(project.folder), "v0.1.0", "main", "go"],
        cwd=template,
        capture_output=True,
        text=True,
        check=False,
    )


def git(folder: Path, *arguments: str) -> None:
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.org")
    subprocess.run(["git", *identity, *arguments], cwd=folder, check=True, capture_output=True)


def test_upgrade_replaces_scripts_adds_what_is_new_and_leaves_what_is_yours(
    project: Project, tmp_path: Path
) -> None:
    newer = Project.create(tmp_path / "newer", context()).folder
    (newer / ".devkit" / "scripts" / "call").write_text("#!/bin/sh\necho newer\n", "utf-8")
    (newer / "docs").mkdir()
    (newer / "docs" / "new.md").write_text("new", "utf-8")
    (project.folder / "workflow.py").write_text("mine = True\n", "utf-8")
    git(project.folder, "init", "-q")
    assert "not committed" in upgraded(newer, project).stderr
    assert "newer" not in (project.folder / ".devkit" / "scripts" / "call").read_text("utf-8")
    git(project.folder, "add", ".")
    git(project.folder, "commit", "-q", "-m", "Mine")
    finished = upgraded(newer, project)
    assert finished.returncode == 0, finished.stderr
    assert "newer" in (project.folder / ".devkit" / "scripts" / "call").read_text("utf-8")
    assert (project.folder / "docs" / "new.md").read_text("utf-8") == "new"
    assert (project.folder / "workflow.py").read_text("utf-8") == "mine = True\n"
    assert "differs from the template: ./workflow.py" in finished.stderr


@pytest.mark.parametrize("required", ["./hourglass_workflow-0.8.0-py3-none-any.whl", "hourglass-workflow"])
def test_upgrade_moves_the_image_to_the_new_wheel(project: Project, tmp_path: Path, required: str) -> None:
    newer = Project.create(tmp_path / "newer", context()).folder
    old, new = (f"hourglass_workflow-{version}-py3-none-any.whl" for version in ("0.8.0", "0.9.0"))
    (project.folder / old).touch()
    (newer / new).touch()
    (project.folder / "requirements.txt").write_text(f"{required}[local,grpc]\nnumpy\n")
    git(project.folder, "init", "-q")
    git(project.folder, "add", ".")
    git(project.folder, "commit", "-q", "-m", "Mine")
    assert upgraded(newer, project).returncode == 0
    assert [path.name for path in project.folder.glob("*.whl")] == [new]
    assert (project.folder / "requirements.txt").read_text() == f"./{new}[local,grpc]\nnumpy\n"


def test_upgrade_of_no_project_is_rejected(tmp_path: Path) -> None:
    finished = subprocess.run(
        [str(TEMPLATE / ".devkit" / "scripts" / "upgrade"), str(tmp_path)],
        capture_output=True,
        text=True,
        check=False,
    )
    assert finished.returncode == 2
    assert "devkit avs template upgrade" in finished.stderr
