"""The rules of `ctx.chain.simulate` and `ctx.chain.omit_failing`."""

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES, format_value
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.identifiers import Address

Outcome = tuple[bool, bytes] | None
"""Whether a simulated call reverted, and its return or revert data. None stands for a target without code."""


class Simulation(NamedTuple):
    """Calls that a forwarder makes in order, and that share `gas`. A failed call has no effect, and uses none of it."""

    forwarder: Address
    gas: int
    calls: Sequence[tuple[Address, bytes]]


def describe_failure(call: Call, outcome: Outcome) -> str:
    """Name a call and the cause of its failure. Returns an empty string if the call succeeded."""
    if outcome is not None and not outcome[0]:
        return ""
    name = f"0x{call.data[:SELECTOR_BYTES].hex()}"
    if (function := call.function) is not None:
        name = f"{function.declaration.name}{format_value(function.decode_arguments(call.data)):.70}"
    if outcome is None:
        return f"{name} on {call.to}: the target has no code"
    cause = call.describe_revert(outcome[1]) if outcome[1] else "the call reverted, or ran out of gas"
    return f"{name} on {call.to}: {cause}"


async def split_off_failing(
    items: Sequence[list[Call]], simulate: Callable[[list[Call]], Awaitable[Sequence[Outcome]]]
) -> tuple[list[Call], dict[int, str]]:
    """Return the calls of the items that succeed together, and each other item's failure by its position."""
    stuck: dict[int, str] = {}
    while kept := [(at, call) for at, item in enumerate(items) if at not in stuck for call in item]:
        known = len(stuck)
        for (at, call), outcome in zip(kept, await simulate([call for _, call in kept]), strict=False):
            if failure := describe_failure(call, outcome):
                stuck[at] = failure
                if len(items[at]) > 1:
                    break  # The later calls saw the effects of this item's other calls.
        if len(stuck) == known:
            break
    return [call for _, call in kept], stuck
