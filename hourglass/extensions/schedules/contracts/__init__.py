"""Clients for the `Schedules` factory contract and the schedule contracts that it creates."""
