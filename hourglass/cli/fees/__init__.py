"""The `hourglass fees` commands."""
