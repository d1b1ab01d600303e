"""Sends a command's transactions, and prints each transaction before sending it.

If the command later fails, the user is shown which transactions were already mined. With `--safe`, the account is a
`SafeAccount`, and the same functions add the calls to the Safe's batch instead (see `hourglass.cli.safe`).
"""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from operator import attrgetter
from typing import NoReturn

from hourglass.chain.call_descriptions import describe_call
from hourglass.chain.calldata import call_target, call_value_wei, encode_calldata
from hourglass.chain.calls import Call, Receipt, SigningAccount
from hourglass.chain.client import EvmChain
from hourglass.chain.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.destination_config import OtherChainConfig
from hourglass.chain.endpoints.advice import Advise, with_error_advice
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.safe import SafeCall
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.view_calls import ContractCalls
from hourglass.cli.common.log_setup import set_up_lazy_logs
from hourglass.cli.common.network import load_paying_account
from hourglass.cli.common.network_config import NetworkConfig
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.usage_errors import invalid_config_error
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, TxHash

RERUN_SAFE_FUNCTIONS = frozenset(
    {
        *("registerWorkflow", "registerWorkflowWithOptions", "storeHashesOnly", "setConsumer", "setStarter"),
        *("upgradeToAndCall", "setAggregators", "registerKey", "deregisterKey", "withdrawTo"),
        *("registerForOperatorSets", "deregisterFromOperatorSets"),
        *("create", "createForEvents", "createForEventsFrom", "deploy", "approve"),
        *("announce", "setMirrors", "cancelExecution"),
        *("scheduleBatch", "executeBatch", "stop", "resume", "grantRole", "revokeRole"),
    }
)
"""Names of the contract functions that a command does not call a second time when the user runs it again."""
RESUMED_CALL = "(resumed)"
"""A marker for a mined transaction that a second run of the command will not repeat.

In `mined_calls`, the marker is stored in place of the function name.
"""
ADD_TO_BATCH = "hourglass_addToBatch"
"""The request that adds a `SafeCall` to a batch. Only the connections of a command with `--safe` answer it."""

mined_calls: list[tuple[str, str]] = []
"""The transactions mined during this command, as (function name, description)."""


@dataclass(slots=True, kw_only=True)
class VerboseSender(TransactionSender):
    """A transaction sender that prints each call before sending it, and records the mined calls."""

    advise: Advise = attrgetter("advice")

    async def send(self, call: Call, cause: TransactionCause = TransactionCause.CREATOR) -> Receipt:
        """Show the call, and send it as `TransactionSender` does."""
        assert isinstance(self.chain, EvmChain)
        function, text = describe_call(call, self.chain)
        print_note(f"On chain {self.chain.chain_id}: {text}")
        # `slots=True` recreates the class, which breaks `super()` without arguments.
        with with_error_advice(self.advise):
            receipt = await TransactionSender.send(self, call, cause)
        mined_calls.append((function, f"{text} (transaction 0x{receipt.tx_hash.hex()})"))
        return receipt


@dataclass(frozen=True, slots=True)
class SafeAccount:
    """A Safe multisig as a command's account. It has no key."""

    address: Address

    def sign(self, digest: bytes) -> NoReturn:
        """Raise ConfigError, because only the Safe's owners can sign."""
        raise invalid_config_error(
            f"This step needs a signature, and the Safe {self.address} has no key. Use --key."
        )

    async def sign_transaction(self, transaction: object) -> NoReturn:
        """Raise ConfigError, because only the Safe's owners can sign."""
        self.sign(b"")


