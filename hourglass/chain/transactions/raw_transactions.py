"""Submits signed transactions to an endpoint, and reads nonces, fees and receipts.

Modules that only transactions need are imported lazily, so that read-only commands start faster.
"""

import asyncio
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from hourglass.chain.encoding import decoding
from hourglass.chain.endpoints.advice import ErrorAdviceRpc
from hourglass.chain.endpoints.provider_errors import UNKNOWN_METHOD_MESSAGES, is_already_known, mentions
from hourglass.chain.endpoints.rpc import NotSentError, RpcRefusedError
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.loop_time import loop_time
from hourglass.chain.reading.view_calls import ContractCalls, parse_hex_bytes, parse_hex_quantity
from hourglass.common.keccak import keccak
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, RevertedError, SignerError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.workflow.identifiers import Address, TxHash

if TYPE_CHECKING:
    from hourglass.chain.calls import Call, FeeQuote, Receipt
    from hourglass.chain.transactions.account import SigningAccount
    from hourglass.chain.transactions.plan import TransactionPlan

PRIVATE_TIP_WEI = 10**6
"""The priority fee for a private mempool if the suggestion is zero, which Flashbots Protect rejects."""
OUTAGE_MEMORY_S = 60.0

log = Logger()


@dataclass
class TransactionSubmitter:
    """The RPC calls for sending transactions. `sender.py` decides what to send and when."""

    calls: ContractCalls
    sending: ErrorAdviceRpc | None = None
    known_verifiers: set[Address] = field(default_factory=set, init=False)
    """The AVS's own verifiers on a destination chain, where no state machine names them. Their payments count."""
    _outage: tuple[ChainError, float] | None = field(default=None, init=False)
    """The error and time of the latest transaction, if it got no response or an unknown rejection."""
    _vaults: set[Address] = field(default_factory=set, init=False)
    """The state machine's fee vaults that have appeared in receipts."""
    _receipt_reads: CoalescedReads[TxHash, Receipt | None] = field(default_factory=CoalescedReads, init=False)
    """In-flight receipt reads, by transaction hash."""

    async def next_nonce(self, address: Address) -> int:
        """Return the account's next nonce, counting pending transactions."""
        return await self.calls.request_decoded(
            parse_hex_quantity, "eth_getTransactionCount", str(address), "pending"
        )

    async def mined_nonce(self, address: Address) -> int:
        """Return the account's next nonce, counting only mined transactions.

        Also checks the chain ID and raises ChainError(WRONG_CHAIN), because another chain's nonces would cause wrong
        cancellations or replacements.
        """
        _, mined = await asyncio.gather(
            self.calls.check_chain_id(),
            self.calls.request_decoded(parse_hex_quantity, "eth_getTransactionCount", str(address), "latest"),
        )
        return mined

    async def fees(self) -> FeeQuote:
        """Return fees for the next block: the latest base fee and the endpoint's suggested priority fee."""
        from hourglass.chain.calls import FeeQuote

        if (head := self.calls.followed.head) is not None:
            base = head.base_fee_wei
            advised = await self._priority_fee()
        else:
            header = self.calls.request_decoded(_base_fee, "eth_getBlockByNumber", "latest", False)
            base, advised = await asyncio.gather(header, self._priority_fee())
        if advised is None:
            # A legacy gas price is the sum of the base fee and the priority fee.
            advised = max(0, await self.calls.request_decoded(parse_hex_quantity, "eth_gasPrice") - base)
        return FeeQuote(base, advised or (PRIVATE_TIP_WEI if self.sending else 0))

    async def new_storage_slot_gas(self) -> int:
        """Return the gas cost of writing a new storage slot, or the standard cost if the endpoint cannot report it."""
        from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default

        return (await read_storage_prices_or_default(self.calls.rpc)).slot

    async def _priority_fee(self) -> int | None:
        """Return the endpoint's suggested priority fee, or None if it does not support the method."""
        try:
            return self.calls.decode(
                parse_hex_quantity, await self.calls.rpc.request("eth_maxPriorityFeePerGas")
            )
        except RpcRefusedError:
            return None

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        """Sign and broadcast one transaction. If a read endpoint does not respond, it is treated as sent."""
        from hourglass.chain.encoding.calldata import call_target, call_value_wei, encode_calldata
        from hourglass.chain.transactions.plan import UnsignedTx

        data = encode_calldata(self.calls.machine, call)
        to = call_target(call, self.calls.state_machine)
        try:
            raw = await account.sign_transaction(
                UnsignedTx(self.calls.chain_id, to, data, call_value_wei(call), plan)
            )
        except SignerError as error:
            raise ChainError(error.reason, error.detail) from error
        tx_hash = TxHash(keccak(raw))
        target = replace(self.calls, rpc=self.sending or self.calls.rpc)
        try:
            await self._verify_sending()
            await target.rpc.request("eth_sendRawTransaction", "0x" + raw.hex())
            self._outage = None
        except RpcRefusedError as error:
            # On a resend, the endpoint may report the nonce as used when it was used by this same transaction.
            if not is_already_known(str(error)) and not await self._may_have_transaction(tx_hash):
                refusal = target.translate_error("eth_sendRawTransaction", error)
                self._outage = (refusal, loop_time()) if refusal.reason is Reason.TRANSACTION_FAILED else None
                raise refusal from error
        except ChainError as error:
            log.warning("no answer to a transaction", reason=error.reason.code, detail=error.detail)
            if self.sending is not None and not await self._may_have_transaction(tx_hash):
                self._outage = None if isinstance(error, NotSentError) else (error, loop_time())
                raise
        return tx_hash

    async def check_sending(self) -> None:
        """Raise ChainError if `send_rpc_url` is down, serves another chain, or has just failed on a transaction."""
        await self._verify_sending()
        if self.sending and self._outage and loop_time() < self._outage[1] + OUTAGE_MEMORY_S:
            raise self._outage[0].with_traceback(None)

    async def _verify_sending(self) -> None:
        if self.sending is None:
            return
        try:
            await replace(self.calls, rpc=self.sending).check_chain_id()
        except ChainError as error:
            # Some relays serve no other method. The signature still binds a transaction to its chain.
            if error.reason is not Reason.ENDPOINT_REFUSED or not mentions(
                error.detail, UNKNOWN_METHOD_MESSAGES
            ):
                failure = NotSentError(error.reason, f"`send_rpc_url`: {error.detail}")
                failure.advice = self.sending.advise(error.reason)
                raise failure from error

    async def _may_have_transaction(self, tx_hash: TxHash) -> bool:
        """Return True if the endpoint has the transaction, or if the endpoint does not respond.

        An unknown state counts as True, because the caller would otherwise send the same call a second time.
        """
        try:
            return await self.calls.request("eth_getTransactionByHash", "0x" + tx_hash.hex()) is not None
        except ChainError as error:
            return error.reason in RETRYABLE_RPC_REASONS

    async def receipt(self, tx_hash: TxHash) -> Receipt | None:
        """Return a transaction's receipt, or None if it is not mined. Concurrent callers share one request."""
        return await self._receipt_reads.read(tx_hash, partial(self._read_receipt, tx_hash))

    async def _read_receipt(self, tx_hash: TxHash) -> Receipt | None:
        from hourglass.chain.transactions.receipts import (
            credited_wei,
            decode_receipt,
            refresh_paid_wei,
            reimbursed_wei,
        )

        response = await self.calls.request("eth_getTransactionReceipt", "0x" + tx_hash.hex())
        if response is None:
            return None
        receipt = self.calls.decode(
            partial(decode_receipt, self.calls.machine, self.calls.state_machine), response
        )
        try:
            credited = await credited_wei(response, self._vaults, self._find_vaults)
            credited += await refresh_paid_wei(response, self._verifiers)
        except (RevertedError, *decoding.DECODING_ERRORS):
            # Any contract can emit an event that resembles a credit, even if there is no fee vault.
            credited = 0
        return replace(receipt, credited_wei=credited + self.calls.decode(reimbursed_wei, response))

    async def _verifiers(self) -> list[Address]:
        """Return the state machine's verifiers. The client with which an AVS is deployed has no state machine."""
        read = partial(self.calls.view_or_none, self.calls.machine, self.calls.state_machine)
        named = [address for view in ("verifier", "ecdsaVerifier") if (address := await read(view))]
        return [*named, *self.known_verifiers]

    async def _find_vaults(self, emitters: set[Address]) -> list[Address]:
        """Return the current vault, and the replaced ones if there are other emitters. An execution keeps its vault."""
        from hourglass.chain.fees.numbered_vaults import collect_numbered_vaults

        async def read_slot(slot: int) -> bytes:
            arguments = str(self.calls.state_machine), hex(slot), "latest"
            return await self.calls.request_decoded(parse_hex_bytes, "eth_getStorageAt", *arguments)

        current = Address.parse(*await self.calls.read("feeVault"))
        return [current] if emitters == {current} else [current, *await collect_numbered_vaults(read_slot)]

    async def calldata_of(self, tx_hash: TxHash) -> bytes | None:
        """Return a transaction's calldata, or None if the endpoint does not have the transaction."""
        response = await self.calls.request("eth_getTransactionByHash", "0x" + tx_hash.hex())
        return (
            None
            if response is None
            else self.calls.decode(lambda transaction: parse_hex_bytes(transaction["input"]), response)
        )

    async def calls_of(self, tx_hash: TxHash) -> list[tuple[Address, bytes]]:
        """Return the target and data of each successful call in a transaction, or nothing if it cannot be traced."""
        try:
            return await self.calls.request_decoded(
                _list_calls, "debug_traceTransaction", "0x" + tx_hash.hex(), {"tracer": "callTracer"}
            )
        except ChainError as error:
            # Many endpoints offer no traces, and they refuse in many ways.
            log.debug("a transaction cannot be traced", reason=error.reason.code, detail=error.detail)
            return []


def _list_calls(trace: dict[str, Any]) -> list[tuple[Address, bytes]]:
    frames = [trace]
    calls = []
    for frame in frames:
        if "error" not in frame and "to" in frame:
            calls.append((Address.parse(frame["to"]), parse_hex_bytes(frame["input"])))
            frames += frame.get("calls") or ()
    return calls


def _base_fee(block: dict[str, Any]) -> int:
    return parse_hex_quantity(block.get("baseFeePerGas", "0x0"))
