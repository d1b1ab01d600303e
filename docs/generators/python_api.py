"""Generates the Python API reference from signatures and docstrings.

`tests/surface` reads the page: each backticked level-3 heading publishes that name from the section's module.
"""

import inspect
from collections.abc import Iterator
from dataclasses import dataclass, fields, is_dataclass
from typing import Any

import hourglass
from generators.docstrings import parse_docstring, render_function, render_signature
from generators.prose import NOTE, table
from hourglass import client, pytest_plugin
from hourglass.cli.config.json_schema import attribute_docstrings
from hourglass.testing import handlers, life, mock_http, network, story
from hourglass.workflow.starting_event import StartingEvent


@dataclass(frozen=True, slots=True)
class Section:
    """A section of the page, with classes and functions that are imported from the same module."""

    title: str
    module: str
    objects: tuple[Any, ...]
    unexported: tuple[type, ...] = ()
    """Classes whose instances users receive, but which the module does not export."""


SECTIONS = (
    Section(
        "Defining workflows",
        "hourglass",
        (
            hourglass.Workflow,
            hourglass.Phase,
            hourglass.Consumer,
            hourglass.moved_by,
            hourglass.contract_address,
            hourglass.contract_approval,
        ),
    ),
    Section("Contract objects", "hourglass", (hourglass.contract, hourglass.Contract, hourglass.Call)),
    Section(
        "Handler inputs",
        "hourglass",
        (
            hourglass.Context,
            hourglass.ChainReader,
            hourglass.BlockHeader,
            hourglass.SeenEvent,
            hourglass.Transaction,
            hourglass.Series,
            hourglass.Latest,
            hourglass.TaskContext,
        ),
        unexported=(StartingEvent,),
    ),
    Section(
        "Structured values",
        "hourglass",
        (
            hourglass.by_field,
            hourglass.by_majority,
            hourglass.by_element,
            hourglass.common_items,
            hourglass.encode_struct,
            hourglass.decode_struct,
            hourglass.Address,
        ),
    ),
    Section(
        "Exceptions",
        "hourglass",
        (
            hourglass.EarlyStop,
            hourglass.PermanentError,
            hourglass.NoResultError,
            hourglass.ContractError,
            hourglass.ChainReadError,
            hourglass.HttpRefusedError,
        ),
    ),
    Section(
        "Custom reducers",
        "hourglass",
        (
            hourglass.reducer,
            hourglass.Reducer,
            hourglass.Weighed,
            hourglass.with_stake,
            hourglass.tally_votes,
            hourglass.VoteTally,
            hourglass.merkle_root_of,
            hourglass.merkle_proof,
            hourglass.key_id,
        ),
    ),
    Section(
        "Application client",
        "hourglass.client",
        (
            client.Client,
            client.Execution,
            client.Result,
            client.Streamed,
            client.Registration,
            client.Rollout,
            client.DeployedSchedule,
            client.DeployedContract,
            client.SafeBatch,
        ),
    ),
    Section(
        "Testing handlers",
        "hourglass.testing.handlers",
        (handlers.context_for, handlers.agreed, handlers.logged),
    ),
    Section("Mocking secrets", "hourglass.testing.mock_http", (mock_http.MockSecret,)),
    Section(
        "Testing on an in-memory network",
        "hourglass.testing.network",
        (network.memory_network, network.MemoryNetwork),
    ),
    Section(
        "Testing with your own contracts",
        "hourglass.pytest_plugin",
        (pytest_plugin.start_project_network, pytest_plugin.ProjectNetwork),
    ),
    Section(
        "Testing a life",
        "hourglass.testing.life",
        (life.live, life.Life, life.Report, life.Episode, life.Fault),
    ),
    Section("Scripting a local network", "hourglass.testing.story", (story.LocalChain, story.calldata)),
)
INTRODUCTION = """\
This page documents the classes and functions for defining workflows, testing them, and using them from applications.
[Trigger conditions](triggers.md) and [built-in reducers](reducers.md) have their own pages. For an introduction, see
[Write a workflow](../developers/write-a-workflow.md) and [Use the Python client](../developers/python-client.md).

In the examples, `workflow` and `oracle` are `Workflow` objects, and names such as `fetch_price` and `token` stand for
your own code and addresses. `DefinitionError`, `ConfigError`, `ChainError` and `ExecutionError` are defined in
`hourglass.errors`. The sized types `Uint8`, `Uint16`, `Uint32`, `Uint64`, `Uint128`, `Uint256` and `Bytes32` are
described in [Return a dataclass](handlers.md#return-a-dataclass).
"""


def page() -> str:
    """Render docs/reference/python.md."""
    lines = [NOTE + "# Python API\n", INTRODUCTION]
    lines += table(
        ("Section", "Module", "Names"),
        ((section.title, f"`{section.module}`", _links(section)) for section in SECTIONS),
    )
    for section in SECTIONS:
        lines += [f"## {section.title}\n", f"`from {section.module} import …`\n"]
        for documented in section.objects:
            lines += [f"### `{documented.__name__}`\n"]
            lines += _render_class(documented) if inspect.isclass(documented) else render_function(documented)
        for owner in section.unexported:
            lines += [f"### {owner.__name__}\n", f"`{section.module}` does not export this class.\n"]
            lines += _render_class(owner)
    return "\n".join(lines)


def _links(section: Section) -> str:
    names = [documented.__name__ for documented in section.objects]
    return ", ".join(f"[`{name}`](#{name.lower()})" for name in names)


def _render_class(owner: type[Any]) -> Iterator[str]:
    """Yield a class's docstring, its attribute table, and one subsection per public method or property."""
    docstring = parse_docstring(owner)
    if "__init__" in vars(owner) and "Args" in docstring.sections and not is_dataclass(owner):
        yield render_signature(vars(owner)["__init__"])
    yield from docstring.render()
    attributes = _attributes(owner)
    if rows := [(f"`{name}`", text) for name, text in attributes.items() if text]:
        yield from table(("Attribute", "Description"), rows)
    if undocumented := [f"`{name}`" for name, text in attributes.items() if not text]:
        yield f"Other attributes: {', '.join(undocumented)}.\n"
    for name, member in _members(owner).items():
        if isinstance(member, property):
            yield f"#### `{owner.__name__}.{name}`\n"
            yield "*Property.*\n"
            yield from parse_docstring(member).render()
        elif inspect.isfunction(member):
            yield f"#### `{owner.__name__}.{name}`\n"
            yield from render_function(member)


def _attributes(owner: type) -> dict[str, str]:
    """Return the descriptions of a class's public attributes. Dataclass fields with `repr=False` are internal."""
    descriptions: dict[str, str] = {}
    for base in reversed(_project_classes(owner)):
        descriptions |= attribute_docstrings(base) | parse_docstring(base).entries("Attributes")
    if not is_dataclass(owner):
        return {name: text for name, text in descriptions.items() if not name.startswith("_")}
    ordered = sorted(fields(owner), key=lambda field: field.kw_only is True)
    names = [field.name for field in ordered if field.repr and not field.name.startswith("_")]
    return {name: descriptions.get(name, "") for name in names}


def _members(owner: type) -> dict[str, object]:
    """Return a class's public members, its own before inherited ones."""
    names = (name for base in _project_classes(owner) for name in vars(base) if not name.startswith("_"))
    return {name: inspect.getattr_static(owner, name) for name in names}


def _project_classes(owner: type) -> list[type]:
    return [base for base in owner.__mro__ if base.__module__.startswith("hourglass")]
