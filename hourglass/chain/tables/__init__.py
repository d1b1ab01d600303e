"""Operator tables read from the chain: the members of an operator set, with their keys and stake.

EigenLayer's certificate verifiers store only the Merkle root of a BN254 table. The table is therefore rebuilt from the
contracts on the chain that holds the stake, as of the table's reference block, and accepted only if the roots match.
"""
