"""Decides which of an aggregator's transactions are sent first, and what they may cost."""
