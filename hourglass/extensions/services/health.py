"""The verdict on a service, as `hourglass status`, the console, the alerts and `Client` report it."""

from dataclasses import dataclass
from enum import Enum
from typing import Any

from hourglass.reasons import Reason
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.identifiers import Address, ExecutionId


class ServiceState(Enum):
    """Whether a service works. The members are ordered from the worst to the best."""

    UNHEALTHY = "unhealthy"
    """It would not act now, or its latest action failed."""
    AT_RISK = "at_risk"
    """It would act now, but will stop unless somebody intervenes."""
    UNKNOWN = "unknown"
    """No problem is known, but something could not be read."""
    IDLE = "idle"
    """It runs only on demand, and nothing is running."""
    HEALTHY = "healthy"

    @property
    def rank(self) -> int:
        """The position in the order of severity, from 0 for the worst."""
        return list(ServiceState).index(self)

    @property
    def needs_attention(self) -> bool:
        """True unless the service is known to be healthy or idle."""
        return self.rank < ServiceState.IDLE.rank


@dataclass(frozen=True, slots=True)
class ServiceProblem:
    """One reason why a service is not healthy."""

    state: ServiceState
    """The state that this problem alone would cause."""
    reason: Reason
    detail: str
    """A sentence with the values. It can quote names and errors from the author's workflow and contracts."""
    advice: str


@dataclass(frozen=True, slots=True)
class ServiceEffect:
    """A delivery, a feed update, or the result of a workflow without consumers."""

    at: int
    description: str
    """A phrase such as "delivered to 0x…"."""
    result: str = ""
    """The decoded result or price, if it is known."""
    receiver: Address | None = None
    calls: tuple[Call, ...] = ()
    """The calls that a forwarder made, if they are known."""


@dataclass(frozen=True, slots=True)
class ServiceFunds:
    """Ether that the author has put into one contract for a service."""

    chain_id: int
    kind: str
    """One of "balance", "earlier vault", "schedule deposit", "renewal deposit", "locked" and "gas deposit"."""
    address: Address
    wei: int
    is_shared: bool = False
    """True if the author's other services can spend it too."""
    lasts_until: int | None = None
    """The estimated time at which it runs out, or None if its spending gives no estimate."""
    is_too_early: bool = False
    """True if there is no estimate because the spending began or surged too recently."""


class EventOutcome(Enum):
    """The outcome of an event that matches one of a service's schedules."""

    ACTED = "acted"
    """Its results have been delivered, or it has completed a workflow without consumers."""
    NOT_NEEDED = "not_needed"
    """A certified result or the chain says that it needs no action."""
    IN_PROGRESS = "in_progress"
    """It awaits a start, a result or a delivery, and can still act without its author."""
    LOST = "lost"
    """Some of its work will not be done unless its author acts."""
    DISMISSED = "dismissed"
    """Its author has given it up."""


@dataclass(frozen=True, slots=True)
class ServiceEvent:
    """One event's entry in a service's account."""

    outcome: EventOutcome
    transaction_hash: bytes
    block: int
    log_index: int
    """The log's zero-based index within its block."""
    index: int | None = None
    """The log's zero-based index within its transaction, or None if that has not been read."""
    executions: tuple[ExecutionId, ...] = ()
    """Its executions, oldest first."""
    reason: Reason | None = None
    """Why it is lost, or what delays it."""
    detail: str = ""
    retry_command: str = ""
    """The command that serves a lost event, or "" if there is none."""
    dismiss_command: str = ""
    """The command that gives the event up, or "" while one of its certified calls can still act."""

    def to_json(self) -> dict[str, Any]:
        """Return the event's object in `hourglass status --check -o json`."""
        return {
            "outcome": self.outcome.value,
            "transaction": "0x" + self.transaction_hash.hex(),
            "block": self.block,
            "index": self.index,
            "executions": ["0x" + execution_id.hex() for execution_id in self.executions],
            "reason": self.reason and self.reason.code,
            "detail": self.detail,
            "retry": self.retry_command or None,
            "dismiss": self.dismiss_command or None,
        }


@dataclass(frozen=True, slots=True)
class EventAccount:
    """Every event that has matched a service's schedules since a time."""

    since: int
    entries: tuple[ServiceEvent, ...] = ()
    """The events, oldest first."""
    is_complete: bool = True
    """False if some events could not be read. The service is then not healthy, and a problem states the gap."""

    def with_outcome(self, outcome: EventOutcome) -> tuple[ServiceEvent, ...]:
        """Return the events that have this outcome, oldest first."""
        return tuple(entry for entry in self.entries if entry.outcome is outcome)

    def to_json(self) -> dict[str, Any]:
        """Return the count of each outcome, and the events that are lost or in progress."""
        unsettled = EventOutcome.LOST, EventOutcome.IN_PROGRESS
        return {
            "since": self.since,
            "complete": self.is_complete,
            **{outcome.value: len(self.with_outcome(outcome)) for outcome in EventOutcome},
            "unsettled": [event.to_json() for event in self.entries if event.outcome in unsettled],
        }


@dataclass(frozen=True, slots=True)
class ServiceHealth:
    """The state of one workflow across its versions, schedules and chains. Times are Unix timestamps."""

    name: str
    creator: Address | None
    """None if the account that publishes the service is unknown."""
    state: ServiceState
    problems: tuple[ServiceProblem, ...]
    """The problems, most serious first."""
    as_of: int = 0
    """The timestamp of the source chain's head, or 0 if the chain could not be read."""
    version: int | None = None
    last_check: int | None = None
    """The latest time at which operators certified a tick or a result, or polled a condition."""
    last_effect: ServiceEffect | None = None
    searched_since: int | None = None
    """The start of the period in which effects were searched, or None if the search failed."""
    funds: tuple[ServiceFunds, ...] | None = None
    """The author's ether on all chains, or None if it could not be read in full."""
    notes: tuple[str, ...] = ()
    """Sentences that need no action yet, such as what a contract of an earlier release lacks."""
    events: EventAccount | None = None
    """The account of its events, or None if it has no event schedule or the account could not be read."""

    def to_json(self) -> dict[str, Any]:
        """Return the object that `hourglass status --check -o json` prints. Amounts are decimal strings."""
        effect = self.last_effect
        return {
            "service": self.name,
            "creator": None if self.creator is None else str(self.creator),
            "state": self.state.value,
            "version": self.version,
            "as_of": self.as_of,
            "last_check": self.last_check,
            "last_effect": effect
            and {"at": effect.at, "description": effect.description, "result": effect.result},
            "problems": [
                {
                    "state": problem.state.value,
                    "reason": problem.reason.code,
                    "detail": problem.detail,
                    "advice": problem.advice,
                }
                for problem in self.problems
            ],
            "funds": None if self.funds is None else [_funds_to_json(funds) for funds in self.funds],
            "notes": list(self.notes),
            "events": self.events and self.events.to_json(),
        }


def _funds_to_json(funds: ServiceFunds) -> dict[str, Any]:
    return {
        "chain_id": funds.chain_id,
        "kind": funds.kind,
        "address": str(funds.address),
        "wei": str(funds.wei),
        "shared": funds.is_shared,
        "lasts_until": funds.lasts_until,
    }
