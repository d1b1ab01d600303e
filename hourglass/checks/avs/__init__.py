"""The checks of `hourglass avs check`, which `checks.py` lists."""
