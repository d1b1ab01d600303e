"""Renders pages as HTML, and loads their static files. Jinja escapes every value, without exceptions."""

from base64 import b64encode
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from hashlib import sha256
from importlib.resources import files
from pathlib import Path
from typing import TYPE_CHECKING, Any
from unicodedata import category

from markupsafe import Markup

from aggregator.console.formats import format_percent, format_seconds, shorten_hex
from hourglass.certificate.slots import format_round
from hourglass.common.timestamps import MAX_TIMESTAMP
from hourglass.secrets.redaction import redact
from hourglass.workflow.review.drawing.diagram import format_duration

if TYPE_CHECKING:
    from jinja2 import Environment, Template

FRAGMENTS_PER_CHUNK = 200
"""Number of pieces of template output that are rendered together as one chunk."""
INVISIBLE = ("Cc", "Cf")
"""The Unicode categories of control and format characters."""
ASSET_CONTENT_TYPES = {
    "console.css": "text/css",
    "console.js": "text/javascript",
    "theme.js": "text/javascript",
    "icon.svg": "image/svg+xml",
}
"""The content type of every static asset, by file name."""


@dataclass(frozen=True, slots=True)
class Asset:
    """A static file that console pages load."""

    content: bytes
    content_type: str

    @property
    def version(self) -> str:
        """A content hash for cache busting, which lets browsers cache the asset indefinitely."""
        return sha256(self.content).hexdigest()[:12]

    @property
    def source(self) -> str:
        """The asset's hash in Content-Security-Policy format. Browsers need the hash to accept an inlined asset."""
        return f"'sha256-{b64encode(sha256(self.content).digest()).decode()}'"


@cache
def assets() -> Mapping[str, Asset]:
    """Return the static assets by file name."""
    folder = files(__package__) / "assets"
    return {name: Asset((folder / name).read_bytes(), kind) for name, kind in ASSET_CONTENT_TYPES.items()}


def render_page(template: str | Path, **values: Any) -> str:
    """Render a template to a string, linking to the assets that the console serves."""
    return "".join(render_chunks(template, **values))


def render_chunks(template: str | Path, standalone: bool = False, **values: Any) -> Iterator[str]:
    """Render a template lazily, one chunk at a time.

    If `standalone` is True, the assets are embedded in the page, and the page may not load other resources.
    """
    inline = {name: Markup(asset.content.decode()) for name, asset in assets().items()} if standalone else {}
    page = load_template(template)
    stream = page.stream(assets=assets(), inline=inline, standalone=standalone, **values)
    stream.enable_buffering(FRAGMENTS_PER_CHUNK)
    return stream


def precompile_templates(extra: Iterable[Path] = ()) -> None:
    """Compile the console's templates and `extra` in advance, so that no request compiles them on the event loop."""
    for name in _jinja_environment().list_templates():
        load_template(name)
    for path in extra:
        load_template(path)


@cache
def load_template(template: str | Path) -> Template:
    """Load one of the console's templates by name, or an extension's by path."""
    if isinstance(template, str):
        return _jinja_environment().get_template(template)
    return _jinja_environment().from_string(template.read_text("utf-8"))


def _replace_invisible(value: Any) -> Any:
    """Replace invisible characters in the text.

    Some of these characters reverse the direction of text, and could make one name look like another.
    """
    if type(value) is not str or value.isprintable():
        return value
    return "".join(
        "\N{REPLACEMENT CHARACTER}"
        if category(character) in INVISIBLE and character not in "\t\n"
        else character
        for character in value
    )


@cache
def _jinja_environment() -> Environment:
    from jinja2 import Environment, PackageLoader, StrictUndefined

    environment = Environment(
        loader=PackageLoader(__package__),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
        finalize=lambda value: _replace_invisible(redact(value) if type(value) is str else value),
    )
    environment.filters |= {
        "percent": format_percent,
        "short": shorten_hex,
        "hex": lambda data: "0x" + data.hex(),
        "seconds": format_seconds,
        "round_name": format_round,
        "duration": format_duration,
        "place": lambda part: f"{100 * part:.2f}%",
        "clock": lambda time: f"{datetime.fromtimestamp(min(time, MAX_TIMESTAMP), UTC):%H:%M:%S}",
        "day": lambda time: f"{datetime.fromtimestamp(min(time, MAX_TIMESTAMP), UTC):%Y-%m-%d}",
        "iso": lambda time: datetime.fromtimestamp(min(time, MAX_TIMESTAMP), UTC).isoformat(),
    }
    return environment
