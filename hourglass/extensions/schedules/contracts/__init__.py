"""Clients of the contract `Schedules` and of the schedules that it creates."""
