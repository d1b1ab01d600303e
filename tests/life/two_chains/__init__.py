"""A life of `real/` whose service acts on a destination chain, to which the nodes hand the AVS's own tables over.

service.py       the project and its stories        destination.py   the second anvil, and what its blocks show
handovers.py     the tables on both chains          faults.py        the faults of both chains
judge.py         the observer, and the judgement of the destination's gas
"""
