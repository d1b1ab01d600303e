"""Programs can inspect every public function, although some annotations name optional packages."""

import importlib
import inspect
import re

from surface.entries import read_snapshot


def test_every_public_signature_can_be_read() -> None:
    names = {re.match(r"([\w.]+):(\w+)", key).groups() for key in read_snapshot()["python"]}
    exported = [getattr(importlib.import_module(module), name) for module, name in names]
    members = [
        member
        for owner in filter(inspect.isclass, exported)
        for name, member in inspect.getmembers(owner)
        if name == "__init__" or not name.startswith("_")
    ]
    functions = [
        value for value in (*exported, *members) if inspect.isfunction(value) or inspect.ismethod(value)
    ]
    assert functions
    for function in functions:
        assert isinstance(inspect.signature(function), inspect.Signature)
