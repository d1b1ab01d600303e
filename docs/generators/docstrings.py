"""Renders function signatures and Google-style docstrings as Markdown."""

import ast
import inspect
import re
import textwrap
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from hourglass.cli.config.json_schema import collapse_to_one_line

SECTION_HEADER = re.compile(r"^(Args|Attributes|Returns|Yields|Raises|Examples?|Notes?):$\n", re.MULTILINE)
ENTRY = re.compile(r"^([*\w.]+): ?", re.MULTILINE)
LIST_SECTIONS = ("Args", "Raises")
MAX_SIGNATURE_WIDTH = 100
FENCE = "```python compile-only\n"
"""Signatures and examples are fragments, so the docs tests compile them without running them."""


@dataclass(frozen=True, slots=True)
class Docstring:
    """A parsed docstring."""

    description: str
    """The text before the first section."""
    sections: dict[str, str]
    """The dedented body of each section, by title."""

    def entries(self, title: str) -> dict[str, str]:
        """Return the `name: text` entries of a section such as "Args". A missing section has no entries."""
        _, *parts = ENTRY.split(self.sections.get(title, ""))
        return {name: collapse_to_one_line(text) for name, text in zip(parts[::2], parts[1::2], strict=True)}

    def render(self) -> Iterator[str]:
        """Yield Markdown blocks for the description and all sections except "Attributes"."""
        if self.description:
            yield self.description.replace("```python\n", FENCE) + "\n"
        for title in self.sections:
            if title != "Attributes":
                yield from self.render_section(title)

    def render_section(self, title: str) -> Iterator[str]:
        """Yield the Markdown blocks of one section."""
        body = self.sections[title]
        if title in LIST_SECTIONS and (entries := self.entries(title)):
            yield f"**{title}:**\n"
            yield "".join(f"- `{name}`: {text}\n" for name, text in entries.items())
        elif title.startswith("Example"):
            yield f"**{title}:**\n"
            yield body.replace("```python\n", FENCE) + "\n" if "```" in body else code_block(body)
        else:
            yield f"**{title}:** {collapse_to_one_line(body)}\n"


def parse_docstring(documented: object) -> Docstring:
    """Split an object's docstring into its description and sections."""
    description, *parts = SECTION_HEADER.split(inspect.getdoc(documented) or "")
    bodies = (textwrap.dedent(body).strip() for body in parts[1::2])
    return Docstring(description.strip(), dict(zip(parts[::2], bodies, strict=True)))


def code_block(code: str) -> str:
    """Wrap Python code in a Markdown fence."""
    return f"{FENCE}{code}\n```\n"


def render_function(function: Callable[..., Any]) -> Iterator[str]:
    """Yield Markdown blocks for a function's signature and docstring."""
    yield render_signature(function)
    yield from parse_docstring(function).render()


def render_signature(function: Callable[..., Any]) -> str:
    """Return a function's signature as a code block, read from the source to keep type aliases unexpanded."""
    node = ast.parse(textwrap.dedent(inspect.getsource(function))).body[0]
    assert isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    keyword = "async def" if isinstance(node, ast.AsyncFunctionDef) else "def"
    start = f"{keyword} {node.name}("
    end = ")" + (f" -> {_format_annotation(node.returns)}" if node.returns else "") + ": ..."
    parameters = list(_format_parameters(node.args))
    signature = start + ", ".join(parameters) + end
    if len(signature) > MAX_SIGNATURE_WIDTH:
        signature = "\n".join([start, *(f"    {parameter}," for parameter in parameters), end])
    decorators = [f"@{ast.unparse(decorator)}" for decorator in node.decorator_list]
    return code_block("\n".join([*decorators, signature]))


def _format_parameters(arguments: ast.arguments) -> Iterator[str]:
    positional = [*arguments.posonlyargs, *arguments.args]
    defaults = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults
    for argument, default in zip(positional, defaults, strict=True):
        if argument.arg not in ("self", "cls"):
            yield _format_parameter(argument, default)
    if arguments.vararg:
        yield "*" + _format_parameter(arguments.vararg)
    elif arguments.kwonlyargs:
        yield "*"
    yield from map(_format_parameter, arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    if arguments.kwarg:
        yield "**" + _format_parameter(arguments.kwarg)


def _format_parameter(argument: ast.arg, default: ast.expr | None = None) -> str:
    annotation = f": {_format_annotation(argument.annotation)}" if argument.annotation else ""
    return argument.arg + annotation + (f" = {ast.unparse(default)}" if default else "")


def _format_annotation(annotation: ast.expr) -> str:
    if isinstance(annotation, ast.Constant) and isinstance(annotation.value, str):
        return annotation.value
    return ast.unparse(annotation)
