"""The decorators `when` and `otherwise`, which write a branch as an `if` does."""

import importlib
import inspect
from dataclasses import replace
from typing import Any, Unpack

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.alarm_options import ACTION_TIMEOUT
from hourglass.workflow.authoring.authored_phase import Branch, Handler, Phase, When
from hourglass.workflow.authoring.call_expiry import with_reads_at
from hourglass.workflow.authoring.conditional import ConditionalPhases, WaitOptions
from hourglass.workflow.authoring.decisions import build_test, returned_true
from hourglass.workflow.authoring.decorator_types import DecoratorKeywords, ResultDecorator
from hourglass.workflow.authoring.default_attempts import DEFAULT_ATTEMPTS
from hourglass.workflow.authoring.earlier_events import list_ancestors
from hourglass.workflow.authoring.phase_lists import (
    Phases,
    resolve_phases,
    stored_condition,
    with_dependencies,
)
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.requirements import refuting_results
from hourglass.workflow.authoring.triggers import NonEmptyResult, to_condition
from hourglass.workflow.conditions.forms import NEVER, conjuncts, opposite
from hourglass.workflow.conditions.leaf_kinds import list_authored_tests
from hourglass.workflow.conditions.trigger_conditions import (
    Always,
    Condition,
)
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.definition import DEFAULT_CONSUMER_GAS
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phase_arguments import Duration, parse_consumers, return_annotation
from hourglass.workflow.rules import Rules
from hourglass.workflow.streams.actions import CALLS, calls_codec_of

DEFAULT_FORWARDER = "Forwarder"
EARLY_TIMEOUT = "1m"
"""The default timeout with `reads_at`."""
EARLY_ATTEMPTS = 3
"""The default with `reads_at`. Operators that have restarted, or have signed an older call, cannot sign attempt 1."""
LIST_GAS = 3_000_000
"""The default gas limit of a list of calls.

Only used gas is charged, but an aggregator advances the whole limit, so a higher one is held back at a lower gas price.
"""
OWED_LIST_GAS = 6_000_000
"""The same for owed calls, which can wait for that price. 40 payouts take 5 million after the Amsterdam fork."""


