"""The `hourglass config` commands, which validate settings and print their schemas."""
