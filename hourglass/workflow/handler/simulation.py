"""The rules of `ctx.chain.simulate` and `ctx.chain.omit_failing`."""

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES, format_value
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.encoding.token_calls import is_false_token_result
from hourglass.workflow.identifiers import Address
from hourglass.workflow.rules import Rules, current_rules

Outcome = tuple[bool, bytes] | None
"""Whether a simulated call reverted, and its return or revert data. None stands for a target without code."""


class Simulation(NamedTuple):
    """Calls that a forwarder makes in order, and that share `gas`. A failed call has no effect, and uses none of it."""

    forwarder: Address
    gas: int
    calls: Sequence[tuple[Address, bytes]]


def _has_returned_false(call: Call, outcome: Outcome) -> bool:
    """Return True for a token's false. Code without rules may rely on a forwarder that accepts it."""
    is_false = outcome is not None and not outcome[0] and is_false_token_result(call.data, outcome[1])
    return is_false and current_rules() >= Rules.CHECKED


def describe_failure(call: Call, outcome: Outcome) -> str:
    """Name a call and the cause of its failure. Returns an empty string if the call succeeded."""
    is_false = _has_returned_false(call, outcome)
    if outcome is not None and not outcome[0] and not is_false:
        return ""
    name = f"0x{call.data[:SELECTOR_BYTES].hex()}"
    if (function := call.function) is not None:
        name = f"{function.declaration.name}{format_value(function.decode_arguments(call.data)):.70}"
    if outcome is None:
        return f"{name} on {call.to}: the target has no code"
    if is_false:
        return f"{name} on {call.to}: the token returned false"
    cause = call.describe_revert(outcome[1]) if outcome[1] else "the call reverted, or ran out of gas"
    return f"{name} on {call.to}: {cause}"


async def split_off_failing(
    items: Sequence[list[Call]], simulate: Callable[[list[Call]], Awaitable[Sequence[Outcome]]]
) -> tuple[list[Call], dict[int, str]]:
    """Return the calls of the items that succeed together, and each other item's failure by its position."""
    stuck: dict[int, str] = {}
    while kept := [(at, call) for at, item in enumerate(items) if at not in stuck for call in item]:
        known = len(stuck)
        follows_false = False
        for (at, call), outcome in zip(kept, await simulate([call for _, call in kept]), strict=False):
            if failure := describe_failure(call, outcome):
                is_false = _has_returned_false(call, outcome)
                if follows_false and not is_false:
                    break  # A simulation does not undo a call that returned false, which may have used this one's gas.
                stuck[at] = failure
                follows_false = is_false
                if len(items[at]) > 1:
                    break  # The later calls saw the effects of this item's other calls.
        if len(stuck) == known:
            break
    return [call for _, call in kept], stuck
