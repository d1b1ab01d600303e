"""Forks a command for each `launcher.py` that connects: `server.py FOLDER`. It ends when standard input closes."""

import atexit
import gc
import marshal
import os
import pkgutil
import runpy
import select
import signal
import socket
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

PRELOADED_PACKAGES = tuple(
    f"hourglass.{name}"
    for name in ("avs", "chain", "checks", "client", "extensions", "operations", "records", "releases")
)
PRELOADED_MODULES = (
    "aggregator.extensions.registry",
    "hourglass.localnet.local_network",
    "hourglass.exports",
    "hourglass.testing.story",
    "eth_account",
    "httpx",
    "rich.console",
    "rich.live",
    "rich.table",
    "typer",
    "uvloop",
    "yaml",
)
STARTUP_VARIABLES = ("PYTHON", "LANG", "LC_", "TZ", "LD_", "SSL_")
"""The prefixes of variables that the interpreter or a library reads only once."""
FORK_SERVER = "hourglass.localnet.fork_server"


def preload(folder: Path) -> None:
    import_module(FORK_SERVER).preload_libraries()
    import_module("hourglass.localnet.forked_nodes").FORK_SERVER_COMMAND = (str(folder / "fork-server"),)
    import_module("hourglass.runtime.cli_command").CLI_COMMAND = (str(folder / "hourglass"),)
    import_module("hourglass.operations.releases.rehearsal").CONFINED_LOAD_COMMAND = (
        str(folder / "trial-load"),
    )
    for module in PRELOADED_MODULES:
        import_module(module)
    for package in PRELOADED_PACKAGES:
        for found in pkgutil.walk_packages(import_module(package).__path__, f"{package}."):
            import_module(found.name)
    fill_caches()
    make_keystores_cheap()
    assert "hourglass.cli" not in sys.modules, "the CLI reads the terminal's settings when it is imported"


def fill_caches() -> None:
    """Do once the work that each command would repeat, and whose result depends only on the installation."""
    import_module("hourglass.project.provided_modules").provided_modules()
    models = import_module("pydantic").BaseModel.__subclasses__()
    for model in models:
        models += model.__subclasses__()
        if model.__module__.startswith(("hourglass.", "agent.", "aggregator.")):
            model.model_rebuild()


def make_keystores_cheap() -> None:
    """Lower scrypt's cost in new keystores, which would take more than a second to write and to open."""
    cost = import_module("hourglass.localnet.node_files").LIGHT_SCRYPT_N
    for format, name in (("bn254", "write_keystore"), ("ethereum", "write_ethereum_keystore")):
        module = import_module(f"hourglass.keystores.{format}")
        setattr(module, name, partial(getattr(module, name), scrypt_n=cost))


def startup_variables(variables: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in variables.items() if name.startswith(STARTUP_VARIABLES)}


class Server:
    def __init__(self, path: Path) -> None:
        self._listener = socket.create_server(str(path), family=socket.AF_UNIX)
        self._launchers: dict[socket.socket, int | None] = {}
        """The process ID of each launcher's fork, or None once the fork has ended."""
        self._child_ended, self._wakeup = socket.socketpair()
        self._wakeup.setblocking(False)
        signal.set_wakeup_fd(self._wakeup.fileno())
        signal.signal(signal.SIGCHLD, lambda *_: None)

    def serve(self) -> dict[str, Any]:
        """Return only in a fork, with its request."""
        while True:
            for source in select.select([0, self._child_ended, self._listener, *self._launchers], [], [])[0]:
                if source == 0:
                    os._exit(0)
                elif source is self._child_ended:
                    self._report_exit_codes()
                elif source is not self._listener:
                    self._forward_signal(source)
                elif request := self._accept():
                    return request

    def _accept(self) -> dict[str, Any] | None:
        launcher, streams = self._listener.accept()[0], []
        self._launchers[launcher] = None
        try:
            streams = socket.recv_fds(launcher, 1, 3)[1]
            with launcher.makefile("rb") as file:
                request = marshal.load(file)
            is_same_startup = startup_variables(request["environment"]) == startup_variables(os.environ)
            if not is_same_startup or any(map(os.isatty, streams)):
                launcher.sendall(os.fsencode(sys.executable) + b"\n")
            elif pid := os.fork():
                self._launchers[launcher] = pid
                launcher.sendall(b"\n")
            else:
                self._enter_fork(streams)
                return request
        except ConnectionError, EOFError:
            pass  # The launcher was killed, which `_forward_signal` handles.
        finally:
            for descriptor in streams:
                os.close(descriptor)
        return None

    def _enter_fork(self, streams: list[int]) -> None:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for inherited in (self._listener, self._child_ended, self._wakeup, *self._launchers):
            inherited.close()
        for standard, descriptor in enumerate(streams):
            os.dup2(descriptor, standard)

    def _forward_signal(self, launcher: socket.socket) -> None:
        received = b""
        with suppress(ConnectionError):
            received = launcher.recv(1)
        if pid := self._launchers[launcher]:
            os.kill(pid, received[0] if received else signal.SIGKILL)
        if not received:
            del self._launchers[launcher]
            launcher.close()

    def _report_exit_codes(self) -> None:
        self._child_ended.recv(1_024)
        with suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                for launcher, pid in self._launchers.items():
                    if pid == ended[0]:
                        self._launchers[launcher] = None
                        with suppress(ConnectionError):
                            launcher.sendall(b"%d\n" % os.waitstatus_to_exitcode(ended[1]))


def run(request: dict[str, Any]) -> None:
    os.chdir(request["folder"])
    os.umask(request["umask"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.argv = ["hourglass", *request["arguments"]]
    if request["module"] == FORK_SERVER:
        # A local network kills its nodes through this group.
        os.setpgid(0, request["group"])
        import_module(FORK_SERVER).serve_forks()
    runpy.run_module(request["module"], run_name="__main__")


def main() -> None:
    code: object = 1

    @atexit.register  # Registered first, so it runs after the command's own handlers.
    def exit_without_freeing_modules() -> None:
        if isinstance(code, int):
            sys.stdout.flush()
            sys.stderr.flush()
            os._exit(code)

    folder = Path(sys.argv[1])
    gc.disable()
    preload(folder)
    gc.freeze()
    gc.enable()
    server = Server(folder / "socket")
    os.write(1, b"ready\n")
    try:
        run(server.serve())
        code = 0
    except SystemExit as ended:
        code = ended.code or 0
        raise


if __name__ == "__main__":
    main()
