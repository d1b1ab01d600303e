"""Settings for a secp256k1 key: an account that pays for transactions, or an operator's signing key."""

from pydantic import Field, field_validator, model_validator

from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel
from hourglass.settings.urls import UrlRule


class Web3SignerConfig(StrictModel):
    """An account whose key is held by a Web3Signer."""

    url: str
    """The http or https URL of the Web3Signer, without credentials."""
    address: ChecksummedAddress
    """The account's address. Every signature must recover to this address."""
    ca_file: FilePath | None = None
    """PEM file with the CA certificates for verifying the server. Default: the system's trusted certificates."""
    client_certificate_file: FilePath | None = None
    """PEM file with this node's client certificate, for servers that require mutual TLS."""
    client_key_file: FilePath | None = None
    """PEM file with the private key of the client certificate."""
    timeout_s: float = Field(default=5.0, gt=0)
    """Timeout for each request to the Web3Signer, in seconds."""

    @field_validator("url")
    @classmethod
    def _validate_url(cls, value: str) -> str:
        return UrlRule(if_credentials="use a client certificate instead")(value).rstrip("/")

    @model_validator(mode="after")
    def _validate_tls_files(self) -> Web3SignerConfig:
        if (self.client_certificate_file is None) != (self.client_key_file is None):
            raise ValueError("set both client_certificate_file and client_key_file, or neither")
        files = (self.ca_file, self.client_certificate_file)
        if not self.url.startswith("https:") and any(file is not None for file in files):
            raise ValueError(
                "certificate files are set, but the URL is not https; use certificates only with https"
            )
        return self


class KeyConfig(StrictModel):
    """A secp256k1 key: a file with 64 hexadecimal digits, an Ethereum keystore (version 3) with its password, or a
    Web3Signer."""

    file: FilePath | None = None
    """Path of a file that contains a private key as 64 hexadecimal digits, or an Ethereum keystore."""
    password_file: FilePath | None = None
    """Path of a file that contains the keystore's password."""
    password_env: str | None = None
    """Name of an environment variable that holds the password, as an alternative to `password_file`. Child processes do
    not inherit the variable.
    """
    web3signer: Web3SignerConfig | None = None

    @model_validator(mode="after")
    def _require_exactly_one_source(self) -> KeyConfig:
        if (self.file is None) == (self.web3signer is None):
            raise ValueError("use either file or web3signer")
        passwords = sum(source is not None for source in (self.password_file, self.password_env))
        if passwords and self.file is None:
            raise ValueError("use password_file and password_env only with a keystore file")
        if passwords > 1:
            raise ValueError("use either password_file or password_env")
        return self
