"""Batches several result submissions into one transaction: computes gas limits, and splits the receipt per call.

`WorkflowStateMachine.batch` gives each call its own gas limit, so that one call cannot consume another's gas.
"""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.certificate.certificates import CACHED_OPERATOR_INFO, Certificate
from hourglass.chain.calls import Batch, Call, Receipt, SubmitPhaseResult
from hourglass.chain.gas_limits import GAS_CAP, GAS_MARGIN_PERCENT
from hourglass.chain.transactions.measured_gas import NON_SIGNER_LIMIT
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted

MAX_BATCH_CALLS = 16
"""Maximum number of calls in one batch, which leaves about a million gas for each call."""
MIN_CALL_GAS = 700_000
"""The gas needed to submit a 32-byte result and settle its fees, at the prices of Ethereum's Amsterdam fork.

The figure assumes that the verifier does not have to cache a new non-signer.
"""
TRANSACTION_GAS = 21_000
BYTE_GAS = 16
"""Gas cost per byte of calldata."""
FLOOR_GAS_PER_BYTE = 64
"""Minimum gas limit per byte of calldata, regardless of what the transaction executes (EIP-7976)."""
CALL_GAS = 14_000
"""Gas overhead per batched call: the contract's BATCHED_CALL_GAS plus the ABI encoding around the calldata."""
CALL_BYTES = 256
"""Maximum size in bytes of the ABI encoding around one batched call."""


def simulation_gas_limit(calldata: Sequence[bytes]) -> int:
    """Return the gas limit per call when all these calls are simulated in one batch."""
    room = GAS_CAP - _base_gas(calldata) - len(calldata) * CALL_GAS
    # Each calling frame retains 1/64 of its gas (EIP-150).
    return room * 62 // 64 // len(calldata)


def gas_limits_with_proofs(calls: Sequence[SubmitPhaseResult], even_limit: int) -> list[int]:
    """Return the gas limit for each call in a simulated batch.

    `even_limit` is each call's share if the gas is split equally. A call needs extra gas if it is the first to list an
    operator as a non-signer, because the verifier then stores that operator.
    """
    proven = set[object]()
    new_proofs = []
    for certificate in (call.certificate for call in calls):
        before = len(proven)
        if isinstance(certificate, Certificate):
            witnesses = certificate.non_signer_witnesses
            timestamp = certificate.reference_timestamp
            proven.update(
                (timestamp, witness) for witness in witnesses if witness.operator_info != CACHED_OPERATOR_INFO
            )
        new_proofs.append(len(proven) - before)
    spare = len(calls) * max(0, even_limit - MIN_CALL_GAS)
    per_proof = min(NON_SIGNER_LIMIT, spare // max(1, len(proven)))
    base = (len(calls) * even_limit - per_proof * len(proven)) // len(calls)
    return [base + count * per_proof for count in new_proofs]


def standalone_gas(calldata: bytes, used: int) -> int:
    """Return the gas that a call needs as a separate transaction, given the gas it used in a simulated batch."""
    return max(_base_gas([calldata]) + used, TRANSACTION_GAS + FLOOR_GAS_PER_BYTE * len(calldata))


def build_batch(
    calls: Sequence[SubmitPhaseResult], calldata: Sequence[bytes], used: Sequence[int | None]
) -> Batch | None:
    """Build a batch from as many successful calls as fit in one transaction. Returns None if fewer than two do.

    `used` holds the gas that each call used in a simulation, or None if the call reverted.
    """
    included: list[int] = []
    gas = floor_gas = TRANSACTION_GAS
    for index, gas_used in enumerate(used):
        if gas_used is None:
            continue
        added_gas = gas_used * 64 // 63 + CALL_GAS + BYTE_GAS * len(calldata[index])
        added_floor_gas = FLOOR_GAS_PER_BYTE * (CALL_BYTES + len(calldata[index]))
        if _add_gas_margin(max(gas + added_gas, floor_gas + added_floor_gas)) > GAS_CAP:
            # Stop here: later calls were simulated after this one, and may depend on its result or its cached
            # non-signers.
            break
        gas = gas + added_gas
        floor_gas = floor_gas + added_floor_gas
        included.append(index)
    if len(included) < 2:
        return None
    # The same margin is later added to the transaction's gas limit, so that it covers the calls' limits.
    limits = tuple(_add_gas_margin(used[index] or 0) for index in included)
    return Batch(tuple(calls[index] for index in included), limits, max(gas, floor_gas))


def includes_call(sent: Call | None, call: Call) -> bool:
    """Return True if `sent` is this call, or a batch that contains this call."""
    return sent == call or (isinstance(sent, Batch) and call in sent.calls)


def receipt_for_call(receipt: Receipt, sent: Call | None, call: Call) -> Receipt:
    """Extract one call's receipt from a batch's receipt: its status, its events and its share of the cost."""
    if not isinstance(sent, Batch) or sent == call:
        return receipt
    index = sent.calls.index(call)
    failed = {reverted_call.index for reverted_call in receipt.reverted}
    succeeded = receipt.succeeded and index not in failed
    before = index - sum(other < index for other in failed)
    return replace(
        receipt,
        succeeded=succeeded,
        gas_used=_proportional_share(receipt.gas_used, sent, index),
        data_fee_wei=_proportional_share(receipt.data_fee_wei, sent, index),
        credited_wei=_proportional_share(receipt.credited_wei, sent, index),
        events=_submission_events(receipt.events, before) if succeeded else (),
        reverted=tuple(reverted_call for reverted_call in receipt.reverted if reverted_call.index == index),
    )


def _submission_events(events: Sequence[LoggedEvent], number: int) -> tuple[LoggedEvent, ...]:
    """Return the events of the successful submission at index `number`, or an empty tuple if they are missing.

    Each submission's events begin with a `PhaseCompleted` event.
    """
    starts = [index for index, logged in enumerate(events) if isinstance(logged.event, PhaseCompleted)]
    if number >= len(starts):
        return ()
    return tuple(events[starts[number] : [*starts[1:], len(events)][number]])


def _proportional_share(total: int, batch: Batch, index: int) -> int:
    """Return one call's share of a total, in proportion to its gas limit. The shares sum exactly to the total."""
    limits = batch.gas_limits
    before = sum(limits[:index])
    whole = sum(limits)
    return total * (before + limits[index]) // whole - total * before // whole


def _base_gas(calldata: Sequence[bytes]) -> int:
    return TRANSACTION_GAS + BYTE_GAS * sum(map(len, calldata))


def _add_gas_margin(gas: int) -> int:
    return gas * (100 + GAS_MARGIN_PERCENT) // 100
