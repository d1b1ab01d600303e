"""A recorded execution, replayed offline by the same code that works it in production.

`recording` and `recording_file` hold what chain and bus have about it. `replaying` feeds that to the agent's and the
aggregator's pure cores and compares the results; `new_code` does so with new handlers. Nothing here asks a chain or a
bus: `hourglass.cli.executions.recorder` does.
"""