class BranchPhases(ConditionalPhases):
    """The decorators of `Workflow` that add branches."""

    __slots__ = ()

    def when(
        self,
        condition: Condition | Phase[bool] | When,
        *,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration | None = None,
        reads_at: Phase[Any] | None = None,
        **common: Unpack[DecoratorKeywords],
    ) -> ResultDecorator:
        """Add a branch: a CONDITIONAL phase that runs if the condition holds, and is otherwise skipped.

        The branch runs after the phases that its condition names, and those in `after`. It is skipped with them,
        unless `any_of` offers an alternative.
        It also waits for the phases that its handler passes to `ctx.result` by name. The phases that follow it are
        skipped with it. If the handler returns calls, `deliver_to` defaults to the project's `Forwarder`. A list of
        calls gets 3,000,000 gas by default, or twice that with `calls_expire="never"`. With `rules: 2`, a branch has
        three attempts by default, and a missed deadline never skips it.

        Args:
            condition: A comparison such as `price < 97`, a `bool` phase, any other condition, or a deterministic
                function of the context. Without a `timeout`, the function returns a bool, and runs as a phase of its
                own before the branch. With one, it returns the condition to wait for.
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%". Defaults to the workflow's.
            timeout: The time limit of each attempt. Defaults to five minutes if earlier results decide the condition.
                For a wait, it is the time after which an event or a view call counts as false. A time, a block and an
                owed call's delivery never do, nor does any delivery on which a call or another delivery depends.
            reads_at: A phase that the condition compares. `ctx.chain` then reads the block in which that phase started,
                so both can complete in one block. `calls_expire` counts from that block, and is required. The branch
                then defaults to three attempts of a minute.
            **common: The other phase options listed under `Workflow`.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: An option, the condition or the handler's signature is invalid.

        Example:
            ```python
            @workflow.when(price > 5_000)
            async def alert(ctx: Context) -> str:
                return f"price is {ctx.result(price)}"
            ```
        """
        return lambda handler: self._add_branch(
            handler, condition, None, operator_set, threshold, timeout, common, reads_at
        )

    def otherwise(
        self,
        branch: Phase[Any],
        *,
        when: Condition | Phase[bool] | When | None = None,
        operator_set: int | None = None,
        threshold: str | int | None = None,
        timeout: Duration | None = None,
        **common: Unpack[DecoratorKeywords],
    ) -> ResultDecorator:
        """Add the alternative of a branch, as `else` or `elif` would. It has the defaults of `when`.

        The alternative runs if the branch's condition is false, or its wait has lasted its `timeout`. If the branch is
        skipped with an earlier phase, or that phase gives it nothing to compare, neither runs. It therefore takes no
        `run_if_skipped`.

        Args:
            branch: A phase that `when`, or `otherwise` with `when`, has returned.
            when: A further condition, as with `elif`. Pass this phase to the next `otherwise`.
            operator_set: The number of the operator set that executes the phase. Defaults to the workflow's.
            threshold: The share of stake that must sign, such as "67%". Defaults to the workflow's.
            timeout: The time limit of each attempt. Defaults to five minutes, unless `when` waits.
            **common: The other phase options listed under `Workflow`.

        Returns:
            A decorator that adds the handler to the workflow and returns its `Phase`.

        Raises:
            DefinitionError: The branch's condition can never be false, or an option or the handler's signature is
                invalid.

        Example:
            ```python
            @workflow.when(price > 5_000)
            async def sell(ctx: Context) -> str:
                return "sell"


            @workflow.otherwise(sell)
            async def hold(ctx: Context) -> str:
                return "hold"
            ```
        """
        if branch not in self.phases or branch._branch is None or branch._branch.own is None:
            raise DefinitionError(
                f"workflow {self.name!r}: `otherwise` takes a phase that `when` has added to this workflow, as in "
                f"`@workflow.otherwise(pay)`, not {getattr(branch, 'name', branch)!r}."
            )
        if rival := next(
            (phase for phase in self.phases[::-1] if phase._branch and phase._branch.previous is branch), None
        ):
            raise DefinitionError(
                f"phase {branch.name!r} has the alternative {rival.name!r} already, and both would run. To continue a "
                f"chain, as `else` does after `elif`, write `otherwise({rival.name})`."
            )
        if common.get("run_if_skipped"):
            raise DefinitionError(
                f"the alternative of {branch.name!r} would run without a value to compare: remove `run_if_skipped`."
            )
        if branch._wait and branch._wait.must_come and refuting_results(branch) == NEVER:
            raise DefinitionError(
                f"phase {branch.name!r} can have no `otherwise`: it waits for a time, a block or an owed call, which "
                "must still come, so its `timeout` does not end the wait. To give up at some time, return a limit "
                "from a function, as in `lambda ctx: all_of(delivered(pay), not_(at_time(ctx.deadline)))`."
            )
        if self._rules < Rules.CHECKED and is_left_to_operators(branch._branch.own):
            raise DefinitionError(
                f"phase {branch.name!r} can have no `otherwise`: only operators can check its condition, so the chain "
                "cannot tell a false condition from a failed handler. Return the test from a `bool` phase, and make "
                "that the condition, or pass a function that returns a bool, and no `timeout`. To act if a wait "
                "lasts too long, write `rules: 2` in hourglass.yaml."
            )
        return lambda handler: self._add_branch(
            handler, when, branch, operator_set, threshold, timeout, common
        )

    def _add_branch(
        self,
        handler: Handler[Any],
        when: Condition | Phase[bool] | When | None,
        previous: Phase[Any] | None,
        operator_set: int | None,
        threshold: str | int | None,
        timeout: Duration | None,
        common: DecoratorKeywords,
        reads_at: Phase[Any] | None = None,
    ) -> Phase[Any]:
        where = f"phase {common.get('name') or getattr(handler, '__name__', '')!r}"
        if self._rules >= Rules.CHECKED:
            common = {"attempts": DEFAULT_ATTEMPTS, **common}
        searched = self.phases[when.phase_index :][:1] if isinstance(when, NonEmptyResult) else []
        if callable(when) and self._is_test(when, timeout):
            when = self._add_test(handler, when, previous, operator_set, threshold, timeout, common)
        is_else = when is None and previous is not None
        given = Always() if is_else else when if callable(when) else to_condition(when)  # type: ignore[arg-type]
        if not callable(given):
            self._require_own_phases(given, where)
        if reads_at is not None:
            timeout = timeout or EARLY_TIMEOUT
            common = {"attempts": EARLY_ATTEMPTS, **common}
        if timeout is None and _is_decided_by_results(given):
            timeout = ACTION_TIMEOUT
        common = _with_call_defaults(common, handler, where)
        phase = self._build_conditional(
            handler, given, operator_set, threshold, timeout, WaitOptions(), common, is_branch=True
        )
        if reads_at is not None:
            phase = with_reads_at(phase, reads_at)
        own = None if is_else else stored_condition(phase)
        if self._rules < Rules.CHECKED and is_left_to_operators(own):
            _require_no_failure_options(phase, where)
        phase = self._add_phase(_as_branch(with_dependencies(phase, searched), own, previous))
        if reads_at is not None:
            _check_read_dependency(phase, reads_at, self.phases)
        return phase

    def _require_own_phases(self, condition: Condition, where: str) -> None:
        for test in list_authored_tests(condition):
            if test.workflow not in ("", self.name):
                raise DefinitionError(
                    f"{where}: its condition names a phase of workflow {test.workflow!r}: test that result in a phase "
                    "of this workflow."
                )

    def _is_test(self, function: When, timeout: Duration | None) -> bool:
        """Return True if the function gets a phase of its own, whose error fails the execution instead of a skip."""
        if isinstance(function, NonEmptyResult):
            return self._rules >= Rules.CHECKED
        reach = Reach.of(function)
        is_certain = self._rules >= Rules.CHECKED and reach.is_known and not reach.polls
        return not reach.may_wait and (timeout is None or is_certain)

    def _add_test(
        self,
        handler: Handler[Any],
        function: When,
        previous: Phase[Any] | None,
        operator_set: int | None,
        threshold: str | int | None,
        timeout: Duration | None,
        common: DecoratorKeywords,
    ) -> Condition:
        """Add the phase that runs a branch's function, and return the condition that it has returned True."""
        branch = self._build_conditional(
            handler, function, operator_set, threshold, timeout or ACTION_TIMEOUT, WaitOptions(), common
        )
        test = build_test(branch, function, self.phases, self._rules)
        marked = replace(test, _branch=Branch(previous=previous), _is_corrected=self._rules is Rules.UNSTATED)
        return returned_true(self._add_phase(marked))


