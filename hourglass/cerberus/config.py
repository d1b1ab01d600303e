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
    """The registered public key: 192 bytes of key data in hexadecimal, as `hourglass keys show` and KeyRegistrar have
    them. Take it from the registration, not from the server: every signature is checked against it."""
    api_key_file: FilePath | None = None
    """The API key that Cerberus issued with this key, sent as `authorization`."""
    password_file: FilePath | None = None
    """The key's password, where Cerberus stores keys in files."""
    ca_file: FilePath | None = None
    """PEM certificates of the server's authority. Default: those that this machine trusts."""
    plaintext: bool = False
    """Connect without TLS, only to a server on this machine: API key and password are readable on the wire."""
    timeout_s: float = Field(default=5.0, gt=0)
    """The time limit of one signature."""

    @field_validator("public_key")
    @classmethod
    def _has_both_groups(cls, value: str) -> str:
        try:
            data = bytes.fromhex(value.removeprefix("0x"))
        except ValueError as error:
            raise ValueError("it is not hexadecimal") from error
        if len(data) != KEY_DATA_BYTES:
            raise ValueError(f"it has {len(data)} bytes instead of the {KEY_DATA_BYTES} of key data")
        return value

    @model_validator(mode="after")
    def _means_one_transport(self) -> "CerberusConfig":
        if self.plaintext and self.ca_file is not None:
            raise ValueError("use either plaintext or ca_file")
        return self
