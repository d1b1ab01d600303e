"""How one `hourglass` command starts another."""

import sys

CLI_COMMAND: tuple[str, ...] = (sys.executable, "-P", "-m", "hourglass.cli")
"""`-P` keeps the working directory off the import path, so that local files cannot shadow modules."""
