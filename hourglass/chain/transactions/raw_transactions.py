"""Hands signed transactions over to an endpoint, and reads what it knows of an account's nonces, fees and receipts.

What only a transaction needs is imported with the first one: commands that read start faster without.
"""

import asyncio
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from hourglass.chain import decoding
from hourglass.chain.endpoints.provider_errors import holds_it_already
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.shared_reads import JointReads
from hourglass.chain.view_calls import ContractCalls, as_bytes, as_number
from hourglass.common.keccak import keccak
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, RevertedError, SignerError
from hourglass.reasons import UNANSWERED
from hourglass.workflow.identifiers import Address, TxHash

if TYPE_CHECKING:
    from hourglass.chain.calls import Call, FeeQuote, Receipt, SigningAccount
    from hourglass.chain.transactions.plan import TransactionPlan

log = Logger()


@dataclass
class Submission:
    """Sends to the state machine's chain. `sender.py` decides what, and when."""

    calls: ContractCalls
    _vaults: set[Address] = field(default_factory=set, init=False)
    """Fee vaults of the state machine that were met in receipts."""
    _mining: "JointReads[TxHash, Receipt | None]" = field(default_factory=JointReads, init=False)
    """Receipts."""

    async def next_nonce(self, address: Address) -> int:
        """After the last transaction that the chain's pending state knows."""
        return await self.calls.answer(as_number, "eth_getTransactionCount", str(address), "pending")

    async def mined_nonce(self, address: Address) -> int:
        """After the last transaction that is mined.

        Raises ChainError(WRONG_CHAIN) as well: by another chain's nonces, transactions would be cancelled or outbid.
        """
        _, mined = await asyncio.gather(
            self.calls.check_id(),
            self.calls.answer(as_number, "eth_getTransactionCount", str(address), "latest"),
        )
        return mined

    async def fees(self) -> "FeeQuote":
        """What the next block charges, by the latest one and the endpoint's advice."""
        from hourglass.chain.calls import FeeQuote

        base, advised = await asyncio.gather(
            self.calls.answer(_base_fee, "eth_getBlockByNumber", "latest", False), self._priority_fee()
        )
        if advised is None:
            # A gas price is both fees together.
            advised = max(0, await self.calls.answer(as_number, "eth_gasPrice") - base)
        return FeeQuote(base, advised)

    async def new_slot_gas(self) -> int:
        """Where there was no word of storage; the usual price if the endpoint does not tell."""
        from hourglass.chain.transactions.storage_costs import guess_storage_prices

        return (await guess_storage_prices(self.calls.rpc)).slot

    async def _priority_fee(self) -> int | None:
        """None where the endpoint advises none: not every one has the method."""
        try:
            return self.calls.understood(as_number, await self.calls.rpc.request("eth_maxPriorityFeePerGas"))
        except RpcRefusedError:
            return None

    async def send(self, call: "Call", plan: "TransactionPlan", account: "SigningAccount") -> TxHash:
        """Sign and hand over one transaction. If the endpoint's answer is lost, it counts as handed over."""
        from hourglass.chain.calldata import calldata, receiver_of, value_of
        from hourglass.chain.transactions.plan import Transaction

        data = calldata(self.calls.machine, call)
        to = receiver_of(call, self.calls.state_machine)
        try:
            raw = await account.sign_transaction(
                Transaction(self.calls.chain_id, to, data, value_of(call), plan)
            )
        except SignerError as error:
            raise ChainError(error.reason, error.detail) from error
        tx_hash = TxHash(keccak(raw))
        try:
            await self.calls.rpc.request("eth_sendRawTransaction", "0x" + raw.hex())
        except RpcRefusedError as error:
            # Of what is handed over again, an endpoint may say that the nonce is used: by this very transaction.
            if not holds_it_already(str(error)) and not await self._may_have(tx_hash):
                raise self.calls.refused("eth_sendRawTransaction", error) from error
        except ChainError as error:
            log.warning("no answer to a transaction", reason=error.reason.code, detail=error.detail)
        return tx_hash

    async def _may_have(self, tx_hash: TxHash) -> bool:
        """Does the endpoint know it? Yes if it does not answer: sent with another nonce it could be mined twice."""
        try:
            return await self.calls.ask("eth_getTransactionByHash", "0x" + tx_hash.hex()) is not None
        except ChainError as error:
            return error.reason in UNANSWERED

    async def receipt(self, tx_hash: TxHash) -> "Receipt | None":
        """None while it is not mined. All whose calls are in one transaction share one request."""
        return await self._mining.read(tx_hash, partial(self._read_receipt, tx_hash))

    async def _read_receipt(self, tx_hash: TxHash) -> "Receipt | None":
        from hourglass.chain.fees.credits import credited_wei
        from hourglass.chain.receipts import receipt_of

        found = await self.calls.ask("eth_getTransactionReceipt", "0x" + tx_hash.hex())
        if found is None:
            return None
        receipt = self.calls.understood(
            partial(receipt_of, self.calls.machine, self.calls.state_machine), found
        )
        try:
            credited = await credited_wei(found, self._vaults, self._fee_vault)
        except (RevertedError, *decoding.NOT_UNDERSTOOD):
            # Any contract may log what looks like a credit, also where there is no fee vault.
            credited = 0
        return replace(receipt, credited_wei=credited)

    async def _fee_vault(self) -> Address:
        (vault,) = await self.calls.read("feeVault")
        return Address.parse(vault)

    async def calldata_of(self, tx_hash: TxHash) -> bytes | None:
        """What a transaction was sent with; None if the endpoint does not know it (any more)."""
        found = await self.calls.ask("eth_getTransactionByHash", "0x" + tx_hash.hex())
        return None if found is None else self.calls.understood(lambda one: as_bytes(one["input"]), found)


def _base_fee(block: dict[str, Any]) -> int:
    return as_number(block.get("baseFeePerGas", "0x0"))
