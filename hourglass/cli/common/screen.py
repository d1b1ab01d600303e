"""Rich's consoles: for coloured text, and for what is redrawn in place."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.console import Console, ConsoleOptions, RenderableType
from rich.errors import MarkupError
from rich.segment import Segment
from rich.text import Text

from hourglass.cli.common.output import ANY_WIDTH, harmless, has_width


class Screen(Console):
    """A console that escapes control characters in printed text. Its own colours still work."""

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterator[Segment]:
        """Render as Rich does, without control characters in texts."""
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(harmless(segment.text), segment.style)


# Text is text: what users write may look like Rich's markup. What is styled goes through `marked`.
out = Screen(width=None if has_width() else ANY_WIDTH, highlight=False, markup=False, emoji=False)
err = Screen(stderr=True, highlight=False, markup=False, emoji=False)


def note(text: str) -> None:
    """Print a message on standard error. The terminal wraps it, so that ids and commands can be copied."""
    err.print(text, soft_wrap=True)


def marked(text: str) -> Text:
    """Text with Rich's markup, in which users' text is escaped. A project's story may have mistakes in it: then it is
    shown as it is."""
    try:
        return Text.from_markup(text, emoji=False)
    except MarkupError:
        return Text(text)


@contextmanager
def screen(live: bool) -> Iterator[Callable[[RenderableType], None]]:
    """A function that draws: once, or repeatedly in place."""
    if not live or not out.is_terminal:
        yield out.print
        return
    from rich.live import Live

    with Live(console=out, auto_refresh=False, vertical_overflow="visible") as place:
        yield lambda what: place.update(what, refresh=True)
