"""What programs import: classes and functions in the words of their docstrings."""

import inspect
from collections.abc import Callable, Iterator
from dataclasses import dataclass, fields, is_dataclass
from typing import Any

import hourglass
from generators.prose import NOTE, table
from hourglass import client
from hourglass.cli.config.schema import attribute_words, one_line
from hourglass.testing import handlers, network, story


@dataclass(frozen=True, slots=True)
class Section:
    """Some names that are imported from one module."""

    title: str
    module: str
    names: tuple[Any, ...]


SECTIONS = (
    Section(
        "Workflows",
        "hourglass",
        (hourglass.Workflow, hourglass.Consumer, hourglass.contract_address, hourglass.contract_approval),
    ),
    Section(
        "What handlers are given",
        "hourglass",
        (
            hourglass.Context,
            hourglass.ChainReader,
            hourglass.SeenEvent,
            hourglass.Series,
            hourglass.Latest,
            hourglass.TaskContext,
        ),
    ),
    Section(
        "Exceptions",
        "hourglass",
        (hourglass.EarlyStop, hourglass.NoResultError, hourglass.ContractError, hourglass.ChainReadError),
    ),
    Section(
        "Tests of handlers",
        "hourglass.testing.handlers",
        (handlers.context_for, handlers.agreed, handlers.logged),
    ),
    Section(
        "Tests of networks",
        "hourglass.testing.network",
        (network.memory_network, network.MemoryNetwork),
    ),
    Section("Stories of local networks", "hourglass.testing.story", (story.LocalChain, story.calldata)),
    Section(
        "Programs",
        "hourglass.client",
        (client.Client, client.Execution, client.Result, client.Registration),
    ),
)
INTRODUCTION = """\
What workflows, their tests and programs import. How to use it: [write a workflow](../developers/write-a-workflow.md),
[act on results](../developers/act-on-results.md). [Conditions](triggers.md) and [reducers](reducers.md) have pages of
their own.
"""


def page() -> str:
    """docs/reference/python.md."""
    lines = [NOTE + "# Python\n", INTRODUCTION]
    for section in SECTIONS:
        lines += [f"## {section.title}\n", f"`from {section.module} import …`\n"]
        for one in section.names:
            lines += [f"### `{one.__name__}`\n", *_described(one)]
    return "\n".join(lines)


def _described(one: Any) -> Iterator[str]:
    if not inspect.isclass(one):
        yield f"`{_call(one.__name__, one)}`\n"
    yield (inspect.getdoc(one) or "") + "\n"
    if inspect.isclass(one):
        members = list(_members(one))
        if any(words for _, words in members):
            yield from table(("", "meaning"), (member for member in members if member[1]))
        if plain := [name for name, words in members if not words]:
            yield f"Also: {', '.join(plain)}.\n"


def _members(owner: type) -> Iterator[tuple[str, str]]:
    """Its fields and methods, as they are used, with their words. What no `repr` shows is its own business."""
    if is_dataclass(owner):
        words = attribute_words(owner)
        shown = [one.name for one in fields(owner) if one.repr and not one.name.startswith("_")]
        yield from ((f"`{name}`", words.get(name, "")) for name in shown)
    classes = [one for one in owner.__mro__ if one.__module__.startswith("hourglass")]
    found = {name: member for one in reversed(classes) for name, member in vars(one).items()}
    for name, member in found.items():
        if name.startswith("_"):
            continue
        if isinstance(member, property):
            yield f"`{name}`", one_line(member.__doc__)
        elif inspect.isfunction(member):
            yield f"`{_call(name, member)}`", one_line(member.__doc__)


def _call(name: str, function: Callable[..., Any]) -> str:
    """With its parameters' names and defaults: types stand in the code, where editors show them."""
    signature = inspect.signature(function)
    parameters = [
        one.replace(annotation=inspect.Parameter.empty, default=_default(one.default))
        for one in signature.parameters.values()
        if one.name != "self"
    ]
    shown = signature.replace(parameters=parameters, return_annotation=inspect.Signature.empty)
    is_generator = inspect.isasyncgenfunction(function)
    how = "async for … in " if is_generator else "await " if inspect.iscoroutinefunction(function) else ""
    return f"{how}{name}{shown}"


@dataclass(frozen=True, slots=True)
class _Named:
    """A default that is shown by a name."""

    name: str

    def __repr__(self) -> str:
        return self.name


def _default(value: object) -> object:
    match value:
        case hourglass.Reducer(name=name):
            return _Named(name)
        case bytes() if value and not any(value):
            return _Named(f"bytes({len(value)})")
        case _:
            return value
