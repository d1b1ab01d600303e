"""Page generators for `docs/generate.py`. Each module reads one kind of source and returns the full text of its pages."""
