"""The commands of `hourglass config`."""
