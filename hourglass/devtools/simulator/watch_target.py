"""The contract that the simulated `watch` serves. It has Gelato's interface, and checks none of its arguments."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from hourglass.chain.encoding.codec import SELECTOR_BYTES
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.consumers import ConsumerReverted
from hourglass.testing.fakes.chain.rules import ContractModel, ContractState
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, ChainTime

TARGET = Address(b"\xc4" * ADDRESS_BYTES)
FORWARDER = Address(b"\xc5" * ADDRESS_BYTES)
CHECKER = "checker()(bool,bytes)"
SERVE, SWEEP = (keccak(name)[:SELECTOR_BYTES] for name in (b"serve(bytes,bytes)", b"sweep(bytes,bytes)"))
"""The function that the forwarder's list allows, and one that it lacks."""
MAX_BATCH = 2
"""The number of needs that one call serves. Any more form a backlog."""


class Need(NamedTuple):
    """Work that is due from a time until a call serves it."""

    due_at: int
    padding: int = 0
    """The extra bytes in the call that serves it first."""


@dataclass(frozen=True, slots=True)
class WorkQueue:
    """A target whose needs follow from the block's time, so that each fork has its own."""

    needs: tuple[Need, ...]
    reverts_during: range = range(0)
    asks_for_unlisted_during: range = range(0)
    calls: tuple[bytes, ...] = ()
    """The calldata of each successful call, oldest first."""
    served: bytes = b""
    """The index of each need that a call has served, including repetitions."""

    def due_call(self, now: int) -> bytes:
        """Return the calldata that serves the first open needs, or empty bytes if there are none."""
        due = [index for index, need in enumerate(self.needs) if need.due_at <= now]
        if not (batch := bytes(index for index in due if index not in self.served)[:MAX_BATCH]):
            return b""
        selector = SWEEP if now in self.asks_for_unlisted_during else SERVE
        return encode_serve(batch, self.needs[batch[0]].padding, selector)

    def view(self, data: bytes, now: ChainTime) -> bytes:
        """Return the result of `checker()`."""
        call = self.due_call(now)
        return abi.encode(["bool", "bytes"], [bool(call), call])

    def transact(
        self, state: ContractState, data: bytes, sender: Address, now: ChainTime, gas_price_wei: int
    ) -> Mapping[Address, ContractModel]:
        """Serve the given needs, whether or not they are open. Raises RevertedError."""
        if now in self.reverts_during:
            raise RevertedError(
                Reason.CALL_REFUSED, "Error", data=ConsumerReverted.with_message("paused").data
            )
        try:
            batch, _ = abi.decode(["bytes", "bytes"], data[SELECTOR_BYTES:])
        except ValueError as error:
            raise RevertedError(Reason.CALL_REFUSED, "unknown") from error
        return {TARGET: replace(self, calls=(*self.calls, data), served=self.served + batch)}


def encode_serve(batch: bytes, padding: int = 0, selector: bytes = SERVE) -> bytes:
    """Return the calldata that serves the needs with these indexes."""
    return selector + abi.encode(["bytes", "bytes"], [batch, b"\xab" * padding])


def queue_in(state: ContractState) -> WorkQueue:
    """Return the target's state."""
    queue = state.models[TARGET]
    assert isinstance(queue, WorkQueue)
    return queue
