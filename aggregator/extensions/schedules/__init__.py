"""Starts scheduled executions and renews streams."""
