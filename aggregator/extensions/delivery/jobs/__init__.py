"""Aggregator jobs that deliver results, relay cross-chain reports and update stream feeds."""
