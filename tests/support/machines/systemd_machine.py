"""A machine under a real systemd: a folder that systemd-nspawn boots, with this machine's network."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from support.folders import ROOT
from support.system_tools import NSPAWN, require, require_root, unavailable
from support.waiting import eventually_blocking

UNITS = ROOT / "deploy" / "systemd"
QUICKSTART = ROOT / "docs" / "operators.md"
SYSTEMD_GUIDE = ROOT / "docs" / "operators" / "systemd.md"
MANUAL = (QUICKSTART, SYSTEMD_GUIDE)
COMMAND = """\
#!/opt/hourglass/bin/python3
import sys
from hourglass.cli.app import main
sys.exit(main())
"""
PYTHON_DROP_IN = """\
[Service]
ProtectHome=tmpfs
BindReadOnlyPaths={}
"""
"""A drop-in that exposes the tests' Python, which may be in a home directory that services cannot see."""
OPTIONS = ("--volatile=overlay", "--register=no", "--keep-unit", "--link-journal=no", "--console=pipe")
LANDLOCK = "--system-call-filter=landlock_create_ruleset landlock_add_rule landlock_restrict_self"
"""A real host has these calls, but the default filter of older versions of nspawn lacks them."""
ISOLATE_SCRIPT = """\
for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
    [ -e "$hierarchy/cgroup.procs" ] && mkdir "$hierarchy/$1" && echo $$ > "$hierarchy/$1/cgroup.procs"
done
echo $$ && mount --bind "$2" "$3" && shift 3 && exec "$@" > /dev/null
"""
"""Runs nspawn on a bind mount of the root without its submounts, and in its own control group.

Two machines in one control group would stop each other's services.
"""
CLEAN_UP = """\
for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
    [ ! -e "$hierarchy/$1" ] || find "$hierarchy/$1" -depth -type d -delete
done
rm -rf "/run/systemd/nspawn/propagate/$1"
"""


def manual_commands(*starts: str) -> str:
    """Return the manual's lines that start with these words."""
    lines = (line for page in MANUAL for line in page.read_text("utf-8").splitlines())
    return "\n".join(line for line in lines if line.startswith(starts))


