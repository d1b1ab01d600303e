"""Removes secrets from everything that leaves a process: logs, refusals, API responses, traces and alerts.

`redact` removes the values in `hourglass.secrets.known`. Text for other parties also passes through the patterns of
`redact_for_publication`, because a handler may have secrets that the node does not know, such as a session token. The
patterns err on the side of removing too much. Outside URLs, 0x-prefixed hexadecimal values are kept, since they are
addresses and hashes.
"""

import json
import re
from collections.abc import Iterable

from hourglass.common.bounded_json import parse_json
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.known import KNOWN, KnownSecrets, SearchBudget

REDACTED = "…"
LOOKAHEAD = 16 * 1024
"""Number of characters past a cut that are searched for secrets when a text is truncated. This finds a secret that
spans the cut. Longer secrets are also registered line by line.
"""
KEPT_AT_EACH_END = 2_048
"""Characters kept at each end when a very long text is shortened for other parties."""
JSON_STRING = re.compile(r'("[^"\\]*(?:\\.[^"\\]*)*")(:?)')

# Third parties choose some of these texts, so every pattern must take linear time.
URL = re.compile(r"([A-Za-z][A-Za-z0-9+.-]{0,31})://([^\s'\"<>]*)")
QUERY = re.compile(r"\?[\w.%\[\]-]+=[^\s'\"<>]*")
"""Matches the query string of a URL or of a bare path, as found in urllib3's error messages."""
PORT = re.compile(r"(?::\d*)?")
HOST = re.compile(r"[\w.-]+|\[[\da-fA-F:.]+\]")
PLAIN_SEGMENT = re.compile(r"[a-z_.-]+|.{0,15}", re.DOTALL)
"""Matches a harmless URL path segment. Other segments may be API keys, as in RPC and webhook URLs."""
AUTHORIZATION = re.compile(
    r"\b(bearer\s+|(?:basic|token|digest|apikey)\s+(?=\S*(?:[0-9=]|(?-i:[a-z][A-Z]))))[^\s'\",;]+",
    re.IGNORECASE,
)
NAMED_CREDENTIAL = re.compile(
    r"""((?:(?:api|access|secret|private|auth|signing|client|session|subscription)[_-]?key(?:[_-]?id)?
    |(?:token|secret|password|passwd|passphrase|pwd|credentials?|authorization|cookie|signature|mnemonic)
    |\b(?:key|sig|auth|pass)(?==))
    ["']?\s*[:=]\s*)
    (?:(?:bearer|basic|token|digest)\s+)?
    (?:b?"[^"]*"?|b?'[^']*'?|[^\s,;&'")}\]]+)""",
    re.IGNORECASE | re.VERBOSE,
)
"""Matches named credentials such as `api_key=…`, `"password": "…"` and `Authorization: Bearer …`."""
TOKEN = re.compile(r"(?<![\w-])(?!0x[0-9a-fA-F]+\b)(?=[\w-]*[A-Za-z])(?=(?:[\w-]*?\d){2})[\w-]{20,}")
"""Matches likely tokens: at least 20 characters that include letters and two or more digits."""


class ConfinedText(str):
    """Text from sandboxed code. The secrets that this code could know have already been removed.

    `redact_for_publication` does not search this text for the node's other secrets. Otherwise the code could print a
    guess and see whether it is redacted.
    """

    __slots__ = ()


def redact(text: str, known: KnownSecrets = KNOWN) -> str:
    """Replace each known secret in the text with an ellipsis."""
    spans = known.find_secret_spans(text)
    return _replace_spans(text, spans) if spans else text


def truncate(text: str, limit: int, known: KnownSecrets = KNOWN) -> str:
    """Return the redacted first `limit` characters. Use it instead of a slice, which could leave half of a secret."""
    return redact(split_outside_secrets(text, limit, known)[0], known)


async def shorten_untrusted(text: str, limit: int, known: KnownSecrets, budget: SearchBudget) -> str:
    """Cut a text that exceeds `limit`, without blocking the event loop. It then ends before its first secret."""
    if len(text) <= limit:
        return text
    start = await budget.run(known.first_secret_start(text[: limit + LOOKAHEAD]))
    return text[:limit] if start is None or start >= limit else text[:start] + REDACTED


