"""The commands of `hourglass release`."""
