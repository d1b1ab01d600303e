"""Operator tables read from the chain: the members of an operator set, with their keys and stake.

An AVS's own verifiers store every row (`own.py`), and anyone can refresh them (`refreshing.py`).

EigenLayer's certificate verifiers store only the Merkle root of a BN254 table. The full table is therefore rebuilt from
the staking contracts, as they were at the table's reference block. The rebuilt table is accepted only if its root
matches. Without that block's state, the latest state and untrusted copies are checked against the same root.
"""
