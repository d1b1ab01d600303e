"""A test oracle that checks every honest operator's signature against the true chain history.

| module | contents |
|---|---|
| `history` | every block of every fork, with the time for which it was the head |
| `causes` | whether an execution's starting event happened, and whether the creator authorized it |
| `values` | the correct results of the simulated workflows |
| `keyed` | the rules for the ticks of a keyed stream |
| `signatures` | the rules for observations and attestations |
| `ticks` | the liveness of streams and alarms |
| `alarms` | a keeper's executions |
| `actions` | the signatures, calls and liveness of a `watch` |
| `handovers` | the signatures of handovers, destination chains' tables, and the audit's alarms |

The oracle has its own implementation of the protocol's rules. If it shared code with the agent, it would also share the
agent's bugs. An import-linter rule therefore forbids importing the agent's checks.
"""
