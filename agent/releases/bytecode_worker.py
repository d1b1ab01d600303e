"""Compiles Python files in the sandbox. It runs as a script, and neither imports nor runs the files.

Standard input has a JSON list of paths. For each path, standard output gets the size of a `.pyc` file and its content.
The size is zero if the file does not compile.
"""

import json
import marshal
import sys
import warnings
from importlib.util import MAGIC_NUMBER, source_hash

UNCHECKED_HASH = (1).to_bytes(4, "little")
"""The flags of a `.pyc` file that Python uses without reading its source (PEP 552). The seal covers both files."""
SIZE_BYTES = 4


def compile_file(path: str) -> bytes:
    """Return the content of a source file's `.pyc` file, or nothing if the source is invalid."""
    try:
        with open(path, "rb") as file:
            source = file.read()
        code = compile(source, path, "exec", dont_inherit=True)
        return MAGIC_NUMBER + UNCHECKED_HASH + source_hash(source) + marshal.dumps(code)
    except OSError, SyntaxError, ValueError, RecursionError, MemoryError:
        return b""


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    for name in json.load(sys.stdin):
        compiled = compile_file(name)
        sys.stdout.buffer.write(len(compiled).to_bytes(SIZE_BYTES, "big") + compiled)
        sys.stdout.buffer.flush()
