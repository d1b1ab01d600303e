"""Page generators for `docs/generate.py`. Each module returns the full text of the pages for one topic."""
