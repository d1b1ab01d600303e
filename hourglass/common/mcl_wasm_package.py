"""Finds mcl's WebAssembly build, which the npm package `mcl-wasm` embeds in a JavaScript file.

The file is pinned by hash, so it does not matter who installed it. None of its JavaScript is executed.
"""

import base64
import hashlib
import re
import sys
from pathlib import Path

PACKAGE = "mcl-wasm@2.4.1"
MODULE_FILE = Path("node_modules/mcl-wasm/dist/mcl_c.js")
SHA256 = "79febf349c64ff689a1ab5bedffa17cc0065bce0d28a029244dbdff8d9bd2002"
"""The hash of `MODULE_FILE` in the package that package-lock.json pins."""
MAX_FILE_BYTES = 1 << 20
EMBEDDED_MODULE = rb"'(AGFzbQ[^']+)'"
"""A string literal that starts with WebAssembly's magic number in Base64."""


def search_prefixes() -> tuple[Path, ...]:
    """Return the folders that may hold `MODULE_FILE`. New installations go into the first folder."""
    # The clone, or the site-packages folder. Outside a virtual environment, `sys.prefix` usually belongs to root.
    beside_package = Path(__file__).parents[2]
    environment = Path(sys.prefix)
    return (beside_package, environment) if sys.prefix == sys.base_prefix else (environment, beside_package)


def install_command(prefix: Path) -> list[str]:
    """Return the command that installs the package into a folder, from the user's configured registry."""
    return ["npm", "install", "--ignore-scripts", "--no-save", "--prefix", str(prefix), PACKAGE]


def find_module() -> bytes:
    """Return the WebAssembly module from the first intact copy. Raises ImportError with the flaw of each copy."""
    flaws = []
    for prefix in search_prefixes():
        try:
            return read_module(prefix / MODULE_FILE)
        except ImportError as error:
            flaws.append(str(error))
    raise ImportError("; ".join(flaws))


def read_module(path: Path) -> bytes:
    """Return the WebAssembly module in a file. Raises ImportError unless the file is the pinned build."""
    try:
        with path.open("rb") as file:
            script = file.read(MAX_FILE_BYTES)
    except OSError as error:
        raise ImportError(f"{path}: {error.strerror}") from error
    if (digest := hashlib.sha256(script).hexdigest()) != SHA256:
        raise ImportError(
            f"{path} has the SHA-256 hash {digest}, but that of {PACKAGE} is {SHA256}, so delete {path.parents[1]}"
        )
    (encoded,) = re.findall(EMBEDDED_MODULE, script)
    return base64.b64decode(encoded)
