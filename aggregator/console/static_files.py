"""The static files that console pages load."""

from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from hashlib import sha256
from importlib.resources import files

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
