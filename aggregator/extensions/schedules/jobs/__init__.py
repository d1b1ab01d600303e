"""Aggregator jobs that start due executions and collect the reimbursement."""
