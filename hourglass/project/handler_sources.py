"""Records which source files the handler process imports, and formats errors in workflow code.

A project may have its own modules named `agent`, `aggregator` or `messages`. The handler process must therefore not
import Hourglass's packages with these names. For this reason, the module lives outside the `agent` package.
"""

import os
import sysconfig
import traceback
from collections.abc import Iterable, Mapping
from hashlib import sha256
from importlib.machinery import SourceFileLoader
from pathlib import Path
from typing import Any

from hourglass.errors import HourglassError
from hourglass.project.name_clashes import describe_name_clash
from hourglass.project.sandbox_errors import add_sandbox_cause, iter_causes
from hourglass.workflow.handler.http import HttpRefusedError

MTIME_BYTES = 4
"""The size of the source modification time field in a `.pyc` header."""


def track_source_hashes(specs: list[str], libraries: Iterable[str] = ()) -> dict[str, str]:
    """Start recording the hash of each project source file that is imported.

    Returns a mapping from file to SHA-256, which grows with later imports. The agent compares the hashes with the files
    on disk to detect changes. Installed packages and the folders in `libraries` are recorded only if they contain a
    workflow.
    """
    hashes: dict[str, str] = {}
    installed = tuple(sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib"))
    installed += tuple(
        os.path.join(folder, "")
        for folder in libraries
        if not any(Path(spec).absolute().is_relative_to(folder) for spec in specs)
    )
    workflow_packages = {spec.partition(":")[0].partition(".")[0] for spec in specs}
    original_path_stats = SourceFileLoader.path_stats

    def recording_path_stats(self: SourceFileLoader, path: str) -> Mapping[str, Any]:
        top = self.name.partition(".")[0]
        if top in workflow_packages or not (
            top == "hourglass" or path.startswith(installed) or "site-packages" in path
        ):
            digest = sha256(Path(path).read_bytes())
            hashes[path] = digest.hexdigest()
            # Python validates cached bytecode by mtime (in seconds) and size, which an edit may leave unchanged.
            return {
                **original_path_stats(self, path),
                "mtime": int.from_bytes(digest.digest()[:MTIME_BYTES], "big"),
            }
        return original_path_stats(self, path)

    # Python calls this just before it reads each source file. Hashing after the import would be wrong for a file that
    # was saved in between.
    SourceFileLoader.path_stats = recording_path_stats  # type: ignore[method-assign]
    return hashes


def describe_load_error(error: Exception, sources: dict[str, str]) -> str:
    """Describe an error in workflow code, with its file and line.

    If an imported module is missing, the module's expected path is added to `sources`.
    """
    message = error.detail.removesuffix(".") if isinstance(error, HourglassError) else exception_text(error)
    if isinstance(error, SyntaxError):
        return f"{error.filename}, line {error.lineno}: {type(error).__name__}: {error.msg}"
    lines = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename in sources]
    if not lines:
        return message
    if isinstance(error, ModuleNotFoundError) and error.name:
        sources[str(Path(lines[0].filename).with_name(error.name.rpartition(".")[2] + ".py"))] = ""
    return f"{lines[-1].filename}, line {lines[-1].lineno}: {message}{missing_env_variable_hint(error)}"


def exception_text(error: BaseException) -> str:
    """Return the exception's type and message as text. The type is needed because some exceptions, such as
    TimeoutError, have no message.
    """
    text = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
    if (clash := describe_name_clash(error)) not in text:
        return f"{text.removesuffix('.')}. {clash.removesuffix('.')}"
    for cause in iter_causes(error):
        if isinstance(cause, HttpRefusedError) and cause is not error:
            # SDKs report every refusal as a connection error.
            return f"{text.removesuffix('.')}, after {cause.reason.code}: {cause.detail}"
    return add_sandbox_cause(text, error)


def missing_env_variable_hint(error: BaseException) -> str:
    """Return a hint on passing environment variables to handlers, if `os.environ[name]` raised the exception. Otherwise
    return an empty string.
    """
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not (isinstance(error, KeyError) and frames and frames[-1].f_locals.get("self") is os.environ):
        return ""
    return (
        ". This variable is not set for handlers: add it to the agent's `environment`, or run "
        f"`hourglass dev --environment {error.args[0]}=VALUE`"
    )
