"""Finds workflows that mostly pay for idling. Does no I/O."""

from collections.abc import Iterable

from hourglass.extensions.costs.executions import MONTH_DAYS, MonthlyCosts, find_actions
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.streams.series import alarm_plan_of

RULE = "idle_runs"
MAX_IDLE_RUNS_PER_DAY = 4
"""With more idle executions than this, they cost more than acting once a day, by a wide margin."""


def warn_about_idle_runs(workflow: Workflow, month: MonthlyCosts | None) -> Iterable[Finding]:
    """Yield a warning that names a cheaper form, if the workflow checks on-chain many times a day whether to act."""
    definition = workflow.compile()
    delivers_verdict = any(workflow.phases[index].value_type is BOOL for index in definition.consumers)
    acts_rarely = delivers_verdict or find_actions(definition)
    if month is None or not acts_rarely or month.executions <= MAX_IDLE_RUNS_PER_DAY * MONTH_DAYS:
        return
    if any(map(alarm_plan_of, definition.phases)):
        remedy = 'Give the stream a longer `timeout`, such as "2d".'
    else:
        remedy = (
            "Check off-chain instead: with `watch`, as the `keeper` template does, or in a stream with `until=True` "
            "and a phase with `when=found(…)`. For a price feed, use a stream with `deliver_when`."
        )
    idle = f"Even if it never acts, it runs {month.executions:,} times a month, for {format_gas(month.idle.gas)}."
    yield Finding(Severity.WARNING, RULE, f"{idle} {remedy}")


def format_gas(gas: int) -> str:
    """Format an estimate in millions of gas."""
    return f"{gas / 10**6:,.{0 if gas >= 10**7 else 1}f} million gas"
