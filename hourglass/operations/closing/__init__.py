"""Stops an account's workflows on every chain, and returns their money."""
