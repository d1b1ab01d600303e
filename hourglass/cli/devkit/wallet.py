"""Sends transactions from one account of DevKit's context, before a state machine is deployed."""

import secrets
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass

from pydantic import SecretStr

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import Account, CallContract, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.lag import is_development_node
from hourglass.chain.endpoints.monotonic_reads import MonotonicReads
from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.context import DevkitChain
from hourglass.settings.hex_text import try_decode_hex
from hourglass.settings.usage_errors import invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, ChainId


@dataclass(frozen=True, slots=True)
class Wallet:
    """An account that sends transactions sequentially."""

    chain: EvmChain
    """The chain connection. It cannot call the state machine, because it does not have that contract's address."""
    sender: TransactionSender

    @classmethod
    @asynccontextmanager
    async def open(cls, devkit_chain: DevkitChain, key: SecretStr, key_name: str) -> AsyncIterator["Wallet"]:
        """Connect to the chain's RPC endpoint. `key_name` is the key's name in the context, for error messages.

        Raises ConfigError(KEY_UNUSABLE) for an invalid key, ConfigError(INVALID_CONFIG) if the endpoint serves another
        chain, or ChainError.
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
            yield cls(chain, TransactionSender(chain, Account(address_of(secret), secret)))

    @property
    def address(self) -> Address:
        """The account's address."""
        return self.sender.account.address

    async def deploy(self, contract: str, *arguments: object) -> Address:
        """Deploy a new contract, and return its address. Raises ConfigError, ChainError."""
        print_note(f"On chain {self.chain.chain_id}: deploying {contract}")
        # Use a random salt, so that an earlier deployment of the same code, with its old state, is not reused.
        code, salt = load_contract(contract).encode_creation_code(*arguments), secrets.token_bytes(WORD_BYTES)
        await deploy_if_missing(self.chain, self.sender, code, salt)
        address = compute_create2_address(code, salt)
        print_note(f"{contract} at {address}")
        return address

    async def call(self, contract: str, to: Address, function: str, *arguments: object) -> Receipt:
        """Send a transaction that calls a contract function, and return the receipt. Raises ChainError."""
        print_note(f"On chain {self.chain.chain_id}, {to}: {function}")
        return await self.sender.send(
            CallContract(to, load_contract(contract).encode_call(function, *arguments))
        )


def parse_private_key(key: SecretStr, key_name: str) -> bytes:
    """Decode a 32-byte private key from hex. Raises ConfigError(KEY_UNUSABLE), which never includes the key."""
    secret = try_decode_hex(key.get_secret_value())
    if secret is None or len(secret) != WORD_BYTES:
        raise unusable_key_error(f"The context's {key_name} is not 64 hexadecimal digits.")
    return secret


ANVIL_ACCOUNTS = frozenset(
    map(
        Address.parse,
        (
            "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266",
            "0x70997970C51812dc3A010C7d01b50e0d17dc79C8",
            "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC",
            "0x90F79bf6EB2c4f870365E785982E1f101E93b906",
            "0x15d34AAf54267DB7D7c367839AAf71A00a2C6A65",
            "0x9965507D1a55bcC2695C58ba16FB37d819B0A4dc",
            "0x976EA74026E726554dB657fA54763abd0C3a0aa9",
            "0x14dC79964da2C08b23698B3D3cc7Ca32193d9955",
            "0x23618e81E3f5cdF7f54C3d65f7FBc0aBf5B21E8f",
            "0xa0Ee7A142d267C1f36714E4a8F75612F20a79720",
        ),
    )
)
"""The addresses of anvil's ten default accounts, whose private keys are publicly known."""


async def reject_anvil_accounts(rpc: RpcConnection, accounts: Mapping[str, Address]) -> None:
    """Reject accounts whose private keys are publicly known, except on a development chain.

    Anyone could take over the funds and roles of such an account. `accounts` maps setting names to addresses. Raises
    ConfigError(INVALID_CONFIG) or ChainError.
    """
    known = {setting: account for setting, account in accounts.items() if account in ANVIL_ACCOUNTS}
    if not known or await is_development_node(rpc):
        return
    listing = ", ".join(f"{setting} ({account})" for setting, account in known.items())
    raise invalid_config_error(
        f"These accounts have publicly known keys: {listing}. Use your own accounts on this chain."
    )
