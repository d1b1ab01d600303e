"""The `hourglass doctor` command. Its checks are in `hourglass.checks`."""
