"""A model of the views of a `TrustPolicy` with the default delay and overlap. It trusts every starter."""

from dataclasses import dataclass, field

from hourglass.workflow.identifiers import Address
from life.feed import encode_view
from life.launch import DAY, OPERATOR_SET

POLICY, SUCCESSOR = Address(b"\x90" * 20), b"\x5c" * 32
DELAY_S, OVERLAP_S = 2 * DAY, 9 * DAY


@dataclass(frozen=True)
class Policy:
    """A life's releases are admitted at once. Only the proposal of an unfinished upgrade waits."""

    author: object = field(compare=False, repr=False)
    admitted_at: int = 0
    """The time at which the proposed successor is admitted, or 0 if there is none."""

    def view(self, data, now):
        is_pending = now < self.admitted_at
        rules = OPERATOR_SET.avs, [(OPERATOR_SET.avs, OPERATOR_SET.number)], 0, 0, DELAY_S, OVERLAP_S, False
        views = {
            "current": SUCCESSOR if self.admitted_at and not is_pending else [*self.author.published][-1],
            "pending": lambda: (SUCCESSOR, self.admitted_at) if is_pending else (bytes(32), 0),
            "rules": rules,
            "isTrusted": lambda _: (not self.admitted_at or now < self.admitted_at + OVERLAP_S,),
            "requireTrustedExecution": lambda *_: (),
        }
        return encode_view("TrustPolicy", data, views)
