"""The only path from a message to a signature. Start with `pipeline.py`."""
