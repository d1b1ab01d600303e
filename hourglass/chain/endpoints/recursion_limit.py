"""Restores the recursion limit after importing libraries that raise it.

eth-account imports py_ecc, which raises the process's limit to 100,000. With that limit, a recursive function
follows deeply nested input a hundred times as far before it raises RecursionError.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def preserve_recursion_limit() -> Iterator[None]:
    """Restore the interpreter's recursion limit when the `with` block exits."""
    limit = sys.getrecursionlimit()
    try:
        yield
    finally:
        sys.setrecursionlimit(limit)
