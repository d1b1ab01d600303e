"""The aggregator's HTTP servers and their routes."""
