"""The state of executions, derived from the state machine's events."""
