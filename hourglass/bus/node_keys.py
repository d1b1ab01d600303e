"""NKEYs (Ed25519) with which nodes authenticate to the bus. This is the only module that imports `nkeys`.

The server stores the public key. A node authenticates by signing the server's random challenge, so the seed never
leaves the host.
"""

import base64
import binascii
import re
import secrets
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import nkeys

from hourglass.errors import ConfigError
from hourglass.secrets.files import read_plaintext_secret
from hourglass.secrets.known import KNOWN, Secret
from hourglass.settings.usage_errors import unusable_key_error

SEED_BYTES = 32
PUBLIC_BYTES = 35
"""Length of a decoded public key: one byte for the key type, 32 for the key and two for a checksum."""


CREDENTIALS = re.compile(
    r"-{3,}BEGIN NATS USER JWT-{3,}\s+(\w[\w-]*\.[\w-]+\.[\w-]+)\s+-{3,}END NATS USER JWT-{3,}"
    r".*?-{3,}BEGIN USER NKEY SEED-{3,}\s+(\w+)\s+-{3,}END USER NKEY SEED-{3,}",
    re.DOTALL,
)
"""Matches the JWT and seed in a `.creds` file written by `nsc`."""


class Seed(str):
    """An NKEY seed whose `repr` is redacted, so that it does not appear in tracebacks."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "Seed(…)"


def new_seed() -> str:
    """Generate a user seed in the standard NATS encoding."""
    seed: bytes = nkeys.encode_seed(secrets.token_bytes(SEED_BYTES), nkeys.PREFIX_BYTE_USER)
    return seed.decode("ascii")


def read_seed(seed_file: Path) -> Seed:
    """Read and validate the seed in a file. Raises ConfigError(KEY_UNUSABLE)."""
    public_key(seed_file)
    return Seed(read_plaintext_secret(seed_file))


def public_key(seed_file: Path) -> str:
    """Return the public key for a seed file. Raises ConfigError(KEY_UNUSABLE), which never includes the seed."""
    seed = read_plaintext_secret(seed_file)
    try:
        public: bytes = nkeys.from_seed(seed.encode("ascii")).public_key
        return check_public_key(public.decode("ascii"))
    except nkeys.NkeysError, ValueError:
        # No `from error`: the cause may contain the seed.
        detail = f"{seed_file} does not contain a user's NKEY seed: 58 letters and digits that start with SU."
        raise unusable_key_error(detail) from None


@dataclass(slots=True)
class Credentials:
    """Credentials from a `.creds` file that external tools may renew.

    The file is reread on each connection. While it is incomplete, the last valid credentials are used. nats-py's own
    parser would loop forever on an incomplete file.
    """

    file: Path
    jwt: str
    seed: Seed

    @classmethod
    def read(cls, file: Path) -> Credentials:
        """Parse a `.creds` file. Raises ConfigError(KEY_UNUSABLE), which never includes the file's contents."""
        credentials = CREDENTIALS.search(read_plaintext_secret(file))
        try:
            if credentials is None:
                raise ValueError
            nkeys.from_seed(credentials[2].encode("ascii"))
        except nkeys.NkeysError, ValueError:
            # No `from error`: the cause may contain the seed.
            detail = f"{file} is not a complete .creds file: it needs a NATS user's JWT and NKEY seed. Create it again."
            raise unusable_key_error(detail) from None
        # Register both values for redaction: they stay in use while a renewal leaves the file incomplete.
        KNOWN.register(f"the credentials in {file}", [Secret(credentials[1]), Secret(credentials[2])])
        return cls(file, credentials[1], Seed(credentials[2]))

    def renew(self) -> None:
        """Read the file again, and use it if it is complete."""
        with suppress(ConfigError):
            latest = Credentials.read(self.file)
            self.jwt = latest.jwt
            self.seed = latest.seed


def check_public_key(text: str) -> str:
    """Return `text` if it is a public user NKEY, otherwise raise ValueError.

    An invalid key would make the server reject its whole configuration. The error omits the text, which may be a seed
    passed by mistake.
    """
    try:
        raw = base64.b32decode(text)
    except binascii.Error:
        raise ValueError("not a public NKEY: expected 56 letters and digits that start with U") from None
    checksum = int.from_bytes(raw[-2:], "little")
    if (
        len(raw) != PUBLIC_BYTES
        or raw[0] != nkeys.PREFIX_BYTE_USER
        or binascii.crc_hqx(raw[:-2], 0) != checksum
    ):
        raise ValueError("not a user's public NKEY: it is mistyped, or another kind of key")
    return text
