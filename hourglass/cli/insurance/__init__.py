"""The `hourglass cover` commands, which sell and buy insurance."""
