"""Typer command classes whose help text is wrapped to the width of the terminal."""

import inspect
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from typer.core import TyperCommand, TyperGroup

SOFT_BREAK = re.compile(r"(?<=\S)\n(?![\s*-]|\d+\. )")
"""Matches a line break inside a paragraph, except before a list item or an indented line."""


class Command(TyperCommand):
    """A command whose help is wrapped to the terminal."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Print the help page."""
        with _patch_help(self, ctx):
            super().format_help(ctx, formatter)


class Group(TyperGroup):
    """A group of commands whose help is wrapped to the terminal."""

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Print the help page."""
        with _patch_help(self, ctx):
            super().format_help(ctx, formatter)


@contextmanager
def _patch_help(command: Any, ctx: Any) -> Iterator[None]:
    for parameter in command.get_params(ctx):
        # Since 0.29, Typer shows `<bool>` after flags, as if they took a value.
        if getattr(parameter, "is_flag", False):
            parameter.metavar = ""
    # Typer reflows only a docstring's first paragraph. The generated reference needs the original.
    original = command.help
    command.help = SOFT_BREAK.sub(" ", inspect.cleandoc(original or ""))
    try:
        yield
    finally:
        command.help = original
