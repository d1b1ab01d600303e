"""An agent's settings for a key in a Cerberus server."""

from pydantic import Field, field_validator, model_validator

from hourglass.bls.curve import G1_BYTES, G2_BYTES
from hourglass.settings.types import FilePath, StrictModel

KEY_DATA_BYTES = G1_BYTES + G2_BYTES


class CerberusConfig(StrictModel):
    """A BN254 key in an EigenLayer Cerberus server."""

    address: str
    """host:port of the server's gRPC service."""
    public_key: str
    """The operator's registered public key, as 192 bytes in hexadecimal. `hourglass keys show` prints it, and
    `KeyRegistrar` stores it. Every signature from the server is verified against this key. Copy the key from the
    registration, not from the server.
    """
    api_key_file: FilePath | None = None
    """File with the API key that Cerberus issued for this key. It is sent in the `authorization` header."""
    password_file: FilePath | None = None
    """File with the key's password. Required if Cerberus stores keys in files."""
    ca_file: FilePath | None = None
    """PEM file of the CA that signed the server's certificate. Default: the system trust store."""
    plaintext: bool = False
    """Connect without TLS. Use only for a server on the same machine: the API key and password are sent unencrypted."""
    timeout_s: float = Field(default=5.0, gt=0)
    """Timeout of a signing request, in seconds."""

    @field_validator("public_key")
    @classmethod
    def _check_public_key(cls, value: str) -> str:
        try:
            data = bytes.fromhex(value.removeprefix("0x"))
        except ValueError as error:
            raise ValueError("the public key is not hexadecimal") from error
        if len(data) != KEY_DATA_BYTES:
            raise ValueError(f"the public key has {len(data)} bytes; expected {KEY_DATA_BYTES}")
        return value

    @model_validator(mode="after")
    def _check_single_transport(self) -> CerberusConfig:
        if self.plaintext and self.ca_file is not None:
            raise ValueError("set either plaintext or ca_file, not both")
        return self
