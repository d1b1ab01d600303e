"""CONTINUOUS phases: their ticks, their values, and the rules for sending those values to contracts."""
