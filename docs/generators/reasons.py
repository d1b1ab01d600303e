"""Generates the reference page of reason codes."""

from agent.telemetry.metrics import REFUSALS as AGENT
from aggregator.metrics import REFUSALS as AGGREGATOR
from generators.prose import NOTE
from hourglass.reasons import Reason


def page() -> str:
    """Return the contents of docs/reasons.md."""
    (label,) = AGENT.labels
    lines = [
        NOTE + "# Reasons\n",
        (
            "Every refusal, missed phase and failure is reported with exactly one of these codes, in logs, metrics and "
            "messages."
        ),
        (
            "[`hourglass why`](reference/commands.md#hourglass-why) prints the code for a stalled phase. Nodes count "
            "each"
        ),
        f"code under the label `{label}` of `{AGENT.name}` and `{AGGREGATOR.name}`.\n",
    ]
    for reason in Reason:
        lines += [
            f"## `{reason.code}`\n",
            f"**{reason.summary}** Who should act: {reason.fault.value}.\n",
            f"- Cause: {reason.cause}",
            f"- What to do: {reason.advice}\n",
        ]
    return "\n".join(lines)
