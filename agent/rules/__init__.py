"""The rules that decide whether, and when, an operator may sign."""
