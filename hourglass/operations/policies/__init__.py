"""Finds the trust policies of a workflow's consumers, and gets definitions and schedules admitted to them."""
