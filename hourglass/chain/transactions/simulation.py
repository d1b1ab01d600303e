"""Simulates a sequence of calls without sending them. Each call sees the state changes of the earlier calls."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import Call
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.calldata import call_target, call_value_wei, encode_calldata
from hourglass.chain.encoding.decoding import DECODING_ERRORS, format_contract_error
from hourglass.chain.gas_limits import ran_out_of_gas
from hourglass.chain.reading.view_calls import simulate_block
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.chain.reverts.error_notices import with_notice
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class SimulatedCall:
    """The outcome of one simulated call."""

    gas_used: int
    refusal: RevertedError | None
    """The revert error, or None if the call succeeded."""


async def simulate(
    chain: EvmChain, calls: Sequence[Call], sender: Address
) -> tuple[SimulatedCall, ...] | None:
    """Simulate the calls in one block on top of the latest block, using `eth_simulateV1`.

    Returns None if the endpoint lacks the method, rejects the request or returns a malformed response. Raises
    ChainError if it is unreachable.
    """
    transactions = [
        {
            "from": str(sender),
            "to": str(call_target(call, chain.state_machine)),
            "input": "0x" + encode_calldata(chain.machine, call).hex(),
            "value": hex(call_value_wei(call)),
        }
        for call in calls
    ]
    outcomes = await simulate_block(chain.rpc, transactions)
    try:
        return None if outcomes is None else tuple(_decode_outcome(chain, outcome) for outcome in outcomes)
    except DECODING_ERRORS:
        return None


def _decode_outcome(chain: EvmChain, outcome: dict[str, Any]) -> SimulatedCall:
    gas_used = int(outcome["gasUsed"], 16)
    if int(outcome["status"], 16):
        return SimulatedCall(gas_used, None)
    error = outcome.get("error") or {}
    data = bytes.fromhex((error.get("data") or outcome.get("returnData") or "0x")[2:])
    name, fields = chain.machine.decode_error(data)
    detail = format_contract_error(name, fields) if name else str(error.get("message", "no reason given"))
    reason = reason_for_contract_error(name, fields)
    if not name and ran_out_of_gas(gas_used):
        reason = Reason.TOO_MUCH_GAS
    return SimulatedCall(gas_used, with_notice(RevertedError(reason, name or "unknown", detail), data))
