"""What the shell offers, asked as bash asks; and that nobody waits for libraries meanwhile."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.resources import files
from pathlib import Path
from threading import Thread

import pytest
import typer
from support.closed_port import CLOSED_URL
from support.commands import run
from support.shell_completion import complete

from hourglass.cli.app import app
from hourglass.cli.commands import COMMANDS
from hourglass.cli.common.completion import EXECUTION_STARTED_EVENT

NETWORK = f"""
chain: {{rpc_url: "{CLOSED_URL}", chain_id: 1, state_machine: "0x1111111111111111111111111111111111111111"}}
names: {{"0x2222222222222222222222222222222222222222": anna, "0x3333333333333333333333333333333333333333": bert}}
"""
SLOW = {"web3", "eth_abi", "nats", "grpc", "aiohttp", "structlog", "mclbn256", "py_ecc"}


@pytest.fixture
def near(tmp_path: Path) -> Path:
    """A folder with a network near by, and a workflow."""
    (tmp_path / ".hourglass").mkdir()
    (tmp_path / ".hourglass" / "network.yaml").write_text(NETWORK)
    (tmp_path / "flows" / "deep").mkdir(parents=True)
    (tmp_path / "flows" / "deep" / "oracle.py").write_text(
        "import hourglass\nprices = hourglass.Workflow('prices')\nother = print(1)\n"
    )
    (tmp_path / "flows" / "broken.py").write_text("x = Workflow(\n")
    return tmp_path


@pytest.mark.processes
@pytest.mark.parametrize(
    ("words", "offered"),
    [
        (["repl"], ["replay"]),
        (["workflow", "c"], ["cancel"]),
        (["status", "--state", "r"], ["running"]),
        (["keys", "new", "--kind", ""], ["bn254", "ecdsa"]),
        (["why", "--att"], ["--attempt"]),
        (["status", "--operator", ""], ["anna", "bert"]),
        (["operator", "score", "b"], ["bert"]),
        (["workflow", "register", "fl"], ["flows/deep/oracle.py:prices"]),
        (["workflow", "validate", "flows/"], ["flows/deep/oracle.py:prices"]),
        (["why", "0x"], []),
    ],
    ids=lambda words: " ".join(words) or "nothing",
)
def test_the_shell_completes_what_is_known_near_by_and_is_silent_about_the_rest(
    words: list[str], offered: list[str], near: Path
) -> None:
    assert complete(*words, cwd=near) == offered


@pytest.mark.processes
def test_completions_contain_no_shell_metacharacters(near: Path) -> None:
    """Bash inserts what is offered, and zsh evaluates it."""
    names = (
        "anna",
        "anna smith",
        "$(id)",
        r"\\$(id)",
        "`id`",
        "a;id",
        "a'b",
        "-n /x",
        "a --key k",
        "a\u202eb",
        "a\u001bb",
    )
    written = {f"0x{number:040x}": name for number, name in enumerate(names, start=1)}
    (near / ".hourglass" / "network.yaml").write_text(json.dumps({"names": written}))
    for name in ("$(id).py", "a b.py", "a;b.py"):
        (near / "flows" / name).write_text("x = Workflow('x')\n")
    (near / "flows" / "endless.py").symlink_to("/dev/zero")
    assert complete("status", "--operator", "", cwd=near) == ["anna", "anna", "smith"]
    assert complete("workflow", "register", "fl", cwd=near) == [
        "flows/a",
        "b.py:x",
        "flows/deep/oracle.py:prices",
    ]


@pytest.mark.processes
def test_completion_queries_only_explicit_or_trusted_networks(near: Path) -> None:
    execution = "0x" + "ab" * 32
    with chain_with(execution) as (url, asked):
        network = near / ".hourglass" / "network.yaml"
        network.write_text(NETWORK.replace(CLOSED_URL, url))
        mine = {"XDG_CONFIG_HOME": str(near / "settings")}
        assert complete("status", "0x", cwd=near, **mine) == []
        assert asked == []
        assert complete("status", "-n", ".hourglass/network.yaml", "0x", cwd=near, **mine) == [execution]
        assert complete("status", "0x", cwd=near, HOURGLASS_NETWORK=str(network), **mine) == [execution]
        run("trust", ".hourglass/network.yaml", cwd=near, **mine)
        assert complete("status", "0x", cwd=near, **mine) == [execution]


@contextmanager
def chain_with(execution: str) -> Iterator[tuple[str, list[str]]]:
    """An endpoint that knows one execution, and which methods it was asked for."""
    asked: list[str] = []

    class Endpoint(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            question = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            asked.append(question["method"])
            answer = "0x1" if question["method"] == "eth_blockNumber" else [{"topics": ["", execution]}]
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"result": answer}).encode())

        def log_message(self, *_: object) -> None:
            """Silent."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Endpoint) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", asked
        finally:
            server.shutdown()


@pytest.mark.processes
def test_zsh_gets_what_it_evaluates(near: Path) -> None:
    asked = {"_HOURGLASS_COMPLETE": "complete_zsh", "_TYPER_COMPLETE_ARGS": "hourglass status --operator a"}
    answer = subprocess.run(
        [
            sys.executable,
            "-c",
            "import sys; sys.argv = ['hourglass']; from hourglass.cli.app import main; main()",
        ],
        cwd=near,
        capture_output=True,
        text=True,
        env={**os.environ, **asked},
        check=True,
    )
    assert answer.stdout.strip() == """_arguments '*: :(("anna"))'"""


@pytest.mark.processes
def test_no_command_that_is_completed_often_waits_for_slow_libraries() -> None:
    script = (
        "import json, sys, typer.main; from hourglass.cli.app import app;"
        "commands = typer.main.get_command(app).commands;"
        "[commands[name] for name in ('status', 'why', 'logs', 'workflow', 'operator')];"
        "print(json.dumps(sorted(sys.modules)))"
    )
    loaded = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout
    assert SLOW & set(json.loads(loaded)) == set()


def test_every_command_is_where_the_table_says() -> None:
    commands = typer.main.get_command(app).commands  # type: ignore[attr-defined]
    assert [command.name for command in commands.values()] == list(COMMANDS)
    summaries = {name: " ".join(command.help.split("\n\n")[0].split()) for name, command in commands.items()}
    assert summaries == {name: entry.summary for name, entry in COMMANDS.items()}


def test_executions_are_found_by_the_contracts_own_event() -> None:
    compiled = json.loads(
        files("hourglass.chain").joinpath("abi", "WorkflowStateMachine.json").read_text("utf-8")
    )
    (event,) = (entry for entry in compiled["abi"] if entry.get("name") == "WorkflowExecutionStarted")
    assert (
        f"{event['name']}({','.join(parameter['type'] for parameter in event['inputs'])})"
        == EXECUTION_STARTED_EVENT
    )
