"""Judges every signature of an honest operator against what really happened.

| module | holds |
|---|---|
| `history` | every block of every fork, with the time for which it was the head |
| `causes` | whether an execution's starting event happened, and whether the creator authorized it |
| `values` | the correct results of the simulated workflows |
| `signatures` | the rules for observations and attestations |

The oracle restates the protocol's rules on purpose. An import contract keeps it from using the agent's checks or their
helpers, so that a mistake in those is not repeated here.
"""
