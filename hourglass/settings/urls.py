"""The rule for every setting, option and argument that holds a URL. No message quotes a URL, which may hold a key."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import urlsplit

from hourglass.settings.usage_errors import invalid_config_error

HOST = r"(?:(?:[\w-]+\.)+[a-z][\w-]+|[0-9]+(?:\.[0-9]+){3}|localhost|\[[0-9a-f:]+\]|[\w-]+(?=:[0-9]{2}))(?::[0-9]+)?"
START = re.compile(rf"(?:[a-z]+://)?(?:(?!{HOST}[\"',;|\s])[^/?#@]*@)?", re.IGNORECASE)
"""Matches the scheme and the credentials. A password may contain a separator."""
SECOND_URL = re.compile(
    r"://|^[^/?#]*[,;|\s]|[,;|\s][\"']?(?:(?:http|ws)s?:?)?/{0,2}"
    rf"(?:[\w.%-]+:[^,;|\s/@]*@|(?:[\w.%-]+@)?{HOST}[/?]|(?:[\w-]+\.){{2,}}[a-z]{{2}})",
    re.IGNORECASE,
)
"""Matches another scheme, a separator in the host, or a separator before credentials, a host's path or a subdomain."""
GATEWAY_TARGET = re.compile(
    rf"(?:^[^/?#,;|\s]*/|\?|[?&][^=&?]*=)(?:http|ws)s?://|[?&][^=&?]*=(?:[\w-]+\.)+[a-z]+(?:,{HOST})+(?=&|$)",
    re.IGNORECASE,
)
"""Matches what a gateway takes: a scheme that starts the path or a parameter's value, or a list of hosts."""


@dataclass(frozen=True, slots=True)
class UrlRule:
    """Accepts exactly one URL. If several were taken for one, the first server would receive the others' keys."""

    schemes: tuple[str, ...] = ("http", "https")
    """The allowed schemes. Without any, every text passes that is not several URLs."""
    expected: str = "an HTTP or HTTPS URL like http://127.0.0.1:9000"
    is_path: Callable[[str], object] = lambda _: False
    """Recognizes a local path that may stand for the URL."""
    if_several: str = "keep one"
    if_credentials: str = ""
    """The remedy for credentials or a query. Without a remedy, they are allowed."""

    def __call__(self, url: str) -> str:
        """Return the URL, as a validator of settings. Raises ValueError."""
        if self.is_path(url):
            return url
        if SECOND_URL.search(GATEWAY_TARGET.sub("?", START.sub("", url.strip(), 1))):
            remedy = f"{self.if_several}. If it is one URL, percent-encode the part that looks like another"
            raise ValueError(f"expected one URL, but found several: {remedy}")
        if self.schemes and not has_host(url, self.schemes):
            raise ValueError(f"expected {self.expected}")
        if self.if_credentials and ((parts := urlsplit(url)).username or parts.password or parts.query):
            raise ValueError(f"the URL must not contain credentials or a query: {self.if_credentials}")
        return url

    def require(self, url: str, name: str) -> str:
        """Return the URL of the option, argument or variable `name`. Raises ConfigError."""
        try:
            return self(url)
        except ValueError as error:
            raise invalid_config_error(f"{name}: {error}.") from None


INDEX_URL = UrlRule((), is_path=lambda text: "://" not in text)
"""A package index, or a folder of wheels."""


def has_host(url: str, schemes: tuple[str, ...]) -> bool:
    """Return True if `url` has one of these schemes, and a valid host and port."""
    try:
        parts = urlsplit(url)
        # IDNA encoding, which DNS lookups also apply, fails if a label is empty or too long.
        host = (parts.hostname or "").encode("idna")
        return parts.scheme in schemes and bool(host) and parts.port != 0
    except ValueError:
        return False
