"""How the console turns text of others into HTML."""

from aggregator.console.rendering import render_page


def test_text_from_outside_is_escaped() -> None:
    page = render_page("login.html", to='"><script>alert(1)</script>', wrong=False)
    assert "<script>alert" not in page
    assert "&lt;script&gt;alert(1)&lt;/script&gt;" in page
