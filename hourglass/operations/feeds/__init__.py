"""Deploys feeds, the other built-in consumer contracts, and their trust policies."""
