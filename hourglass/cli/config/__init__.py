"""Reads a node's settings from a YAML file, environment variables and defaults.

The settings are declared by pydantic models elsewhere, such as in `agent/config.py` and `aggregator/config.py`. In this
package, only `models.py` and `schema.py` refer to specific models.
"""
