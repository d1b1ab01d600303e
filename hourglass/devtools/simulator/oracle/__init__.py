"""A test oracle that checks every honest operator's signature against the true chain history.

| module | contents |
|---|---|
| `history` | every block of every fork, with the time for which it was the head |
| `causes` | whether an execution's starting event happened, and whether the creator authorized it |
| `values` | the correct results of the simulated workflows |
| `signatures` | the rules for observations and attestations |

The oracle deliberately reimplements the protocol's rules. An import-linter contract forbids it from using the agent's
checks or their helpers, so that a bug in the agent is not repeated here.
"""
