"""Recognizes files that probably hold a key. Bundles are public, so the build refuses them."""

import re

from hourglass.releases.patterns import Patterns

KEY_FILES = (
    *(".env", ".env.*", "*.env", ".envrc", ".netrc", ".pypirc"),
    *(
        "*.key",
        "*.keystore",
        "*.keystore.json",
        "utc--*",
        "*.p12",
        "*.pfx",
        "*.jks",
        "*.creds",
        "*.nk",
        "*.seed",
    ),
    *("*.password", "password", "password.txt", "*.token", "*.secret", "id_rsa", "id_ecdsa", "id_ed25519"),
)
"""The usual names of files with credentials, in lower case."""

_CONTENTS = {
    "a PEM private key": rb"-----BEGIN [A-Z ]{0,30}PRIVATE KEY[A-Z ]{0,10}-----(\s|\\n){1,20}[A-Za-z0-9+/]{4}",
    "a raw private key": rb"\A\s*+((0x)?[0-9a-fA-F]{64}|[0-9]{70,78})\s*+\Z",
    "a NATS seed": rb"\bS[UAO][A-Z2-7]{56}\b",
    "a private key in an assignment": (
        rb"(?i)(priv(ate)?|secret|signing)[_-]?key[\"']?(: ?\w{1,10})? {0,4}[:=] {0,4}[\"']?(0x)?[0-9a-f]{64}\b"
    ),
}
_KEYSTORE = (rb'(?i)"crypto"\s{0,9}:\s{0,99}\{', rb'"kdf"\s{0,9}:', rb'"cipher"\s{0,9}:')


_KEY_FILES = Patterns(KEY_FILES)


def key_in(path: str, content: bytes) -> str | None:
    """Describe the kind of key that the file appears to hold, or return None. This is a heuristic."""
    if _KEY_FILES.matches(path.lower(), is_folder=False):
        return "a credentials file"
    if content.startswith((b"\xff\xfe", b"\xfe\xff")):  # as PowerShell's `>` writes files
        content = content.decode("utf-16", "replace").encode()
    content = content.removeprefix(b"\xef\xbb\xbf")
    if all(re.search(field, content) for field in _KEYSTORE):
        return "a keystore"
    return next((kind for kind, pattern in _CONTENTS.items() if re.search(pattern, content)), None)
