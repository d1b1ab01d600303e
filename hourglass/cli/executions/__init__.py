"""Commands that inspect executions and streams."""
