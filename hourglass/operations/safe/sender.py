"""The account and the transaction sender with which an operation acts as a Safe."""

from dataclasses import dataclass
from typing import NoReturn

from hourglass.chain.calls import Call, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.call_descriptions import describe_call
from hourglass.chain.contracts.safe import SafeCall
from hourglass.chain.encoding.calldata import call_target, call_value_wei, encode_calldata
from hourglass.chain.endpoints.advice import with_error_advice
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.errors import ConfigError
from hourglass.operations.payer import ReportingSender
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, TxHash

ADD_TO_BATCH = "hourglass_addToBatch"
"""The request that adds a `SafeCall` to a batch. Only the connections of a `SafeSimulation` answer it."""


@dataclass(frozen=True, slots=True)
class SafeAccount:
    """A Safe multisig as a payer's account. It has no key."""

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
class SafeSender(ReportingSender):
    """A transaction sender that simulates each call and adds it to the Safe's batch."""

    async def finish_previous_run(self) -> None:
        """Return at once, because a Safe has no transactions of its own in the mempool."""

    async def send(self, call: Call, cause: TransactionCause = TransactionCause.CREATOR) -> Receipt:
        """Return the call's simulated receipt. Raises RevertedError, ChainError or ConfigError."""
        chain = self.chain
        safe = self.account.address
        assert isinstance(chain, EvmChain)
        wei = call_value_wei(call)
        data = encode_calldata(chain.machine, call)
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
                raise chain.translate_error("eth_call", error) from error
        receipt = await chain.receipt(TxHash(bytes.fromhex(tx_hash[2:])))
        assert receipt is not None, "the fork has mined the call"
        return receipt
