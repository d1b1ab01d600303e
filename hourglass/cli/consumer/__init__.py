"""The `hourglass consumer` command, and helpers that deploy consumer contracts."""
