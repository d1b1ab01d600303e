"""Mocks consumer contracts with Python functions in tests."""

import inspect
import logging
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.extensions.delivery.contracts.forwarder import SEPARATE_NEEDS
from hourglass.operations.project.shared_forwarders import encode_phases, longest_age_s
from hourglass.testing.argument_checks import wrong_kind_error
from hourglass.testing.fakes.chain.consumers import (
    ConsumerReverted,
    ForwarderTerms,
    MemoryConsumer,
    ReportedResult,
)
from hourglass.testing.fakes.chain.forwarder_rules import build_forwarder
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.call_expiry import default_result_age_s
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, to_address
from hourglass.workflow.streams.actions import ACTION, CALL, CALLS
from hourglass.workflow.streams.series import sends_calls

logger = logging.getLogger(__name__)
MAX_NOTED_ERRORS = 5


@dataclass(frozen=True, slots=True)
class DeliveredResult:
    """The argument that a mock consumer function receives for each delivery."""

    value: Any
    """The result, decoded to the phase's result type. For a `watch`, it is the `Action` that the forwarder makes."""
    certified: ReportedResult
    """The complete struct that a real consumer contract would receive."""


ConsumerCallback = Callable[[DeliveredResult], object]


@dataclass(slots=True)
class StubConsumer:
    """Mock consumer that calls a function once per result. If the function raises, the delivery is retried."""

    callback: ConsumerCallback
    phases: Sequence[Phase[Any]]
    errors: list[Exception]
    """Receives each distinct exception that the function raises."""
    _processed: set[tuple[ExecutionId, PhaseIndex, bytes]] = field(default_factory=set)
    """The results that the mock function has already received.

    The fake chain calls a consumer for simulated deliveries as well as real ones. This record ensures that the function
    sees each result only once.
    """

    def handle_result(self, certified: ReportedResult, _before: Sequence[ReportedResult]) -> None:
        """Pass a new result to the function. Raises ConsumerReverted if the function raises."""
        result_key = certified.execution_id, certified.phase_index, certified.result
        if result_key in self._processed:
            return
        phase = self.phases[certified.phase_index]
        value = (ACTION if phase.value_type is ACTION else phase.result_type).decode(certified.result)
        try:
            self.callback(DeliveredResult(value, certified))
        except Exception as error:
            self._record(error, phase.name)
            raise ConsumerReverted.with_message(f"{type(error).__name__}: {error}") from error
        self._processed.add(result_key)

    def _record(self, error: Exception, phase: str) -> None:
        # Aggregators retry a failed delivery several times per second.
        if not any(repr(error) == repr(earlier) for earlier in self.errors):
            self.errors.append(error)
            logger.warning("The mock consumer of %r raised an exception", phase, exc_info=error)


@contextmanager
def noting_consumer_errors(errors: Sequence[Exception]) -> Iterator[None]:
    """Add the errors of mock consumers to any exception raised in the `with` block. A failed assertion then also shows
    why a consumer failed.
    """
    try:
        yield
    except Exception as failure:
        for error in errors[:MAX_NOTED_ERRORS]:
            if error is not failure:
                failure.add_note(f"A mock consumer raised:\n{''.join(traceback.format_exception(error))}")
        raise


def build_mock_consumers(
    workflow: Workflow,
    functions: Mapping[Address | str, ConsumerCallback],
    errors: list[Exception] | None = None,
) -> dict[Address, MemoryConsumer]:
    """Build a mock consumer for each of the workflow's `deliver_to` addresses.

    An address without a mock function gets a consumer that accepts every result. Exceptions from the mock functions are
    collected in `errors`. Raises ValueError for an `async def` function, or for an address that no phase delivers to.
    """
    consumers = {consumer.account: MemoryConsumer() for consumer in workflow.compile().consumers.values()}
    for key, act in functions.items():
        address = to_address(key)
        if address not in consumers:
            raise ValueError(f"`consumers` contains {address}, but no phase has that address as `deliver_to`")
        if not callable(act):
            raise wrong_kind_error("consumers", act, "a dict of functions, such as `calls.append`")
        if inspect.iscoroutinefunction(act):
            raise ValueError(
                f"the mock function for {address} must be synchronous: write it as `def`, not `async def`"
            )
        consumers[address] = MemoryConsumer(
            StubConsumer(act, workflow.phases, [] if errors is None else errors).handle_result
        )
    payloads = workflow._payloads if len(workflow._payloads or ()) < 2 else None
    definition = workflow.compile()
    ages_s = dict[Address, dict[int, int]]()
    for phase, compiled in zip(workflow.phases, definition.phases, strict=True):
        if phase.value_type in (CALL, CALLS) and (consumer := phase.settings.consumer):
            age_s = default_result_age_s(compiled, phase.settings.calls_expire_s, payloads, workflow._rules)
            ages_s.setdefault(consumer.account, {})[phase.index] = age_s
    for account, ages in ages_s.items():
        is_separate = bool(encode_phases(definition, list(ages)) & SEPARATE_NEEDS)
        terms = ForwarderTerms(payloads is not None, longest_age_s(list(ages.values())), is_separate)
        consumers[account] = replace(consumers[account], forwarder=terms)
    return consumers


def deploy_forwarders(ledger: Ledger, creator: Address, definition: WorkflowDefinition) -> None:
    """Give each `watch` on the source chain a forwarder that allows every call, and a gas deposit that pays for it."""
    deployed = {
        consumer.account: build_forwarder(ledger.home, creator, definition, index, ledger.head.number)
        for index, consumer in definition.consumers.items()
        if sends_calls(definition.phases[index])
    }
    ledger.change_state(forwarders={**ledger.latest_block.state.forwarders, **deployed})
