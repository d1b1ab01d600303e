"""Opens the accounts of DevKit's context, which send transactions before a state machine is deployed."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from pydantic import SecretStr

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import Account
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.cli.common.sending import create_script_payer
from hourglass.cli.devkit.context import DevkitChain
from hourglass.operations.payer import Payer
from hourglass.settings.hex_text import try_decode_hex
from hourglass.settings.usage_errors import invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, ChainId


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
    secret = try_decode_hex(key.get_secret_value())
    if secret is None or len(secret) != WORD_BYTES:
        raise unusable_key_error(f"The context's {key_name} is not 64 hexadecimal digits.")
    return secret
