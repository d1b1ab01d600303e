"""The context that every operation takes: the network's settings, a chain, an account and the progress callbacks."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from operator import attrgetter
from pathlib import Path
from typing import Self

from hourglass.chain.calls import Call, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.config import OtherChainConfig
from hourglass.chain.contracts.create2 import SALT, compute_create2_address, deploy_if_missing
from hourglass.chain.endpoints.advice import Advise, with_error_advice
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.progress import Progress
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

ConnectSource = Callable[[], Awaitable[EvmChain]]
"""Connects to the state machine's chain. An operation on a destination chain calls it only if it needs that chain."""


@dataclass(slots=True, kw_only=True)
class ReportingSender(TransactionSender):
    """A transaction sender that reports each call before it is sent and after it is mined."""

    progress: Progress = field(default_factory=Progress)
    advise: Advise = attrgetter("advice")

    @classmethod
    def for_network(
        cls, chain: EvmChain, network: NetworkConfig, account: SigningAccount, progress: Progress
    ) -> Self:
        """Create a sender that applies the network's transaction limits."""
        if network.chain.send_rpc_url is not None:
            raise invalid_config_error(
                f"{network.chain.format_setting_name('send_rpc_url')} is only for aggregators. A command cannot "
                "see its earlier private transactions, so it could pay twice. Remove the setting from the "
                "network file and the environment."
            )
        sender = cls.from_config(chain, account, network.chain)
        sender.progress = progress
        sender.advise = network.chain.advice_for
        return sender

    async def send(self, call: Call, cause: TransactionCause = TransactionCause.CREATOR) -> Receipt:
        """Report the call, and send it as `TransactionSender` does."""
        assert isinstance(self.chain, EvmChain)
        self.progress.sending(call, self.chain)
        # `slots=True` recreates the class, which breaks `super()` without arguments.
        with with_error_advice(self.advise):
            receipt = await TransactionSender.send(self, call, cause)
        self.progress.mined(call, self.chain, receipt)
        return receipt


@dataclass(frozen=True, slots=True)
class Payer:
    """An account that pays for transactions on one of a network's chains."""

    network: NetworkConfig
    """The addresses of the network's contracts, its destination chains and its bus."""
    chain: EvmChain
    sender: ReportingSender
    project: Path | None = field(default=None, kw_only=True)
    """The project whose trust policies operations consider. Default: the project that contains the current folder."""

    @property
    def address(self) -> Address:
        """The account's address."""
        return self.sender.account.address

    @property
    def progress(self) -> Progress:
        """The callbacks that receive the operation's progress."""
        return self.sender.progress

    def on_destination(self, chain: EvmChain, config: OtherChainConfig) -> Payer:
        """Return the same account on a destination chain, with that chain's transaction limits."""
        network = self.network.for_destination(config)
        sender = self.sender.for_network(chain, network, self.sender.account, self.progress)
        return Payer(network, chain, sender, project=self.project)

    async def send(self, call: Call, label: str = "Sending the transaction") -> Receipt:
        """Send a transaction and wait until it is mined. Raises ChainError."""
        return await self.progress.during(label, self.sender.send(call))

    async def deploy(self, name: str, code: bytes, salt: bytes = SALT) -> tuple[Address, int]:
        """Deploy a contract unless it already exists. Return its address and the gas used.

        Raises ConfigError or ChainError.
        """
        deploying = deploy_if_missing(self.chain, self.sender, code, salt, name)
        gas_used = await self.progress.during(f"Deploying {name}", deploying)
        return compute_create2_address(code, salt), gas_used


@dataclass(frozen=True, slots=True)
class NetworkReader:
    """The context of an operation that only reads, and so needs no account. Its fields are those of a `Payer`."""

    network: NetworkConfig
    chain: EvmChain
    progress: Progress
    project: Path | None = None


Reader = Payer | NetworkReader
