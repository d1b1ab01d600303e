"""Messages cite the manual by page, because an installation and a project have no `docs` folder."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[3]
PATH, PAGE = re.compile(r"\bdocs/[\w/-]+\.md"), re.compile(r"manual's page ([\w/-]+)(?:#([\w-]+))?")


def find_messages() -> Iterator[str]:
    for package in ("hourglass", "agent", "aggregator"):
        for file in (ROOT / package).rglob("*.py"):
            if "docs/" in (source := file.read_text("utf-8")) or "manual's" in source:
                nodes = list(ast.walk(ast.parse(source)))
                docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
                constants = (
                    node for node in nodes if isinstance(node, ast.Constant) and node not in docstrings
                )
                yield from (node.value for node in constants if isinstance(node.value, str))


def test_a_message_cites_no_path_and_only_pages_that_exist() -> None:
    messages = list(find_messages())
    assert [message for message in messages if PATH.search(message)] == []
    for page, anchor in {cited for message in messages for cited in PAGE.findall(message)}:
        headings = re.findall(r"^#+ (.*)", (ROOT / "docs" / f"{page}.md").read_text("utf-8"), re.MULTILINE)
        assert anchor in {
            "",
            *(re.sub(r"[^\w -]", "", each).lower().replace(" ", "-") for each in headings),
        }, page
