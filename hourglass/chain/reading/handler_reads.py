"""Makes the RPC requests that only handlers need: batched and simulated calls, accounts and transactions."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import TYPE_CHECKING

from hourglass.chain.encoding import call_batches
from hourglass.chain.encoding.call_batches import CONTROL_ADDRESS, CallOutcome
from hourglass.chain.encoding.codec import SELECTOR_BYTES
from hourglass.chain.encoding.forwarded_calls import FORWARDER_PROGRAM
from hourglass.chain.encoding.view_batches import ViewCall
from hourglass.chain.endpoints.rpc import RpcRefusedError, isolated
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.gas_limits import GAS_CAP, MAX_SIMULATION_GAS
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.chain.reading.view_calls import (
    ContractCalls,
    block_hash_param,
    parse_hex_bytes,
    parse_hex_quantity,
)
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, TxHash

if TYPE_CHECKING:
    from hourglass.workflow.handler.chain_reads import Transaction
    from hourglass.workflow.handler.simulation import Simulation

REFUSAL_MEMORY_S = 600
"""How long batches keep to the gas and the size that worked after the endpoint had failed on more."""
MIN_HALVED_CALLS = 8
"""Smaller batches save too few requests to be worth the attempts."""


@dataclass(slots=True)
class HandlerReads:
    """Implements the part of `ChainState` that nodes do not use themselves."""

    calls: ContractCalls
    _low_gas_until: float = -inf
    _halved: tuple[bytes, int, float] = (b"", 0, -inf)
    """The first call's selector, the size and the expiry of the last batch that worked only after halving."""

    async def call_batch(self, calls: Sequence[ViewCall], block: Block) -> list[CallOutcome | None]:
        """Make the leading calls at exactly this block, as `ChainState.call_batch` describes."""
        _, count = call_batches.encode_calls(calls)
        if count == 0:
            return [None]
        selector = calls[0][1][:SELECTOR_BYTES]
        (halved_selector, size, until) = self._halved
        if selector == halved_selector and loop_time() < until:
            count = min(count, size)
        calls = calls[:count]
        # Most endpoints lower the gas to their cap, but some reject it. With different caps, the endpoints of a quorum
        # also stop after different calls.
        if loop_time() >= self._low_gas_until:
            if outcomes := await self._try_batch(calls, MAX_SIMULATION_GAS, block):
                return outcomes
            if outcomes := await self._try_batch(calls, GAS_CAP, block):
                self._low_gas_until = loop_time() + REFUSAL_MEMORY_S
                return outcomes
        elif outcomes := await self._try_batch(calls, GAS_CAP, block):
            return outcomes
        # In an outage this plain call raises, and the caller retries the batch. Single calls would drain the creator's
        # budget, so they are only for an endpoint that fails on a batch just after it has served a call.
        await self.calls.call_at_block(CONTROL_ADDRESS, b"", block)
        # The output may be too long: Erigon allows a call 100,000 bytes.
        size = count
        while not (outcomes := await self._try_batch(calls[:size], GAS_CAP, block)):
            size //= 2
            if size < MIN_HALVED_CALLS:
                return [None] * count
        if size < count:
            self._halved = selector, size, loop_time() + REFUSAL_MEMORY_S
        return outcomes

    async def _try_batch(self, calls: Sequence[ViewCall], gas: int, block: Block) -> list[CallOutcome | None]:
        """Return no outcomes if a request fails. A gateway may fail on one that is large or slow."""
        try:
            return await self._run_batch(calls, gas, block) or [None] * len(calls)
        except RpcRefusedError as error:
            if error.is_missing_block:
                raise self.calls.translate_error("eth_call", error) from error
        except ChainError as error:
            if error.reason not in (Reason.ENDPOINTS_DISAGREE, Reason.CHAIN_UNREACHABLE):
                raise
        except ValueError:
            return [None] * len(calls)
        return []

    async def _run_batch(self, calls: Sequence[ViewCall], gas: int, block: Block) -> list[CallOutcome | None]:
        # The control run comes first, because a call that burns all its gas costs least there.
        encoded, _ = call_batches.encode_calls(calls)
        control = call_batches.decode_records(len(calls), await self._run_as_control(encoded, gas, block))
        if not (selected := call_batches.select_for_sender_run(calls, control)):
            return [None] * len(control)
        encoded, _ = call_batches.encode_calls([calls[at] for at in selected])
        sender = call_batches.decode_records(len(selected), await self._run_as_sender(encoded, gas, block))
        return call_batches.agreed_outcomes(control, selected, sender)

    async def _run_as_sender(self, encoded: bytes, gas: int, block: Block) -> bytes:
        call = {"to": str(ZERO_ADDRESS), "data": "0x" + encoded.hex(), "gas": hex(gas)}
        return await self._call_with_code(call, block, ZERO_ADDRESS, call_batches.SENDER_PROGRAM)

    async def _run_as_control(self, encoded: bytes, gas: int, block: Block) -> bytes:
        call = {"data": "0x" + (call_batches.CONTROL_CREATION_CODE + encoded).hex(), "gas": hex(gas)}
        try:
            await self._call_with_code(call, block, CONTROL_ADDRESS, call_batches.CONTROL_PROGRAM)
        except RpcRefusedError as error:
            if not error.is_revert:
                raise
            return error.data
        return b""

    async def _call_with_code(self, call: dict[str, str], block: Block, at: Address, code: bytes) -> bytes:
        override = {str(at): {"code": "0x" + code.hex()}}
        response = await isolated(self.calls.rpc).request("eth_call", call, block_hash_param(block), override)
        return self.calls.decode(parse_hex_bytes, response)

    async def simulate_at(self, request: Simulation, block: Block) -> list[CallOutcome | None]:
        """Make calls from a forwarder. Single calls could give other results, so there is no fallback to them."""
        forwarder, gas, calls = request
        data = "0x" + call_batches.encode_calls(calls, gas)[0].hex()
        call = {"from": str(CONTROL_ADDRESS), "to": str(forwarder), "data": data, "gas": hex(GAS_CAP)}
        needs = f"A simulation needs an endpoint that allows `eth_call` state overrides and {GAS_CAP:,} gas."
        try:
            output = await self._call_with_code(call, block, forwarder, FORWARDER_PROGRAM)
        except RpcRefusedError as error:
            # The program never reverts, so a revert comes from an endpoint that ignored the override.
            raise ChainError(Reason.ENDPOINT_REFUSED, f"{needs} {error}") from error
        outcomes = self.calls.decode(lambda raw: call_batches.decode_records(len(calls), raw), output)
        if len(outcomes) < len(calls) and all(outcome and not outcome.has_reverted for outcome in outcomes):
            raise ChainError(Reason.ENDPOINT_REFUSED, needs)
        return outcomes

    async def code_at(self, account: Address, block: Block) -> bytes:
        """Return the account's runtime code at exactly this block."""
        at = block_hash_param(block)
        return await self.calls.request_decoded(parse_hex_bytes, "eth_getCode", str(account), at)

    async def nonce_at(self, account: Address, block: Block) -> int:
        """Return the account's nonce at exactly this block."""
        at = block_hash_param(block)
        return await self.calls.request_decoded(
            parse_hex_quantity, "eth_getTransactionCount", str(account), at
        )

    async def mined_transaction(self, tx_hash: TxHash) -> Transaction | None:
        """Return a transaction with the outcome from its receipt, or None if the endpoint lacks either."""
        from hourglass.chain.reading.handler_values import decode_transaction  # few commands need it

        calls = replace(self.calls, rpc=isolated(self.calls.rpc))
        responses = await gather_or_cancel(
            calls.request(method, "0x" + tx_hash.hex())
            for method in ("eth_getTransactionByHash", "eth_getTransactionReceipt")
        )
        return None if None in responses else self.calls.decode(decode_transaction, responses)