def as_root(*command: str, given: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    """Run a command as root on this machine."""
    return subprocess.run([*require_root(), *command], input=given, capture_output=True, check=False)


@dataclass(frozen=True, slots=True)
class Machine:
    """A booted machine. Changes to its files are discarded at the end."""

    init: int
    """The ID of its process 1 on this machine."""

    def run(self, *command: str, given: bytes = b"", code: int = 0) -> str:
        """Run a command as root, require its exit code, and return its output."""
        done = as_root("nsenter", f"--target={self.init}", "--all", "--", *command, given=given)
        assert done.returncode == code, (done.stdout + done.stderr).decode()
        return done.stdout.decode().strip()

    def put(self, path: str, content: bytes, owner: str) -> None:
        """Write a file that only this user may read."""
        self.run("install", "-D", "-m", "600", "-o", owner, "/dev/stdin", path, given=content)

    def state(self, unit: str, name: str) -> str:
        """Return a property of a unit."""
        return self.run("systemctl", "show", "--value", f"--property={name}", unit)

    def log(self, *options: str) -> str:
        """Return the log of our services."""
        return self.run("journalctl", "--no-pager", "--unit=hourglass-*", *options)


@contextmanager
def booted(system: Path, mounts: Mapping[str, Path]) -> Iterator[Machine]:
    """Boot the system in a folder. `mounts` maps paths in the machine to the files that appear there, read-only."""
    with TemporaryDirectory() as temporary:
        root, errors, name = Path(temporary, "root"), Path(temporary, "errors"), f"hourglass-{os.getpid()}"
        root.mkdir()
        binds = [f"--bind-ro={here}:{there}" for there, here in mounts.items()]
        options = [f"--directory={root}", f"--machine={name}", *OPTIONS, LANDLOCK, *binds]
        nspawn = [*require(NSPAWN), *options, "--boot"]
        apart = [
            *require_root(),
            "unshare",
            "--mount",
            "sh",
            "-c",
            ISOLATE_SCRIPT,
            "sh",
            name,
            str(system),
            str(root),
        ]
        with (
            errors.open("wb") as log,
            subprocess.Popen(
                [*apart, *nspawn], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log
            ) as process,
        ):
            assert process.stdout is not None
            pid = int(process.stdout.readline() or process.pid)
            try:
                if (init := _wait_for_init(process, pid)) is None:
                    unavailable(f"systemd does not boot: {errors.read_text('utf-8')}")
                machine = Machine(init)
                # The exit code would also report failures of the distribution's own units.
                machine.run("sh", "-c", "systemctl is-system-running --wait || true")
                yield machine
            finally:
                # Killing process 1 ends everything in the machine. Killing nspawn would not.
                if children := _children(pid):
                    as_root("sh", "-c", 'kill -KILL "$@"', "sh", *map(str, children))
                process.wait()
                as_root("sh", "-c", CLEAN_UP, "sh", name)


@contextmanager
def booted_with_checkout() -> Iterator[Machine]:
    """Boot this machine's files, with our units in place of its own and this checkout as /opt/hourglass.

    No service of ours is started yet.
    """
    with TemporaryDirectory() as folder, booted(Path("/"), _files(Path(folder))) as machine:
        # Commands that run as a service's user must reach a Python in a home directory too.
        machine.run("chmod", "o+x", *map(str, Path(sys.base_prefix).parents))
        machine.run("sh", "-ec", manual_commands("ln -sf /opt/hourglass/"))
        machine.run("systemd-sysusers")
        machine.run("systemd-tmpfiles", "--create", "hourglass.conf")
        yield machine


def _files(folder: Path) -> dict[str, Path]:
    """Return the units, this project and its packages, by their paths in the machine."""
    units = folder / "units"
    shutil.copytree(UNITS, units, ignore=shutil.ignore_patterns("*.conf"))
    _write(units / "hourglass-.service.d" / "python.conf", PYTHON_DROP_IN.format(sys.base_prefix))
    packages = [path for path in sys.path if path.endswith("site-packages")]
    found = {
        "/opt/project": ROOT,
        **{f"/opt/packages/{number}": Path(path) for number, path in enumerate(packages)},
    }
    return {
        "/etc/systemd/system": units,
        "/etc/sysusers.d/hourglass.conf": UNITS / "sysusers.conf",
        "/etc/tmpfiles.d/hourglass.conf": UNITS / "tmpfiles.conf",
        "/opt/hourglass": _environment(folder / "hourglass", found),
        **found,
    }


def _environment(folder: Path, found: Iterable[str]) -> Path:
    """Create a virtual environment as `python3 -m venv` does, with these folders on its import path."""
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    _write(folder / "pyvenv.cfg", f"home = {sys.base_prefix}/bin\n")
    _write(folder / "lib" / version / "site-packages" / "project.pth", "\n".join(found))
    _write(folder / "bin" / "hourglass", COMMAND).chmod(0o755)
    (folder / "bin" / "python3").symlink_to(f"{sys.base_prefix}/bin/{version}")
    return folder


def _write(path: Path, text: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, "utf-8")
    return path


def _children(pid: int) -> list[int]:
    with suppress(OSError):
        return [*map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]
    return []


def _wait_for_init(process: subprocess.Popen[bytes], nspawn_pid: int) -> int | None:
    """Return the machine's process 1 once systemd accepts commands, or None if nspawn exits."""

    def find_init() -> int | None:
        for child in _children(nspawn_pid):
            if as_root("test", "-e", f"/proc/{child}/root/run/systemd/private").returncode == 0:
                return child
        return None

    eventually_blocking(lambda: process.poll() is not None or find_init(), "systemd to boot")
    return find_init()
