"""Offers insurance for executions, and collects what it pays."""
