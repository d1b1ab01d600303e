"""Imports the libraries whose plain import does work that no command or node needs."""

import gc
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from itertools import count, takewhile
from pathlib import Path

HASHED_NAME = re.compile(r"([0-9a-f]{8})\.0")
"""Matches the first name under which OpenSSL looks up a subject in a folder. It counts up until a name is missing."""


def import_aiohttp() -> None:
    """Import aiohttp without parsing the system's CA bundle, if that changes nothing about which CAs are trusted.

    aiohttp builds two TLS contexts during its import, and OpenSSL parses the whole bundle for each. OpenSSL also trusts
    a folder, from which it reads only the certificate that a handshake needs. On Debian, Ubuntu and Alpine, that folder
    normally has every certificate of the bundle.
    """
    if "aiohttp" in sys.modules:
        return
    import ssl  # shell completion loads this module, and needs no TLS

    paths = ssl.get_default_verify_paths()
    variable = paths.openssl_cafile_env
    previous = os.environ.get(paths.openssl_cafile_env)
    if paths.cafile and paths.capath and is_bundle_redundant(Path(paths.cafile), Path(paths.capath)):
        os.environ[variable] = os.devnull
    try:
        import_module("aiohttp")
    finally:
        if previous is None:
            os.environ.pop(variable, None)
        else:
            os.environ[variable] = previous


def is_bundle_redundant(bundle: Path, folder: Path) -> bool:
    """Return True if OpenSSL finds every entry of a CA bundle in this folder. Return False if a file is unreadable."""
    try:
        missing = _read_pem_blocks(bundle)
        entries = set(os.listdir(folder))
        for first in filter(None, map(HASHED_NAME.fullmatch, entries)):
            for entry in takewhile(entries.__contains__, (f"{first[1]}.{number}" for number in count())):
                missing -= _read_pem_blocks(os.path.join(folder, entry))
    except OSError:
        return False
    return not missing


def _read_pem_blocks(path: Path | str) -> set[bytes]:
    with open(path, "rb", buffering=0) as file:
        return {block.partition(b"-----END ")[0] for block in file.read().split(b"-----BEGIN ")[1:]}


def import_structlog() -> None:
    """Import structlog without rich and pygments, which it loads for a traceback format that our logs never use."""
    if "rich" in sys.modules:
        import_module("structlog")
        return
    sys.modules["rich"] = None  # type: ignore[assignment]  # makes the optional import fail
    try:
        import_module("structlog")
    finally:
        del sys.modules["rich"]


@contextmanager
def importing_node() -> Iterator[None]:
    """Import the libraries that every node needs, then let the caller import a node's modules.

    The modules live as long as the node, so garbage collection skips them, during the imports and afterwards.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        import_structlog()
        import_aiohttp()
        yield
        gc.freeze()
    finally:
        if was_enabled:
            gc.enable()
