"""The signer holds an operator's keys and signs at most one digest per slot. It runs in the agent or as its own
process.
"""
