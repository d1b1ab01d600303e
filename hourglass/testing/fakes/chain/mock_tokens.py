"""Makes the fake forwarders' token calls on a test's mock contracts. No I/O."""

from collections.abc import Iterable
from contextlib import suppress

from hourglass.extensions.delivery.contracts.consumer_errors import MAX_REASON_BYTES
from hourglass.testing.contract_answers import StubContract
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES
from hourglass.workflow.encoding.token_calls import is_false_token_result, is_token_call
from hourglass.workflow.identifiers import Address


def find_failed_token_call(
    call: CallState, calls: Iterable[tuple[Address, bytes]]
) -> tuple[Address, bytes, bytes] | None:
    """Return the fields of `CallReverted` for the first mock token that returns false or reverts, if there is one."""
    for target, data in calls:
        if is_token_call(data) and isinstance(mock := call.contracts.get(target), StubContract):
            with suppress(ValueError):  # A mock whose value does not fit its ABI has not returned false.
                outcome = mock.at(call.block.number).simulate(data)
                if outcome and (outcome.has_reverted or is_false_token_result(data, outcome.data)):
                    return target, data[:SELECTOR_BYTES], outcome.data[:MAX_REASON_BYTES]
    return None
