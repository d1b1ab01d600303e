"""Reads the operators' signatures from the bus, and finds those that an operator must not have made."""

from dataclasses import dataclass, field

from hourglass.testing.fakes.bus import MemoryHub
from messages.types import Attestation
from messages.wire import decode


@dataclass(slots=True)
class WatchedHub(MemoryHub):
    """A bus that records each attestation."""

    results: dict = field(default_factory=dict)
    """The first result of each operator and slot."""
    forgotten: set = field(default_factory=set)
    """The keys of `results` that a restored journal lacks. Not even the same result may be signed there again."""
    signed_twice: list = field(default_factory=list)

    def store(self, stream, subject, data, traceparent=None, ttl_s=None):
        MemoryHub.store(self, stream, subject, data, traceparent, ttl_s)
        if isinstance(message := decode(data), Attestation):
            key = message.operator, message.slot
            if self.results.setdefault(key, message.result) != message.result or key in self.forgotten:
                self.signed_twice.append(key)

    def record_restore(self, operator):
        """Record that an operator's journal has been replaced by an older copy."""
        self.forgotten |= {
            (address, slot)
            for address, slot in self.results
            if address == operator.address and operator.journal.attestation(slot) is None
        }