def split_outside_secrets(text: str, at: int, known: KnownSecrets = KNOWN) -> tuple[str, str]:
    """Split the text at the given index. If the index is inside a secret, split after that secret instead."""
    at = next((end for start, end in known.find_secret_spans(text[: at + LOOKAHEAD]) if start < at < end), at)
    return text[:at], text[at:]


def redact_json(document: str) -> str:
    """Redact the string values of a serialized JSON document. Its keys and numbers stay, so that it still parses."""
    if not KNOWN.find_secret_spans(document):
        return document
    return JSON_STRING.sub(
        lambda string: string[0] if string[2] else json.dumps(redact(parse_json(string[1]))), document
    )


def require_no_secret(result: bytes, inputs: Iterable[bytes] = (), known: KnownSecrets = KNOWN) -> bytes:
    """Return the result of a handler or reducer, given its public inputs.

    Raises:
        HandlerError: SECRET_IN_RESULT, if the result contains a known secret that the inputs do not.
    """
    source = known.find_leaked_secret_source(result, inputs)
    if source is not None:
        raise HandlerError(Reason.SECRET_IN_RESULT, f"The secret comes from `{source}`.")
    return result


async def check_result(result: bytes, inputs: Iterable[bytes], known: KnownSecrets) -> bytes:
    """Apply `require_no_secret`. A creator's long result is first searched in steps, within the creator's budget."""
    if known.budget is not None and len(result) > KEPT_AT_EACH_END:
        steps = known.first_secret_start(result.decode("latin-1"))
        if await known.budget.run(steps) is None:
            return result
    return require_no_secret(result, inputs, known)


def _replace_spans(text: str, spans: list[tuple[int, int]]) -> str:
    kept = []
    position = 0
    for start, end in spans:
        kept.append(text[position:start])
        position = end
    return REDACTED.join([*kept, text[position:]])


def redact_for_publication(text: str) -> str:
    """Redact a text for other parties: known secrets, URLs' queries and credentials, and whatever looks like a key."""
    if not isinstance(text, ConfinedText):
        text = redact(text)
    if len(text) > 2 * KEPT_AT_EACH_END:
        # Drop the word at the cut: it could be the tail of a URL, which no pattern would recognize.
        _partial, _, end = text[-KEPT_AT_EACH_END:].partition(" ")
        text = f"{text[:KEPT_AT_EACH_END]} {REDACTED} {end}"
    text = URL.sub(_redact_url, text)
    text = QUERY.sub(f"?{REDACTED}", text)
    text = NAMED_CREDENTIAL.sub(rf"\1{REDACTED}", text)
    text = AUTHORIZATION.sub(rf"\1{REDACTED}", text)
    return TOKEN.sub(REDACTED, text)


def _redact_url(url: re.Match[str]) -> str:
    scheme, rest = url.groups()
    authority, path = _split_authority(rest)
    credentials, at, host = authority.rpartition("@")
    if at and not _is_host(host):
        return f"{scheme}://{REDACTED}"
    if not at and not _is_host(authority):
        # The URL is truncated inside its credentials, or the credentials contain an unencoded slash.
        host = rest.rpartition("@")[2].partition("/")[0] if "@" in rest else ""
        return f"{scheme}://{REDACTED}@{host}" if _is_host(host) and host else f"{scheme}://{REDACTED}"
    path, query, _ = path.partition("?")
    path, fragment, _ = path.partition("#")
    segments = (segment if PLAIN_SEGMENT.fullmatch(segment) else REDACTED for segment in path.split("/"))
    shown = f"{REDACTED}@{host}" if credentials else host
    suffix = (f"?{REDACTED}" if query else "") + (f"#{REDACTED}" if fragment else "")
    return f"{scheme}://{shown}{'/'.join(segments)}{suffix}"


def _split_authority(rest: str) -> tuple[str, str]:
    """Split a URL without its scheme into the authority and the remainder."""
    end = next((index for index, character in enumerate(rest) if character in "/?#"), len(rest))
    return rest[:end], rest[end:]


def _is_host(text: str) -> bool:
    host = HOST.match(text)
    # Allow trailing punctuation from the surrounding message, as in `…example.com:` or `…example.com),`.
    return host is not None and PORT.fullmatch(text[host.end() :].rstrip(").,;:]}")) is not None
