"""Accounts for every event of a service's schedules, from the chains alone."""
