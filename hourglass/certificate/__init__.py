"""Signed data and quorum certificates: slots, digests, operator tables, the stake tally and certificate checks.

The encodings must match EigenLayer's deployed contracts bit for bit. The package does no I/O and holds no keys: agents
sign, `hourglass.bls` does the curve arithmetic, and `messages` defines the transport format.
"""
