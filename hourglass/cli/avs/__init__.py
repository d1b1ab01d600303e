"""The `hourglass avs` commands."""
