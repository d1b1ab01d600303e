"""Reads and verifies the inputs, results and cause of an execution."""
