"""Rewords advice for the output of `hourglass why`, which must not send its reader to `hourglass why`."""

REWORDED = {
    "Read the traceback in `hourglass why EXECUTION`": "Read the traceback",
    "Compare the observations with `hourglass why`": "Compare the observations",
    "Run `hourglass why EXECUTION`, and contact the operators that it names": "Contact the missing operators",
    "Run `hourglass why EXECUTION` to see the operators' reasons": "Resolve the operators' reasons",
    " `hourglass why EXECUTION` names them.": "",
    "the items that `hourglass why EXECUTION` names": "the dropped items",
    "`hourglass why EXECUTION` and the agent's log show it": "The agent's log also shows it",
}
"""Each phrase in the advice of a `Reason` that names the command, and its replacement."""


def without_self_reference(advice: str) -> str:
    """Return the advice without its references to `hourglass why`."""
    for phrase, replacement in REWORDED.items():
        advice = advice.replace(phrase, replacement)
    return advice
