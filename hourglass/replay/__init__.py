"""Offline replay of a recorded execution, using the same code that runs in production.

`recording` and `recording_file` define the recording, which holds the execution's chain events and bus messages.
`replaying` feeds a recording to the agent's and the aggregator's pure cores and compares the results. `new_code` does
the same with new handler code. Recordings are created by `hourglass.cli.executions.recorder`.
"""
