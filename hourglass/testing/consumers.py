"""Python functions that replace consumer contracts in a test."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from hourglass.testing.fakes.chain.consumers import ConsumerReverted, MemoryConsumer, ReportedResult
from hourglass.workflow.authored_phase import Phase
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex


@dataclass(frozen=True, slots=True)
class DeliveredResult:
    """The result that a consumer acts on."""

    value: Any
    """The value, decoded with the phase's type."""
    certified: ReportedResult
    """Everything that the contract receives."""


Act = Callable[[DeliveredResult], object]


@dataclass(slots=True)
class StubConsumer:
    """Calls the function once per result. If it raises, calls it again later, as for a contract that reverts."""

    act: Act
    phases: Sequence[Phase[Any]]
    _taken: set[tuple[ExecutionId, PhaseIndex]] = field(default_factory=set)
    """A contract's code runs in every simulated call, too, which tests should not see."""

    def judge(self, certified: ReportedResult, _before: Sequence[ReportedResult]) -> None:
        """Raises ConsumerReverted if the function raises."""
        which = certified.execution_id, certified.phase_index
        if which in self._taken:
            return
        value = self.phases[certified.phase_index].result_type.decode(certified.result)
        try:
            self.act(DeliveredResult(value, certified))
        except Exception as error:
            raise ConsumerReverted.saying(f"{type(error).__name__}: {error}") from error
        self._taken.add(which)


def consumers_of(workflow: Workflow, played: Mapping[Address | str, Act]) -> dict[Address, MemoryConsumer]:
    """The consumer at each address to which the workflow delivers. Addresses without a function accept everything.

    Raises ValueError for an address to which the workflow does not deliver, and for an `async def` function.
    """
    found = {one.account: MemoryConsumer() for one in workflow.compile().consumers.values()}
    for named, act in played.items():
        address = Address.parse(named) if isinstance(named, str) else named
        if address not in found:
            raise ValueError(f"`consumers` names {address}, but no phase has it as `deliver_to`")
        if inspect.iscoroutinefunction(act):
            raise ValueError(f"the function for {address} is not awaited: write it as `def`")
        found[address] = MemoryConsumer(StubConsumer(act, workflow.phases).judge)
    return found
