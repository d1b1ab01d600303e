"""A server that starts nodes quickly by forking them. Run it as `python -m hourglass.localnet.fork_server`.

Importing the node code takes a second of CPU time, so the server imports it once for all nodes.

Standard input must be a socket, on which the requests arrive. A request is one line of JSON (`NodeLaunch`) and three
file descriptors. The descriptors receive the node's standard output, log and exit code. The response is a line with the
node's process ID. The server exits when the socket closes.
"""

import faulthandler
import importlib
import json
import os
import runpy
import selectors
import signal
import socket
import sys
import traceback
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import NoReturn

from hourglass.runtime.library_imports import importing_node

PRELOADED_MODULES = (
    "agent.config",
    "agent.node",
    "agent.performers.opening",
    "agent.releases.manager",
    "agent.releases.reporting",
    "agent.releases.runtime",
    "agent.self_check.watch",
    "agent.signer.opening",
    "aggregator.config",
    "aggregator.console.pages",
    "aggregator.node",
    "encodings.idna",
    "hourglass.bls.signatures",
    "hourglass.bus.nats",
    "hourglass.certificate.operator_set_checks",
    "hourglass.chain.client",
    "hourglass.chain.endpoints.http",
    "hourglass.extensions.delivery.contracts.consumer_errors",
    "hourglass.extensions.delivery.contracts.client",
    "hourglass.chain.fees.vault",
    "hourglass.chain.tasks.mailbox",
    "hourglass.chain.transactions.encoding",
    "hourglass.extensions.schedules.contracts.client",
    "hourglass.project.foundry_output",
    "hourglass.settings.loading",
    "pydantic.type_adapter",
)
"""The modules to preload. A node imports any module that is missing from this list on demand."""
PRELOADED_COMMANDS = (
    "hourglass.cli.nodes.agent",
    "hourglass.cli.nodes.aggregator",
    "hourglass.cli.app",
    "hourglass.cli.nodes.node_start",
    "hourglass.cli.common.log_setup",
)
PRELOADED_CONTRACTS = (
    "WorkflowStateMachine",
    "OperatorTable",
    "EcdsaOperatorTable",
    "Deliveries",
    "Schedules",
    "EventSchedule",
    "TimedSchedule",
)
"""The contracts whose interfaces nodes load at their start."""
FAULT_HANDLER = "PYTHONFAULTHANDLER"
"""The environment variable that enables Python's fault handler. Python reads it only at startup, so a forked node must
enable the handler itself.
"""
DESCRIPTORS = 3
CHUNK_BYTES = 65_536


@dataclass(frozen=True, slots=True)
class NodeLaunch:
    """A node to start."""

    arguments: tuple[str, ...]
    environment: dict[str, str]
    """The complete environment."""
    folder: str

    def to_json_line(self) -> bytes:
        """Serialize the request as one line of JSON for the fork server."""
        return json.dumps(asdict(self)).encode() + b"\n"


