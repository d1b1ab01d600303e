"""Creates a folder atomically, so that it is either complete or absent, even after a power failure."""

import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from hourglass.runtime.atomic_files import STAGING_PREFIX
from hourglass.runtime.disk_sync import sync_tree


class Staging:
    """A temporary folder in which files are prepared. `commit` moves the finished files to `destination`."""

    def __init__(self, destination: Path) -> None:
        destination.parent.mkdir(parents=True, exist_ok=True)
        self._destination = destination
        self.scratch = Path(tempfile.mkdtemp(prefix=STAGING_PREFIX, dir=destination.parent))
        """The temporary folder. It contains the `content` folder and any working files."""
        self.content = self.scratch / "content"
        self.content.mkdir()

    def flush(self, checkpoint: Callable[[], None] = lambda: None) -> None:
        """Write the content to disk. `checkpoint` runs before each file, and may raise to abort."""
        sync_tree(self.content, checkpoint)

    def commit(self) -> None:
        """Move the content to the destination. Raises OSError if the destination is not empty."""
        self.content.rename(self._destination)

    def discard(self) -> None:
        """Delete whatever was not committed."""
        shutil.rmtree(self.scratch, ignore_errors=True)


@contextmanager
def staged(destination: Path) -> Iterator[Path]:
    """Yield an empty folder that becomes `destination` if the block succeeds."""
    staging = Staging(destination)
    try:
        yield staging.content
        staging.flush()
        staging.commit()
    finally:
        staging.discard()
