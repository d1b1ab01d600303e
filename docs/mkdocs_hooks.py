"""MkDocs hooks for the manual."""

from pathlib import Path

from mkdocs.structure.pages import Page

DOCS = Path(__file__).parent
INTERNALS = "architecture.md", "contracts.md", "protocol.md", "test*.md", "decisions/*.md"
UNSEARCHED = {page.resolve() for pattern in (*INTERNALS, "archive/**/*.md") for page in DOCS.glob(pattern)}


def on_page_markdown(markdown: str, page: Page, **_context: object) -> str:
    """Keep internals and the archive out of the search, and remove the marker that tells tests not to run an example.

    MkDocs would not recognize a code fence with that marker.
    """
    if Path(page.file.abs_src_path or "").resolve() in UNSEARCHED:
        page.meta["search"] = {"exclude": True}
    return markdown.replace("```python compile-only\n", "```python\n")
