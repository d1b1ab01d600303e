"""MkDocs hooks for the manual."""


def on_page_markdown(markdown: str, **_context: object) -> str:
    """Remove the marker that tells the tests not to run an example. MkDocs would not recognize such a code fence."""
    return markdown.replace("```python compile-only\n", "```python\n")
