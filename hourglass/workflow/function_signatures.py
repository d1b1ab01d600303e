"""Reads the signatures of an author's functions and classes.

Python evaluates an annotation only when something reads it. An annotation may therefore name a type that is defined
later, or imported only for the type checker, and a plain `inspect.signature` raises NameError for it.
"""

import inspect
from annotationlib import Format
from collections.abc import Callable


def read_signature(function: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return the function's signature. A name that is not defined remains a forward reference."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
