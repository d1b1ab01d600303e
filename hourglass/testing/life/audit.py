"""Checks what no story asks for: that no call acts twice or late, and that `status` gives a true account."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from hourglass.extensions.services.health import EventOutcome, ServiceHealth
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.history import Action, EventKey, History
from hourglass.testing.life.report import Report
from hourglass.testing.life.units import format_span
from hourglass.workflow.encoding.calls import Call


@dataclass(slots=True)
class Audit:
    """Compares the chain's history with the rules for calls, and with the account of events."""

    history: History
    report: Report
    _served: dict[EventKey, list[Action]] = field(default_factory=dict)
    _counted: set[EventKey] = field(default_factory=set)

    def check_actions(self) -> None:
        """Count the actions since the last check. Raises CheckError if one has acted twice or late."""
        actions = self.history.new_actions
        self.history.new_actions = []
        for number, action in enumerate(actions):
            self.report.actions.update(self._name_effects(action))
            self._require_timely(action)
            self._require_first(action)
            self._warn_of_twin(action, actions[:number])
        known = self.history.events
        self.report.events += len(known.keys() - self._counted)
        self.report.executions = self.history.execution_count
        self._counted = set(known)
        self._served = {key: served for key, served in self._served.items() if key in known}

    def check_account(self, healths: Sequence[ServiceHealth], since: float) -> None:
        """Raise CheckError unless a settled service's account has the true outcome of each event since a time."""
        entries = {
            (health.name, entry.transaction_hash, entry.block, entry.log_index): entry.outcome
            for health in healths
            for entry in (health.events.entries if health.events else ())
        }
        for key, event in self.history.events.items():
            if event.at < since:
                continue
            outcome = entries.get((key.workflow, key.transaction, event.block, event.log_index))
            if outcome is None:
                raise CheckError("account", f"`status` does not list the event {event.text}.")
            has_consumers = bool(self.history.project.definitions[key.workflow].consumers)
            if has_consumers and (outcome is EventOutcome.ACTED) != (key in self._served):
                truth = "has" if key in self._served else "has not"
                text = f"`status` shows the event {event.text} as {outcome.value}, but the service {truth} acted on it."
                raise CheckError("account", text)

    def _name_effects(self, action: Action) -> list[str]:
        names = [self._describe(call).partition("(")[0] for call in action.calls]
        return names or [
            f"{self.history.name_of(action.consumer)} taking a {'result' if action.phase else 'value'}"
        ]

    def _describe(self, call: Call) -> str:
        return self.history.names.describe_call(call)

    def _require_timely(self, action: Action) -> None:
        age_s = action.at - action.decided_at
        if action.lifetime_s and age_s > action.lifetime_s:
            text = (
                f"{self._describe(action.calls[0])} has acted {format_span(age_s)} after its decision, although the "
                f"calls of `{action.phase}` expire after {format_span(action.lifetime_s)}."
            )
            raise CheckError("late", text)

    def _require_first(self, action: Action) -> None:
        if action.execution is None or (key := action.execution.event) is None:
            return
        for earlier in self._served.setdefault(key, []):
            if earlier.phase == action.phase or _repeats_blindly(action, earlier):
                repeated = _find_repeated(action, earlier)
                what = self._describe(repeated[0]) if repeated else f"The result of `{action.phase}`"
                assert earlier.execution is not None
                text = (
                    f"{what} has acted twice for one event: in `{earlier.phase}` of {earlier.execution.label}, and in "
                    f"`{action.phase}` of {action.execution.label}."
                )
                raise CheckError("twice", text)
        self._served[key].append(action)

    def _warn_of_twin(self, action: Action, before: Sequence[Action]) -> None:
        """Two events may well be owed the same call, so only the author can tell whether this is a double payment."""
        for earlier in before:
            if (
                action.phase
                and earlier.execution is not action.execution
                and _repeats_blindly(action, earlier)
            ):
                name = self._describe(_find_repeated(action, earlier)[0]).partition("(")[0]
                text = (
                    f"Two executions decided the same call of {name} at once, and both took effect. If once is right, "
                    "let the contract ignore the second."
                )
                if text not in self.report.warnings:
                    self.report.warnings.append(text)


def _find_repeated(action: Action, earlier: Action) -> list[Call]:
    return [call for call in action.calls if call in earlier.calls]


def _repeats_blindly(action: Action, earlier: Action) -> bool:
    """Return True if a call has taken effect again, and was decided before its first effect could be seen."""
    return bool(_find_repeated(action, earlier)) and action.has_logs and action.decided_at < earlier.at
