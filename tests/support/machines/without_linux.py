"""Takes away from new processes what macOS lacks: the sandbox, /proc, and Linux's own names in the standard library.

To try any command this way, run `python tests/support/machines/without_linux.py hourglass demo`.
"""

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

SITECUSTOMIZE = """
import os, resource, socket, sys

for module, names in (
    (os, "fdatasync O_PATH O_TMPFILE pipe2 eventfd memfd_create pidfd_open posix_fallocate sched_getaffinity"),
    (resource, "prlimit"),
    (socket, "SO_PEERCRED"),
):
    for name in names.split():
        vars(module).pop(name, None)
os.process_cpu_count = os.cpu_count

def hide_proc(event, arguments):
    if event in ("open", "os.listdir") and str(arguments[0]).startswith("/proc/"):
        raise FileNotFoundError(2, "No such file or directory", arguments[0])

sys.addaudithook(hide_proc)
os.path.exists = lambda path, exists=os.path.exists: not str(path).startswith("/proc/") and exists(path)
resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
"""


def without_sandbox(folder: Path) -> dict[str, str]:
    """Return variables under which libseccomp does not load. The cache is a new one, because it gets a waiver."""
    (libraries := folder / "libraries").mkdir()
    (libraries / "libseccomp.so.2").touch()
    search_path = ":".join(filter(None, (str(libraries), os.environ.get("LD_LIBRARY_PATH"))))
    return {"LD_LIBRARY_PATH": search_path, "XDG_CACHE_HOME": str(folder / "cache")}


def without_linux(folder: Path) -> dict[str, str]:
    """Return variables that also remove the other features, and make TMPDIR a symbolic link."""
    (site := folder / "site").mkdir()
    (site / "sitecustomize.py").write_text(SITECUSTOMIZE, "utf-8")
    (folder / "private").mkdir()
    (folder / "var").symlink_to("private")
    return without_sandbox(folder) | {"PYTHONPATH": str(site), "TMPDIR": str(folder / "var")}


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        sys.exit(subprocess.call(sys.argv[1:], env=os.environ | without_linux(Path(temporary))))
