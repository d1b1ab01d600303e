"""Loads a signing account from a key file, or connects it to a Web3Signer that holds the key."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from hourglass.certificate.ecdsa import EcdsaSigner, address_of, sign_digest
from hourglass.chain.transactions.account_config import KeyConfig, Web3SignerConfig
from hourglass.errors import ConfigError
from hourglass.secrets.files import decode_secret_text, read_key_file, read_password, register_secret_key
from hourglass.secrets.slow_keystores import warn_if_slow
from hourglass.settings.usage_errors import unusable_key_error
from hourglass.workflow.identifiers import WORD_BYTES, Address, Digest

if TYPE_CHECKING:
    from hourglass.chain.transactions.plan import UnsignedTx
    from hourglass.chain.transactions.web3signer import Web3SignerAccount


class SigningAccount(EcdsaSigner, Protocol):
    """A secp256k1 account that pays for transactions and signs digests, wherever its key is kept."""

    async def sign_transaction(self, transaction: UnsignedTx) -> bytes:
        """Return the signed raw transaction for `eth_sendRawTransaction`. Raises SignerError if signing fails."""
        ...


@dataclass(frozen=True, slots=True)
class Account:
    """A `SigningAccount` whose private key is held in memory. The key is omitted from `repr` and logs."""

    address: Address
    secret: bytes

    def sign(self, digest: Digest) -> bytes:
        """Sign a digest locally and return the 65-byte signature."""
        return sign_digest(self.secret, digest)

    async def sign_transaction(self, transaction: UnsignedTx) -> bytes:
        """Sign a transaction locally and return the raw transaction."""
        from hourglass.chain.transactions.encoding import signed_transaction

        return signed_transaction(transaction, self.secret)

    def __repr__(self) -> str:
        return f"Account({self.address})"


def load_account(config: KeyConfig) -> SigningAccount:
    """Load the configured account, without contacting a Web3Signer.

    Raises ConfigError(KEY_UNUSABLE) if the key cannot be loaded. The error names the file but never its contents.
    """
    if config.web3signer is not None:
        return _web3signer_account(config.web3signer)
    if config.file is None:
        raise unusable_key_error("The key settings specify no file. Set `file` or `web3signer`.")
    secret = _read_private_key(config.file, partial(read_password, config.password_file, config.password_env))
    register_secret_key(config.file, secret)
    try:
        return Account(address_of(secret), secret)
    except ValueError as error:
        raise unusable_key_error(f"{config.file}: the value is not a valid secp256k1 private key.") from error


async def open_account(config: KeyConfig) -> SigningAccount:
    """Load a node's account at startup. With a Web3Signer, request a test signature so that a node fails early.

    Raises the same errors as `load_account`, and SignerError.
    """
    if config.web3signer is None:
        # Use a thread, because decrypting a keystore can take a minute, depending on its KDF parameters.
        return await asyncio.to_thread(load_account, config)
    account = _web3signer_account(config.web3signer)
    await account.check_signer()
    return account


def _web3signer_account(config: Web3SignerConfig) -> Web3SignerAccount:
    # Imported lazily, because commands that use a key file do not need an HTTP client.
    from hourglass.chain.transactions.web3signer import Web3SignerAccount

    return Web3SignerAccount.from_config(config)


def _read_private_key(file: Path, password: Callable[[], str]) -> bytes:
    # Imported lazily, because read-only commands do not need the ciphers.
    from hourglass.keystores.ethereum import read_ethereum_keystore

    text = decode_secret_text(file, read_key_file(file))
    if not text.startswith("{"):
        return _parse_hex_key(file, text)
    keystore = text.encode("utf-8")
    passphrase = password()
    try:
        with warn_if_slow(file):
            return read_ethereum_keystore(keystore, passphrase)
    except ConfigError as error:
        raise ConfigError(error.reason, f"{file}: {error.detail}") from error


def _parse_hex_key(file: Path, text: str) -> bytes:
    from hourglass.keystores.ethereum import parse_secret

    try:
        return parse_secret(text)
    except ValueError, OverflowError:
        # The exception is not chained, because the cause contains the key text.
        raise unusable_key_error(
            f"{file} holds neither a keystore nor {2 * WORD_BYTES} hexadecimal digits."
        ) from None
