"""Links a running local network's file into the current folder, where other commands find it."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from hourglass.cli.common.network import DEFAULT_NETWORK_FILE
from hourglass.settings.usage_errors import invalid_config_error


def require_no_running_network() -> None:
    """Raise ConfigError(INVALID_CONFIG) if a local network is already running from this folder."""
    pointer = Path.cwd() / DEFAULT_NETWORK_FILE
    if pointer.exists():
        raise invalid_config_error(
            f"{pointer} exists: another local network runs from this folder. Stop it, or use another folder. If it "
            "was killed, delete the file."
        )


@contextmanager
def link_network_file(network_file: Path) -> Iterator[None]:
    """Symlink the network file into the current folder while the network runs, so that other commands find it."""
    pointer = Path.cwd() / DEFAULT_NETWORK_FILE
    pointer.parent.mkdir(exist_ok=True)
    if pointer.is_symlink() and not pointer.exists():
        pointer.unlink()
    try:
        pointer.symlink_to(network_file)
    except FileExistsError:
        require_no_running_network()
        raise
    try:
        yield
    finally:
        pointer.unlink(missing_ok=True)
        if not any(pointer.parent.iterdir()):
            pointer.parent.rmdir()
