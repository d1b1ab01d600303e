"""Commands that score operators and handle slashing evidence."""