@dataclass(slots=True)
class ForkServer:
    """Forks nodes, and reports their exit codes."""

    request_socket: socket.socket
    wakeup_socket: socket.socket
    """A socket that becomes readable when a child process exits."""
    exit_code_fds: dict[int, int] = field(default_factory=dict)
    """Maps each node's process ID to the file descriptor to which its exit code is written."""

    def serve(self) -> None:
        """Serve requests until the socket closes."""
        with selectors.DefaultSelector() as selector:
            selector.register(self.request_socket, selectors.EVENT_READ)
            selector.register(self.wakeup_socket, selectors.EVENT_READ)
            while True:
                ready = {key.fileobj for key, _ in selector.select()}
                if self.wakeup_socket in ready:
                    self.wakeup_socket.recv(CHUNK_BYTES)
                if self.request_socket in ready and not self._handle_request():
                    return
                self._report_exit_codes()

    def _handle_request(self) -> bool:
        """Handle one fork request. Return False if the socket has closed."""
        line, descriptors, _, _ = socket.recv_fds(self.request_socket, CHUNK_BYTES, DESCRIPTORS)
        while line and not line.endswith(b"\n"):
            line += self.request_socket.recv(CHUNK_BYTES)
        if not line:
            return False
        output, log, end = descriptors
        if (pid := os.fork()) == 0:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            # A server that began in a script's background ignores SIGINT, with which a node is stopped at once.
            signal.signal(signal.SIGINT, signal.default_int_handler)
            for descriptor in (end, *self.exit_code_fds.values()):
                os.close(descriptor)
            self.request_socket.close()
            _enter(NodeLaunch(**json.loads(line)), output, log)
            _run_node()
        os.close(output)
        os.close(log)
        self.exit_code_fds[pid] = end
        self.request_socket.sendall(b"%d\n" % pid)
        return True

    def _report_exit_codes(self) -> None:
        for pid in list(self.exit_code_fds):
            ended, status = os.waitpid(pid, os.WNOHANG)
            if ended:
                # A client that has stopped waiting has closed its end of the pipe.
                with suppress(BrokenPipeError), open(self.exit_code_fds.pop(pid), "wb", 0) as end:
                    end.write(b"%d" % os.waitstatus_to_exitcode(status))


def serve_forks() -> NoReturn:
    """Load the code, then serve standard input."""
    # This also freezes the preloaded objects, so that forks keep sharing their memory.
    with importing_node():
        preload_libraries()
        for module in PRELOADED_COMMANDS:
            importlib.import_module(module)
    wakeup_socket, wake = socket.socketpair()
    wake.setblocking(False)
    signal.set_wakeup_fd(wake.fileno())
    signal.signal(signal.SIGCHLD, lambda *_: None)
    with socket.socket(fileno=os.dup(sys.stdin.fileno())) as request_socket:
        ForkServer(request_socket, wakeup_socket).serve()
    # A normal exit would free everything that was loaded, which takes half a second.
    os._exit(0)


def preload_libraries() -> None:
    """Load everything below the CLI that all nodes have in common."""
    for module in PRELOADED_MODULES:
        importlib.import_module(module)
    import aggregator
    from agent.config import AgentConfig
    from aggregator.config import AggregatorConfig
    from aggregator.console.rendering import precompile_templates
    from hourglass.bls.signatures import default_backend
    from hourglass.chain.encoding.codec import load_contract
    from hourglass.keystores.encryption import IV_BYTES, aes_128_ctr

    default_backend()
    # Settings models build their validators at their first use.
    AgentConfig.model_rebuild()
    AggregatorConfig.model_rebuild()
    # The cipher's library is loaded at its first use.
    aes_128_ctr(bytes(IV_BYTES), bytes(IV_BYTES), b"")
    precompile_templates(Path(aggregator.__file__).parent.glob("extensions/*/templates/*.html"))
    for name in PRELOADED_CONTRACTS:
        load_contract(name)


def _enter(launch: NodeLaunch, output: int, log: int) -> None:
    """Give the forked child the streams, folder, environment and arguments of a new process."""
    devnull = os.open(os.devnull, os.O_RDONLY)
    for descriptor, standard in ((devnull, 0), (output, 1), (log, 2)):
        os.dup2(descriptor, standard)
        os.close(descriptor)
    os.chdir(launch.folder)
    os.environ.clear()
    os.environ.update(launch.environment)
    if FAULT_HANDLER in launch.environment:
        faulthandler.enable()
    sys.argv = ["hourglass", *launch.arguments]


def _run_node() -> NoReturn:
    """Run the `hourglass` command in the forked child, then exit.

    The node stays in the fork server's process group and is killed with that group.
    """
    code: str | int | None = None
    try:
        runpy.run_module("hourglass.cli", run_name="__main__")
    except SystemExit as ended:
        code = ended.code
    except BaseException:
        code = 1
        traceback.print_exc()
    sys.stdout.flush()
    sys.stderr.flush()
    # Skip interpreter cleanup, which would spend seconds of CPU time freeing the preloaded objects.
    os._exit(code if isinstance(code, int) else int(code is not None))


if __name__ == "__main__":
    serve_forks()
