"""Steps through an operator's duty. A test sets the outcome of each step, and can suspend any step."""

from collections.abc import Coroutine
from types import coroutine
from typing import Any

from support import samples

from agent.conditions.condition import ConditionMet
from agent.duty import Duty, Response
from agent.rules.checks import AggregatorMessage, ChainSnapshot, Identity, Rejection
from agent.signer.port import SigningHistory
from agent.signer.unsigned import UnsignedAttestation, UnsignedObservation
from agent.ticks.stream_values import StreamCount
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.slots import ObservationSlot
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Tick
from messages.types import Attestation, Observation, Refusal

ME = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE)
WAITS = object()
"""The outcome of a step that has not ended."""
Step = tuple[Any, ...]
"""A method's name and its arguments."""


class MessageHandling:
    """The handling of one message by a duty."""

    def __init__(self, work: Coroutine[Any, Any, None]) -> None:
        self._work = work
        self.step: Step | None = None
        """The suspended step, or None once the message is handled."""
        self.resume(None)

    def resume(self, outcome: object) -> None:
        """Resume the suspended step with this outcome."""
        try:
            self.step = self._work.send(outcome)
        except StopIteration:
            self.step = None


@coroutine
def _waiting(step: Step) -> Any:
    return (yield step)


class Operator:
    """A duty and its `OperatorIO`. By default, every step succeeds at once."""

    def __init__(
        self,
        found: ChainSnapshot | Rejection | object = WAITS,
        me: Identity = ME,
        slot: ObservationSlot = samples.OBSERVATION_SLOT,
        **outcomes: object,
    ) -> None:
        self.duty = Duty(me, self, slot)
        self.signing = self
        self.cause = None
        """The outcome of `check_cause`."""
        self.origins = []
        self.conflicts = []
        self.waits_s = []
        """The delays with which the duty scheduled ticks."""
        self.steps: list[Step] = []
        """Every step, except publishing and logging rejections."""
        self.published: list[Response] = []
        self.reported: list[Rejection] = []
        self.outcomes = {
            "read_signed_history": SigningHistory(None, ()),
            "read_snapshot": found,
            "evaluate_condition": ConditionMet(),
            "run_handler": b"result",
            "reduce": (8).to_bytes(32, "big"),
            "verify_tick_signatures": True,
            "wait_for_leader": None,
            "defer": None,
            "observe": self._observation,
            "attest": self._attestation,
            **outcomes,
        }
        self.polls_condition = False
        self.counted = 0
        """The number of values that the stream has had."""
        self.certified_count: int | None = None
        """The count in the stream's latest earlier certificate."""
        self.built = ()
        """The completed phases on which it has speculated."""
        self.completed = None
        """The speculation base that `get_speculation_base` returns."""

    def receive(self, message: AggregatorMessage) -> MessageHandling:
        """Deliver an aggregator's message to the duty."""
        return MessageHandling(self.duty.handle(message))

    def trigger_poll(self, request: Any) -> MessageHandling:
        """Make the duty poll its condition again."""
        return MessageHandling(self.duty.poll_condition(request))

    def did(self, name: str) -> list[Step]:
        """Return all steps with this name."""
        return [step for step in self.steps if step[0] == name]

    @property
    def names(self) -> list[str]:
        """The names of its steps, in order."""
        return [str(name) for name, *_ in self.steps]

    @property
    def reason(self) -> Reason:
        """The reason of the latest rejection."""
        return self.reported[-1].reason

    @property
    def refusals(self) -> list[str]:
        """The reason codes of the published refusals."""
        return [message.reason_code for message in self.published if isinstance(message, Refusal)]

    async def publish(self, response: Response) -> None:
        self.published.append(response)

    async def check_cause(self, origin):
        self.origins.append(origin)
        return self.cause

    def check_release(self, release, definition_hash):
        return self.outcomes.get("check_release")

    def schedule_tick(self, request, after_s) -> None:
        self.waits_s.append(after_s)

    def record_conflict(self, conflict) -> None:
        self.conflicts.append(conflict)

    def record_speculation_base(self, execution, completed) -> None:
        self.built += completed

    def get_speculation_base(self, slot):
        return self.completed

    def record_stream_count(self, series: ObservationSlot, count: StreamCount) -> None:
        assert series == self.duty.slot
        self.counted = count.before(Tick(2**32))

    def certified_count_before(self, slot: ObservationSlot) -> int | None:
        return self.certified_count

    def attach_values(self, attestation: Attestation) -> Attestation:
        return attestation

    def log_rejection(self, slot: ObservationSlot, rejection: Rejection) -> None:
        assert slot == self.duty.slot
        self.reported.append(rejection)

    def poll_interval_s(self, *_: object) -> int | None:
        return 5 if self.polls_condition else None

    def schedule_condition_poll(self, request, after_s) -> None:
        assert self.polls_condition

    def __getattr__(self, name: str) -> Any:
        async def step(*arguments: Any) -> Any:
            self.steps.append((name, *arguments))
            outcome = self.outcomes[name]
            if outcome is WAITS:
                return await _waiting((name, *arguments))
            return outcome(*arguments) if callable(outcome) else outcome

        return step

    def _observation(self, unsigned: UnsignedObservation) -> Observation:
        signed = SignedObservation(self.duty.identity.operator, unsigned.value, b"signature")
        return Observation(unsigned.slot, unsigned.operator_set, unsigned.inputs_hash, signed)

    def _attestation(self, unsigned: UnsignedAttestation) -> Attestation:
        return unsigned.with_signature(self.duty.identity.operator, b"signature")
