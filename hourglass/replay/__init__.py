"""Replays a recorded execution offline, using the same code that runs in production.

A recording holds an execution's chain events and bus messages, and is created by `hourglass.cli.executions.export`.
The modules `recording` and `recording_file` define its format. `replaying` runs the agent's and the aggregator's logic
on a recording, and compares the results with the recorded ones. `new_code` does the same with changed handler code.
"""
