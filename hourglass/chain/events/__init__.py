"""Follows contracts' events through reorgs, and finds past events."""
