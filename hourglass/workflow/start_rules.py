"""`every`, `on_event` and `after`: ways to start a workflow automatically.

`hourglass schedule create` stores each as a schedule on the chain; `hourglass dev` does so automatically.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Protocol

from hourglass.errors import DefinitionError
from hourglass.workflow import abi, abi_signatures
from hourglass.workflow.context import PhaseReference
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phase_arguments import Duration, address
from hourglass.workflow.schedules import Schedule, schedule
from hourglass.workflow.starting_event import AwaitedResult
from hourglass.workflow.trigger_conditions import ChainEvent
from hourglass.workflow.triggers import TopicFilter, chain_event

UNSIGNED = re.compile(r"uint\d*")


@dataclass(frozen=True, slots=True)
class LargeEvent(ChainEvent):
    """An event whose data begins with a number that is not smaller than `at_least`."""

    at_least: int = 0


class WithPhases(Protocol):
    """A workflow that another one may follow."""

    name: str

    @property
    def phases(self) -> Sequence[PhaseReference[Any]]:
        """The phases in the order in which they are written."""
        ...


@dataclass(slots=True)
class AutomaticStarts:
    """The automatic starts of a workflow. Not part of its definition: schedules are separate contracts."""

    schedules: list[Schedule] = field(default_factory=list, kw_only=True)
    """When it is executed."""
    awaited: list[ChainEvent] = field(default_factory=list, kw_only=True)
    """Events of other contracts that each start an execution."""
    awaited_results: list[AwaitedResult] = field(default_factory=list, kw_only=True)
    """Phases of other workflows whose results each start an execution."""

    @property
    def runs_by_itself(self) -> bool:
        """Whether anything starts it automatically."""
        return bool(self.schedules or self.awaited or self.awaited_results)

    def every(
        self,
        when: Duration,
        *,
        payload: bytes = b"",
        overlap: str = "skip",
        catch_up: Duration = 0,
        starts: datetime | None = None,
        ends: datetime | None = None,
        runs: int | None = None,
    ) -> Schedule:
        """Execute it regularly: every "5m" or timedelta, "@daily", or by a cron expression in UTC ("0 8 * * 1-5").

        - `overlap`: what happens to an occurrence while the previous execution still runs: "skip", "wait" or "start";
        - `catch_up`: how late occurrences are still started after an outage, as "6h"; by default only the latest is;
        - `starts`, `ends`, `runs`: the first and the last moment, and how often at most.

        Raises DefinitionError.
        """
        made = schedule(
            when,
            payload=payload,
            overlap=overlap,
            catch_up=catch_up,
            starts=starts,
            ends=ends,
            runs=runs,
        )
        self.schedules.append(made)
        return made

    def on_event(
        self, emitter: Address | str, event: str, *topic_filters: TopicFilter, at_least: int = 0
    ) -> ChainEvent:
        """Execute it once for each such event, described as for `chain_event`. Handlers read the event as `ctx.event`.

        `at_least`: events with a smaller amount start nothing, and cost nothing. The amount is the event's first
        argument that is not indexed: `on_event(token, "Transfer(address,address,uint256)", at_least=10**6)`.

        Raises DefinitionError.
        """
        wanted = chain_event(emitter, event, *topic_filters)
        assert isinstance(wanted, ChainEvent)
        if at_least:
            _check_amount(abi_signatures.event(event), len(topic_filters), at_least)
            wanted = LargeEvent(wanted.emitter, wanted.topics, at_least)
        self.awaited.append(wanted)
        return wanted

    def after(
        self,
        workflow: WithPhases | str,
        phase: PhaseReference[Any] | str,
        *,
        creator: Address | str | None = None,
        state_machine: Address | str | None = None,
    ) -> AwaitedResult:
        """Execute it once for each certified result of another workflow's phase.

        Handlers read the result as `ctx.result(phase)`, or `ctx.event.result(int)` if only names are known.
        Results of executions that a third party started do not count, unless one of the two workflows' creators trusts
        that account (`Deliveries.setStarter`).

        - `creator`: the account that registers the other workflow; by default the same that registers this one;
        - `state_machine`: where it is registered, if another AVS has its own.

        Raises DefinitionError.
        """
        if id(workflow) == id(self):
            raise DefinitionError("a workflow can't start after itself, as it would never end.")
        name = phase if isinstance(phase, str) else phase.name
        if isinstance(workflow, str):
            other = workflow
        else:
            other = workflow.name
            if name not in [one.name for one in workflow.phases]:
                raise DefinitionError(f"workflow {other!r} has no phase {name!r}.")
        where = f"after {other!r}"
        found = AwaitedResult(
            other,
            name,
            None if creator is None else address(creator, where, "its creator"),
            None if state_machine is None else address(state_machine, where, "its state machine"),
        )
        self.awaited_results.append(found)
        return found


def _check_amount(event: abi_signatures.EventSignature, filters: int, at_least: int) -> None:
    """Raises DefinitionError unless the first argument that is not indexed can be so large."""
    arguments = event.arguments
    if any(one.is_indexed for one in arguments):
        plain = [one.type for one in arguments if not one.is_indexed]
    else:
        # Without marks any of the first arguments may be indexed: the first number is taken for the amount.
        may_be_plain = [one.type for one in arguments[filters : abi_signatures.MAX_INDEXED + 1]]
        plain = [kind for kind in may_be_plain if UNSIGNED.fullmatch(kind)]
    if not plain or not UNSIGNED.fullmatch(plain[0]):
        raise DefinitionError(
            f"`at_least` needs an unsigned number as the first argument of {event.signature} that is not "
            "indexed: leave it out, and judge the event in a phase."
        )
    try:
        abi.encode(plain[:1], [at_least])
    except ValueError as error:
        raise DefinitionError(f"`at_least` of {event.signature}: {error}.") from error