def _is_decided_by_results(when: Condition | When) -> bool:
    """Return True if the branch has nothing to wait for once its dependencies have ended."""
    if isinstance(when, NonEmptyResult):
        return True
    return not callable(when) and not is_left_to_operators(when)


def _require_no_failure_options(phase: Phase[Any], where: str) -> None:
    """Reject the options that have no effect on a branch that a missed deadline skips."""
    if phase.settings.attempts > 1 or phase.settings.on_failure != "fail":
        raise DefinitionError(
            f"{where}: only operators can check its condition, so a missed deadline skips it, and `attempts` and "
            "`on_failure` would have no effect. Give it a longer `timeout`, use `conditional`, or write "
            "`rules: 2` in hourglass.yaml."
        )


def _as_branch(phase: Phase[Any], own: Condition | None, previous: Phase[Any] | None) -> Phase[Any]:
    """Return the phase as a branch. An alternative gets the previous one's path, and the opposite of its test."""
    if previous is None or previous._branch is None or previous._branch.own is None:
        return replace(phase, _branch=Branch(own))
    branch = Branch(own, (*previous._branch.path, *conjuncts(opposite(previous._branch.own))), previous)
    return replace(phase, _branch=branch, trigger_condition=phase.trigger_condition if own else b"")


def _check_read_dependency(phase: Phase[Any], read: Phase[Any], phases: Phases) -> None:
    """Raise DefinitionError if anything but the phase in `reads_at` can delay the branch, whose calls age meanwhile."""
    preceding = [read, *list_ancestors(read, phases)]
    later = [other.name for other in resolve_phases(phase.settings.after, phases) if other not in preceding]
    if later or read.settings.on_failure not in ("fail", "continue"):
        raise DefinitionError(
            f"phase {phase.name!r}: with `reads_at`, its calls age from the start of {read.name!r}, and could expire "
            f"while it waits for {repr(later[0]) if later else 'a fallback'}: omit `reads_at`."
        )


def _with_call_defaults(common: DecoratorKeywords, handler: Handler[Any], where: str) -> DecoratorKeywords:
    """Return the options with the forwarder and the gas limit that a branch's calls get by default."""
    codec = (
        calls_codec_of(return_annotation(handler, where)) if inspect.iscoroutinefunction(handler) else None
    )
    if codec is None:
        return common
    given = common["deliver_to"] if "deliver_to" in common else _default_forwarder(handler)
    list_gas = OWED_LIST_GAS if common.get("calls_expire") == "never" else LIST_GAS
    local, remote = parse_consumers(given, where, list_gas if codec is CALLS else DEFAULT_CONSUMER_GAS)
    return {**common, "deliver_to": [*([local] if local else []), *remote]}


def _default_forwarder(handler: Handler[Any]) -> Address:
    """Return what `contract_address("Forwarder")` would in the handler's file. Raises DefinitionError."""
    # Projects' files are a layer above this package.
    addresses = importlib.import_module("hourglass.project.contract_addresses")
    folder = addresses.find_caller_project(
        getattr(inspect.unwrap(handler), "__globals__", {}).get("__file__")
    )
    address: Address = addresses.look_up_address(folder, DEFAULT_FORWARDER, None)
    return address
