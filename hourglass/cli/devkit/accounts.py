"""Opens the keystores of DevKit's context, and its accounts, which send transactions before a state machine exists."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Literal

from pydantic import SecretStr

from hourglass.bls.signatures import SecretKey, default_backend
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.sending import create_script_payer
from hourglass.cli.devkit.context import DevkitChain, DevkitOperator
from hourglass.keystores.bn254 import read_keystore
from hourglass.keystores.ethereum import read_ethereum_keystore
from hourglass.operations.payer import Payer
from hourglass.secrets.files import read_key_file
from hourglass.secrets.slow_keystores import warn_if_slow
from hourglass.settings.hex_text import try_decode_word
from hourglass.settings.usage_errors import invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, ChainId


@asynccontextmanager
async def open_context_payer(
    devkit_chain: DevkitChain, key: SecretStr, key_name: str
) -> AsyncIterator[Payer]:
    """Connect an account to a chain's RPC endpoint. `key_name` is the key's name in the context, for error messages.

    The payer cannot call the state machine, because it does not have that contract's address. Raises
    ConfigError(KEY_UNUSABLE) for an invalid key, ConfigError(INVALID_CONFIG) if the endpoint serves another chain, or
    ChainError.
    """
    from hourglass.chain.endpoints.http import open_rpc

    secret = parse_private_key(key, key_name)
    async with open_rpc(devkit_chain.rpc_url) as opened:
        rpc = MonotonicReads(opened, retries_outages=True)
        chain_id = int(await rpc.request("eth_chainId"), 16)
        if chain_id != devkit_chain.chain_id:
            raise invalid_config_error(
                f"The endpoint serves chain {chain_id}, but the context says {devkit_chain.chain_id}."
            )
        chain = EvmChain(rpc, ChainId(chain_id), ZERO_ADDRESS, load_contract("WorkflowStateMachine"))
        yield create_script_payer(Account(address_of(secret), secret), chain)


def parse_private_key(key: SecretStr, key_name: str) -> bytes:
    """Decode a 32-byte private key from hex. Raises ConfigError(KEY_UNUSABLE), which never includes the key."""
    if (secret := try_decode_word(key.get_secret_value())) is None:
        raise unusable_key_error(f"The context's {key_name} is not 64 hexadecimal digits.")
    return secret


def find_keystore(
    operator: DevkitOperator, operator_set: int, kind: Literal["bls", "ecdsa"]
) -> tuple[Path, str]:
    """Return the keystore path and password of an operator's key for an operator set.

    Raises ConfigError(KEY_UNUSABLE) if the context lists no such keystore.
    """
    owner = f"of operator {operator.address} for operator set {operator_set}"
    keystore = next((entry for entry in operator.keystores if entry.operatorSet == operator_set), None)
    if keystore is None:
        raise unusable_key_error(f"The context has no keystores {owner}.")
    path = keystore.bls_keystore_path if kind == "bls" else keystore.ecdsa_keystore_path
    if path is None:
        raise unusable_key_error(f"The context has no {kind}_keystore_path {owner}.")
    password = keystore.bls_keystore_password if kind == "bls" else keystore.ecdsa_keystore_password
    return path, password.get_secret_value()


def decrypt_bls_key(operator: DevkitOperator, operator_set: int) -> SecretKey:
    """Decrypt an operator's BLS key for an operator set.

    Raises ConfigError(KEY_UNUSABLE) if the keystore is missing, the password is wrong, or the key is of another type.
    """
    path, password = find_keystore(operator, operator_set, "bls")
    with warn_if_slow(path):
        return read_keystore(read_key_file(path), password, default_backend())


def decrypt_ecdsa_key(operator: DevkitOperator, operator_set: int) -> bytes:
    """Decrypt an operator's ECDSA key for an operator set. Raises ConfigError(KEY_UNUSABLE) on failure."""
    path, password = find_keystore(operator, operator_set, "ecdsa")
    with warn_if_slow(path):
        return read_ethereum_keystore(read_key_file(path), password)
