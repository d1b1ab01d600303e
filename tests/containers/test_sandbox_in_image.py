"""The sandbox in the agent's image, under Docker's default seccomp profile and the Helm chart's security context."""

import subprocess
from pathlib import Path

import pytest
from support.folders import ROOT

pytestmark = [pytest.mark.containers, pytest.mark.timeout(400)]

HOSTILE = Path(__file__).parents[1] / "integration" / "agent" / "hostile_release"
CHART_CONTEXT = "--user 10001:10001 --read-only --cap-drop ALL --security-opt no-new-privileges --tmpfs /tmp"


@pytest.mark.usefixtures("images")
@pytest.mark.parametrize("options", ["", CHART_CONTEXT], ids=["Docker's defaults", "the chart's context"])
def test_hostile_release_is_confined_in_the_image(options: str) -> None:
    container = ["--rm", "--network", "none", *options.split(), "--volume", f"{HOSTILE}:/hostile:ro"]
    program = ["--entrypoint", "python3", "hourglass-agent", "/hostile/run_confined.py"]
    done = subprocess.run(
        ["docker", "run", *container, *program], capture_output=True, text=True, check=False
    )
    assert done.stdout.endswith("every attempt was denied\n"), done.stdout + done.stderr


@pytest.mark.usefixtures("images")
def test_agent_in_the_image_compiles_no_module_when_it_starts() -> None:
    """Compiling costs each node, worker and health check CPU time and memory, at every start."""
    program = ["--entrypoint", "python3", "hourglass-agent", "-v", "-c", "import hourglass.cli.nodes.agent"]
    done = subprocess.run(["docker", "run", "--rm", *program], capture_output=True, text=True, check=True)
    loaded = [line for line in done.stderr.splitlines() if line.startswith("# code object from")]
    assert loaded
    assert [line for line in loaded if ".pyc" not in line] == []


@pytest.mark.usefixtures("images")
def test_python_in_the_image_trusts_the_systems_certificate_authorities() -> None:
    script = (
        "import ssl; context = ssl.create_default_context; "
        "system = context(cafile='/etc/ssl/certs/ca-certificates.crt').get_ca_certs(); "
        "assert system and context().get_ca_certs() == system"
    )
    command = ["docker", "run", "--rm", "--entrypoint", "python3", "hourglass-agent", "-c", script]
    subprocess.run(command, check=True)


@pytest.mark.usefixtures("images")
def test_image_runs_the_projects_python() -> None:
    version = (ROOT / ".python-version").read_text("utf-8").strip()
    command = ["docker", "run", "--rm", "--entrypoint", "python3", "hourglass-agent", "--version"]
    assert subprocess.check_output(command, text=True).startswith(f"Python {version}.")


@pytest.mark.usefixtures("images")
def test_bls_library_leaves_no_copy_of_itself_in_memory() -> None:
    """The wheel unpacks 10 MB, which an agent in 128 MB cannot spare."""
    measure = "print(open('/proc/self/status').read().split('RssAnon:')[1].split()[0])"
    script = f"import hourglass.cli.nodes.agent; {measure}; import hourglass.bls.mcl; {measure}"
    command = ["docker", "run", "--rm", "--entrypoint", "python3", "hourglass-agent", "-c", script]
    before_kib, after_kib = map(int, subprocess.check_output(command).split())
    assert after_kib - before_kib < 5_000


@pytest.mark.usefixtures("images")
def test_image_uses_the_webassembly_build_without_the_native_library() -> None:
    """The Arm image has no mclbn256."""
    script = (
        "import sys; sys.modules['mclbn256'] = None; "
        "from hourglass.bls.signatures import default_backend; print(default_backend().name)"
    )
    container = ["--rm", "--network", "none", *CHART_CONTEXT.split(), "--entrypoint", "python3"]
    assert (
        subprocess.check_output(["docker", "run", *container, "hourglass-agent", "-c", script])
        == b"mcl-wasm\n"
    )