@dataclass(slots=True, kw_only=True)
class SafeSender(VerboseSender):
    """A transaction sender that simulates each call and adds it to the Safe's batch."""

    async def send(self, call: Call, cause: TransactionCause = TransactionCause.CREATOR) -> Receipt:
        """Return the call's simulated receipt. Raises RevertedError, ChainError or ConfigError."""
        chain, safe = self.chain, self.account.address
        assert isinstance(chain, EvmChain)
        wei, data = call_value_wei(call), encode_calldata(chain.machine, call)
        if wei and (balance := await chain.balance(safe)) < wei:
            raise ConfigError(
                Reason.INSUFFICIENT_FUNDS,
                f"The Safe {safe} has {ETHER.format_amount(balance)} left on chain {chain.chain_id}, and the call "
                f"sends {ETHER.format_amount(wei)}.",
            )
        added = SafeCall(call_target(call, chain.state_machine), wei, data, *describe_call(call, chain))
        with with_error_advice(self.advise):
            try:
                tx_hash = await chain.rpc.request(ADD_TO_BATCH, added)
            except RpcRefusedError as error:
                calls = ContractCalls(chain.rpc, chain.chain_id, chain.state_machine, chain.machine)
                raise calls.translate_error("eth_call", error) from error
        receipt = await chain.receipt(TxHash(bytes.fromhex(tx_hash[2:])))
        assert receipt is not None, "the fork has mined the call"
        return receipt


@dataclass(frozen=True, slots=True)
class Payer:
    """An account that pays for transactions on a network's chain."""

    network: NetworkConfig
    chain: EvmChain
    sender: TransactionSender

    @property
    def address(self) -> Address:
        """The account's address."""
        return self.sender.account.address

    async def send(self, call: Call, label: str = "Sending the transaction") -> Receipt:
        """Send a transaction and wait until it is mined. Raises ChainError."""
        return await await_with_progress(label, self.sender.send(call))

    async def deploy(self, name: str, code: bytes) -> tuple[Address, int]:
        """Deploy a contract unless it already exists. Return its address and the gas used.

        Raises ConfigError or ChainError.
        """
        gas_used = await await_with_progress(
            f"Deploying {name}", deploy_if_missing(self.chain, self.sender, code)
        )
        return compute_create2_address(code), gas_used


@asynccontextmanager
async def open_silent_payer(network: NetworkConfig) -> AsyncIterator[Payer]:
    """Yield a payer for the network file's account that does not print its calls. Raises ConfigError or ChainError."""
    account = load_paying_account(network)
    async with EvmChain.connect(network.chain, monotonic=True) as chain:
        yield Payer(network, chain, TransactionSender.from_config(chain, account, network.chain))


def create_payer(
    account: SigningAccount, chain: EvmChain, network: NetworkConfig, other: OtherChainConfig | None = None
) -> Payer:
    """Create a payer with the network's transaction limits, or with those of the destination chain `other`."""
    if other is not None:
        network = network.model_copy(update={"chain": other.to_chain_config()})
    return Payer(network, chain, create_sender(chain, network, account))


def create_sender(chain: EvmChain, network: NetworkConfig, account: SigningAccount) -> VerboseSender:
    """Create a sender that applies the network's transaction limits and prints each call before sending it."""
    set_up_lazy_logs(logging.ERROR)
    kind = SafeSender if isinstance(account, SafeAccount) else VerboseSender
    sender = kind.from_config(chain, account, network.chain)
    sender.advise = network.chain.advice_for
    return sender


def mark_last_call_rerun_safe() -> None:
    """Mark the last mined transaction as one that a second run of this command will not repeat.

    Use this for a contract function that is not in `RERUN_SAFE_FUNCTIONS`.
    """
    mined_calls[-1:] = [(RESUMED_CALL, text) for _, text in mined_calls[-1:]]


def mined_calls_text() -> str:
    """Summarize the transactions mined so far, for display after an error. Empty if there are none."""
    if not mined_calls:
        return ""
    lines = "\n".join(f"  {text}" for _, text in mined_calls)
    is_safe = all(function in {*RERUN_SAFE_FUNCTIONS, RESUMED_CALL} for function, _ in mined_calls)
    advice = (
        "Run the command again to resume from this point."
        if is_safe
        else "Running the command again would repeat these transactions."
    )
    return f"These transactions were already mined:\n{lines}\n→ {advice}"
