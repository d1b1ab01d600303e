"""Entry point of the `hourglass` command. Converts uncaught errors into messages and exit codes."""

import atexit
import errno
import gc
import os
import sys
from typing import Annotated

import typer

from hourglass import __version__
from hourglass.cli.commands import RootGroup
from hourglass.cli.common.exit_codes import Exit, exit_code
from hourglass.cli.common.output import enable_ascii_fallback, print_error
from hourglass.errors import HourglassError
from hourglass.project.name_clashes import describe_name_clash
from hourglass.settings.usage_errors import invalid_config_error

EXIT_INTERRUPTED = 130
"""The exit code that shells expect after Ctrl-C."""
DISK_FULL_ERRNOS = frozenset({errno.ENOSPC, errno.EDQUOT})
"""Error numbers for a full disk or an exceeded disk quota."""

app = typer.Typer(
    name="hourglass",
    cls=RootGroup,
    help="Run multi-phase workflows for EigenLayer AVSs, with each phase certified by a stake quorum.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode="rich",
)


def _show_version(wanted: bool) -> None:
    if wanted:
        typer.echo(__version__)
        raise typer.Exit


@app.callback()
def root(
    version: Annotated[
        bool, typer.Option("--version", callback=_show_version, is_eager=True, help="Show the version.")
    ] = False,
) -> None:
    """Run multi-phase workflows for EigenLayer AVSs, with each phase certified by a stake quorum.

    Exit codes: 0 success, 1 workflow failed, 2 usage error, 3 service unreachable, 4 timeout, 5 pending (--check).
    """


def _unwrap_error(error: Exception) -> Exception:
    """Return the error to show to the user.

    An exception group is replaced by its first error. A file error is converted to a ConfigError.
    """
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, OSError) and error.filename is not None:
        return invalid_config_error(f"{error.filename}: {error.strerror}.")
    return error


def main() -> None:
    """Run the CLI. Failures are reported as error messages with a suggested fix instead of tracebacks."""
    # Skip garbage collection at exit, which takes about 0.2 s after large imports.
    atexit.register(gc.freeze)
    enable_ascii_fallback()
    try:
        app()
    except KeyboardInterrupt:
        typer.echo("Stopped.", err=True)
        sys.exit(EXIT_INTERRUPTED)
    except Exception as raised:
        error = _unwrap_error(raised)
        if isinstance(error, typer.Exit):  # from a task group
            sys.exit(error.exit_code)
        if isinstance(error, HourglassError):
            print_error(str(error))
            for note in getattr(raised, "__notes__", ()):
                typer.echo(note, err=True)
            sys.exit(exit_code(error))
        if clash := describe_name_clash(error):
            print_error(clash)
            sys.exit(Exit.USAGE)
        if isinstance(error, OSError) and error.errno in DISK_FULL_ERRNOS:
            print_error("The disk is full, so the output is incomplete. → Free some space.")
            sys.exit(Exit.FAILED)
        if os.environ.get("HOURGLASS_TRACEBACK"):
            raise
        print_error(
            f"{type(error).__name__}: {error}\n→ This is a bug. Run the command again with HOURGLASS_TRACEBACK=1 "
            "and report what it prints.",
            "Unexpected error:",
        )
        sys.exit(Exit.FAILED)
