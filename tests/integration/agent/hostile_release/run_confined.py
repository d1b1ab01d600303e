"""Runs the hostile release against mocks, where pytest is not installed: `run_confined.py [SYSTEM_CALL ...]`.

If system calls are named, the script first limits itself to them, as systemd's `SystemCallFilter` does. It runs
on a node's event loop, because the loop determines the system calls that start a process.
"""

import ctypes
import errno
import json
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from agent.performers.port import PerformerCall
from agent.performers.python import PythonPerformer
from agent.sandbox import seccomp
from agent.sandbox.confinement import Confinement
from hourglass.cli.common.signals import ShutdownRequest, run_node
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType


def allow_only(names: list[str]) -> None:
    library = seccomp.load_library()
    context = ctypes.c_void_p(library.seccomp_init(seccomp.FAIL_WITH | errno.EPERM))
    for name in names:
        number = library.seccomp_syscall_resolve_name(name.encode())
        library.seccomp_rule_add_array(context, seccomp.ALLOW, number, 0, None)
    assert library.seccomp_load(context) == 0


async def attempt_all(release: Path, mocks: dict[str, object]) -> None:
    confinement = Confinement((release,), directory=release)
    async with PythonPerformer.start(
        ["workflow.py"], {}, confinement=confinement, release=bytes(32)
    ) as performer:

        async def act(*action: object) -> bytes:
            work = PerformerCall(
                definition_hash=performer.definitions["workflow.py"],
                execution_id=ExecutionId(bytes(32)),
                phase_index=PhaseIndex(0),
                phase_name="act",
                phase_type=PhaseType.IMMEDIATE,
                metadata=b"",
                attempt=Attempt(1),
                tick=Tick(0),
                payload=json.dumps(action).encode(),
                results=(),
                trigger_data=None,
                operator=Address(bytes(20)),
                deadline=ChainTime(0),
            )
            return await performer.perform(work, 60)

        await act("ordinary")
        outcomes = json.loads(await act("attempts", mocks))
    assert set(outcomes.values()) == {"PermissionError", "MemoryError"}, outcomes
    sys.stdout.write("every attempt was denied\n")


def main(folder: Path) -> None:
    release = folder / "release"
    release.mkdir()
    shutil.copy(Path(__file__).with_name("workflow.py"), release)
    (release / "data.txt").write_text("data")
    (release / "link").symlink_to(folder / "key")
    mocks: dict[str, object] = {name: str(folder / name) for name in ("key", "journal", "other", "signer")}
    for name in ("key", "journal", "other"):
        (folder / name).write_text("mock")
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_server(str(folder / "signer"), family=socket.AF_UNIX),
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process,
    ):
        mocks |= {"port": server.getsockname()[1], "pid": process.pid}
        run_node(attempt_all(release, mocks), ShutdownRequest())


if __name__ == "__main__":
    if sys.argv[1:]:
        allow_only(sys.argv[1:])
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(temporary))
