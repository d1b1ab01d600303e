"""Runs a command for a Safe multisig: simulates its transactions, and writes them as batches."""
