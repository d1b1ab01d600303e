"""Reads the health of a project's services, and alerts on it."""
