"""Schedules, which start executions at set times or on events."""
