"""Where an account's key is: in a file, read once, or with a Web3Signer that never lets it go."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import Account, SigningAccount
from hourglass.chain.transactions.account_config import KeyConfig, Web3SignerConfig
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.files import read_password, read_sealed, remember_key, text_in
from hourglass.secrets.slow_keystores import opening
from hourglass.workflow.identifiers import WORD_BYTES

if TYPE_CHECKING:
    from hourglass.chain.transactions.web3signer import Web3SignerAccount


def load_account(config: KeyConfig) -> SigningAccount:
    """The account. Raises ConfigError(KEY_UNUSABLE), naming the file and never its content; a Web3Signer is not asked
    yet."""
    if config.web3signer is not None:
        return _remote(config.web3signer)
    if config.file is None:
        raise ConfigError(Reason.KEY_UNUSABLE, "The settings of a key name no file.")
    secret = _secret(config.file, partial(read_password, config.password_file, config.password_env))
    remember_key(config.file, secret)
    try:
        return Account(address_of(secret), secret)
    except ValueError as error:
        raise ConfigError(
            Reason.KEY_UNUSABLE, f"{config.file}: no key of secp256k1 has this value."
        ) from error


async def open_account(config: KeyConfig) -> SigningAccount:
    """The account of a node, which had better not start without it: a Web3Signer proves that it signs.

    Raises as `load_account`, and SignerError.
    """
    if config.web3signer is None:
        # A keystore may take a minute, by its own parameters.
        return await asyncio.to_thread(load_account, config)
    account = _remote(config.web3signer)
    await account.prove()
    return account


def _remote(config: Web3SignerConfig) -> "Web3SignerAccount":
    # An HTTP client, which commands with a key in a file do without.
    from hourglass.chain.transactions.web3signer import Web3SignerAccount

    return Web3SignerAccount.from_config(config)


def _secret(file: Path, password: Callable[[], str]) -> bytes:
    # Ciphers, which commands that only read do without.
    from hourglass.keystores.ethereum import read_ethereum_keystore

    text = text_in(file, read_sealed(file))
    if not text.startswith("{"):
        return _bare(file, text)
    sealed, opened = text.encode("utf-8"), password()
    try:
        with opening(file):
            return read_ethereum_keystore(sealed, opened)
    except ConfigError as error:
        raise ConfigError(error.reason, f"{file}: {error.detail}") from error


def _bare(file: Path, text: str) -> bytes:
    from hourglass.keystores.ethereum import secret_in

    try:
        return secret_in(text)
    except (ValueError, OverflowError):
        # Without the cause: it holds the text.
        raise ConfigError(
            Reason.KEY_UNUSABLE, f"{file} holds neither a keystore nor {2 * WORD_BYTES} hexadecimal digits."
        ) from None
