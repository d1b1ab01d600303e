"""Delivers results to consumers and stream values to feeds, and audits the feeds."""
