"""Refreshes the operator tables of an AVS that keeps its own."""
