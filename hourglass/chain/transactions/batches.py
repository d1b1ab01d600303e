"""Several certificates in one transaction: the gas that it needs, and what became of each. Pure.

`WorkflowStateMachine.batch` gives each call a gas limit of its own, so that none can use up what the others need.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import accumulate

from hourglass.certificate.certificates import UNSAID, Certificate
from hourglass.chain.calls import Batch, Call, Receipt, SubmitPhaseResult
from hourglass.chain.gas_limits import GAS_CAP, GAS_MARGIN_PERCENT
from hourglass.chain.transactions.measured_gas import NON_SIGNER_LIMIT
from hourglass.workflow.events import LoggedEvent, PhaseCompleted

MOST_CALLS = 16
"""The calls of one transaction: so each has room for a million gas."""
LEAST_CALL_GAS = 700_000
"""Enough for a result of 32 bytes with fees on the Amsterdam fork, if the verifier stores no non-signer."""
TRANSACTION_GAS = 21_000
BYTE_GAS = 16
"""The price of a byte of calldata."""
LEAST_BYTE_GAS = 64
"""What a transaction's limit must allow for each byte of calldata, whatever the transaction does (EIP-7976)."""
CALL_GAS = 14_000
"""The gas of each call beside its own: the contract's BATCHED_CALL_GAS, and its words around the calldata."""
CALL_BYTES = 256
"""The most that those words take."""


def simulated_limit(calldata: Sequence[bytes]) -> int:
    """The gas that each of these calls may use when all are simulated at once."""
    room = GAS_CAP - _base_gas(calldata) - len(calldata) * CALL_GAS
    # A caller keeps a 64th (EIP-150).
    return room * 62 // 64 // len(calldata)


def limits_for_proofs(calls: Sequence[SubmitPhaseResult], even_limit: int) -> list[int]:
    """Share the gas of a simulation so that the first call to prove an absent operator has enough to store it.

    Later calls find the operator stored. `even_limit`: each call's gas if all get the same.
    """
    proven, new_proofs = set[object](), []
    for certificate in (call.certificate for call in calls):
        before = len(proven)
        if isinstance(certificate, Certificate):
            witnesses = certificate.non_signer_witnesses
            timestamp = certificate.reference_timestamp
            proven.update((timestamp, witness) for witness in witnesses if witness.operator_info != UNSAID)
        new_proofs.append(len(proven) - before)
    spare = len(calls) * max(0, even_limit - LEAST_CALL_GAS)
    per_proof = min(NON_SIGNER_LIMIT, spare // max(1, len(proven)))
    base = (len(calls) * even_limit - per_proof * len(proven)) // len(calls)
    return [base + count * per_proof for count in new_proofs]


def gas_alone(calldata: bytes, used: int) -> int:
    """What a call needs in a transaction of its own, if it used so much in a simulated batch."""
    return max(_base_gas([calldata]) + used, TRANSACTION_GAS + LEAST_BYTE_GAS * len(calldata))


def batch_of(
    calls: Sequence[SubmitPhaseResult], calldata: Sequence[bytes], used: Sequence[int | None]
) -> Batch | None:
    """The calls that succeed together, as many as fit into a transaction; None for fewer than two.

    `used`: the gas that each took in a simulation; None: it was refused.
    """
    taken: list[int] = []
    gas = least = TRANSACTION_GAS
    for index, one in enumerate(used):
        if one is None:
            continue
        more = one * 64 // 63 + CALL_GAS + BYTE_GAS * len(calldata[index])
        least_more = LEAST_BYTE_GAS * (CALL_BYTES + len(calldata[index]))
        if _with_margin(max(gas + more, least + least_more)) > GAS_CAP:
            # Later calls were simulated after this one, and may depend on its result or on the operators it stored.
            break
        gas, least = gas + more, least + least_more
        taken.append(index)
    if len(taken) < 2:
        return None
    # The transaction gets the same margin on top of all its calls, so that it covers their limits.
    limits = tuple(_with_margin(used[index] or 0) for index in taken)
    return Batch(tuple(calls[index] for index in taken), limits, max(gas, least))


def brings(sent: Call | None, call: Call) -> bool:
    """Does a transaction with `sent` make this call?"""
    return sent == call or (isinstance(sent, Batch) and call in sent.calls)


def part_of(receipt: Receipt, sent: Call | None, call: Call) -> Receipt:
    """The receipt of one call, as if it had had a transaction of its own: its verdict, its events, its share of the
    cost."""
    if not isinstance(sent, Batch) or sent == call:
        return receipt
    index = sent.calls.index(call)
    failed = {one.index for one in receipt.reverted}
    succeeded = receipt.succeeded and index not in failed
    before = sum(other not in failed for other in range(index))
    return replace(
        receipt,
        succeeded=succeeded,
        gas_used=_share(receipt.gas_used, sent, index),
        data_fee_wei=_share(receipt.data_fee_wei, sent, index),
        credited_wei=_share(receipt.credited_wei, sent, index),
        events=_events_of(receipt.events, before) if succeeded else (),
        reverted=tuple(one for one in receipt.reverted if one.index == index),
    )


def _events_of(events: Sequence[LoggedEvent], number: int) -> tuple[LoggedEvent, ...]:
    """The events of the submission with this number among those that succeeded: the first of each tells that its phase
    has completed.

    None if the endpoint leaves them out.
    """
    starts = [index for index, one in enumerate(events) if isinstance(one.event, PhaseCompleted)]
    if number >= len(starts):
        return ()
    return tuple(events[starts[number] : [*starts[1:], len(events)][number]])


def _share(total: int, batch: Batch, index: int) -> int:
    """What one call has of a total, by the calls' gas limits; all shares add up to it."""
    sums = (0, *accumulate(batch.gas_limits))
    return total * sums[index + 1] // sums[-1] - total * sums[index] // sums[-1]


def _base_gas(calldata: Sequence[bytes]) -> int:
    return TRANSACTION_GAS + BYTE_GAS * sum(map(len, calldata))


def _with_margin(gas: int) -> int:
    return gas * (100 + GAS_MARGIN_PERCENT) // 100
