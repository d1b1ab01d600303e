"""Verifies aggregator messages against the chain before anything is signed. Start with `pipeline.py`."""
