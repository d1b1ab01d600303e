"""Building blocks of the settings models."""
