"""Building blocks of the settings models, and the loader that reads a YAML file, environment variables and defaults.

The settings are declared by pydantic models elsewhere, such as in `agent/config.py` and `aggregator/config.py`.
"""
